"""Invalid numbers and unexpected frames are refused and counted, and change nothing."""

from __future__ import annotations

from dataclasses import replace

import pytest

from roamcast.middleware.model.effects import SendHost
from roamcast.middleware.model.host_frames import (
    PROTOCOL_VERSION,
    Ack,
    Data,
    Detach,
    Hello,
    Leave,
    NoSession,
    Ping,
    Pong,
    Refused,
    Reset,
    ResumeToken,
    Stale,
    Uack,
    Welcome,
)
from roamcast.middleware.model.rows import HostId, Kind, SpoolItem
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import HandoffNack, HandoffReq, SpoolPart, State

HUGE = 1 << 60


@pytest.fixture
def pair(make_net):
    """Hosts a and b at station 1 of two; a has acknowledged one message of b."""
    net = make_net(1, 2)
    a, b = net.enrol("a"), net.enrol("b")
    a.arrive(1)
    b.arrive(1)
    b.write(b"m")
    a.ack()
    net.run(2 * SECOND)
    assert a.got == [b"m"]
    return net, a, b


def untouched(net, a, b) -> None:
    """Check that the host still attaches and its stream continues."""
    b.write(b"next")
    a.attach(1)
    a.ack()
    assert a.got == [b"m", b"next"]
    assert [record.moved_to for record in net.records(1, a)] == [None]
    assert not net.records(2, a)


@pytest.mark.parametrize(
    ("changes", "code"),
    [
        ({"cursor": HUGE}, "bad-claim"),
        ({"last_epoch": 0}, "bad-claim"),  # a token without a session
        ({"token": ResumeToken((0, HUGE), (0, HUGE), (0, HUGE))}, "bad-claim"),
        ({"epoch": HUGE}, "bad-hello"),
        ({"incarnation": 0}, "bad-hello"),
        ({"last": 9}, "bad-last"),
        ({"last": 0}, "bad-last"),
        ({"last": -1}, "bad-last"),
    ],
    ids=str,
)
def test_hello_with_a_hostile_number(pair, changes, code):
    net, a, b = pair
    session = net.cores[1].status()["attached"]
    (answer,) = a.hello(1, **changes)
    assert isinstance(answer, Refused) and answer.code == code
    assert code in net.rejected()
    assert net.cores[1].status()["attached"] == session, "the existing session is unaffected"
    untouched(net, a, b)


def test_a_cursor_beyond_the_log_raises_an_alarm(pair):
    """Either the host lies or this store has rolled back."""
    net, a, _ = pair
    a.hello(1, cursor=HUGE)
    assert "host-knows-more" in net.rejected()
    net.faults.clear()
    a.hello(1, first_unacked=7)
    assert net.rejected() == ["host-knows-more"]


@pytest.mark.parametrize(
    "changes", [{"cursor": -HUGE}, {"last_epoch": 77, "token": None}, {"last_epoch": 0, "token": None}], ids=str
)
def test_a_host_whose_state_has_rolled_back_is_reset(pair, changes):
    """Its cursor is below the acknowledged one, or it has no token and names a session that never existed."""
    net, a, b = pair
    assert a.hello(1, **changes) == [Reset(a.epoch)]
    untouched(net, a, b)


def test_an_old_epoch_is_answered_with_the_highest(pair):
    net, a, b = pair
    a.epoch = 0
    assert a.hello(1) == [Stale(1)]
    untouched(net, a, b)


def test_an_epoch_may_increase_only_by_a_bounded_amount(pair):
    _net, a, _ = pair
    a.epoch = 1 << 32
    assert a.attach(1).epoch == (1 << 32) + 1
    a.epoch += (1 << 32) + 1
    assert isinstance(a.hello(1)[0], Refused)


