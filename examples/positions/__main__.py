"""``python3 dev.py positions``: show the live positions of roaming hosts on a web page, using local stations."""

from __future__ import annotations

import argparse
import errno
import queue
import random
import shutil
import sys
import tempfile
import threading
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Final

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from examples.positions.board import Board
from examples.positions.group import VIEWER, Group, Refused
from examples.positions.page_server import PageServer
from examples.positions.streets import HEIGHT, LOOKOUT, WIDTH, Drive, Town
from examples.positions.vehicle import Vehicle
from examples.support import interrupts
from examples.support.commands import CommandFailed
from roamcast.mh_agent import Error
from roamcast.mss_station.testing.waiting import TIMEOUT_S

NAMES: Final = (
    *("avocet", "bittern", "curlew", "dipper", "egret", "finch", "grebe", "heron", "ibis", "jay", "kestrel", "lark"),
    *("merlin", "nuthatch", "osprey", "plover", "quail", "raven", "siskin", "tern", "umbrette", "wagtail", "wren"),
    "yaffle",
)
STATIONS: Final = (3, 5)
RATES: Final = (1.0, 20.0)
STEP_S: Final = 0.1
ACTION_S_MAX: Final = 20.0


ABOUT = """\
Vehicles drive through a town, and roam to the nearest of a few stations, which run as local processes. They publish
their positions as live messages, which have a deadline and are never stored or retransmitted, and their arrivals at
depots as durable messages. Both share one causal order. One more host shows what it receives on a web page, where you
can also kill a station. Its vehicles continue at the other stations.

Exit codes: 0 --seconds have passed; 2 usage error; 3 could not run; 130, 143 ended by SIGINT, SIGTERM."""


def parse_options(arguments: Sequence[str] | None) -> argparse.Namespace:
    """Parse the command line. Exits with code 2 on a usage error."""
    parser = argparse.ArgumentParser(
        prog="dev.py positions", description=ABOUT, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--hosts", type=int, default=8, help=f"number of vehicles, up to {len(NAMES)} (default %(default)s)"
    )
    parser.add_argument("--stations", type=int, default=3, help="number of stations, 3 to 5 (default %(default)s)")
    parser.add_argument("--rate", type=float, default=10.0, help="positions per second, 1 to 20 (default %(default)s)")
    parser.add_argument("--port", type=int, default=0, help="port of the page on 127.0.0.1 (default: a free one)")
    parser.add_argument("--seed", type=int, help="seed for the town and the routes (default: random)")
    parser.add_argument("--seconds", type=float, help="exit after this time (default: run until Ctrl-C)")
    options = parser.parse_args(arguments)
    if not 1 <= options.hosts <= len(NAMES):
        parser.error(f"--hosts must be from 1 to {len(NAMES)}")
    if not STATIONS[0] <= options.stations <= STATIONS[1]:
        parser.error(f"--stations must be from {STATIONS[0]} to {STATIONS[1]}")
    if not RATES[0] <= options.rate <= RATES[1]:
        parser.error(f"--rate must be from {RATES[0]:g} to {RATES[1]:g}")
    if not 0 <= options.port <= 65_535:
        parser.error("--port must be from 0 to 65535")
    if options.seconds is not None and not 0 < options.seconds <= 86_400:
        parser.error("--seconds must be more than 0 and at most 86400")
    if options.seed is None:
        options.seed = random.SystemRandom().randrange(1_000_000)
    return options


class Actions:
    """A queue of the page's requests, from the server threads to the main thread, which owns the processes."""

    def __init__(self) -> None:
        self._asked: queue.SimpleQueue[tuple[str, int, queue.SimpleQueue[str]]] = queue.SimpleQueue()

    def ask(self, action: str, mast: int) -> str:
        """Request an action from any thread, and wait. Return the reason for a failure, or ""."""
        answer: queue.SimpleQueue[str] = queue.SimpleQueue()
        self._asked.put((action, mast, answer))
        try:
            return answer.get(timeout=ACTION_S_MAX)
        except queue.Empty:
            return "the action has not finished yet"

    def serve(self, group: Group, wait_s: float) -> None:
        """Perform one request, waiting up to `wait_s` for it. For the main thread."""
        try:
            action, mast, answer = self._asked.get(timeout=wait_s)
        except queue.Empty:
            return
        try:
            group.act(action, mast)
        except Refused as refused:
            answer.put(str(refused))
        except CommandFailed as failed:
            answer.put(f"failed: {failed}")
        else:
            answer.put("")


