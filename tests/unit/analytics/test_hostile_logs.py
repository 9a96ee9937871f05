"""Impossible values in a signed log are reported. They neither stop a run nor exhaust its memory."""

from __future__ import annotations

import random
from typing import Any

import numpy as np
import pytest

from roamcast.analytics.ingest import bounds
from roamcast.analytics.model.evidence import Segment
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.middleware.model.delivery_log import BEFORE
from roamcast.middleware.model.rows import PRESENCE
from roamcast.transport.limits import SLOT_MAX
from tests.tiers import sample_size
from tests.unit.analytics import simulated
from tests.unit.analytics.audit_world import A, B, C, story
from tests.unit.analytics.auditing import audit, run_night
from tests.unit.analytics.live_world import LiveWorld, live_story
from tests.unit.analytics.topic_world import TOPIC, TopicWorld, topics

POWERS = [sign * 2**power + more for power in (31, 32, 39, 40, 44, 62) for sign in (1, -1) for more in (0, -1)]
EXTREMES = [0, 1, -1, 127, 128, 2**63 - 1, -(2**63), *POWERS]


def spoil(segments: list[Segment], rng: random.Random) -> tuple[Any, ...]:
    """Put an extreme number somewhere; returns what and where."""
    segment = rng.choice([each for each in segments if each.events])
    event = rng.choice(sorted(segment.events))
    columns = dict(segment.events[event])
    names = [name for name, values in columns.items() if isinstance(values, np.ndarray) and len(values)]
    name = rng.choice([name for name in names if not name.endswith("_len")])
    values = np.array(columns[name])
    at, value = rng.randrange(len(values)), rng.choice(EXTREMES)
    values[at] = np.array(value).astype(values.dtype)
    columns[name] = values
    segment.events = {**segment.events, event: columns}
    return segment.path, event, name, at, value


def ended_topics() -> TopicWorld:
    """Topics, with ends and a SUB from before the log."""
    world = topics()
    last = len(world.order[2])
    world.ended(B, (2, 7), 1, last, last, PRESENCE | A)
    world.ended(A, (0, 0), 3, BEFORE, BEFORE, 0)
    world.log_subscribed(A, station=2, topic=TOPIC, entry=(1, 3))
    return world


def live() -> LiveWorld:
    """Return a history with live messages, including some that are only counted or whose acceptance is not logged."""
    world, x, _ = live_story()
    world.deliver_live((2, x[1] + 9), 1, C)
    world.log_untold(station=1, taken=5, handed=6)
    return world


@pytest.mark.long
def test_no_value_in_a_log_stops_the_audit(seed: int) -> None:
    rng = random.Random(seed)
    for _ in range(sample_size(full=2, long=25, soak=150)):
        world = rng.choice([story, ended_topics, live])()
        segments = world.segments(journals=rng.choice([(), (A, B, C)]))
        print(*(spoil(segments, rng) for _ in range(rng.randint(1, 3))))
        audit(segments)
        for segment in segments:
            segment.closed = simulated.FIRST_DAY
        run_night(segments, "2027-01-15", CarriedState())


@pytest.mark.full("slot", "hlc")
@pytest.mark.long
@pytest.mark.parametrize("column", ["slot", "n", "position", "kind", "taken_e", "hlc"])
def test_an_impossible_value_is_reported_with_its_row(column: str) -> None:
    segments = story().segments(size=1000)
    orders = segments[0].events["order"]
    segments[0].events = {**segments[0].events, "order": {**orders, column: np.array(orders[column])}}
    segments[0].events["order"][column][2] = 2**62
    report = audit(segments)
    row = orders["seq"][2]
    reported = [each["witness"] for each in report.findings.to_pylist() if each["kind"] == "segment_damaged"]
    assert len(reported) == 1 and f"(row {row} has an impossible value: order)" in reported[0]
    assert report.verdict != "clean"


def test_bounds_are_those_of_the_product() -> None:
    assert bounds.SLOT_MAX == SLOT_MAX


def test_a_station_that_leaves_its_order_out_is_missed() -> None:
    segments = story().segments(size=1000)
    segments[0].events = {event: columns for event, columns in segments[0].events.items() if event != "order"}
    report = audit(segments)
    assert "order_short" in {row["kind"] for row in report.findings.to_pylist()} and report.verdict == "undecided"
