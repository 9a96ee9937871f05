"""The simulator detects each fault on its pinned seed, by the expected violation, and the seed passes without it."""

from __future__ import annotations

import pytest

from roamcast.middleware.simulator.engine.result import Violation
from roamcast.middleware.simulator.scenarios.live.options import draw_live
from roamcast.middleware.simulator.scenarios.live.run import LiveRun
from tests.mutation.harness import mutated
from tests.mutation.runs import Kill, Survivor, simulate
from tests.mutation.seeds import DRIFTED_SEEDS, KILLS, SURVIVORS, TINY_DELTA

DISTINCT_RUNS = {(kill.scenario, kill.seed, frozenset(kill.options.items())): kill for kill in KILLS}
"""One kill for each unmutated run; many faults share a seed."""

SLOW_KILLS = (
    *("no_spool", "number_late", "lifetime_ignored", "expired_on_arrival", "ckpt_no_subs", "ret_last", "no_notice"),
    *("p_sum", "late_member", "no_third_party", "views_near", "gw_window_global", "agent-disk:Welcomed"),
    *("disk:PlaceRow", "disk:DropRecord", "disk:PutLast", "disk:DropHeld", "late:PutLast", "split:PutRecord"),
)
"""Most of these faults show only when the simulator has waited in vain until its time limit."""


def assert_passes(scenario, seed, options, faults=()):
    outcome = simulate(scenario, seed, options, faults)
    assert not outcome.violation, f"{scenario} seed {seed}, {options}: {outcome.violation}\n{outcome.witness}"


@pytest.mark.quick("no_sent", "no_acked")
@pytest.mark.long(*SLOW_KILLS)
@pytest.mark.parametrize("kill", KILLS, ids=lambda kill: kill.fault)
def test_the_fault_is_detected(kill: Kill):
    outcome = simulate(kill.scenario, kill.seed, kill.options, [kill.fault])
    advice = f"to find another seed, run: python -m tests.mutation {kill.fault}\n{outcome.witness}"
    assert outcome.violation == kill.violation, advice
    assert kill.raised_in or not outcome.is_exception, "an expected exception needs the file that raises it"
    assert kill.raised_in in outcome.witness, advice


@pytest.mark.long
@pytest.mark.parametrize("kill", DISTINCT_RUNS.values(), ids=lambda kill: f"{kill.scenario}-{kill.seed}-{kill.fault}")
def test_the_seed_passes_without_the_fault(kill: Kill):
    assert_passes(kill.scenario, kill.seed, kill.options)


@pytest.mark.parametrize("topics_seed", DRIFTED_SEEDS)
def test_a_seed_that_once_failed_passes(topics_seed):
    assert_passes("topics", topics_seed, {})


@pytest.mark.long
@pytest.mark.parametrize("survivor", SURVIVORS, ids=lambda survivor: survivor.fault)
def test_the_fault_survives(survivor: Survivor):
    for seed in survivor.seeds:
        outcome = simulate(survivor.scenario, seed, survivor.options, [survivor.fault])
        assert not outcome.violation, f"seed {seed} refutes the reason: {survivor.reason}\n{outcome.witness}"


@pytest.mark.long
def test_s_records_may_be_superseded_at_once_if_no_station_is_lost():
    """The rules of Manabe et al. suffice without station loss; these two corrections are needed only with it."""
    for seed in range(1, 101):
        assert_passes("cmd", seed, {"story": "plain", "loss": 0.3, "slow": 0.3}, ["supersede_early", "held_unseen"])


@pytest.mark.parametrize(
    ("mutant", "live_seed", "options"),
    [
        ("no_merge", 3, {"story": "plain"}),
        ("cut_ignored", 1, {"story": "plain", "entries_max": 1}),
        ("no_quarantine", 1, {"story": "restarts"}),
        ("deadline_inclusive", 3, TINY_DELTA),
        ("stamp_only", 3, TINY_DELTA),
    ],
)
def test_a_delta_causal_fault_is_visible_to_applications(mutant, live_seed, options):
    """With the checks of timestamps and tags turned off, messages are still delivered out of causal order."""
    with mutated(mutant):
        run = LiveRun(live_seed, draw_live(live_seed, options))
        run.checker.invariants = False
        with pytest.raises(Violation) as caught:
            run.run()
    assert caught.value.rule == "causal order"
