"""Histories in which the comparison of counts must neither accuse a correct station nor miss a faulty one."""

from __future__ import annotations

import pytest

from roamcast.middleware.delivery.downlink import Downlink
from roamcast.middleware.model.delivery_log import BODY_LOST, DUPLICATE, ORDER
from roamcast.middleware.model.host_frames import Msg, Uack, Welcome
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import Body
from tests.unit.analytics.logged_group import LoggedGroup, resent_in_a_split_pair
from tests.unit.middleware.custody.on_topics import configure
from tests.unit.middleware.failover.group import entries
from tests.unit.middleware.failover.operations import lose


def subscribed(copies=2, **homes):
    net = LoggedGroup(1, 2, 3, copies=copies)
    a, w = net.attach(**homes)
    a.subscribe()
    net.run(12 * SECOND)
    return net, a, w


def findings(net):
    return [kinds for kinds, _ in net.audited()]


def publish_contested(net, w):
    """Station 1 refuses the message, and station 2 accepts it."""
    configure(net, 1, mute=[w])
    net.hold = lambda source, target, frame: 1 in (source, target)
    w.misses = (Uack, Msg)
    w.publish("contested")
    w.misses = ()
    w.move(2)
    net.wait_for(lambda: w.receipts == {1: "stored"})
    net.release()
    net.run(60 * SECOND)


@pytest.mark.long("True")
@pytest.mark.parametrize("is_next_day", [False, True])
def test_a_subscription_stays_ended_after_a_failover(is_next_day) -> None:
    net, a, w = subscribed(a=1, w=2)
    configure(net, deny=[a])
    net.run(30 * SECOND)
    if is_next_day:
        net.next_day()
    net.kill(1)
    net.run(15 * SECOND)
    net.start(1)
    configure(net, deny=[a])
    net.run(10 * SECOND)
    for _ in range(2):
        net.next_day()
        w.publish("withheld")
        w.send("direct", "a")
    assert findings(net) == [[]] * (3 + is_next_day)


def test_a_contested_message_is_not_kept_for_a_host_of_another_station() -> None:
    net, a, w = subscribed(a=1, w=1)
    a.suspend()
    publish_contested(net, w)
    a.move(2)
    w.send("direct", "a")
    assert a.got == ["+t", "direct"]
    assert findings(net) == [[]]


@pytest.mark.long
@pytest.mark.full("1-1-got1")
@pytest.mark.parametrize(("home", "got"), [(2, ["+t", "contested", "direct"]), (1, ["+t", "direct"])])
@pytest.mark.parametrize("nights", [1, 3])
def test_a_contested_message_stays_optional_overnight(home, got, nights) -> None:
    net, a, w = subscribed(a=home, w=1)
    a.suspend()
    publish_contested(net, w)
    for _ in range(nights):
        net.next_day()
    a.move(2)
    w.send("direct", "a")
    net.next_day()
    assert a.got == got
    assert findings(net) == [[]] * (nights + 2)


@pytest.mark.parametrize(
    ("in_flight", "kinds", "reason"),
    [(1, ["sent_other"], "mismatch"), (2, ["sent_extra"], "mismatch"), (3, [], "subscription_ended")],
)
def test_an_omission_among_optional_messages_is_never_counted(monkeypatch, in_flight, kinds, reason) -> None:
    net, a, w = subscribed(a=1, w=2)
    a.acknowledges = False
    emit = Downlink._emit
    for _ in range(in_flight):
        w.publish("in flight")
    with monkeypatch.context() as patch:
        patch.setattr(Downlink, "_emit", lambda self, channels, prev, last, _: emit(self, channels, prev, last, []))
        w.send("omitted", "a")
    configure(net, deny=[a])
    net.run(3 * SECOND)
    a.acknowledge()
    assert "omitted" not in a.got
    assert net.audited() == [(kinds, {reason: 1})]


