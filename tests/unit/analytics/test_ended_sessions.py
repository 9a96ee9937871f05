"""The frames that a session leaves unacknowledged are compared as far as the host later reports them."""

from __future__ import annotations

import pytest

from roamcast.middleware.delivery.downlink import Downlink
from roamcast.middleware.model.delivery_log import NO_COUNT, UNACKED, entry_hash
from roamcast.middleware.model.host_frames import Msg
from roamcast.middleware.model.sent_entries import SentEntries, record_frame
from roamcast.middleware.model.settings import SECOND
from tests.unit.analytics.logged_group import LoggedGroup, daily_segments
from tests.unit.analytics.night_series import nights, violations, without


def unacknowledged(monkeypatch, omitted=None, received=3, net=None):
    """Send a host five messages, of which it receives the first few and acknowledges none."""
    net = net or LoggedGroup(1, 2, 3)
    a, w = net.attach(a=1, w=2)
    a.acknowledges = False
    emit = Downlink._emit
    for index in range(5):
        a.misses = (Msg,) if index >= received else ()
        with monkeypatch.context() as patch:
            if index == omitted:
                patch.setattr(Downlink, "_emit", lambda self, to, prev, last, _: emit(self, to, prev, last, []))
            w.send(f"m{index}", "a")
    return net, a


def return_at(net, a, slot):
    a.misses = ()
    a.move(slot)
    net.run(15 * SECOND)
    a.acknowledge()


def at_once(net, a):
    return_at(net, a, 3)


def at_the_same_station(net, a):
    a.suspend()
    return_at(net, a, 1)


def after_a_night(net, a):
    a.suspend()
    net.next_day()
    return_at(net, a, 3)


def after_two_nights_and_a_crash(net, a):
    a.suspend()
    net.next_day()
    net.kill(1)
    net.start(1)
    net.next_day()
    return_at(net, a, 3)


def while_the_station_is_frozen(net, a):
    net.freeze(1)
    return_at(net, a, 3)
    net.thaw(1)
    net.run(30 * SECOND)


RETURNS = [
    at_once,
    after_a_night,
    *(
        pytest.param(each, marks=pytest.mark.long)
        for each in (at_the_same_station, after_two_nights_and_a_crash, while_the_station_is_frozen)
    ),
]


@pytest.mark.parametrize("returns", RETURNS)
def test_an_omission_is_reported_once_by_the_night_on_which_the_host_goes_past_it(monkeypatch, returns) -> None:
    net, a = unacknowledged(monkeypatch, omitted=1)
    returns(net, a)
    earlier = len(net.midnights)
    net.next_day()
    assert a.got == ["m0", "m2", "m3", "m4"]
    assert net.audited() == [*[([], {})] * earlier, (["not_sent"], {"mismatch": 2}), ([], {})]


@pytest.mark.parametrize("returns", RETURNS)
def test_an_omission_from_frames_that_never_arrived_is_no_finding(monkeypatch, returns) -> None:
    net, a = unacknowledged(monkeypatch, omitted=3)
    returns(net, a)
    net.next_day()
    assert a.got == ["m0", "m1", "m2", "m3", "m4"]
    assert net.audited() == [([], {})] * (len(net.midnights) + 1)


@pytest.mark.long
@pytest.mark.parametrize("day", [0, 2], ids=["before the wait", "during the wait"])
def test_an_omission_is_reported_once_while_the_audit_waits_for_another_log(monkeypatch, day) -> None:
    net = LoggedGroup(1, 2, 3, 4)
    for _ in range(day):
        net.next_day()
    _, a = unacknowledged(monkeypatch, omitted=1, net=net)
    a.suspend()
    while len(net.midnights) < 3:
        net.next_day()
    return_at(net, a, 3)
    net.next_day()
    net.run(3 * SECOND)
    audited = nights(without(daily_segments(net.logs, net.midnights), (4, 2)), range(5))
    assert audited[-1].state.provisional
    assert [[kind for kind, *_ in violations(night)] for night in audited] == [[], [], [], ["not_sent"], []]


def test_a_session_whose_frames_are_all_acknowledged_logs_nothing_more(monkeypatch) -> None:
    net, a = unacknowledged(monkeypatch, received=5)
    a.acknowledge()
    net.run(SECOND)
    a.move(3)
    assert a.station == 3
    assert UNACKED not in {event for _, event, _ in net.logs[1]}


def test_an_acknowledgement_of_a_frame_that_is_not_yet_encoded_leaves_its_count_to_the_next() -> None:
    sent = SentEntries(0)
    assert sent.acknowledge(1) == NO_COUNT
    record_frame([sent], 2, [(1, 3, 7)])
    assert sent.acknowledge(2) == (2, 1, entry_hash(1, 3, 7))
