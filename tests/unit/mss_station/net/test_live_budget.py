"""The budget for work on live messages."""

from __future__ import annotations

from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.net.live_budget import (
    BYTES_PER_COST,
    CREDIT_MAX,
    FRAME_COST,
    MESSAGE_COST,
    SHARE_DIVISOR,
    SLICE,
    LiveBudget,
)


class Station:
    """A budget, and the count of frames that a core would keep."""

    def __init__(self) -> None:
        self.sends = 0
        self.budget = LiveBudget(lambda: self.sends)

    def flood(self, recipients: int = 0, size: int = 0) -> int:
        """Handle messages while the step lasts, and return their number."""
        count = 0
        while self.budget.left > 0:
            self.sends += recipients
            self.budget.charge_message(size)
            count += 1
        return count


def test_an_idle_station_gets_a_slice_whenever_it_asks() -> None:
    station = Station()
    for _ in range(1_000):
        station.budget.grant_slice(0)
        assert station.flood() == SLICE // MESSAGE_COST


def test_a_slice_holds_fewer_messages_if_they_are_large_or_have_many_recipients() -> None:
    station = Station()
    station.budget.grant_slice(0)
    assert station.flood(recipients=SLICE // FRAME_COST) == 1
    station.budget.grant_slice(0)
    assert station.flood(size=SLICE * BYTES_PER_COST) == 1


def test_frames_emitted_outside_a_step_are_not_charged() -> None:
    station = Station()
    station.sends = 1_000_000
    station.budget.grant_slice(0)
    assert station.flood() == SLICE // MESSAGE_COST


def test_a_flood_has_no_credit_beside_durable_work_but_regains_it_soon() -> None:
    station = Station()
    for now in range(0, SECOND, SLICE):
        station.budget.grant_slice(now)
        station.flood()
    station.budget.grant_credit(SECOND)
    assert station.flood() == 0
    station.budget.grant_credit(SECOND + 2 * SHARE_DIVISOR * SLICE)
    assert station.flood() > 0


def test_endless_durable_work_leaves_a_share_to_live_messages() -> None:
    station = Station()
    count = 0
    for now in range(0, SECOND, 1_000):
        station.budget.grant_credit(now)
        count += station.flood()
    fair = SECOND // SHARE_DIVISOR // MESSAGE_COST
    assert fair <= count <= fair + CREDIT_MAX // MESSAGE_COST


def test_saved_credit_is_bounded() -> None:
    station = Station()
    station.budget.grant_credit(3_600 * SECOND)
    assert station.flood() == CREDIT_MAX // MESSAGE_COST


def test_the_frames_of_one_poll_share_a_slice_if_the_reserve_is_too_small() -> None:
    station = Station()
    counts = []
    for now in (7, 7, 8):
        assert not station.budget.grant_before_durable(now, messages=2_000)
        counts.append(station.flood())
    assert counts == [SLICE // MESSAGE_COST, 0, SLICE // MESSAGE_COST]
