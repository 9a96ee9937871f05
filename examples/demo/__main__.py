"""``python examples/demo``: run stations and roaming hosts under faults, then check every delivery."""

from __future__ import annotations

import argparse
import random
import shutil
import sys
import tempfile
from pathlib import Path

from roamcast.transport.sockets.file_limit import raise_file_limit

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from examples.demo.run import Options, Run
from examples.demo.sites import STATIONS_MIN
from examples.demo.worker_process import WorkerFailed
from examples.support import interrupts
from examples.support.link_profiles import PROFILES
from roamcast.mss_station import Error

HOSTS_MAX = 200
STATIONS_MAX = 16
STATIONS = 3
STATIONS_WITH_SITES = 6
LOAD_S = 30
LOAD_ROUND_TRIPS = 20
"""Round trips added to the duration on a shaped network, where the steps before the retirement take longer."""

DESCRIPTION = """\
Run stations as local processes while hosts send, publish, subscribe and roam. During the run:

  - links are reset, black-holed and slowed
  - a station joins, and one is retired (in a group of three or more)
  - a station is killed, and a setting is changed while it is down
  - an agent process is killed, and a host is suspended
  - a host's permission on a topic is revoked and granted again

The hosts of the killed station continue at the others.
A checker then verifies exactly-once causal delivery from the applications' own logs.

exit codes:
  0  nothing was lost, duplicated or out of order
  1  the checker or the audit found a violation, or an operator's step did not finish
  2  usage error
  3  the demo could not run"""


def parse_options(arguments: list[str]) -> tuple[Options, Path | None]:
    """Return the run's options and the directory to keep. Exits with code 2 on a usage error."""
    parser = argparse.ArgumentParser(
        prog="dev.py demo",
        description=DESCRIPTION,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--seed", type=int, help="seed for load, roaming and faults (default: random)")
    parser.add_argument(
        "--stations", type=int, help=f"number of stations; the last one joins late (default {STATIONS})"
    )
    parser.add_argument("--hosts", type=int, default=12, help="number of hosts (default %(default)s)")
    parser.add_argument(
        "--seconds", type=float, help=f"duration of the load (default {LOAD_S}; longer on a slow network)"
    )
    parser.add_argument("--keep", type=Path, metavar="DIR", help="work in DIR, which must not exist, and keep it")
    parser.add_argument(
        "--network",
        choices=PROFILES,
        help="give every link between a host and a station the delay, rates, jitter and stalls of this network; "
        "agents keep their default settings (default: unshaped loopback)",
    )
    parser.add_argument(
        "--via",
        choices=("direct", "relay"),
        default="direct",
        help="how hosts reach the stations: by TCP, or by WebSockets through a relay, which is killed once too "
        "(default %(default)s)",
    )
    parser.add_argument(
        "--clusters",
        action="store_true",
        help="split the stations into two clusters, joined by a gateway with a standby, and kill the gateway "
        f"under load (needs {STATIONS_MIN} stations; default {STATIONS_WITH_SITES})",
    )
    parser.add_argument(
        "--audit",
        nargs="?",
        const="spark",
        choices=("spark", "local"),
        metavar="ENGINE",
        help="also audit the delivery logs and the agents' journals, and keep the HTML report; "
        "ENGINE is spark (default) or local",
    )
    parsed = parser.parse_args(arguments)
    if parsed.seconds is None:
        round_trip_s = PROFILES[parsed.network].round_trip_s if parsed.network else 0
        parsed.seconds = LOAD_S + LOAD_ROUND_TRIPS * round_trip_s
    if parsed.stations is None:
        parsed.stations = STATIONS_WITH_SITES if parsed.clusters else STATIONS
    if parsed.clusters and parsed.stations < STATIONS_MIN:
        parser.error(f"--clusters needs at least {STATIONS_MIN} stations")
    if not 1 <= parsed.stations <= STATIONS_MAX:
        parser.error(f"--stations must be from 1 to {STATIONS_MAX}")
    if not 2 <= parsed.hosts <= HOSTS_MAX:
        parser.error(f"--hosts must be from 2 to {HOSTS_MAX}")
    if not 1 <= parsed.seconds <= 86_400:
        parser.error("--seconds must be from 1 to 86400")
    if parsed.keep is not None and parsed.keep.exists():
        parser.error(f"--keep: {parsed.keep} already exists")
    seed = random.SystemRandom().randrange(1_000_000) if parsed.seed is None else parsed.seed
    sizes = {"stations": parsed.stations, "hosts": parsed.hosts, "seconds": parsed.seconds}
    return Options(
        seed=seed, audit=parsed.audit, clusters=parsed.clusters, network=parsed.network, via=parsed.via, **sizes
    ), parsed.keep


def main(arguments: list[str]) -> int:
    """Run the demo, and return the exit code that the help describes."""
    chosen, keep = parse_options(arguments)
    interrupts.catch()
    raise_file_limit()  # every link of every host has a proxy
    if keep is None:
        home = Path(tempfile.mkdtemp(prefix="roamcast-demo-"))
    else:
        keep.mkdir(parents=True)
        home = keep.resolve()
    failed = True
    run = None
    try:
        with interrupts.shielded():
            run = Run(home, chosen, lambda line: print(line, flush=True))
        failed = not run.perform()
        return 1 if failed else 0
    except (Error, WorkerFailed, OSError) as error:
        print(f"the demo could not be run: {error}", file=sys.stderr)
        return 3
    finally:
        if run is not None:
            run.close()
        if failed or keep is not None:
            print(f"stores, keys and logs are in {home}", file=sys.stderr)
        else:
            _clear(home, chosen.audit is not None)
        interrupts.ignore()


def _clear(home: Path, audited: bool) -> None:
    """Remove the run's directory, except for the audit report."""
    for entry in home.iterdir() if audited else ():
        if entry.name != "audit":
            shutil.rmtree(entry) if entry.is_dir() else entry.unlink()
    if not audited:
        shutil.rmtree(home, ignore_errors=True)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