@pytest.mark.parametrize("is_busy", [False, True])
def test_a_repeat_beside_an_optional_message_is_found(monkeypatch, is_busy) -> None:
    net, a, w = subscribed(a=1, w=2)
    emit, sent = Downlink._emit, []

    def repeating(self, channels, prev, last, entries):
        sent.extend(entries)
        repeat = [(last - 1, sent[0][1])] if len(sent) == 3 else []
        emit(self, channels, prev, last, [*repeat, *entries])

    def for_a(self, channels, *frame):
        (repeating if a.channel in channels else emit)(self, channels, *frame)

    monkeypatch.setattr(Downlink, "_emit", for_a)
    w.send("once", "a")
    net.run(SECOND)
    a.acknowledges = False
    w.publish("in flight")
    if is_busy:
        w.subscribe()
        w.unsubscribe()
    w.send("leaves a position free", "w")
    w.send("carries the repeat", "a")
    monkeypatch.undo()
    configure(net, deny=[a])
    net.run(3 * SECOND)
    for _ in range(2 if is_busy else 0):
        w.publish("withheld")
    w.send("last", "a")
    a.acknowledge()
    assert a.got.count("once") == 2
    assert findings(net) == [["sent_extra"]]


@pytest.mark.long
def test_an_end_that_was_lost_with_its_station_leaves_the_subscription_in_force() -> None:
    net, a, w = subscribed(copies=1, a=1, w=2)
    net.lose, a.misses = entries(of=1), (Uack, Msg, Welcome)
    configure(net, 1, deny=[a])
    net.run(2 * SECOND)
    assert [event for _, event, _ in net.logs[1]].count("ended") == 1
    a.suspend()
    a.misses = ()
    lose(net, 1)
    a.move(2)
    for _ in range(2):
        net.next_day()
        w.publish("delivered")
    assert a.got.count("delivered") == 2
    assert findings(net)[1:] == [[], []]


@pytest.mark.long
def test_a_subscription_that_was_lost_with_its_station_is_not_in_force_on_later_days() -> None:
    net = LoggedGroup(1, 2, 3, copies=1)
    a, w = net.attach(a=1, w=2)
    net.lose = entries(of=1)
    a.subscribe()
    lose(net, 1)
    a.move(2)
    net.run(20 * SECOND)
    for _ in range(2):
        net.next_day()
        w.publish("withheld")
        w.send("direct", "a")
    assert a.got == ["+t", "Discontinuity", "SubscriptionEnded", "direct", "direct"]
    assert findings(net)[1:] == [[], []]


def test_a_topic_message_from_before_the_log_waits_overnight() -> None:
    net = LoggedGroup(1)
    a, w = net.attach(a=1, w=1)
    a.subscribe()
    net.run(12 * SECOND)
    a.suspend()
    w.publish("waiting")
    net.logs.clear()
    net.tick(1, lambda core: core.begin_log())
    net.next_day()
    a.move(1)
    assert findings(net) == [[], []]


def test_a_new_log_marks_a_duplicate_that_only_a_peer_still_needs() -> None:
    net = LoggedGroup(1, 2, 3, copies=1)
    a, w = net.attach(a=2, w=1)
    net.hold, w.misses = lambda source, target, frame: source == 1, (Uack,)
    w.send("twice in the log", "a")
    w.misses = ()
    w.move(2)
    net.wait_for(lambda: a.got)
    net.run(2 * SECOND)
    net.lose = lambda source, target, frame: target == 3
    net.release()
    station = net.cores[2].station
    net.wait_for(lambda: station.duplicates)
    net.wait_for(lambda: not station.duplicates, 60 * SECOND)
    marked = [values for _, event, values in net.logs.pop(2) if event == DUPLICATE]
    net.tick(2, lambda core: core.begin_log())
    assert [values for _, event, values in net.logs[2] if event == DUPLICATE] == marked != []


def test_a_subscription_crosses_an_expiry() -> None:
    net = LoggedGroup(1, 2, 3, copies=1)
    (a,) = net.attach(a=1)
    net.hold, a.misses = entries(of=1), (Uack, Msg, Welcome)
    a.subscribe()
    net.tick(3, lambda core: core.expiry.expire(core.station.registry.state(a.number), "a test"))
    net.wait_for(lambda: net.cores[1].station.registry.state(a.number).all_ended_in)
    a.misses = ()
    a.move(2)
    net.wait_for(lambda: "+t" in a.got)
    net.drain()
    assert findings(net) == [["discontinuity"]]


