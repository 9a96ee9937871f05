"""The rules of a session: lost and repeated frames, silence, WAIT, and the answers that end it."""

import time

import pytest

from roamcast.middleware.model.fragments import Fragment
from roamcast.middleware.model.host_frames import (
    PROTOCOL_VERSION,
    Ack,
    Data,
    Move,
    Msg,
    Ping,
    Replaced,
    Stale,
    Uack,
    Wait,
)
from roamcast.transport.wire.host import encode_down
from tests.conformance.scripted.script import mail

HOLD_S = 15


def assert_abandoned(script, session, rule):
    """Wait for the agent's reaction, which must be a new attempt and no message."""
    script.wait(lambda: session.is_abandoned or script.host.events("message"), rule)
    assert not script.host.events("message"), rule


def test_a_frame_after_a_lost_one_is_not_accepted(script):
    host, session = script.open(), script.accept()
    session.send(Msg(prev=0, last=1, entries=((1, mail(2, "second")),)))
    assert_abandoned(script, session, "a wrong `prev` ends the session")
    session = script.accept()
    assert session.hello.cursor == -1
    session.deliver(mail(1, "first"), mail(2, "second"))
    assert host.bodies_through("second") == ["first", "second"]


def idle_session(script):
    """Return a session of an agent that has promised to ping often."""
    host = script.start()
    options = {"ping_idle": 1} if "ping-idle" in host.features else {}
    host.call("open", credential=host.credential, acknowledge="manual", **options)
    session = script.accept()
    if session.hello.ping_s > 10 and not options:
        pytest.skip("the agent lacks ping-idle, and its own interval is too long to wait for")
    return session


def test_a_pong_reveals_a_lost_last_frame(script):
    session = idle_session(script)
    session.advance(0)
    enough = len(session.received(Ping)) + 3
    script.wait(lambda: session.is_abandoned or len(session.received(Ping)) >= enough, "pings")
    assert session.is_abandoned, "a PONG whose `sent` is ahead ends the session"
    assert script.accept().hello.cursor == -1


def test_an_idle_agent_pings_and_leaves_a_silent_station(script):
    session = idle_session(script)
    script.wait(lambda: len(session.received(Ping)) >= 2, "pings on an idle connection")
    session.connection.is_silent = True
    assert_abandoned(script, session, "an unanswered PING ends the session")


@pytest.mark.parametrize("station", ["silent", pytest.param("answers-pings", marks=pytest.mark.long)])
def test_an_unconfirmed_message_is_sent_again_in_a_new_session(script, station):
    host = script.open()
    session = script.accept()
    session.connection.is_silent = station == "silent"
    sent = host.send("bob", "up")
    assert_abandoned(script, session, "an overdue UACK ends the session")
    assert len(session.received(Data)) <= 1, "nothing is resent within a session"
    session = script.accept()
    session.confirm(session.expect(Data, number=1, body=b"up").number)
    host.reaches(sent)


def test_a_repeated_encrypted_frame_ends_the_connection(script):
    """The frame itself is harmless, so only the check of CURVE's nonces can notice it."""
    script.open()
    session = script.accept()
    session.send(Uack(session.epoch, 0, 0, 0), copies=2)
    session.deliver(mail(1, "after"))
    assert_abandoned(script, session, "a repeated nonce ends the connection")


def test_the_fragments_of_two_frames_are_not_joined(script):
    """The end of one frame and the start of the next are dropped. Either the nonces or the tags show that."""
    script.open()
    session = script.accept()
    for n, letter, lost in [(1, "a", 4_096), (2, "b", 0)]:
        whole = encode_down(Msg(n - 2, n - 1, ((n - 1, mail(n, letter * 6_000)),)))
        for offset in (0, 4_096):
            session.send(Fragment(offset, len(whole), whole[offset:][:4_096], n), copies=int(offset != lost))
    session.advance(1)
    assert_abandoned(script, session, "a dropped fragment ends the session")


def test_data_names_the_last_delivered_position_of_its_session(script):
    """The audit learns from this position which messages the application had seen when it sent."""
    host, session = script.open(), script.accept()
    session.deliver_at((40, mail(1, "question")))
    host.bodies_through("question")
    host.send("bob", "answer")
    assert session.expect(Data).cursor == 40, "DATA has the last delivered position"
    session.end()
    assert script.accept(at=-2).expect(Data).cursor == -2, "DATA from an earlier session has `at`"


def test_the_outbox_is_sent_again_at_the_uack_after_a_wait(script):
    host, session = script.open(), script.accept()
    first = host.send("bob", "stored")
    host.send("bob", "ignored", "ignored too")
    session.expect(Data, number=3)
    session.send(Wait("too fast", 0, 0))
    session.confirm(1)
    host.reaches(first)
    last = host.send("bob", "later")
    session.expect(Data, number=4)
    assert [data.number for data in session.received(Data)] == [1, 2, 3, 2, 3, 4], "a UACK after WAIT asks for a resend"
    session.confirm(4)
    host.reaches(last)


def test_the_agent_offers_the_current_version(script):
    script.open()
    assert script.accept().hello.version == PROTOCOL_VERSION


def test_a_station_below_the_current_version_gets_no_message(script):
    """It would drop headers and lifetimes. Only `lifetimes` in WELCOME tells it from a current one."""
    host = script.open()
    sent = host.send("bob", "kept")
    old = script.answer(
        lambda new: new.welcome(version=(1, 2), grant=None, lifetimes=False),
        lambda new: new.is_abandoned or new.received(Ack | Data),
        "a reaction to the WELCOME",
    )
    assert not old.received(Ack | Data), "the agent declines an old station"
    session = script.accept(version=(1, 2), grant=None)  # a station of 0.6.0 with failover off
    session.confirm(session.expect(Data, number=1, body=b"kept").number)
    host.reaches(sent)


def test_stale_raises_the_epoch(script):
    script.open()
    script.answer(
        lambda new: new.epoch > 1_000 or new.send(Stale(1_000)), lambda new: new.epoch > 1_000, "an epoch above 1000"
    )


def test_new_lists_of_stations_are_used_and_saved(script):
    host, only_s2 = script.open(), (script.s2.listed,)

    def reaches_s2(stations, rule):
        earlier = len(script.attempts)
        attempt = script.answer(
            lambda new: new.connection.station is script.s2 or new.send(Move(stations)),
            lambda new: new.connection.station is script.s2 or len(script.attempts) > earlier + 4,
            rule,
        )
        assert attempt.connection.station is script.s2, rule
        attempt.end()

    reaches_s2(only_s2, "the list in MOVE is used")
    script.accept(stations=(script.s1.listed,)).end()
    session = script.accept(stations=(script.s1.listed, script.s2.listed))
    assert session.connection.station is script.s1, "the list in WELCOME replaces the previous one"
    host.close()
    script.open()
    reaches_s2((), "the list is saved")


def test_a_replaced_process_does_not_attach_again_at_once(script):
    host, session = script.open(), script.accept()
    session.send(Replaced(session.epoch + 1))
    session.deliver(mail(1, "another epoch is ignored"))
    host.expect("message")
    replaced = time.monotonic()
    session.send(Replaced(session.epoch))
    host.detached()
    time.sleep(1.5)
    assert not session.is_abandoned or time.monotonic() - replaced >= HOLD_S, "the agent pauses after REPLACED"


@pytest.mark.long
def test_a_replaced_process_returns_after_its_pause(script):
    script.open()
    session, replaced = script.accept(), time.monotonic()
    session.send(Replaced(session.epoch))
    script.accept()
    assert time.monotonic() - replaced >= HOLD_S
