"""Search seeds with ported cores: `python -m tests.simulation.ports LANGUAGE SCENARIO FIRST LAST`."""

import argparse
import sys

from roamcast.middleware.simulator.scenarios.stations.options import SCENARIOS
from tests.simulation.ports.host import PACKED, RESTLESS, run
from tests.simulation.ports.processes import FAULTS, started


def main() -> int:
    parser = argparse.ArgumentParser(description="Run seeds with ported cores until one fails.")
    parser.add_argument("language", choices=[*FAULTS, "both"], help="`both` also compares the two cores")
    parser.add_argument("scenario", choices=SCENARIOS)
    parser.add_argument("first", type=int)
    parser.add_argument("last", type=int)
    parser.add_argument("--fault", metavar="NAME", help="plant a fault in the core of one language")
    parser.add_argument("--restless", action="store_true", help="short runs with slow readers that keep moving")
    parser.add_argument("--packed", action="store_true", help="the same with hosts that send packs")
    arguments = parser.parse_args()
    options = PACKED if arguments.packed else RESTLESS if arguments.restless else None
    faults = FAULTS.get(arguments.language, ())
    if arguments.fault and arguments.fault not in faults:
        parser.error(f"the faults for {arguments.language} are: {', '.join(faults) or 'none'}")
    with started(arguments.language, arguments.fault) as port:
        for seed in range(arguments.first, arguments.last + 1):
            result = run(port, arguments.scenario, seed, options)
            print(f"seed {seed}: {result.rule or 'passed'}", *result.witness, *result.tail, sep="\n  ", flush=True)
            if result.rule:
                return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
