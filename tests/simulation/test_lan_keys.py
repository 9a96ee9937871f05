"""Whole runs of the many-key LAN update layer: promises kept, equal digests anywhere, a judge that can find fault."""

from __future__ import annotations

import sys
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from roamcast.middleware.model.config_records import DropEntry, Entry, LanImage, LanPacket, PutEntry, Version
from roamcast.middleware.simulator.checkers.delivery import Violation
from roamcast.middleware.simulator.checkers.lan import KeysJudge
from roamcast.middleware.simulator.cli import main
from roamcast.middleware.simulator.engine.lan_schedule import Schedule
from roamcast.middleware.simulator.nodes.lan import membership, membership_key, sign_as, verify
from roamcast.middleware.simulator.scenarios.lan.faults import with_night
from roamcast.middleware.simulator.scenarios.lan.options import STORIES, draw_keys
from roamcast.middleware.simulator.scenarios.lan.run import KeysRun, run_keys

COMMAND = [sys.executable, "-m", "roamcast.middleware.simulator.cli", "--scenario", "lan"]


# ---- runs ----


@pytest.mark.parametrize("story", STORIES)
def test_promises_are_kept(story: str) -> None:
    for seed in range(1, 9):
        result = run_keys(seed, overrides={"story": story})
        assert (result.rule, result.witness) == ("", []), f"lan seed {seed}, story {story}"
        assert result.counts["updates"] > 0


def test_promises_are_kept_under_random_seeds(seed: int) -> None:
    for run_seed in range(seed, seed + 25):
        result = run_keys(run_seed)
        replay = f"roamcast-simulate --scenario lan --seed {run_seed}"
        assert not result.rule, "\n".join([result.rule, *result.witness, *result.tail, replay])


def test_every_story_does_what_it_is_about() -> None:
    totals: dict[str, dict[str, int]] = {}
    for story in STORIES:
        totals[story] = {}
        for seed in range(20, 25):
            for name, count in run_keys(seed, overrides={"story": story}).counts.items():
                totals[story][name] = totals[story].get(name, 0) + count
    assert totals["plain"]["checks"] > 100 and totals["many"]["checks"] > 100 and totals["clocks"]["checks"] > 50
    assert totals["clocks"]["clock_off"] > 0
    assert totals["backup"]["restored"] > 5 and totals["backup"]["set_aside"] > 0
    assert totals["night"]["stale"] > 20 and totals["night"]["set_aside"] == 0
    assert totals["join"]["removed"] > 0
    assert totals["plain"]["purged"] > 0


def test_theorem_1_is_demanded_and_fails_in_windows_that_are_far_too_short() -> None:
    rules = [run_keys(seed, overrides={"story": "plain", "kind": "chain", "share": 0.1}).rule for seed in range(1, 16)]
    assert rules.count("update late") > 5


def test_equal_seeds_give_equal_traces_under_any_hash_seed(outputs_of: Callable[[list[str]], list[str]]) -> None:
    outputs = outputs_of([*COMMAND, "--seed", "5", "--count", "6"])
    assert outputs[0].count("trace sha256 ") == 6
    assert outputs[0] == outputs[1] == outputs[2]


def test_the_command_says_what_failed_and_how_to_see_it_again(capsys: pytest.CaptureFixture[str]) -> None:
    arguments = ["--scenario", "lan", "--seed", "1", "--set", "share=0.1", "--set", "days=5"]
    chosen = next(seed for seed in range(1, 40) if run_keys(seed, overrides={"share": 0.1, "days": 5}).rule)
    arguments[3] = str(chosen)
    assert main(arguments) == 1
    out = capsys.readouterr().out
    assert f"FAILED lan seed {chosen}: story=" in out
    assert f"reproduce: roamcast-simulate --scenario lan --seed {chosen} --set share=0.1 --set days=5" in out


