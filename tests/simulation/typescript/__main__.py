"""Search seeds with TypeScript hosts: `python -m tests.simulation.typescript SCENARIO FIRST LAST`."""

import argparse
import sys

from roamcast.middleware.simulator.scenarios.stations.options import SCENARIOS
from tests.mutation.typescript import FAULTS
from tests.simulation.typescript.core import node_process
from tests.simulation.typescript.host import RESTLESS, run


def main() -> int:
    parser = argparse.ArgumentParser(description="Run seeds with TypeScript hosts until one fails.")
    parser.add_argument("scenario", choices=SCENARIOS)
    parser.add_argument("first", type=int)
    parser.add_argument("last", type=int)
    parser.add_argument("--fault", choices=FAULTS, metavar="NAME", help="plant a fault of tests/mutation/typescript.py")
    parser.add_argument("--restless", action="store_true", help="short runs with slow readers that keep moving")
    arguments = parser.parse_args()
    with node_process([FAULTS[arguments.fault]] if arguments.fault else []) as node:
        for seed in range(arguments.first, arguments.last + 1):
            result = run(node, arguments.scenario, seed, RESTLESS if arguments.restless else None)
            print(f"seed {seed}: {result.rule or 'passed'}", *result.witness, *result.tail, sep="\n  ", flush=True)
            if result.rule:
                return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
