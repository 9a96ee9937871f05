"""Live messages in hand-made histories and in simulated runs, with and without a planted fault."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from roamcast.analytics.checks.report import Report
from roamcast.analytics.model.evidence import Segment
from roamcast.analytics.model.options import Sizes
from roamcast.analytics.model.verdict import CLEAN, VIOLATED
from roamcast.analytics.report.kinds import KINDS
from roamcast.analytics.report.positions import Positions
from roamcast.analytics.report.summary import live_by_station
from roamcast.middleware.model.delivery_log import CAUSES
from roamcast.middleware.simulator.checkers.live_order import LiveOrder
from tests.tiers import sample_size
from tests.unit.analytics import simulated, simulated_journals
from tests.unit.analytics.audit_world import A, B, C
from tests.unit.analytics.auditing import audit, run_whole
from tests.unit.analytics.live_world import DEADLINE, LiveWorld, Name, live_story

JOURNALS = (A, B, C)


def audit_with_journals(world: LiveWorld, journals: tuple[int, ...] = JOURNALS) -> Report:
    return audit(world.segments(50, journals))


def wrong(report: Report) -> dict[str, dict[str, Any]]:
    found = [row for row in report.findings.to_pylist() if row["severity"] != "info"]
    print(*(f"{row['kind']}: {row['witness']}" for row in found), sep="\n")
    return {row["kind"]: row for row in found}


def test_correct_logs_are_clean() -> None:
    world, _, _ = live_story()
    report = audit_with_journals(world)
    assert not wrong(report)
    assert report.verdict == CLEAN
    assert len(report.table("heard")) == 4


def test_logs_and_journals_without_live_messages_are_audited_as_before() -> None:
    world, _, _ = live_story()
    for rows in (*world.logs.values(), *world.journal.values()):
        rows[:] = [row for row in rows if row[1] not in ("live", "handed", "missed", "heard")]
    report = audit_with_journals(world)
    assert report.verdict == CLEAN
    assert live_by_station(report) == []


Change = Callable[[LiveWorld, Name, Name], None]


def swap(rows: list[list[Any]], a: list[Any], b: list[Any]) -> None:
    i, j = rows.index(a), rows.index(b)
    rows[i], rows[j] = rows[j], rows[i]


def swapped(world: LiveWorld, x: Name, y: Name) -> None:
    swap(world.logs[1], world.find(1, "handed", stamp=x[1]), world.find(1, "handed", stamp=y[1]))


def twice(world: LiveWorld, x: Name, y: Name) -> None:
    rows, first = world.logs[1], world.find(1, "handed", stamp=x[1])
    rows.insert(rows.index(first), list(first))


def late(world: LiveWorld, x: Name, y: Name) -> None:
    world.change(2, "handed", {"stamp": x[1]}, reading=x[1] + DEADLINE + 1)


def before_its_floor(world: LiveWorld, x: Name, y: Name) -> None:
    world.change(2, "handed", {"stamp": x[1]}, position=1)


def before_the_own_row(world: LiveWorld, x: Name, y: Name) -> None:
    """Station 2 logs no floor, and bob had sent 2:2 before."""
    world.change(2, "live", {"stamp": y[1]}, floor=[])
    world.change(1, "handed", {"stamp": y[1]}, position=1)


def after_the_own_row(world: LiveWorld, x: Name, y: Name) -> None:
    """Ann sent 1:3 after x."""
    world.change(2, "handed", {"stamp": x[1]}, position=len(world.order[2]))


CHANGES: dict[str, Change] = {
    "live_causal": swapped, "live_twice": twice, "live_late": late, "live_early": before_its_floor,
    "live_overtaken": after_the_own_row,
}  # fmt: skip


@pytest.mark.quick("live_causal")
@pytest.mark.parametrize("kind", CHANGES)
def test_what_a_station_does_wrong(kind: str) -> None:
    world, x, y = live_story()
    CHANGES[kind](world, x, y)
    report = audit_with_journals(world, ())
    assert set(wrong(report)) == {kind}
    assert report.verdict == VIOLATED
    row = wrong(report)[kind]
    assert row["n"] == x[1] and row["station"] and kind in KINDS
    spots = Positions(report, [row]).of(row)
    assert any("handed down" in spot["what"] for spot in spots) and all(spot["segment"] for spot in spots)


def test_a_stations_logged_floor_is_not_trusted() -> None:
    world, x, y = live_story()
    before_the_own_row(world, x, y)
    assert set(wrong(audit_with_journals(world, ()))) == {"live_early"}


def test_order_is_followed_through_messages_that_were_not_delivered_there() -> None:
    """z comes after y, that after x; station 1 hands z down, then x."""
    world, x, _ = live_story()
    world.logs[1] = [row for row in world.logs[1] if row[1] != "handed"]
    z = world.live(B)
    world.deliver_live(z, 1)
    world.deliver_live(x, 1)
    found = wrong(audit_with_journals(world, ()))
    assert found["live_causal"]["other_n"] == z[1]


def of_journal(kind: str, world: LiveWorld, x: Name, y: Name) -> None:
    rows = world.journal[C]
    heard = [row for row in rows if row[1] == "heard"]
    match kind:
        case "live_causal":
            swap(rows, heard[0], heard[1])
        case "live_twice":
            rows.append(list(heard[1]))
        case "live_late":
            heard[0][2][5] = -1
        case "live_not_meant":
            world.receive_live(B, y)
        case "live_early":
            heard[0][2][1] = 1
        case "live_overtaken":
            heard[0][2][1] = heard[1][2][1] = 10


@pytest.mark.full("live_causal", "live_not_meant")
@pytest.mark.long
@pytest.mark.parametrize(
    "kind", ["live_causal", "live_twice", "live_late", "live_not_meant", "live_early", "live_overtaken"]
)
def test_what_only_a_journal_shows(kind: str) -> None:
    world, x, y = live_story()
    of_journal(kind, world, x, y)
    found = wrong(audit_with_journals(world))
    assert kind in found and found[kind]["host"]
    assert not wrong(audit_with_journals(world, ()))


def test_the_past_of_a_host_moves_with_it() -> None:
    """Cid is given something at station 1, goes on at 2, and sends: station 2 must not hand that down before."""
    world, _, _ = live_story()
    w = world.live(A)
    world.deliver_live(w, 1, C)
    world.attach(C, 2)
    z = world.live(C)
    world.deliver_live(z, 2)
    world.deliver_live(w, 2)
    assert set(wrong(audit_with_journals(world, (C,)))) == {"live_causal"}
    assert not wrong(audit_with_journals(world, ()))


def test_what_a_log_lacks_causes_no_violation() -> None:
    world, _, _ = live_story()
    world.log_untold(station=1, taken=3, handed=4)
    for event in ("live", "handed"):
        world.logs[1] = [row for row in world.logs[1] if row[1] != event]
        report = audit_with_journals(world)
        assert not wrong(report)
        assert [row["kind"] for row in report.findings.to_pylist()] == ["live_untold"]


def test_the_report_counts_by_cause() -> None:
    world, _, _ = live_story()
    world.log_untold(station=1, taken=3, handed=4)
    night = run_whole(world.segments())
    one, two = live_by_station(night.report)
    assert (one["taken"], one["handed"], one["deliveries"], one["untold"]) == (4, 6, 3, 7)
    assert (two["taken"], two["handed"], two["deliveries"]) == (1, 1, 1)
    assert two["missed"] == {"late": 3, "expired": 1}
    assert two["over_share"] == 0.8
    assert one["missed"] == {} and one["over_share"] == 0.0
    assert CAUSES[0] == "other"


# ---- the simulator ----


def found_in(seed: int, patch: pytest.MonkeyPatch, *mutants: str, **overrides: Any) -> tuple[Report, list[Segment]]:
    """Audit a simulated run. The simulator's own check of live order is off, so the run continues after a fault."""
    patch.setattr(LiveOrder, "_inverted", lambda *_: None)
    overrides = {"family": 0.0, **overrides}  # the seeds were chosen without topic families
    simulation, folders, rule = simulated_journals.journaled("mixed-live", seed, patch, frozenset(mutants), **overrides)
    assert mutants or not rule
    logs = simulated.logs(simulation, first=simulated_journals.names(simulation)) + folders.segments()
    return audit(logs), logs


