"""Seeds of `dev.py soak --real --operations`, on the stations as they are and with faults that it must find."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.mutation.mutant import Edit, Mutant
from tests.mutation.patches import MUTANTS
from tests.soak.operations.code import Code
from tests.soak.operations.run import run
from tests.soak.operations.scenario import Episode, Fault, Scenario

pytestmark = pytest.mark.long

CATCH_UP = "middleware/lan_update/catch_up.py"
NEVER_BEHIND = Mutant(
    "never_behind",
    "A station acts on the part of the configuration that it has, and enrols hosts without a quorum.",
    Edit(CATCH_UP, "CatchUp.comparing", "", "return []"),
    Edit(CATCH_UP, "CatchUp.behind", "", "return []"),
    Edit(CATCH_UP, "CatchUp.expected", "", "return []"),
    Edit("mss_station/requests/quorum.py", "missing_stations", "", "return []"),  # it waits for no answer
)
WAITS_FOR_ALL = Mutant(
    "waits_for_all",
    "Enrolments and refusals wait for the slowest peer that responds.",
    Edit(CATCH_UP, "CatchUp._needed", "len(self.peers) - 1", "len(self.peers)"),
)
WAITS_FOR_SILENT = Mutant(
    "waits_for_silent",
    "An enrolment waits for the slowest peer, even if that has fallen silent.",
    Edit(
        "middleware/lan_update/inquiries.py",
        "Inquiries.awaited",
        "self._catch_up.awaited([id for id in answered if peers[id].has_reported])",
        "peers",
    ),
)
TRUSTS_OWN_CLOCK = Mutant(
    "trusts_own_clock",
    "A station uses its clock although both peers contradict it.",
    Edit("middleware/peer_link/group_clock.py", "GroupClock._agrees", "", "return True"),
)


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_operations_neither_lose_nor_stall(tmp_path, seed):
    assert run(replace(Scenario.of(seed), forgets=True), tmp_path, Code()) == []


def test_the_soak_fails_stations_that_act_on_a_part_of_their_configuration(tmp_path):
    code = Code(mutants=[NEVER_BEHIND, MUTANTS["denial_unchecked"]])
    failures = run(Scenario(1, 3, (Episode("stop"), Episode("kill"))), tmp_path, code)
    kinds = {failure.partition(" (")[0] for failure in failures}
    assert kinds >= {"ready too early after a start", "second host number", "ended subscription"}, failures


@pytest.mark.parametrize(
    ("mutant", "faults", "expected"),
    [
        # The API repeats a sign-up, so one fails only if it is held up for 25 s without a break. A slow disk makes its
        # station fall silent at chance moments, each of which would be a break for WAITS_FOR_ALL. A backlog does not.
        pytest.param(WAITS_FOR_ALL, [Fault("backlog")], {"failed sign-up"}, id="backlog"),
        pytest.param(WAITS_FOR_SILENT, [Fault("slow", 10)], {"failed sign-up"}, id="disk"),
        pytest.param(TRUSTS_OWN_CLOCK, [Fault("clock", 3_600)], {"ready station", "lost direct message"}, id="clock"),
    ],
)
def test_the_soak_fails_stations_that_one_faulty_peer_holds_up(tmp_path, mutant, faults, expected):
    code = Code(mutants=[mutant])
    failures = run(Scenario(1, 3, (), crowd=300, faults=(Fault("none"), *faults)), tmp_path, code)
    kinds = {failure.partition(" (")[0].partition(" during ")[0] for failure in failures}
    assert kinds >= expected, failures
