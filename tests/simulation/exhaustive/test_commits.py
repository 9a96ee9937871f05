"""Station a commits changes, and a packet holds one entry. With `-s`, each test prints its number of states."""

from __future__ import annotations

from functools import partial

import pytest

from roamcast.middleware.lan_update.settings import LanSettings
from tests.simulation.exhaustive.group import Crash, Scope
from tests.simulation.exhaustive.properties import always_in_step, whole_commits
from tests.simulation.exhaustive.search import Search, Violation
from tests.simulation.exhaustive.station import Plan

COMMITS = ("kx", "ky", "kz")
"""Each commit rewrites the key k and adds another, so a batch has up to four parts."""


@pytest.mark.long
@pytest.mark.full("2-1")
@pytest.mark.parametrize(("count", "frames_max"), [(2, 1), (3, 1), (2, 4)])
def test_a_crash_leaves_the_survivors_in_step_with_whole_commits(count: int, frames_max: int) -> None:
    commits = COMMITS[:count]
    scope = Scope({"a": Plan(commits)}, (Crash(halts="abc"),), frames_max=frames_max)
    outcomes = Search(scope).run(partial(always_in_step, commits))
    assert {dict(b.values).get("k", 0) for a, b, _ in outcomes if not a.is_up} == set(range(count + 1))
    assert {dict(a.values)["k"] for a, _, _ in outcomes if a.is_up} == {count}


@pytest.mark.long
@pytest.mark.full("no-inquiry")
@pytest.mark.parametrize(
    ("enroller", "priority"), [pytest.param("", "", id="no-inquiry"), pytest.param("a", "", id="a"), ("b", "bca")]
)
def test_the_survivors_end_equal_and_complete_although_one_restarts(enroller: str, priority: str) -> None:
    commits = COMMITS[:1]
    plans = {"a": Plan(commits, enrols=enroller == "a"), "b": Plan(enrols=enroller == "b")}
    scope = Scope(plans, (Crash(halts="a"), Crash(restarts="bc")), priority=priority)
    outcomes = Search(scope).run(partial(whole_commits, commits))
    assert {len(b.values) for a, b, _ in outcomes if not a.is_up} == {0, 2}


@pytest.mark.parametrize(
    ("check", "fault"), [(always_in_step, "is behind or incomplete"), (whole_commits, "incomplete for ever")]
)
def test_the_search_finds_the_fault_without_batches(check, fault: str) -> None:
    scope = Scope({"a": Plan(COMMITS)}, (Crash(halts="a"),), settings=LanSettings(entries_max=1, batch_bytes_max=0))
    with pytest.raises(Violation, match=fault):
        Search(scope).run(partial(check, COMMITS))
