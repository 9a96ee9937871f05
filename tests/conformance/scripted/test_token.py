"""The resume token, as "Keeping the token" in docs/internals/host-link.md specifies it, and resent messages."""

import pytest

from roamcast.middleware.model.host_frames import JOINED_AT, Ack, LiveMsg, Ping, TopicData, Unsubscribed
from roamcast.middleware.model.rows import Kind, entry
from tests.conformance.scripted.script import grant, mail
from tests.conformance.scripted.station import station_clock


def padded(vector):
    """Return the slots 0 to 2. Zeros at the end of a vector mean nothing."""
    return tuple(entry(vector, slot) for slot in range(3))


def token_of(session):
    """Return `acked`, `given` and `past` of a session's HELLO, or None."""
    token = session.hello.token
    return token and (padded(token.acked), padded(token.given), padded(token.past))


def test_the_token_follows_the_stream(script):
    """This is the manual's example."""
    host, session = script.open(), script.accept(grant=grant((0, 3, 1), past=(0, 4, 9)))
    session.deliver_at((12, mail(4, "a")), (15, mail(6, "b")), last=17, skipped=((12, 2, 2), (15, 2, 3), (17, 1, 8)))
    host.bodies_through("b")
    host.call("ack", event=host.expect("message", body="a")["event"])
    reports = script.wait(lambda: [each for each in session.received(Ack | Ping) if each.cursor >= 12], "an ACK")
    assert reports[0].acked, "ACK and PING report `acked`, or the stations keep the messages"
    assert padded(reports[0].acked) == (0, 4, 2), "`acked` includes `skipped`"
    session.end()

    acked, given, past = token_of(script.accept(grant=grant((0, 8, 3), past=(0, 8, 9))))
    assert (acked, given) == ((0, 4, 2), (0, 8, 3))
    assert past == (0, 8, 9), "`past` includes the grant and the stream, or a lagging station admits the host"
    script.crash()
    assert token_of(script.accept(grant=grant(acked, past))) == (acked, acked, past), "`given` is not saved"


@pytest.mark.needs("live", "topics")
def test_the_past_of_notices_and_live_messages_is_saved_before_their_delivery(script):
    host, session = script.open(), script.accept(grant=grant())
    session.send(Unsubscribed(session.epoch, ((0, 0, ""),), past=(0, 0, 5)))
    now = station_clock()
    session.send(LiveMsg(-1, (now, 1), "bob", 7, Kind.MAIL, "", 600_000_000, now, b"live", past=(0, 6)))
    host.expect("live")
    script.crash()
    assert token_of(script.accept(grant=grant(past=(0, 6, 5)))) == ((0, 0, 0), (0, 0, 0), (0, 6, 5))


def test_the_token_waits_for_messages_that_were_delivered_without_one(script):
    """The first grant comes while a message is unacknowledged. Only its id can tell that it is replayed."""
    host, session = script.open(), script.accept(grant=None)
    session.deliver(mail(1, "old"))
    host.bodies_through("old")
    session.end()
    script.accept(grant=grant(past=(0, 1))).end()
    session = script.accept(grant=grant(past=(0, 1)))
    assert token_of(session) is None, "the token is not valid while a replay is outstanding"
    host.ack()

    host = script.crash()
    script.accept(grant=grant(past=(0, 1))).end()
    session = script.accept(grant=grant(past=(0, 1)))
    assert token_of(session) is None, "the token is not valid before a late acknowledgement is replayed"
    session.deliver(mail(1, "old"), mail(2, "new"))
    assert host.bodies_through("new") == ["new"]
    session.end()
    assert token_of(script.accept(grant=grant((0, 2)))) == ((0, 1, 0), (0, 2, 0), (0, 2, 0))


def test_the_base_applies_only_after_the_spool(script):
    host, granted = script.open(), grant((0, 7, 7))
    session = script.accept(at=-3, grant=granted)
    session.deliver(mail(2, "first"), mail(5, "second"))
    host.bodies_through("second")
    host.call("ack", event=host.expect("message", body="first")["event"])
    session.end()

    session = script.accept(at=-2, grant=granted)
    assert (token_of(session), session.hello.cursor) == (None, -2), "a spooled entry has no vector"
    host.ack()
    session.deliver(mail(5, "second"))
    session.end()
    assert token_of(script.accept(grant=granted)) == ((0, 7, 7),) * 3
    assert host.bodies_through("second") == ["first", "second"]


def test_a_new_incarnation_has_its_token_at_once_and_a_welcome_without_a_grant_discards_it(script):
    script.open()
    script.accept(at=JOINED_AT, grant=grant((0, 7, 7))).end()
    session = script.accept(grant=None)
    assert token_of(session) == ((0, 7, 7),) * 3
    assert not session.expect(Ack).acked
    script.crash()
    assert token_of(script.accept()) is None


def test_a_message_whose_only_copy_was_lost_is_not_delivered_again(script):
    """The station in slot 2 is lost. The sender resends three messages, of which the host has had two."""

    def sent(number, slot):
        return mail(number, f"down{number}", slot, sender="bob")

    host = script.open()
    script.accept(grant=grant()).deliver(sent(1, slot=2))
    host.bodies_through("down1")
    host.ack()
    host = script.crash()
    session = script.accept(grant=grant((0, 0, 1)))
    session.deliver(sent(2, slot=2))
    host.bodies_through("down2")
    session.end()
    script.accept(grant=grant(), gap=True).deliver(*(sent(number, slot=1) for number in (1, 2, 3)))
    assert host.bodies_through("down3") == ["down2", "down3"], "orphans are dropped"


@pytest.mark.needs("topics")
def test_a_topic_message_keeps_its_timestamp_when_it_is_resent(script):
    def publish(session, body):
        script.host.call("broadcast", topic="news", body=body, retain=True)
        return session.expect(TopicData, body=body.encode()).timestamp

    host, minute = script.open(), 60_000_000
    clock = station_clock() + 2 * minute
    session = script.accept(grant=grant(clock=clock))
    first = publish(session, "first")
    assert clock < first < clock + minute, "a timestamp exceeds the grant's clock"
    session.deliver_at((0, mail(1, "down")), clock=clock + minute)
    host.bodies_through("down")
    second = publish(session, "second")
    assert second > clock + minute, "a timestamp exceeds the clock of each MSG"

    script.crash()
    session = script.accept(grant=grant(past=(0, 1)))
    assert publish(session, "third") > second, "a timestamp exceeds those in the outbox"
    assert [data.timestamp for data in session.received(TopicData)[:2]] == [first, second], "timestamps are saved"
