"""The single-item algorithm of Saitoh et al. among nodes that stop: its theorems, and directed counterexamples."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from roamcast.middleware.simulator.engine.lan_schedule import KINDS, Runs, Schedule, joint_runs
from roamcast.middleware.simulator.engine.result import Violation
from roamcast.middleware.simulator.reference.single_item import INITIAL, Message
from roamcast.middleware.simulator.scenarios.lan.single_item_options import SingleItemOptions, draw_single_item
from roamcast.middleware.simulator.scenarios.lan.single_item_run import SingleItemRun, run_single_item
from tests.mutation.harness import use_mutants

TW = 1_000
FOREVER = 10**9
NEW = Message(100, 0, "new")


def directed(runs: tuple[Runs, ...], stored: list[Message], *mutants: str, end: int, **changes: Any) -> SingleItemRun:
    """Build a run without randomness: every send takes Tw, and nodes send in the order 0, 1, 2, ..."""
    calm = {
        "kind": "directed",
        "nodes": len(runs),
        "timeout": TW,
        "computing": 0,
        "storing": 0,
        "updates": 0,
        "slow": True,
        "unsure": 0.0,
        "skew": 0,
        "crash_per_step": 0.0,
    }
    use_mutants(mutants)
    run = SingleItemRun(1, draw_single_item(1, {**calm, **changes}), Schedule("directed", runs, end))
    for node in run.nodes:
        node.net = list(range(len(runs)))
        node.stored = [(0, stored[node.number])]
    return run


def violated(run: SingleItemRun) -> str:
    """Execute `run`, and return the violated rule or an empty string."""
    try:
        run.run()
    except Violation as violation:
        return violation.rule
    return ""


# ---- campaigns ----


@pytest.mark.quick("chain")
@pytest.mark.long("random")
@pytest.mark.parametrize("kind", KINDS)
def test_the_theorems_hold(kind: str) -> None:
    checks = 0
    for seed in range(1, 61):
        result = run_single_item(seed, {"kind": kind})
        assert (result.rule, result.witness) == ("", ()), f"seed {seed}: {result.options.banner()}"
        checks += result.checks
    assert checks > 300


def test_most_chains_have_nodes_that_never_run_together() -> None:
    """The network is weakly but not strongly connected, so relays are needed."""
    apart = 0
    for seed in range(1, 41):
        run = SingleItemRun(seed, draw_single_item(seed, {"kind": "chain", "crashes": 0, "crash_per_step": 0.0}))
        runs = run.schedule.runs
        apart += any(not joint_runs(one, other) for one in runs for other in runs)
    assert apart > 25


def test_a_run_depends_only_on_its_seed_and_unknown_options_are_rejected() -> None:
    assert run_single_item(7) == run_single_item(7)
    assert len({draw_single_item(seed).banner() for seed in range(20)}) == 20
    with pytest.raises(ValueError, match="no option 'colour'"):
        draw_single_item(1, {"colour": 1})


def test_windows_that_are_too_short_are_noticed() -> None:
    rules = {run_single_item(seed, {"kind": "chain", "share": 0.1}).rule for seed in range(1, 21)}
    assert rules == {"", "late", "not passed on"}


# ---- theorem 1 ----


def trickle(*mutants: str) -> SingleItemRun:
    """Node 5 has the newest item. Node 0 recovers and receives older ones from nodes 1 to 4, each just in time."""
    start = 50 * TW
    moments: list[Runs] = [((start + at * TW - 1, start + (at + 1) * TW),) for at in (3, 6, 9, 12)]
    end = 200 * TW
    stored = [Message(number, number) for number in range(5)]
    runs = (((start, end),), *moments, ((0, end),))
    return directed(runs, [*stored, replace(NEW, src_node=5)], *mutants, end=end)


def test_theorem_1_holds_under_trickling_updates_with_least_recently_contacted_first() -> None:
    run = trickle()
    assert violated(run) == ""
    assert run.nodes[0].stored[-1][0] <= 50 * TW + run.options.bound


def test_in_a_fixed_order_theorem_1_is_false() -> None:
    run = trickle("fixed_order")
    assert violated(run) == "late"
    assert run.nodes[0].stored[-1][0] == 50 * TW + 18 * TW
    assert run.options.bound == 16 * TW + 1


@pytest.mark.parametrize(("mutants", "rule"), [((), ""), (("no_relay",), "not passed on")])
def test_a_relay_outlives_a_source_that_stops_at_once(mutants: tuple[str, ...], rule: str) -> None:
    """Node 0 starts with an update, sends it to node 1 and stops. Nodes 1 and 2 run all the time."""
    end = 200 * TW
    runs = (((50 * TW, 51 * TW + 1),), ((0, end),), ((0, end),))
    assert violated(directed(runs, [NEW, INITIAL, INITIAL], *mutants, end=end)) == rule


@pytest.mark.parametrize(("mutant", "rule"), [("", ""), ("source_left_out", "not passed on")])
def test_a_node_with_a_rolled_back_store_receives_its_own_update(mutant: str, rule: str) -> None:
    """Node 2 has lost its own update. Node 1 receives it from node 0, which stops, and the old item in one batch."""
    lost = replace(NEW, src_node=2)
    end = 900 * TW
    runs = (((0, TW),), ((1, FOREVER),), ((0, FOREVER),))
    run = directed(runs, [lost, INITIAL, INITIAL], *{mutant} - {""}, end=end)
    run.medium.model = replace(run.medium.model, orphans=1.0)
    run.nodes[0].net = run.nodes[2].net = [1, 0, 2]
    assert violated(run) == rule
    since, mes = run.nodes[2].stored[-1]
    assert mes == lost
    assert (since > end) == bool(mutant)


def test_a_source_that_stops_before_its_first_send_sends_after_its_recovery() -> None:
    """Node 0 stops 1 us after its store and before its send, so no other node knows of the update."""
    end = 100 * TW
    run = directed((((0, end),), ((0, end),)), [INITIAL, INITIAL], end=end, storing=10)
    run.medium.model = replace(run.medium.model, orphans=0.0)
    run.world.at(50 * TW, run.request, 0, "x")
    run.world.at(50 * TW + 11, run.uptime.crash, 0)
    assert violated(run) == ""
    assert [node.stored[-1][1].data for node in run.nodes] == ["x", "x"]
    assert 51 * TW < run.nodes[1].stored[-1][0] < 60 * TW


def test_an_update_whose_store_has_not_ended_is_lost_with_its_node() -> None:
    """The paper's condition (3) allows that."""
    end = 100 * TW
    run = directed((((0, end),), ((0, end),)), [INITIAL, INITIAL], end=end, storing=10)
    run.world.at(50 * TW, run.request, 0, "x")
    run.world.at(50 * TW + 9, run.uptime.crash, 0)
    assert violated(run) == ""
    assert [len(node.stored) for node in run.nodes] == [1, 1]


