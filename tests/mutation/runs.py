"""Simulator runs under a mutant or a disk fault, and the records that pin them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from roamcast.middleware.simulator.campaign import campaign
from roamcast.middleware.simulator.scenarios.lan.single_item_run import run_single_item
from tests.mutation.harness import mutated

SINGLE_ITEM = "single-item"
"""The scenario of the single-item reference protocol, which `roamcast-simulate` does not offer."""

DISK_FAULT_PREFIXES = ("disk:", "late:", "split:", "agent-")


@dataclass(frozen=True)
class Kill:
    """A pinned run that fails with a fault and passes without it."""

    fault: str
    """The name of a mutant or of a disk fault."""
    scenario: str
    seed: int
    violation: str
    """The rule that the checker reports, or the type of the exception that is expected."""
    options: Mapping[str, Any] = field(default_factory=dict)
    raised_in: str = ""
    """For an exception, the name of a source file among the innermost frames of its traceback."""


@dataclass(frozen=True)
class Survivor:
    """A fault that the simulator is expected not to detect."""

    fault: str
    reason: str
    scenario: str
    seeds: range
    options: Mapping[str, Any] = field(default_factory=dict)


@dataclass(frozen=True)
class Outcome:
    """The result of one run."""

    violation: str
    """The violated rule or the type of the exception; empty if the run passed."""
    is_exception: bool
    witness: str


def is_disk_fault(name: str) -> bool:
    """Return whether `name` is a fault that the simulated disk injects, as opposed to a patch."""
    return name.startswith(DISK_FAULT_PREFIXES)


def simulate(scenario: str, seed: int, options: Mapping[str, Any], faults: Sequence[str] = ()) -> Outcome:
    """Run one seed with the named mutants and disk faults."""
    disk_faults = frozenset(filter(is_disk_fault, faults))
    with mutated(*(name for name in faults if name not in disk_faults)):
        if scenario == SINGLE_ITEM:
            result = run_single_item(seed, options)
        else:
            (result,) = campaign(scenario, range(seed, seed + 1), jobs=1, disk_faults=disk_faults, overrides=options)
    witness = "\n".join(result.witness)
    if result.rule == "exception":
        exception_type, _, _ = witness.partition(":")
        return Outcome(exception_type, True, witness)
    return Outcome(result.rule, False, witness)