class Example:
    """The running example. Everything that it starts is registered in `cleanup`."""

    def __init__(self, options: argparse.Namespace, cleanup: ExitStack) -> None:
        self.options = options
        self.cleanup = cleanup
        self.actions = Actions()
        self.board: Board | None = None
        self.town = Town(options.seed)
        self.home = Path(tempfile.mkdtemp(prefix="roamcast-positions-"))
        cleanup.callback(shutil.rmtree, self.home, ignore_errors=True)

    def run(self) -> None:
        """Set up, and then serve the page and its requests until the time is over."""
        options = self.options
        server = PageServer(options.port, {}, self._frame, self.actions.ask)
        self.cleanup.callback(server.end)
        show(f"seed {options.seed}: starting {options.stations} stations and {options.hosts} vehicles ...")
        self.group = Group(self.home, options.stations, self._report)
        self.cleanup.callback(self.group.close)
        files = self.group.start(NAMES[: options.hosts])
        interrupts.check()
        vehicles = self._drive(files)
        server.first.update(self._town_event())
        serving = threading.Thread(target=server.run, name="page", daemon=True)
        serving.start()
        self.cleanup.callback(server.shutdown)
        end = time.monotonic() + (options.seconds or float("inf"))
        show(f"open http://{server.address}/ in a browser; press Ctrl-C to exit")
        while time.monotonic() < end:
            self.actions.serve(self.group, STEP_S)
            interrupts.check()
            self.group.poll()
            for host in (*vehicles, self.board):
                if host is not None and host.failure is not None:
                    raise host.failure

    def _drive(self, files: dict[str, Path]) -> list[Vehicle]:
        """Start the hosts, and wait until the viewer has a position of every vehicle."""
        town = self.town
        begin = time.monotonic()
        vehicles = [
            Vehicle(files[name], Drive(town, self.options.seed, name), self.group.scan, begin, self.options.rate)
            for name in NAMES[: self.options.hosts]
        ]
        self.board = Board(files[VIEWER], self.group.scan, vehicles)
        hosts: list[Board | Vehicle] = [self.board, *vehicles]
        for host in hosts:
            host.start()
            self.cleanup.callback(host.join)
        for host in hosts:
            self.cleanup.callback(host.close)  # callbacks run in reverse: close all, then join each
        ready_by = time.monotonic() + TIMEOUT_S
        while not self.board.ready.wait(STEP_S):
            interrupts.check()
            if time.monotonic() > ready_by:
                raise CommandFailed("the viewer did not receive a position of every vehicle in time")
        return vehicles

    def _town_event(self) -> dict[str, object]:
        town = self.town
        return {
            "size": [WIDTH, HEIGHT],
            "roads": [[[round(x), round(y)] for x, y in road] for (a, b), road in town.roads.items() if a < b],
            "depots": [[round(value) for value in town.crossings[depot]] for depot in town.depots],
            "viewer": LOOKOUT,
            "seed": self.options.seed,
            "rate": self.options.rate,
        }

    def _frame(self, taped: int, fed: int) -> dict[str, object]:
        assert self.board is not None
        masts = [{"id": m.id, "x": m.x, "y": m.y, "state": m.state} for m in self.group.masts]
        return {**self.board.frame(taped, fed), "masts": masts}

    def _report(self, text: str) -> None:
        show(text)
        if self.board is not None:
            self.board.add_notice(text)


def show(text: str) -> None:
    """Print one line at once."""
    print(text, flush=True)


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the example, and return the exit code that the help describes."""
    options = parse_options(arguments)
    interrupts.catch()
    try:
        with interrupts.shielded(), ExitStack() as cleanup:
            Example(options, cleanup).run()
        return 0
    except OSError as error:
        reason = str(error)
        if error.errno in (errno.EADDRINUSE, errno.EACCES):
            reason = f"cannot listen on port {options.port} ({error.strerror}); choose another --port, or omit it"
        print(f"positions: {reason}", file=sys.stderr)
        return 3
    except Error as error:
        print(f"positions: {error}", file=sys.stderr)
        return 3
    finally:
        interrupts.ignore()


if __name__ == "__main__":
    sys.exit(main())