def test_a_receiver_that_stops_before_its_store_receives_the_update_again() -> None:
    """Node 1 stops 5 us after the packet came in, before its store of 10 us has ended; the sender is gone by then."""
    end = 100 * TW
    runs = (((50 * TW, 51 * TW + 1), (70 * TW, end)), ((0, 51 * TW + 5), (60 * TW, end)))
    run = directed(runs, [NEW, INITIAL], end=end, storing=10)
    assert violated(run) == ""
    assert run.nodes[1].stored[-1][0] > 70 * TW


@pytest.mark.parametrize(("share", "rule"), [(1.0, "late"), (100.0, "unequal")])
def test_a_network_cut_while_both_halves_run_is_not_repaired(share: float, rule: str) -> None:
    """This is outside the model, because no node recovers. The many-key protocol repeats its exchange instead."""
    end = 200 * TW
    run = directed((((0, FOREVER),),) * 4, [INITIAL] * 4, end=end, share=share)
    run.world.at(50 * TW, run.medium.split, frozenset({0, 1}))
    run.world.at(51 * TW, run.request, 0, "left")
    run.world.at(52 * TW, run.request, 2, "right")
    run.world.at(70 * TW, run.medium.split, frozenset())
    assert violated(run) == rule
    assert [node.stored[-1][1].data for node in run.nodes] == ["left", "left", "right", "right"]


# ---- theorem 2, corollary 4 ----


def test_theorem_2_as_published_is_too_tight() -> None:
    """(N-1)Tw, and (N-1)Tw + (N+3)(N-1)Tc of its proof, are exceeded; the bound of one more pass is not."""
    options = {"kind": "random", "nodes": 4, "computing": 1, "unsure": 1.0, "slow": False, "old": True, "updates": 2}
    longest = max(run_single_item(seed, options).settled for seed in range(260, 280))
    assert 3 * TW + 7 * 3 < longest <= 6 * TW + 7 * 3


def test_the_bounds_of_the_paper() -> None:
    options: SingleItemOptions = draw_single_item(1, {"nodes": 3, "timeout": TW, "computing": 10, "storing": 50})
    assert options.pass_time == pytest.approx(2 + 5 * 2 * 10 / 980)
    assert options.bound == int((3 * options.pass_time + 1) * TW) + 8 * 10 + 50 + 1
    assert options.quiescence_bound == 4 * TW + 6 * 2 * 10
    assert options.queue_bound(3) == 8


def test_a_queue_over_its_bound_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(SingleItemOptions, "queue_bound", staticmethod(lambda nodes: 0))
    assert run_single_item(1).rule == "queue"


def test_late_quiescence_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(SingleItemOptions, "quiescence_bound", TW // 2)
    assert run_single_item(1).rule == "no quiescence"