@pytest.mark.parametrize("frame", [Ack, Ping])
@pytest.mark.parametrize("c", [HUGE, -HUGE])
def test_acknowledgement_of_what_was_not_sent(pair, frame, c):
    net, a, b = pair
    (answer,) = a.transmit(frame(a.last_epoch, c))
    assert isinstance(answer, Refused) and answer.code == "bad-ack"
    assert ("host-knows-more" in net.rejected()) == (c == HUGE)
    assert isinstance(a.transmit(Ping(a.last_epoch, a.received_to))[0], Pong)
    untouched(net, a, b)


@pytest.mark.parametrize("number", [0, -1])
def test_data_with_an_impossible_number(pair, number):
    net, a, b = pair
    answers = a.transmit(Data(a.last_epoch, number, 0, None, b"x"))
    assert [type(answer) for answer in answers] == [Refused, Uack] and answers[0].code == "bad-number"
    assert b.got == [b"m"]
    untouched(net, a, b)


def test_data_beyond_the_next_number_is_answered_but_not_accepted(pair):
    """The UACK shows the host where to resume."""
    net, a, b = pair
    (answer,) = a.transmit(Data(a.last_epoch, 5, 0, None, b"x"))
    assert isinstance(answer, Uack) and answer.last_number == 0
    untouched(net, a, b)


def test_a_body_beyond_the_limit_is_refused_and_blocks_nothing(pair):
    net, a, b = pair
    a.send(bytes(net.settings.message_bytes_max + 1))
    net.deliver()
    assert a.got[-1] == b"refused" and not a.outbox and not a.frames(Refused)
    assert a.entries()[-1] == b"message body is too large: 262145 bytes; settings/message-bytes-max is 262144"
    a.write(b"small")
    assert b.got == [b"m", b"small"]


@pytest.mark.parametrize("frame", [Ack(1, 0), Data(1, 1, 0, None, b"x"), Ping(1, 0), Detach(1), Leave(1)], ids=str)
def test_frames_without_a_session_are_refused(pair, frame):
    """This covers a new channel, another host's channel, and another epoch."""
    net, a, b = pair
    fresh = net.connect(a, 1)
    for channel, host in ((fresh, a), (b.channel, a)):
        effects = net.tick(1, lambda core, c=channel, h=host: core.receive_host(c, h.number, frame))
        assert NoSession() in [effect.frame for effect in effects if hasattr(effect, "frame")]
    assert a.transmit(replace(frame, epoch=9)) == [NoSession()]
    untouched(net, a, b)


def test_an_invalid_cursor_through_another_station(pair):
    """HANDOFF_REQ repeats the host's report, so it is checked again. The record is unchanged."""
    net, a, b = pair
    a.hello(2, cursor=HUGE)
    net.deliver()
    assert a.frames(Refused) and "bad-claim" in net.rejected()
    assert net.cores[1].status()["attached"] == ["a", "b"]
    untouched(net, a, b)


@pytest.mark.parametrize("host_id", [HostId(1 << 32 | 1, 0), HostId(1 << 32 | 99, 7)], ids=["incarnation 0", "nobody"])
def test_a_request_for_a_host_that_is_not_here(pair, host_id):
    net, a, b = pair
    net.sent.clear()
    net.hand(2, 1, HandoffReq(host_id, 5, 3, 0, False))
    (answer,) = net.frames(HandoffNack, State)
    assert not answer.found if host_id.incarnation else answer.code == "bad-claim"
    untouched(net, a, b)


def test_unsolicited_custody_frames_change_nothing(pair):
    """Reordered, lost and duplicate frames are normal, as are frames about unknown attempts."""
    net, a, b = pair
    host_id = a.host_id
    before = dict(net.disks[1].records)
    for frame in (
        State(host_id, 1, True, (0, 9), (0, 9), False, 0, 0, 0),
        State(host_id, 7, True, (0, 9), (0, 9), False, 0, 0, 0),
        SpoolPart(host_id, 1, 0, 1, ()),
        HandoffNack(host_id, 1, "stale", 9),
        HandoffNack(host_id, 1, "reset"),
    ):
        net.hand(2, 1, frame)
    assert net.disks[1].records == before
    untouched(net, a, b)


