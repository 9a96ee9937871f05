"""The log of a station that has listed its backlog in pages, at different times and in several segments."""

from __future__ import annotations

from collections.abc import Collection

import pytest

from roamcast.analytics.checks.report import Report
from roamcast.analytics.model.days import DAY, HOUR
from roamcast.analytics.model.evidence import Segment
from roamcast.analytics.model.verdict import CLEAN
from roamcast.analytics.nightly.carried import CarriedState
from tests.unit.analytics.audit_world import A, B, C, World, story
from tests.unit.analytics.auditing import audit, run_night

DAYS = ("2027-01-15", "2027-01-16")


def joined_in_pages(pause: int, *, omitted: Collection[int] = (), is_marked: bool = True) -> list[Segment]:
    """Return logs in which station 3 begins with three messages that wait for cid, with a `pause` after the first.

    Each is a page, and has a message before it that was read and dropped. Station 3 then orders three broadcasts,
    except those whose index is `omitted`.
    """
    world = story()
    waiting = []
    for _ in range(3):
        world.send(A, B)
        waiting.append(world.send(A, C))
    world.replicate()
    world.ack(B)
    order = world.order[2]
    third = world.logs[3] = []
    for entry in waiting:
        log_at_third(world, entry)
        if is_marked:
            world.log(3, "beginning", order.index(entry) + 1, entry != waiting[-1])
        world.now += pause if entry == waiting[0] else 0
    del world.logs[3]
    later = [world.send(B) for _ in range(3)]
    world.replicate()
    for host in (A, B, C):
        world.ack(host)
    world.logs[3] = third
    for index, entry in enumerate(later):
        if index not in omitted:
            log_at_third(world, entry)
    return world.days(2)


def log_at_third(world: World, entry: tuple[int, int]) -> None:
    world.log(3, "order", world.order[2].index(entry) + 1, *world.rows[entry][:-1], [])


def kinds(report: Report) -> set[str]:
    return {row["kind"] for row in report.findings.to_pylist() if row["severity"] != "info"}


@pytest.mark.long
@pytest.mark.full("3600000000")
@pytest.mark.parametrize("pause", [0, HOUR, DAY])
def test_the_holes_in_a_beginning_are_no_finding_however_long_it_was_interrupted(pause: int) -> None:
    logs = joined_in_pages(pause)
    assert kinds(audit(logs)) == set()
    state = CarriedState()
    for day in DAYS:
        night = run_night(logs, day, state)
        assert (night.report.verdict, kinds(night.report)) == (CLEAN, set())
        state = night.state


def test_only_the_event_excuses_those_holes() -> None:
    assert "positions_missing" in kinds(audit(joined_in_pages(HOUR, is_marked=False)))


@pytest.mark.parametrize("pause", [0, DAY])
def test_a_hole_after_the_beginning_is_found(pause: int) -> None:
    assert "positions_missing" in kinds(audit(joined_in_pages(pause, omitted=[1])))
