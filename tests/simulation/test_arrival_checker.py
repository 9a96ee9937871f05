"""The checker of arrival reports on small traces."""

from __future__ import annotations

import pytest

from roamcast.middleware.simulator.checkers.arrival import ArrivalChecker
from roamcast.middleware.simulator.checkers.delivery import DeliveryChecker
from roamcast.middleware.simulator.engine.result import Violation

ASKED = (("sent", "h1", "m1", "h2", True), ("asks", "h1", "m1"), ("receipt", "h1", "m1", "stored"))
RECEIVED = (*ASKED, ("delivered", "h2", "m1"))
ACKNOWLEDGED = (*RECEIVED, ("acked", "h2", "m1"))


def checked(*events, is_ended=False):
    delivery = DeliveryChecker(gaps_allowed=True)
    checker = ArrivalChecker(delivery, delivery.observe, lambda host: is_ended)
    for time, event in enumerate((("member", "h1"), ("member", "h2"), *events)):
        checker.observe((time, *event))
    return checker


@pytest.mark.parametrize(
    ("history", "host", "outcome", "rule"),
    [
        (ASKED, "h1", "delivered", "false mark"),
        (RECEIVED, "h1", "delivered", "false mark"),
        ((*ASKED, ("left", "h2"), ("outcome", "h1", "m1", "gone")), "h1", "delivered", "false mark"),
        (ACKNOWLEDGED, "h2", "delivered", "report not asked for"),
        (ASKED[:1], "h1", "delivered", "report not asked for"),
        *((ASKED, "h1", outcome, "outcome without cause") for outcome in ("gone", "discarded", "unknown")),
    ],
)
def test_a_wrong_outcome_is_a_violation(history, host, outcome, rule):
    checker = checked(*history)
    with pytest.raises(Violation) as raised:
        checker.observe((99, "outcome", host, "m1", outcome))
    assert raised.value.rule == rule


def test_an_outcome_is_missing_once_the_fate_is_decided():
    missing = ["h1 has no outcome of m1 to h2"]
    assert checked(*ACKNOWLEDGED).unanswered(["h1", "h2"], 99) == missing
    assert checked(*ASKED, is_ended=True).unanswered(["h1"], 99) == missing
    assert checked(*ASKED).unanswered(["h1"], 99) == []
    assert checked(*ACKNOWLEDGED, ("outcome", "h1", "m1", "delivered")).unanswered(["h1", "h2"], 99) == []


def test_only_a_later_gap_of_the_sender_or_a_short_lifetime_excuses_an_outcome():
    assert checked(("gap", "h1"), *ACKNOWLEDGED, ("gap", "h2")).unanswered(["h1", "h2"], 99)
    assert not checked(*ACKNOWLEDGED, ("gap", "h1")).unanswered(["h1", "h2"], 99)
    assert checked(*ACKNOWLEDGED, ("expires", "h1", "m1", 1 << 40)).unanswered(["h1", "h2"], 99)
    assert not checked(*ACKNOWLEDGED, ("expires", "h1", "m1", 50)).unanswered(["h1", "h2"], 99)
