"""An acknowledgement covers only its own event. The agent keeps the unfinished ones that the stream has passed."""

import pytest

from roamcast.middleware.model.host_frames import JOINED_AT, Ack, Ping, TopicData
from roamcast.middleware.model.rows import Item, Kind
from tests.conformance.scripted.script import grant, mail
from tests.conformance.scripted.station import station_clock

pytestmark = pytest.mark.in_ci("python", "node", "kotlin")


def test_a_crash_repeats_exactly_the_unacknowledged_events(script):
    host, session = script.open(), script.accept()
    session.deliver(*(mail(n, body) for n, body in enumerate("abcde", 1)))
    host.bodies_through("e")
    host.finish("e", "c", "c", "a")

    host = script.crash()
    session = script.accept()
    assert session.hello.cursor == 4, "unfinished events do not hold back the stream"
    session.deliver(mail(6, "f"), mail(7, "g"))
    assert host.bodies_through("g") == ["b", "d", "f", "g"], "unfinished events come first"
    host.finish("g", "b")

    host = script.crash()
    script.accept().deliver(mail(8, "end"))
    assert host.bodies_through("end") == ["d", "f", "end"], "an acknowledged event leaves the state"


@pytest.mark.needs("presence", "receipts", "topics")
def test_every_kind_of_event_comes_again_unchanged(script):
    def contents(events):
        return [{name: value for name, value in one.items() if name not in ("event", "redelivered")} for one in events]

    host, session = script.open(), script.accept(at=JOINED_AT, gap=True, grant=grant())
    host.call("subscribe", topic="news")
    session.expect(TopicData, kind=Kind.SUB)
    now = station_clock()
    kept = mail(1, "kept", kind=Kind.RETAINED, topic="news", hlc=1, time=now, expires=now + 600_000_000)
    session.deliver_at((JOINED_AT + 1, session.own(2, 1, Kind.SUB, topic="news")), (JOINED_AT + 1, kept))
    session.deliver(Item(1, 3, "bob", 7, 5, Kind.ONLINE, b"", "$presence/bob", now), mail(4, "done"))
    host.finish("done")
    unfinished = host.printed("event")[:-1]
    assert len(unfinished) == 5

    host = script.crash()
    script.accept(last_number=1).deliver(mail(5, "end"))
    host.bodies_through("end")
    assert contents(host.printed("event")[:-1]) == contents(unfinished)
    assert host.expect("message", body="kept")["redelivered"]


def test_expired_messages_behind_an_unfinished_event_leave_the_window(script):
    host, session = script.open(), script.accept()
    past = session.welcomed.reading - 60_000_000
    session.deliver(mail(1, "unfinished"), *(mail(n, "stale", time=past - 1, expires=past) for n in range(2, 101)))
    session.expect(Ack | Ping, cursor=99)

    host = script.crash()
    script.accept().deliver(mail(101, "end"))
    assert host.bodies_through("end") == ["unfinished", "end"]