@pytest.mark.parametrize("option", ["hosts=3", "story=3"])
def test_wrong_use_is_code_2(option: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--scenario", "lan", "--set", option]) == 2
    assert "roamcast-simulate: no " in capsys.readouterr().err


def test_an_override_shifts_no_other_option() -> None:
    drawn = draw_keys(7)
    assert draw_keys(7, {"updates": 999}) == replace(drawn, updates=999)


def test_a_night_stops_everybody_for_so_long() -> None:
    schedule = Schedule("random", (((0, 10), (20, 30)), ((5, 25),)), 40)
    assert with_night(schedule, 22, 100).runs == (((0, 10), (20, 22), (122, 130)), ((5, 22), (122, 125)))
    assert with_night(schedule, 12, 100).end == 140


def test_a_signature_is_its_authors_alone() -> None:
    entry = Entry(membership_key("n1"), Version(1, 0, "n1", 0), membership("n1"))
    entry = replace(entry, signature=sign_as("n1")(entry))
    update = Entry("k", Version(2, 0, "n1", 0), b"1")
    assert verify(entry, {})
    assert verify(replace(update, signature=sign_as("n1")(update)), {entry.key: entry})
    assert not verify(replace(update, signature=sign_as("n2")(update)), {entry.key: entry})


# ---- the judge ----

OLD, NEW, NEWER = (Version(time, 0, "n0", 0) for time in (1, 2, 3))


@pytest.fixture
def judge() -> KeysJudge:
    """Two members, who have nothing yet."""
    made = KeysJudge()
    made.members = {0: "n0", 1: "n1"}
    for node in made.members:
        made.replaced(0, node, LanImage())
    return made


def put(
    judge: KeysJudge, node: int, version: Version, value: bytes | None = b"1", *holders: str, time: int = 5
) -> None:
    entry = Entry("k", version, value, holders=frozenset(holders))
    judge.committed(time, node, f"n{node}", (PutEntry(entry),))


def broken(*arguments: Any, **named: Any) -> str:
    with pytest.raises(Violation) as caught:
        arguments[0](*arguments[1:], **named)
    return caught.value.rule


def test_k1_a_version_goes_back(judge: KeysJudge) -> None:
    put(judge, 0, OLD)
    put(judge, 0, NEW)
    assert broken(put, judge, 0, OLD) == "version regressed"


def test_k2_one_version_two_values_or_of_nobody(judge: KeysJudge) -> None:
    put(judge, 0, OLD)
    assert broken(put, judge, 1, OLD, b"2") == "version conflict"
    assert broken(put, judge, 1, NEW) == "version conflict"


def test_k3_an_update_is_late(judge: KeysJudge) -> None:
    runs = (((0, 100),), ((0, 100),))
    put(judge, 0, OLD, time=10)
    put(judge, 1, OLD, time=30)
    judge.check_theorem_1(runs, 20, 100)
    assert judge.checks == 1
    assert broken(judge.check_theorem_1, runs, 19, 100) == "update late"


def test_k4_unequal_and_lost(judge: KeysJudge) -> None:
    put(judge, 0, OLD)
    assert judge.unequal()
    put(judge, 1, OLD)
    assert judge.unequal() == []
    judge.check_newest()
    judge.committed(6, 0, "n0", (DropEntry("k"),))
    assert broken(judge.check_newest) == "not converged"
    judge.check_newest([("k", OLD)])


def test_k5_deleted_everywhere_and_back(judge: KeysJudge) -> None:
    put(judge, 0, OLD, time=1)
    put(judge, 0, NEW, None, "n0", time=2)
    put(judge, 1, NEW, None, "n0", "n1", time=3)
    for node in (0, 1):
        judge.committed(4, node, f"n{node}", (DropEntry("k"),))
    put(judge, 0, NEWER, time=5)
    assert broken(put, judge, 1, OLD, time=6) == "deleted key resurrected"


def test_k5_deleted_everywhere_because_who_had_it_was_removed(judge: KeysJudge) -> None:
    put(judge, 0, OLD, time=1)
    put(judge, 1, OLD, time=2)
    put(judge, 0, NEW, None, "n0", time=3)
    assert judge.complete == {}
    judge.removed(4, 1)
    assert judge.complete == {"k": (NEW, 4)}


def test_k6_holders_are_forgotten(judge: KeysJudge) -> None:
    put(judge, 0, OLD, None, "n0", "n1")
    assert broken(put, judge, 0, OLD, None, "n0") == "holders shrank"


def test_k7_a_stale_node_tells_what_the_other_lacks() -> None:
    options = {"story": "night", "kind": "always", "nodes": 2, "crashes": 0, "crash_per_effect": 0.0}
    run = KeysRun(1, draw_keys(1, options))
    run.set_up()
    node = run.nodes[0]
    node.disk.state.alive -= 2 * run.settings.stale_after
    node.start()
    packet = LanPacket(1, True, 0, entries=(Entry("k", OLD, b"1"),))
    assert broken(run.judge.sent, node, 1, packet) == "stale entry sent"
    run.judge.sent(node, 1, replace(packet, entries=(Entry("m/n3", OLD, b"active"),)))


def test_k8_something_of_a_removed_node_is_taken(judge: KeysJudge) -> None:
    put(judge, 0, OLD)
    assert broken(judge.taken, 1, 0, {}, knew=True) == "removed node accepted"
    judge.taken(1, 0, {}, knew=False)
