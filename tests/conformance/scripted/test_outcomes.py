"""The fate of the host's own messages when a station is lost or restored, or a lifetime ends."""

import pytest

from roamcast.middleware.model.host_frames import EXPIRED, Ack, Ask, Data, Move, Ping, Rejected, Seen
from roamcast.middleware.model.rows import Kind
from tests.conformance.scripted.script import mail


def test_messages_that_went_with_a_lost_station_are_reported_and_not_resent(script):
    """The host has no token yet, so the next station asks for its position."""
    host, session = script.open(), script.accept(grant=None, passed=((1, 0), (2, 4)))
    sent = [host.send("bob", body) for body in ("copied", "only there", "in transit")]
    session.expect(Data, number=3)
    session.confirm(2)
    session.deliver(mail(3, "down"))
    host.bodies_through("down")
    host.ack()
    session.end()

    session = script.answer(lambda new: new.send(Ask(new.epoch)), lambda new: new.received(Seen), "SEEN")
    seen = session.expect(Seen)
    assert [pair for pair in sorted(seen.seen) if pair[1]] == [(1, 3), (2, 4)], "`seen` includes `passed`"
    assert (seen.ack, seen.highest_sent, seen.stored) == (2, 3, (1, 2))
    session.welcome(last_number=3, absent=(2, 3))
    later = host.send("bob", "later")
    assert session.expect(Data).number == 4
    session.confirm(4)
    host.reaches(later)
    assert [host.receipt(each)["state"] for each in sent] == ["stored", "lost", "unknown"], "losses are reported"


def test_the_newest_proof_is_saved_and_returned(script):
    """With it, a station that was restored from a backup believes the host that its data is old."""
    host, session = script.open(), script.accept(proof=b"from WELCOME")
    session.end()
    session = script.accept()
    assert session.hello.proof == b"from WELCOME", "HELLO returns the proof"
    host.send("bob", "first", "second")
    session.expect(Data, number=2)
    session.confirm(1, proof=b"from UACK")
    session.confirm(2)
    session.deliver(mail(3, "down"))
    host.bodies_through("down")
    host.ack()
    session.expect(Ack | Ping, cursor=0)
    script.crash()
    assert script.accept(last_number=2).hello.proof == b"from UACK", "the newest proof that is not empty is saved"


def accept_at_s2(script):
    """Return a new session at `s2`. An attempt at `s1` is redirected."""
    s2 = script.s2
    return script.answer(
        lambda new: new.welcome() if new.connection.station is s2 else new.send(Move((s2.listed,))),
        lambda new: new.received(Ack),
        "a session at s2",
    )


@pytest.mark.quick
def test_hello_states_how_far_each_station_may_have_the_unconfirmed_messages(script):
    """With it, no station confirms a message by the entry of another copy of the state."""
    host, at_s1 = script.open(), script.accept()
    assert at_s1.hello.sent_to == (0,), "HELLO has `sent_to`"
    host.send("bob", "first", "second")
    at_s1.expect(Data, number=2)
    at_s1.send(Move((script.s2.listed,)))
    at_s2 = accept_at_s2(script)
    host.send("bob", "third")
    at_s2.expect(Data, number=3)
    script.crash()
    session = accept_at_s2(script)
    assert session.hello.sent_to == (0, 2, 3), "`sent_to` names every station that may have a message, and is saved"

    for confirmed, expected in [(2, (0, 0, 3)), (3, (0,))]:
        session.confirm(confirmed)
        session.end()
        session = accept_at_s2(script)
        assert session.hello.sent_to == expected, "`sent_to` leaves out confirmed messages and trailing zeros"


@pytest.mark.quick
def test_at_a_lone_station_an_own_message_does_not_replace_its_lost_uack(script):
    """Only the UACK has the proof with which the host could reveal a rollback."""
    host, session = script.open(), script.accept(is_alone=True)
    host.send(session.hello.name, "to myself")
    session.expect(Data, number=1)
    session.deliver(session.own(1, 1, Kind.MAIL, "to myself"))
    assert script.accept().hello.first_unacked == 1, "the agent attaches again, and its message is still unconfirmed"


@pytest.mark.needs("receipts")
def test_a_placeholder_is_recognised_by_its_number_whatever_the_refusal_says(script):
    host = script.open()
    expired, refused = host.send("bob", "brief", ttl=0.001), host.send("bob", "lasting")
    host.reaches(expired, "expired")
    session = script.accept()
    session.expect(Data, number=1, to=EXPIRED, body=b"")
    session.expect(Data, number=2)
    reasons = {1: "any wording", 2: f"a reason that mentions {EXPIRED}"}
    for number, reason in reasons.items():
        session.send(Rejected(session.epoch, number, 1, number, reason))
    session.confirm(2)
    host.reaches(refused, "refused")
    assert host.receipt(expired)["state"] == "expired"

    host = script.crash()
    session = script.accept(last_number=2)
    session.deliver(*(session.own(n, n, Kind.REFUSED, reason) for n, reason in reasons.items()), mail(3, "end"))
    host.bodies_through("end")
    assert [host.call("receipt", key=each["key"])["state"] for each in (expired, refused)] == ["expired", "refused"]


def send_many(host, session, count, *, are_refused=False):
    """Send more messages than fit the outbox, and confirm them. Return the answers to the commands."""
    sent = []
    while len(sent) < count:
        numbers = range(len(sent) + 1, min(count, len(sent) + 500) + 1)
        sent += map(host.answer, [host.ask("send", to="bob", body="") for _ in numbers])
        session.expect(Data, number=numbers[-1])
        for number in numbers if are_refused else ():
            session.send(Rejected(session.epoch, number, 1, number, "no"))
        session.confirm(numbers[-1])
        host.reaches(sent[-1], "refused" if are_refused else "stored")
    return sent


@pytest.mark.long
@pytest.mark.needs("receipts")
def test_known_refusals_keep_their_receipts_if_a_forgotten_one_is_listed_as_absent(script):
    host, session = script.open(), script.accept()
    sent = send_many(host, session, 1_001, are_refused=True)
    session.end()
    script.accept(last_number=len(sent), absent=tuple(range(1, len(sent) + 1)), gap=True).expect(Ack)
    assert host.call("receipt", key=sent[-1]["key"])["state"] == "refused"


@pytest.mark.long
@pytest.mark.needs("receipts")
def test_a_forgotten_loss_does_not_become_stored(script):
    host, session = script.open(), script.accept()
    sent = send_many(host, session, 2_002)
    session.end()
    script.accept(last_number=len(sent), absent=tuple(range(1, len(sent), 2)), gap=True).expect(Ack)
    host = script.crash()
    states = [host.call("receipt", key=sent[index]["key"])["state"] for index in (0, -2, -1)]
    assert states[0] in ("lost", "unknown") and states[1:] == ["lost", "stored"]
