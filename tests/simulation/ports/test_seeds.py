"""The ported cores satisfy the simulator's checkers, and fail them with a planted fault."""

from collections import Counter

import pytest

from roamcast.middleware.model.packs import ID_STEP
from roamcast.middleware.simulator.scenarios.stations.options import SCENARIOS
from tests.simulation.ports.host import PACKED, RESTLESS, run
from tests.simulation.ports.processes import FAULTS, started

KILLS = {
    "undelivered-is-given": ("failover", 1, "order"),
    "acked-unreported": ("failover", 1, "no quiescence"),
    "no-replay-check": ("upgrade", 1, "twice"),
    "no-prev-check": ("few", 15, "order"),
    "no-timeout": ("few", 8, "lost"),
    "no-gap": ("group", 39, "loss not reported"),
    "refuses-sent": ("revocations", 8, "refused wrongly"),
}
"""The scenario, the seed and the violation. To find a seed again, run this package with `--restless --fault NAME`."""


@pytest.fixture(scope="module")
def port(request):
    with started(request.param) as port:
        yield port


def assert_passes(result):
    assert not result.rule, "\n".join([f"seed {result.seed}: {result.rule}", *result.witness, *result.tail])
    return result


@pytest.mark.parametrize("port", ["typescript"], indirect=True)
def test_a_seed_determines_the_run(port):
    first, second = (assert_passes(run(port, "few", 3, RESTLESS)) for _ in range(2))
    assert first.sha256 == second.sha256 and first.counts["deliveries"]


@pytest.mark.parametrize("port", ["typescript"], indirect=True)
def test_the_ported_cores_receive_packs(port):
    behind = Counter()

    def counting(host, calls):
        answer = port(host, calls)
        if calls[-1] == ("take",) and (item := (answer["result"] or {}).get("item")):
            behind[item["n"] // ID_STEP] += 1
        return answer

    assert_passes(run(counting, "few", 1, PACKED))
    assert behind[0] > behind[1] > 0


@pytest.mark.parametrize("port", ["typescript", pytest.param("both", marks=pytest.mark.long)], indirect=True)
def test_a_revoked_host_may_refuse_the_messages_that_it_has_not_sent(port):
    reasons = []

    def recording(host, calls):
        answer = port(host, calls)
        if calls[-1] == ("flush",):
            outcomes = [effect["outcome"] for effect in answer["result"]["effects"] if effect["type"] == "receipt"]
            reasons.extend(outcome["reason"] for outcome in outcomes if outcome["state"] == "refused")
        return answer

    assert_passes(run(recording, "revocations", 8, RESTLESS))
    assert any(reason.startswith(("gone: ", "revoked: ")) for reason in reasons)


@pytest.mark.long
@pytest.mark.parametrize("scenario", SCENARIOS)
@pytest.mark.parametrize("port", ["typescript", "both"], indirect=True)
def test_the_guarantees_hold(port, scenario, seed):
    """With `both`, the Kotlin core must also give the TypeScript core's answer to every input."""
    seeds = range(seed, seed + {"failover": 6, "long": 1}.get(scenario, 2))
    variants = None, RESTLESS, PACKED
    results = [assert_passes(run(port, scenario, each, options)) for each in seeds for options in variants]
    assert any(result.counts["deliveries"] for result in results)
    assert any(result.counts["packs"] for result in results)
    assert scenario != "failover" or any(result.counts["failovers"] for result in results)


@pytest.mark.long
@pytest.mark.parametrize(
    ("language", "fault"), [(language, fault) for language in FAULTS for fault in KILLS if fault in FAULTS[language]]
)
def test_a_planted_fault_is_found(language, fault):
    scenario, seed, rule = KILLS[fault]
    with started(language) as port:
        assert_passes(run(port, scenario, seed, RESTLESS))
    with started(language, fault) as faulty:
        assert run(faulty, scenario, seed, RESTLESS).rule == rule
