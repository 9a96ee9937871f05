"""A host's first device gets its BIND entry, and vanishes before its session begins."""

from __future__ import annotations

from dataclasses import replace

import pytest

from roamcast.analytics.model.verdict import CLEAN
from roamcast.analytics.nightly.nights import Night
from roamcast.middleware.model.delivery_log import EXPIRED
from roamcast.middleware.model.host_frames import JOINED_AT
from roamcast.middleware.model.rows import Kind
from tests.unit.analytics.audit_world import INCARNATION, A, B, C, of_severity
from tests.unit.analytics.auditing import run_whole
from tests.unit.analytics.night_series import found, nights
from tests.unit.analytics.restating_world import RestatingWorld, violations


def cid_is_bound_without_a_session(midnights: int = 3) -> RestatingWorld:
    world = RestatingWorld((A, B))
    world.enrol(C)
    world._make(1, Kind.BIND, C, INCARNATION[C], 0, (0, 0), 0)
    world.replicate()
    for _ in range(midnights):
        midnight(world)
    return world


def midnight(world: RestatingWorld, **restated: object) -> None:
    world.next_day()
    for station in (1, 2):
        world.change(station, "restated_host", {"host": C, "incarnation": 0}, incarnation=INCARNATION[C], **restated)


def another_device_joins(world: RestatingWorld, gap: bool) -> None:
    device = INCARNATION[C] + 1
    world.log_session(C, station=1, incarnation=device, epoch=1, at=JOINED_AT, gap=gap, base=list(world.base[C]))
    world.log_ack(C, station=1, incarnation=device, epoch=1, cursor=JOINED_AT)
    world._make(1, Kind.JOIN, C, device, 1, (1, JOINED_AT), 0)
    world.replicate()
    world.log_expired(C, station=1)


def counted(night: Night) -> list[tuple[str, int]]:
    return [(row["kind"], row["count"]) for row in night.report.findings.to_pylist()]


@pytest.mark.long("logged")
@pytest.mark.parametrize("first", [0, 1], ids=["logged", "before the logs"])
def test_a_device_that_never_had_a_session_stays_known(first: int) -> None:
    world = cid_is_bound_without_a_session()
    made = nights([each for each in world.days(4) if each.header["seq"] > first], range(first, 4))
    assert [found(night) for night in made if night.report.verdict != CLEAN] == []


def test_a_device_without_a_session_excuses_no_other() -> None:
    world = cid_is_bound_without_a_session()
    restated = next(values for _, event, values in world.logs[1] if event == "restated_host" and values[0] == C)
    restated[1] = 99
    _, night = nights(world.days(2), range(2))
    assert [(row["kind"], row["station"]) for row in of_severity(night.report, "violation")] == [
        ("restatement_differs", 1)
    ]


def test_a_device_that_the_state_of_an_earlier_version_lacks_is_adopted() -> None:
    segments = cid_is_bound_without_a_session().days(3)
    state = replace(nights(segments, [0])[0].state, sessionless=frozenset(), ignored_later_subs=True)
    assert [night.report.verdict for night in nights(segments, [1, 2], state)] == [CLEAN, CLEAN]


def test_a_sessionless_device_is_adopted_even_if_another_replaces_it_on_that_day() -> None:
    world = cid_is_bound_without_a_session(midnights=2)
    another_device_joins(world, gap=False)
    world.omit(1, "member", what=EXPIRED)  # a station logs none for a record that it has handed over
    segments = world.days(3)
    state = replace(nights(segments, [0, 1])[-1].state, sessionless=frozenset())
    assert violations(nights(segments, [2], state)[0]) == [("restatement_differs", "cid")] * 2
    assert counted(nights(segments, [2], replace(state, ignored_later_subs=True))[0]) == []


def test_a_restatement_that_has_it_past_a_waiting_message_is_a_violation() -> None:
    world = cid_is_bound_without_a_session(midnights=0)
    world.traffic(A, B)
    midnight(world)
    midnight(world, passed=list(world.vector[1]))
    assert list(map(violations, world.nights())) == [[], [], [("restatement_differs", "cid")] * 2]


@pytest.mark.long("another device")
@pytest.mark.parametrize("returning", ["the same device", "another device"])
def test_the_expiry_of_a_sessionless_device_discards_the_backlog(returning: str) -> None:
    world = cid_is_bound_without_a_session(midnights=0)
    world.traffic(A, B)
    world.log_expired(C, station=1)
    world.traffic(A, B)
    world.base[C] = list(world.vector[1])
    midnight(world, what=EXPIRED, life=1)
    if returning == "the same device":
        world.attach(C, 1, gap=True)
    else:
        another_device_joins(world, gap=True)
    first, second = world.nights()
    assert (counted(first), first.report.table("pending").to_pylist()) == ([("discarded", 1)], [])
    assert counted(second) == [("discontinuity", 1)]
    assert counted(run_whole(world.days(2))) == counted(first) + counted(second)


def test_the_replacement_of_a_sessionless_device_inherits_the_backlog() -> None:
    world = cid_is_bound_without_a_session(midnights=0)
    world.traffic(A, B)
    another_device_joins(world, gap=False)
    (night,) = world.nights()
    assert (counted(night), night.report.table("pending").num_rows) == ([], 1)