either_night = pytest.mark.parametrize("night", [0, 1], ids=["before midnight", "after midnight"])


def assert_inferred_once(net, a, w, night, reason):
    if night == 0:
        a.acknowledge()
    net.next_day()
    a.acknowledge()
    net.run(2 * SECOND)
    w.publish("withheld")
    w.send("later", "a")
    assert net.audited() == [([], {reason: 1} if reason and each == night else {}) for each in range(2)]


@either_night
def test_a_subscription_ends_with_a_message_in_flight(night) -> None:
    net = LoggedGroup(1, 2, 3)
    a, w = net.attach(a=1, w=3)
    a.subscribe()
    net.run(2 * SECOND)
    a.acknowledges = False
    w.publish("in flight")
    w.send("direct", "a")
    configure(net, deny=[a])
    net.run(3 * SECOND)
    assert_inferred_once(net, a, w, night, "subscription_ended")
    assert a.got == ["+t", "in flight", "direct", "SubscriptionEnded", "later"]


@pytest.mark.long("2-first1-after midnight")
@either_night
@pytest.mark.parametrize(("refuser", "first"), [(1, ["+t", "in flight"]), (2, ["-t"])])
def test_one_station_accepts_a_subscription_and_another_refuses_it(night, refuser, first) -> None:
    net = LoggedGroup(1, 2, 3)
    a, w = net.attach(a=1, w=2)
    configure(net, refuser, deny=[a])
    net.hold = lambda source, target, frame: 1 in (source, target)
    a.misses = (Uack, Msg)
    a.subscribe()
    a.misses, a.acknowledges = (), False
    a.move(2)
    net.wait_for(lambda: a.got)
    net.run(2 * SECOND)
    w.publish("in flight")
    w.send("direct", "a")
    net.release()
    net.run(5 * SECOND)
    is_counted = (refuser, night) == (2, 0)  # the host gets only the refusal, which no backlog keeps overnight
    assert_inferred_once(net, a, w, night, None if is_counted else "subscription_contested")
    assert a.got == [*first, "direct", "SubscriptionEnded", "later"]


def test_a_resent_message_that_a_host_had_from_the_lost_station_is_not_missing() -> None:
    net, a = resent_in_a_split_pair()
    assert a.got == ["twice in the log", "later", "Discontinuity"]
    assert [set(kinds) - {"discontinuity", "station_lost"} for kinds in findings(net)] == [set()]


def test_a_direct_message_whose_body_is_lost_is_not_owed() -> None:
    net = LoggedGroup(1, 2, 3, copies=1, bodies_to=())
    w, b = net.attach(w=1, b=1)
    b.suspend()
    net.run(12 * SECOND)
    w.send("x" * 400, "b")
    w.suspend()
    net.hold = lambda source, target, frame: isinstance(frame, Body)
    b.move(2)
    net.held.clear()
    lose(net, 1)
    net.release()
    w.move(3)
    w.send("after", "b")
    net.run(30 * SECOND)
    assert [text for text in b.got if text != "Discontinuity"] == ["after"]
    first_mail = next(values[1:3] for _, event, values in net.logs[1] if event == ORDER and values[3] == Kind.MAIL)
    logged = [(slot, values) for slot, log in net.logs.items() for _, event, values in log if event == BODY_LOST]
    assert logged == [(2, first_mail)]
    assert [set(kinds) - {"discontinuity"} for kinds in findings(net)] == [set()]


@pytest.mark.long("True")
@pytest.mark.parametrize("is_failover", [True, False])
def test_the_missing_end_of_a_log_may_have_the_end_of_a_subscription(is_failover) -> None:
    net, a, w = subscribed(a=1, w=2)
    uploaded = len(net.logs[1])
    configure(net, deny=[a])
    net.run(2 * SECOND)
    a.suspend()
    net.run(20 * SECOND)
    if is_failover:
        net.kill(1)
        net.run(5 * SECOND)
    a.move(2)
    net.run(15 * SECOND)
    w.publish("withheld")
    w.send("direct", "a")
    net.run(15 * SECOND)
    assert net.verdicts() == ["clean", "clean"]
    del net.logs[1][uploaded:]
    assert net.verdicts(lagging=1) == ["undecided", "undecided"]