def test_a_refusal_counts_only_from_the_former_station(make_net):
    net = make_net(1, 2, 3)
    a = net.enrol("a")
    a.arrive(1)
    net.run(2 * SECOND)
    net.hold = lambda source, target, frame: isinstance(frame, State)
    a.hello(2)
    net.deliver()
    net.hand(3, 2, HandoffNack(a.host_id, a.epoch, "reset"))
    net.release()
    net.hand(1, 2, HandoffNack(a.host_id, a.epoch, "stale", 9))
    assert a.frames(Welcome) and not a.frames(Reset | Stale) and net.cores[2].status()["attached"] == ["a"]


def test_the_answer_to_an_older_attempt_is_ignored(make_net):
    """STATE and spool parts count only for the pending attempt, and only from the station that it named."""
    net = make_net(1, 2, 3, tokenless="a")
    a, w = net.enrol("a"), net.enrol("w")
    a.arrive(1)
    w.arrive(1)
    w.write(b"m")
    a.cut()
    net.run(20 * SECOND)
    net.hold = lambda source, target, frame: isinstance(frame, State | SpoolPart)
    a.hello(2)
    a.hello(2)
    net.deliver()
    old, new = [frame for _, _, frame in net.held if isinstance(frame, State)]
    garbage = (SpoolItem(3, 77, b"garbage", 7),)
    for source, state in ((1, replace(old, parts=0)), (3, replace(new, parts=0)), (1, new)):
        net.hand(source, 2, state)
    for source, e in ((1, old.epoch), (3, new.epoch)):
        net.hand(source, 2, SpoolPart(a.host_id, e, 0, 1, garbage))
    assert not net.records(2, a)
    net.release()
    assert [record.arrival_epoch for record in net.records(2, a)] == [new.epoch] and a.entries() == [b"m"]


def test_a_state_wider_than_the_configuration_is_refused(pair):
    net, a, _ = pair
    net.lose = lambda source, target, frame: isinstance(frame, State)
    a.hello(2)
    net.deliver()
    net.hand(1, 2, State(a.host_id, a.epoch, True, (0,) * 9, (), False, 0, 0, 0))
    assert "bad-state" in net.rejected()
    assert not net.records(2, a)


def test_a_non_member_changes_nothing(pair):
    net, a, b = pair
    net.hand(9, 1, HandoffReq(a.host_id, a.epoch + 1, a.last_epoch, a.cursor, False))
    assert net.cores[1].status()["attached"] == ["a", "b"]
    untouched(net, a, b)


def test_a_host_that_is_not_enrolled(pair):
    net, a, b = pair
    channel = net.connect(a, 1)
    hello = Hello(PROTOCOL_VERSION, "stranger", 77, False, 1, 1, 0, 0, 1, 60)
    effects = net.tick(1, lambda core: core.receive_host(channel, 12345, hello))
    assert Refused in [type(effect.frame) for effect in effects if isinstance(effect, SendHost)]
    untouched(net, a, b)


@pytest.mark.parametrize(
    "payload",
    [b"\xff", b"7", b"[[1]]", b'[[4294967297,1,["x"]]]', b"[[4294967297,1,[],0,0,false,9]]", b"[" * 100_000],
    ids=["not JSON", "not a list", "too few fields", "not an integer", "unknown stage", "too deep"],
)
def test_a_malformed_progress_entry_raises_an_alarm_and_blocks_nothing(pair, payload):
    net, a, b = pair
    before = dict(net.disks[1].host_states)
    net.tick(2, lambda core: core.station.write_row(Kind.PROGRESS, 0, 0, body=payload))
    net.deliver()
    assert net.rejected().count("bad-progress") == 2, "once at each station"
    assert net.disks[1].host_states == before
    assert net.disks[1].streams[2].delivered == net.disks[2].streams[2].stored == 1
    untouched(net, a, b)
