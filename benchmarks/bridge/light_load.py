"""The CPU time of a bridge under light traffic, and the delay of its rows: `python -m benchmarks.bridge.light_load`.

Messages go between the tables and one phone at random times, through one station. PostgreSQL's share is that of the
bridge's own server processes and of the server's background processes. With `--against`, the bridges of two versions
take turns with the same sequence of pauses. With `--busy`, another client of the server commits every 2 ms.
"""

from __future__ import annotations

import argparse
import random
import statistics
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, nullcontext
from pathlib import Path
from typing import NamedTuple

import psycopg

from benchmarks.bridge.phone import BODY_BYTES
from benchmarks.bridge.processes import AGAINST, other_version, start_bridge
from benchmarks.rig.child import ANSWER_S_MAX, ChildFailed
from benchmarks.rig.rounds import alternate
from examples.support.postgres import Postgres
from roamcast.mh_agent import Agent, Message
from roamcast.mss_station.backend.bridge import send
from roamcast.mss_station.testing import LocalGroup, wait_for
from tests.support.cpu import process_cpu_s

DIRECTIONS = ("outbox", "inbox", "idle")
BUSY_S = 0.002
WARM_UP_S = 1.0
"""PostgreSQL and the driver prepare a statement after its first few uses."""
SERVER_PROCESSES = """
SELECT pid FROM pg_stat_activity WHERE application_name IN ('roamcast bridge', 'roamcast bridge long poll')
    OR backend_type NOT IN ('client backend', 'autovacuum worker')
"""
ARRIVALS = "SELECT date_part('epoch', received_at)::float8 - roamcast.utf8(body)::float8 FROM roamcast.inbox"


class Figures(NamedTuple):
    """The cores that a round has used, and the delays of its messages in milliseconds."""

    bridge: float
    postgres: float
    total: float
    median_ms: float
    mean_ms: float


def _offer(emit: Callable[[str], object], rate: float, seconds: float) -> int:
    """Call `emit` with the time of day at random times, which are the same in every round. Return the count."""
    rng, count = random.Random(1), 0
    due = time.monotonic()
    end = due + seconds
    while rate and (due := due + rng.expovariate(rate)) < end:
        time.sleep(max(0.0, due - time.monotonic()))
        emit(f"{time.time():<{BODY_BYTES}}")
        count += 1
    time.sleep(max(0.0, end - time.monotonic()))
    return count


def _note_delays(phone: Agent, delays: list[float]) -> None:
    with phone.reader():
        while isinstance(event := phone.receive(ANSWER_S_MAX), Message) and event.text != "end":
            delays.append(time.time() - float(event.text))


@contextmanager
def _busy(url: str) -> Iterator[None]:
    def commit() -> None:
        while not stop.wait(BUSY_S):
            db.execute("SELECT pg_current_xact_id()")

    stop = threading.Event()
    with psycopg.connect(url, autocommit=True) as db, ThreadPoolExecutor() as pool:
        committing = pool.submit(commit)
        try:
            yield
        finally:
            stop.set()
        committing.result()


def measure(server: Postgres, workdir: Path, code: Path | None, direction: str, rate: float, seconds: float) -> Figures:
    """Run one round with a new station and a new database."""
    with ExitStack() as stack:
        group = stack.enter_context(LocalGroup(directory=workdir, proxies=False))
        url = server.create_database()
        bridge, phone = start_bridge(stack, group.credential("backend"), url, code), group.agent("phone")
        db = stack.enter_context(psycopg.connect(url, autocommit=True))
        delays: list[float] = []
        (reader := threading.Thread(target=_note_delays, args=(phone, delays), daemon=True)).start()

        def emit(text: str) -> object:
            return phone.send("backend", text) if direction == "inbox" else send(db, text, to="phone")

        rate = 0 if direction == "idle" else rate
        early = _offer(emit, rate, WARM_UP_S)
        with psycopg.connect(server.url("postgres", "postgres")) as admin:
            pids = [bridge.pid, *(pid for (pid,) in admin.execute(SERVER_PROCESSES))]
        before, started = list(map(process_cpu_s, pids)), time.monotonic()
        count = early + _offer(emit, rate, seconds)
        elapsed = time.monotonic() - started
        own, *others = [(process_cpu_s(pid) - cpu_s) / elapsed for pid, cpu_s in zip(pids, before, strict=True)]
        send(db, "end", to="phone")
        reader.join()
        if direction == "inbox":
            wait_for(lambda: db.execute(ARRIVALS).rowcount >= count, "the inbox to be complete", ANSWER_S_MAX)
            delays = [delay for (delay,) in db.execute(f"{ARRIVALS} ORDER BY id")]
        if len(delays) != count:
            raise ChildFailed(f"{len(delays)} of {count} messages have arrived")
    delays_ms = [delay * 1e3 for delay in delays[early:]] or [0.0]
    return Figures(own, sum(others), own + sum(others), statistics.median(delays_ms), statistics.fmean(delays_ms))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rate", type=float, default=30, help="messages per second")
    parser.add_argument("--seconds", type=float, default=10, help="the length of a round")
    parser.add_argument("--repeats", type=int, default=3, help="rounds, whose median is shown")
    parser.add_argument("--directions", nargs="+", choices=DIRECTIONS, default=DIRECTIONS)
    parser.add_argument("--against", type=other_version, metavar="FOLDER", help=AGAINST)
    parser.add_argument("--busy", action="store_true", help="let another client keep committing")
    args = parser.parse_args()
    if min(args.rate, args.seconds, args.repeats) <= 0:
        parser.error("--rate, --seconds and --repeats must be above 0")
    codes = [None, args.against] if args.against else [None]
    with Postgres() as server, _busy(server.create_database()) if args.busy else nullcontext():

        def run(case: tuple[str, Path | None]) -> Figures:
            with tempfile.TemporaryDirectory() as workdir:
                return measure(server, Path(workdir), case[1], case[0], args.rate, args.seconds)

        rounds = alternate([(direction, code) for direction in args.directions for code in codes], args.repeats, run)
    print(f"{args.rate:g} messages per second; medians of {args.repeats} rounds")
    for (direction, code), results in rounds.items():
        bridge, postgres, total, median_ms, mean_ms = map(statistics.median, zip(*results, strict=True))
        line = f"{direction}, {code or 'this version'}: {total:.3f} cores, of which {bridge:.3f} in the bridge"
        delays = "" if direction == "idle" else f"; delay {median_ms:.1f} ms at the median, {mean_ms:.1f} on average"
        print(f"{line} and {postgres:.3f} in PostgreSQL{delays}")


if __name__ == "__main__":
    main()
