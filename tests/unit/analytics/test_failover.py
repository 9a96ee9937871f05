"""The audit of sessions with a resume token, and of messages that were resent after a failover."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from roamcast.analytics.engines.interface import Report
from roamcast.analytics.engines.local import audit
from roamcast.analytics.model.tables import UNDECIDED
from roamcast.analytics.model.verdict import CLEAN, VIOLATED
from tests.unit.analytics import simulated
from tests.unit.analytics.audit_world import INCARNATION, A, B, C, World, of_severity, story
from tests.unit.analytics.sampling import sample_size
from tests.unit.analytics.test_nights import DAYS, nights

NO_STATION_FAULTS: dict[str, Any] = {
    "outage": "",
    "crashes_count": 0,
    "crash_per_effect": 0.0,
    "freezes_count": 0,
    "partitions_count": 0,
    "stops_count": 0,
    "full_per_write": 0.0,
    "wired_loss": 0.0,
    "wired_slow": 0.0,
    "lost_count": 0,
    "retired_count": 0,
    "added_count": 0,
    "gateways_count": 0,
    "layouts_count": 0,
}


def kinds(report: Report, severity: str) -> set[object]:
    return {row["kind"] for row in of_severity(report, severity)}


def resume(world: World, host: int, station: int, given: list[int], acked: list[int], alone: bool = False) -> None:
    """Start a session from a resume token."""
    last, cursor, who = world.e[host], world.acked[host], (host, INCARNATION[host])
    world.e[host], world.at[host], world.acked[host], world.base[host] = last + 1, station, -1, list(given)
    world.log(station, "resumed", *who, last + 1, alone, list(acked))
    world.log(station, "session", *who, last + 1, -1, last, cursor, False, list(given), [])
    world.log(station, "ack", *who, last + 1, -1)


def moved_with_an_unacknowledged_message() -> tuple[World, list[int]]:
    """Return a world in which cid has received a broadcast at station 1 and moved, and cid's acknowledged vector."""
    world = story()
    acked = world.had(C)
    world.send(B)
    world.spread()
    resume(world, C, 2, world.vector[1], acked)
    return world, acked


def test_a_base_may_cover_an_unacknowledged_delivery() -> None:
    world, _ = moved_with_an_unacknowledged_message()
    report = audit(world.segments(journals=(C,)))
    assert report.verdict == CLEAN
    assert report.outcome.deliveries == audit(story().segments()).outcome.deliveries + 1


def test_the_same_base_without_a_token_is_a_violation() -> None:
    world, _ = moved_with_an_unacknowledged_message()
    world.logs[2].remove(world.find(2, "resumed"))
    assert kinds(audit(world.segments()), "violation") == {"missing"}


@pytest.mark.parametrize("receives_again", [False, True])
def test_a_restarted_agent_resumes_from_its_acknowledgement(receives_again: bool) -> None:
    world, acked = moved_with_an_unacknowledged_message()
    resume(world, C, 1, acked, acked)
    if receives_again:
        world.ack(C)
    report = audit(world.segments())
    assert report.verdict == CLEAN
    pending = {row["host"]: row["pending"] for row in report.hosts.to_pylist()}
    assert pending["cid"] == (0 if receives_again else 1)


def test_a_base_below_the_acknowledgement_is_a_violation() -> None:
    world, acked = moved_with_an_unacknowledged_message()
    world.change(2, "resumed", {}, acked=list(world.vector[1]))
    resume(world, C, 1, acked, acked)
    world.ack(C)
    assert "duplicate" in kinds(audit(world.segments()), "violation")


def test_a_base_beyond_the_order_of_the_former_station_is_a_violation() -> None:
    world = story()
    world.send(B)
    resume(world, C, 2, world.vector[2], world.had(C))
    assert kinds(audit(world.segments()), "violation") == {"missing"}


def resent_broadcast() -> tuple[World, tuple[int, int], tuple[int, int]]:
    """Return a world in which cid has sent one broadcast through both stations, and the two entries."""
    world = story()
    first = world.send(C)
    resume(world, C, 2, world.had(C), world.had(C), alone=True)
    world.number[C] -= 1
    second = world.send(C)
    world.spread()
    for station, entry in ((1, second), (2, first)):
        world.log(station, "duplicate", len(world.order[station]), *entry)
    world.send(C)
    world.spread()
    for host in (A, B, C):
        world.ack(host)
    return world, first, second


def test_a_resent_message_is_undecided() -> None:
    report = audit(resent_broadcast()[0].segments())
    assert report.verdict == UNDECIDED
    [finding] = of_severity(report, "undecided")
    assert (finding["kind"], finding["host"], finding["count"]) == ("resent", "cid", 1)
    assert "host cid resent its message 1 (1:6 and 2:5) after a failover" in str(finding["witness"])


def test_a_duplicate_that_a_station_delivers_is_a_violation() -> None:
    world, _, _ = resent_broadcast()
    world.logs[2].remove(world.find(2, "duplicate"))
    assert "sent_twice" in kinds(audit(world.segments()), "violation")


def test_a_duplicate_with_other_content_is_a_violation() -> None:
    world, _, (slot, n) = resent_broadcast()
    for station in world.logs:
        world.change(station, "order", {"slot": slot, "n": n}, size=41)
    assert "sent_twice" in kinds(audit(world.segments()), "violation")


def test_a_failover_does_not_excuse_the_loss_of_another_message() -> None:
    world, _, _ = resent_broadcast()
    lost = world.send(B)
    resume(world, C, 1, world.had(C), world.had(C), alone=True)
    world.send(B)
    resume(world, C, 2, world.vector[2], world.had(C), alone=True)
    found = of_severity(audit(world.segments()), "violation")
    assert ("missing", "cid", *lost) in {(row["kind"], row["host"], row["slot"], row["n"]) for row in found}


@pytest.mark.seeded
@pytest.mark.parametrize("seed", range(1, sample_size(3, 15) + 1))
def test_simulated_failovers_are_never_violations(seed: int, tmp_path: Path) -> None:
    simulation, rule = simulated.run("failover", seed, skew=0)
    assert not rule
    report = audit(simulated.logs(simulation))
    assert report.verdict != VIOLATED, of_severity(report, "violation")
    for night in nights(simulated.stretched(simulation, DAYS), tmp_path, DAYS):
        assert not of_severity(night.report, "violation")


@pytest.mark.seeded
def test_simulated_token_sessions_are_clean() -> None:
    resumed = 0
    for seed in range(1, sample_size(3, 15) + 1):
        simulation, rule = simulated.run("failover", seed, old_agents=0.0, hops_count=20, **NO_STATION_FAULTS)
        assert not rule
        report = audit(simulated.logs(simulation))
        assert report.verdict == CLEAN, (seed, of_severity(report, "violation", "undecided"))
        resumed += len(report.tables["resumed"])
    assert resumed
