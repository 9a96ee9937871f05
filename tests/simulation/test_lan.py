"""The scenario `lan` in every story, and its checker."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from roamcast.middleware.model.config_records import DropEntry, Entry, LanImage, LanPacket, PutEntry, Version
from roamcast.middleware.simulator.checkers.lan import LanChecker
from roamcast.middleware.simulator.cli import main
from roamcast.middleware.simulator.engine.lan_schedule import Schedule
from roamcast.middleware.simulator.engine.result import Violation
from roamcast.middleware.simulator.nodes.lan import membership, membership_key, sign_as, verify
from roamcast.middleware.simulator.scenarios.lan.faults import with_night
from roamcast.middleware.simulator.scenarios.lan.options import STORIES, draw_lan
from roamcast.middleware.simulator.scenarios.lan.run import LanRun, run_lan

# ---- runs ----


@pytest.mark.quick("mixed")
@pytest.mark.parametrize("story", STORIES)
def test_guarantees_hold_in_every_story(story: str) -> None:
    for seed in range(1, 4):
        result = run_lan(seed, overrides={"story": story})
        assert (result.rule, result.witness) == ("", []), f"lan seed {seed}, story {story}"
        assert result.counts["updates"] > 0


@pytest.mark.parametrize("number", [770203, 770456])
def test_a_joining_node_becomes_known_although_half_of_the_packets_fail(number: int) -> None:
    result = run_lan(number)
    assert (result.rule, result.witness) == ("", [])


def test_guarantees_hold_under_random_seeds(seed: int) -> None:
    for run_seed in range(seed, seed + 5):
        result = run_lan(run_seed)
        replay = f"roamcast-simulate --scenario lan --seed {run_seed}"
        assert not result.rule, "\n".join([result.rule, *result.witness, *result.tail, replay])


@pytest.mark.long
def test_every_story_injects_its_faults() -> None:
    totals: dict[str, dict[str, int]] = {}
    for story in STORIES:
        totals[story] = {}
        for seed in range(20, 25):
            for name, count in run_lan(seed, overrides={"story": story}).counts.items():
                totals[story][name] = totals[story].get(name, 0) + count
    assert totals["plain"]["checks"] > 100 and totals["many"]["checks"] > 100 and totals["clocks"]["checks"] > 50
    assert totals["clocks"]["clock_off"] > 0
    assert totals["backup"]["restored"] > 5 and totals["backup"]["set_aside"] > 0
    assert totals["night"]["stale"] > 20 and totals["night"]["set_aside"] == 0
    assert totals["join"]["removed"] > 0
    assert totals["plain"]["purged"] > 0


def test_theorem_1_is_checked_and_fails_for_very_short_windows() -> None:
    rules = [run_lan(seed, overrides={"story": "plain", "kind": "chain", "share": 0.1}).rule for seed in range(1, 16)]
    assert rules.count("update late") > 5


def test_the_command_prints_a_failure_and_how_to_reproduce_it(capsys: pytest.CaptureFixture[str]) -> None:
    arguments = ["--scenario", "lan", "--seed", "1", "--set", "share=0.1", "--set", "days=5"]
    chosen = next(seed for seed in range(1, 40) if run_lan(seed, overrides={"share": 0.1, "days": 5}).rule)
    arguments[3] = str(chosen)
    assert main(arguments) == 1
    out = capsys.readouterr().out
    assert f"FAILED lan seed {chosen}: story=" in out
    assert f"reproduce: roamcast-simulate --scenario lan --seed {chosen} --set share=0.1 --set days=5" in out


@pytest.mark.parametrize("option", ["hosts=3", "story=3"])
def test_a_usage_error_exits_with_2(option: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--scenario", "lan", "--set", option]) == 2
    assert "roamcast-simulate: no " in capsys.readouterr().err


def test_an_override_shifts_no_other_option() -> None:
    drawn = draw_lan(7)
    assert draw_lan(7, {"updates": 999}) == replace(drawn, updates=999)


def test_a_night_stops_all_nodes_for_its_length() -> None:
    schedule = Schedule("random", (((0, 10), (20, 30)), ((5, 25),)), 40)
    assert with_night(schedule, 22, 100).runs == (((0, 10), (20, 22), (122, 130)), ((5, 22), (122, 125)))
    assert with_night(schedule, 12, 100).end == 140


def test_only_the_author_can_sign_an_entry() -> None:
    entry = Entry(membership_key("n1"), Version(1, 0, "n1", 0), membership("n1"))
    entry = replace(entry, signature=sign_as("n1")(entry))
    update = Entry("k", Version(2, 0, "n1", 0), b"1")
    assert verify(entry, {})
    assert verify(replace(update, signature=sign_as("n1")(update)), {entry.key: entry})
    assert not verify(replace(update, signature=sign_as("n2")(update)), {entry.key: entry})


# ---- the checker ----

OLD, NEW, NEWER = (Version(time, 0, "n0", 0) for time in (1, 2, 3))


@pytest.fixture
def checker() -> LanChecker:
    """A checker with two members whose stores are empty."""
    made = LanChecker()
    made.members = {0: "n0", 1: "n1"}
    for node in made.members:
        made.replaced(0, node, LanImage())
    return made


def put(
    checker: LanChecker, node: int, version: Version, value: bytes | None = b"1", *holders: str, time: int = 5
) -> None:
    entry = Entry("k", version, value, holders=frozenset(holders))
    checker.committed(time, node, f"n{node}", (PutEntry(entry),))


def violated(*arguments: Any, **named: Any) -> str:
    with pytest.raises(Violation) as caught:
        arguments[0](*arguments[1:], **named)
    return caught.value.rule


def test_a_version_must_not_regress(checker: LanChecker) -> None:
    put(checker, 0, OLD)
    put(checker, 0, NEW)
    assert violated(put, checker, 0, OLD) == "version regressed"


def test_a_version_must_have_one_value_and_an_author(checker: LanChecker) -> None:
    put(checker, 0, OLD)
    assert violated(put, checker, 1, OLD, b"2") == "version conflict"
    assert violated(put, checker, 1, NEW) == "version conflict"


def test_a_late_update_is_detected(checker: LanChecker) -> None:
    runs = (((0, 100),), ((0, 100),))
    put(checker, 0, OLD, time=10)
    put(checker, 1, OLD, time=30)
    checker.check_theorem_1(runs, 20, 100)
    assert checker.checks == 1
    assert violated(checker.check_theorem_1, runs, 19, 100) == "update late"


def test_unequal_stores_and_lost_updates_are_detected(checker: LanChecker) -> None:
    put(checker, 0, OLD)
    assert checker.unequal()
    put(checker, 1, OLD)
    assert checker.unequal() == []
    checker.check_newest()
    checker.committed(6, 0, "n0", (DropEntry("k"),))
    assert violated(checker.check_newest) == "not converged"
    checker.check_newest([("k", OLD)])


def test_a_key_deleted_everywhere_must_not_reappear(checker: LanChecker) -> None:
    put(checker, 0, OLD, time=1)
    put(checker, 0, NEW, None, "n0", time=2)
    put(checker, 1, NEW, None, "n0", "n1", time=3)
    for node in (0, 1):
        checker.committed(4, node, f"n{node}", (DropEntry("k"),))
    put(checker, 0, NEWER, time=5)
    assert violated(put, checker, 1, OLD, time=6) == "deleted key resurrected"


def test_removing_the_last_holder_completes_a_deletion(checker: LanChecker) -> None:
    put(checker, 0, OLD, time=1)
    put(checker, 1, OLD, time=2)
    put(checker, 0, NEW, None, "n0", time=3)
    assert checker.complete == {}
    checker.removed(4, 1)
    assert checker.complete == {"k": (NEW, 4)}


def test_holders_must_not_shrink(checker: LanChecker) -> None:
    put(checker, 0, OLD, None, "n0", "n1")
    assert violated(put, checker, 0, OLD, None, "n0") == "holders shrank"


def test_a_stale_node_must_not_send_what_the_receiver_lacks() -> None:
    options = {"story": "night", "kind": "always", "nodes": 2, "crashes": 0, "crash_per_effect": 0.0}
    run = LanRun(1, draw_lan(1, options))
    run.set_up()
    node = run.nodes[0]
    node.disk.state.alive -= 2 * run.settings.stale_after
    node.start()
    packet = LanPacket(1, True, 0, entries=(Entry("k", OLD, b"1"),))
    assert violated(run.checker.sent, node, 1, packet) == "stale entry sent"
    run.checker.sent(node, 1, replace(packet, entries=(Entry("m/n3", OLD, b"active"),)))


def test_nothing_is_accepted_from_a_removed_node(checker: LanChecker) -> None:
    put(checker, 0, OLD)
    assert violated(checker.received, 1, 0, {}, knew=True) == "removed node accepted"
    checker.received(1, 0, {}, knew=False)
