"""The delivery checker's rules for the subscriptions of a new identity."""

from __future__ import annotations

import pytest

from roamcast.middleware.simulator.checkers.delivery import DeliveryChecker
from roamcast.middleware.simulator.engine.result import Violation


def reinstalled(*changes: str, stations: list[set[str]]) -> DeliveryChecker:
    """h1 makes `changes` on the topic t and loses its state. h2 then publishes m on t, and broadcasts z."""
    checker = DeliveryChecker(gaps_allowed=False)
    checker.topics.replicated = lambda host: stations
    events: list[tuple[object, ...]] = [("member", "h1"), ("member", "h2")]
    for kind in changes:
        events += [("sent", "h1", kind, "h1", True, "t", kind), ("changed", "h1", kind, f"{kind}scribed")]
        events.append(("acked", "h1", kind))
    events += [("identity", "h1", "wiped"), ("boot", "h1")]
    events += [("sent", "h2", "m", None, True, "t", "send"), ("sent", "h2", "z", None, True)]
    for time, event in enumerate(events):
        checker.observe((time, *event))
    return checker


def receive(checker: DeliveryChecker, *labels: str) -> None:
    for label in labels:
        checker.observe((100, "delivered", "h1", label))


def test_a_subscription_that_every_station_had_must_be_inherited() -> None:
    receive(reinstalled("sub", stations=[{"t"}, {"t"}]), "m", "z")
    with pytest.raises(Violation, match="order"):
        receive(reinstalled("sub", stations=[{"t"}, {"t"}]), "z")


@pytest.mark.parametrize("changes", [["sub"], ["sub", "unsub"]])
@pytest.mark.parametrize("received", [["m", "z"], ["z"]])
def test_a_change_that_some_station_lacked_may_count_or_not(changes: list[str], received: list[str]) -> None:
    checker = reinstalled(*changes, stations=[{"t"}, set()])
    receive(checker, *received)
    assert list(checker.current["h1"].delivered) == received


@pytest.mark.parametrize("changes", [[], ["sub", "unsub"]])
def test_no_other_subscription_may_be_inherited(changes: list[str]) -> None:
    with pytest.raises(Violation, match="not subscribed"):
        receive(reinstalled(*changes, stations=[set(), set()]), "m")
