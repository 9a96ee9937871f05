"""Search for a seed on which the simulator detects a fault: ``python -m tests.mutation NAME``."""

from __future__ import annotations

import argparse
import ast
import sys
from collections.abc import Mapping, Sequence
from typing import Any

from roamcast.middleware.simulator.campaign import SCENARIOS
from tests.mutation.patches import MUTANTS
from tests.mutation.runs import SINGLE_ITEM, is_disk_fault, simulate
from tests.mutation.seeds import KILLS, SURVIVORS


def search(fault: str, scenario: str, seeds: range, options: Mapping[str, Any]) -> bool:
    """Print the first seed that violates a rule with the fault and passes without it. Return whether there is one."""
    for seed in seeds:
        outcome = simulate(scenario, seed, options, [fault])
        if not outcome.violation:
            continue
        if outcome.is_exception:
            print(f"seed {seed}: {outcome.violation}, skipped\n{outcome.witness}", flush=True)
        elif violation := simulate(scenario, seed, options).violation:
            print(f"seed {seed}: fails even without the fault ({violation}), which is a bug", flush=True)
        else:
            print(outcome.witness)
            print(f"Kill({fault!r}, {scenario!r}, {seed}, {outcome.violation!r}, {dict(options)!r}),")
            return True
    print(f"no seed from {seeds.start} to {seeds.stop - 1} of {scenario} kills {fault}")
    return False


def parse_option(text: str) -> tuple[str, Any]:
    """Parse NAME=VALUE. A value that is not a Python literal is a string."""
    name, _, value = text.partition("=")
    try:
        return name, ast.literal_eval(value)
    except ValueError, SyntaxError:
        return name, value


def main(argv: Sequence[str]) -> int:
    """Run the search. Return 0 if a killing seed was found, and 1 otherwise."""
    parser = argparse.ArgumentParser(prog="python -m tests.mutation", description="Search for a killing seed.")
    parser.add_argument("fault", metavar="NAME", help="a mutant, or a disk fault such as disk:PutRow")
    parser.add_argument(
        "--scenario",
        choices=[*SCENARIOS, SINGLE_ITEM],
        help="default: the scenario and options of the fault in seeds.py, or mixed",
    )
    parser.add_argument("--seed", type=int, default=1, help="the first seed (default: 1)")
    parser.add_argument("--count", type=int, default=200, help="the number of seeds to try (default: 200)")
    parser.add_argument(
        "--set", type=parse_option, action="append", default=[], metavar="NAME=VALUE", help="fix a scenario option"
    )
    arguments = parser.parse_args(argv)
    if arguments.fault not in MUTANTS and not is_disk_fault(arguments.fault):
        parser.error(f"{arguments.fault!r} is neither a mutant in tests/mutation/patches nor a disk fault")

    scenario, options = arguments.scenario or "mixed", {}
    for pinned in (*KILLS, *SURVIVORS):
        if pinned.fault == arguments.fault and arguments.scenario in (None, pinned.scenario):
            scenario, options = pinned.scenario, pinned.options
            break
    seeds = range(arguments.seed, arguments.seed + arguments.count)
    try:
        found = search(arguments.fault, scenario, seeds, {**options, **dict(arguments.set)})
    except ValueError as error:  # an unknown option
        parser.error(str(error))
    return 0 if found else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