@pytest.mark.long
@pytest.mark.seeded
@pytest.mark.parametrize("seed", range(1, sample_size(full=1, long=3, soak=10) + 1))
def test_correct_runs_are_clean(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    report, logs = found_in(seed, monkeypatch)
    assert not wrong(report)
    made = live_by_station(report)
    assert sum(row["handed"] for row in made) == len(report.table("handed"))
    assert sum(sum(row["missed"].values()) for row in made) == sum(report.table("missed").column("count").to_pylist())
    assert not wrong(audit([each for each in logs if each.is_station]))


HOPS: dict[str, Any] = {
    "hops_count": 60, "storm": 0.0, "live": 120, "live_slow": 0.5, "live_loss": 0.0, "live_delta": 400_000,
    "wired_loss": 0.0, "partitions_count": 0, "crashes_count": 0, "crash_per_effect": 0.0, "full_per_write": 0.0,
    "kills_count": 0, "naps_count": 0, "radio_loss": 0.0, "cuts_count": 0, "freezes_count": 0, "duration": 1_500_000,
    "expiry": 0, "live_steps": 0, "packs": 0.0,
}  # fmt: skip
"""Much moves, nothing else happens, and live frames are slow."""

SMALL = HOPS | {
    "stations": 3,
    "hosts": 3,
    "late_hosts": 0,
    "added_count": 0,
    "retired_count": 0,
    "lost_count": 0,
    "claims_tick": 20_000,
    "away": 0.0,
    "messages": 50,
}
STILL = SMALL | {"hops_count": 0}
HANDOFFS = SMALL | {"claims_ticks_max": 1, "live": 400, "messages": 5, "live_entries": 4, "duration": 3_000_000}
"""Hosts move among many live messages, and few durable ones settle their order."""

MUTANTS = [
    ("live_floor", "live_early", STILL | {"wired_loss": 0.3}),
    ("live_settle", "live_overtaken", STILL),
    ("live_number", "live_early", STILL | {"radio_loss": 0.1}),
    ("live_front", "live_early", STILL | {"window_entries": 1, "lazy": 1.0}),
    ("live_state", "live_twice", HANDOFFS),
    ("live_state", "live_overtaken", HANDOFFS),
]
"""The disabled rule, the finding that it causes, and options that make it likely."""


@pytest.mark.full("live_floor-live_early-options0")
@pytest.mark.long
@pytest.mark.parametrize(("mutant", "kind", "options"), MUTANTS)
def test_rules_that_were_switched_off(mutant: str, kind: str, options: dict[str, Any]) -> None:
    def is_found(seed: int) -> bool:
        with pytest.MonkeyPatch.context() as patch:
            return kind in wrong(found_in(seed, patch, mutant, **options)[0])

    assert any(map(is_found, range(1, 61)))


@pytest.mark.long
def test_two_that_changed_places_in_a_log_of_the_simulator(monkeypatch: pytest.MonkeyPatch) -> None:
    """Of one sender, handed down one after the other by one station."""
    report, logs = found_in(3, monkeypatch)
    tables = report.table("handed").to_pylist()
    one, two = next(
        (one, two)
        for one in tables
        for two in tables
        if one["stamp"] < two["stamp"] and all(one[name] == two[name] for name in ("station", "slot", "seg"))
    )
    segment = next(
        each for each in logs if each.station == one["station"] and each.header["seq"] == one["seg"] and each.is_station
    )
    stamps = segment.events["handed"]["stamp"]
    i, j = (int((stamps == row["stamp"]).argmax()) for row in (one, two))
    stamps[[i, j]] = stamps[[j, i]]
    found = audit(logs).findings.to_pylist()
    assert one["station"] in {row["station"] for row in found if row["kind"] == "live_causal"}


@pytest.mark.long
def test_the_size_of_parts_does_not_change_the_findings(monkeypatch: pytest.MonkeyPatch) -> None:
    whole, logs = found_in(35, monkeypatch, "live_settle")
    stamps = whole.table("handed").column("stamp").to_pylist()
    assert max(stamps) - min(stamps) > 4 * max(whole.table("lives").column("delta").to_pylist()), "several parts"
    assert "live_overtaken" in wrong(whole)
    assert audit(logs, sizes=Sizes(live_part=1 << 53)).findings.equals(whole.findings)
