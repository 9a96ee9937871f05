"""Between the link and the application: unread messages, replays, retained messages, presence and notices."""

import time

import pytest

from roamcast.middleware.model.host_frames import JOINED_AT, Ack, Data, Ping, TopicData
from roamcast.middleware.model.rows import Item, Kind, entry
from tests.conformance.scripted.script import grant, mail, with_and_without_a_token
from tests.conformance.scripted.station import station_clock


def kinds_through(host, last):
    host.bodies_through(last)
    return [event["kind"] for event in host.printed("event")]


@pytest.mark.needs("hold")
@with_and_without_a_token
def test_unread_messages_arrive_in_the_next_session(script, has_token):
    host, items = script.open(), [mail(1, "read"), mail(2, "unread"), mail(3, "unread too"), mail(4, "end")]
    session = script.accept(grant=grant() if has_token else None)
    host.call("hold")
    session.deliver(*items[:3])
    host.bodies_through("read")
    host.send("bob", "answer")
    assert session.expect(Data).cursor == 0, "DATA does not count unread messages as delivered"
    session.end()

    session = script.accept(grant=grant((0, 1), (0, 4)) if has_token else None)
    assert session.hello.cursor == -1
    session.deliver(*items[entry(session.hello.token.given, 1) if has_token else 0 :])
    host.call("release")
    assert host.bodies_through("end") == ["read", "unread", "unread too", "end"], "each message arrives once"


@pytest.mark.needs("hold")
def test_a_message_that_expires_unread_is_skipped_and_acknowledged(script):
    host, session = script.open(), script.accept()
    host.call("hold")
    reading = session.welcomed.reading  # the agent has had it since before now, however slow the link is
    brief = mail(2, "brief", time=reading, expires=reading + 1_000_000)
    session.deliver(mail(1, "read"), brief, mail(3, "lasting", time=reading, expires=reading + 600_000_000))
    host.bodies_through("read")
    time.sleep(1.1)
    host.call("release")
    assert host.bodies_through("lasting") == ["read", "lasting"], "an expired message is skipped"
    host.ack()
    session.expect(Ack | Ping, cursor=2)


@pytest.mark.needs("topics")
@with_and_without_a_token
def test_a_crash_repeats_a_retained_message_but_not_its_acknowledged_subscription(script, has_token):
    host, token = script.open(), grant((0, 1), (0, 2)) if has_token else None
    session = script.accept(grant=token)
    host.call("subscribe", topic="news")
    session.expect(TopicData, kind=Kind.SUB)
    sub, retained = session.own(2, 1, Kind.SUB, topic="news"), mail(1, "kept", kind=Kind.RETAINED, topic="news", hlc=1)
    session.deliver_at((0, sub), (0, retained))
    assert kinds_through(host, "kept") == ["subscription", "message"]
    host.call("ack", event=host.expect("subscription")["event"])

    host = script.crash()
    session = script.accept(grant=token, last_number=1)
    assert session.hello.cursor == -1, "the cursor waits for the retained message"
    assert not has_token or entry(session.hello.token.given, 1) == 1, "the token waits for the retained message"
    session.deliver_at((0, sub), (0, retained))
    assert kinds_through(host, "kept") == ["message"], "an acknowledged SUB is not repeated"


@pytest.mark.needs("presence")
def test_outdated_presence_is_skipped_also_after_a_crash(script):
    def presence(slot, n, kind, epoch):
        return Item(slot, n, "bob", 7, epoch, kind, b"", "$presence/bob", station_clock())

    def online_through(last):
        script.host.bodies_through(last)
        return [event["online"] for event in script.host.events("presence")]

    host, session = script.open(), script.accept()
    host.call("subscribe", topic="$presence/bob")
    session.expect(TopicData, kind=Kind.SUB)
    session.deliver(session.own(1, 1, Kind.SUB, topic="$presence/bob"))
    session.deliver(presence(1, 2, Kind.ONLINE, 5), presence(2, 1, Kind.OFFLINE, 3), mail(3, "first"))
    assert online_through("first") == [True], "presence of an earlier epoch is skipped"
    host.ack()

    script.crash()
    session = script.accept(last_number=1)
    session.deliver(presence(2, 2, Kind.ONLINE, 4), presence(1, 4, Kind.OFFLINE, 6), presence(2, 3, Kind.ONLINE, 6))
    session.deliver(mail(5, "second"))
    assert online_through("second") == [False], "the order of presence is saved"


def test_notices_survive_a_crash_until_they_are_acknowledged(script):
    """A station reports a gap and a lost state only until the agent has confirmed a session."""
    script.open()
    script.accept(at=JOINED_AT, gap=True)
    host = script.crash()
    script.accept().deliver(mail(1, "first"))
    assert sorted(kinds_through(host, "first")[:-1]) == ["discontinuity", "state-lost"], "notices survive a crash"
    host.ack()
    host.close()
    host = script.open()
    script.accept().deliver(mail(2, "second"))
    assert kinds_through(host, "second") == ["message"]


@pytest.mark.needs("topics")
def test_the_end_of_a_subscription_survives_a_crash(script):
    host, session = script.open(), script.accept()
    host.call("subscribe", topic="news")
    session.expect(TopicData, kind=Kind.SUB)
    session.deliver(session.own(1, 1, Kind.SUB, topic="news"))
    host.call("ack", event=host.expect("subscription")["event"])
    session.end()
    script.accept(ended=((1, 1, "news"),))
    host = script.crash()
    script.accept(last_number=1).deliver(mail(2, "end"))
    host.bodies_through("end")
    assert [(event["topic"], event["state"]) for event in host.events("subscription")] == [("news", "ended")]
