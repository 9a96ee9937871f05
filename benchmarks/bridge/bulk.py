"""The delay of other messages during a send to many sleeping hosts: `python -m benchmarks.bridge.bulk`.

One transaction inserts the rows, either marked as bulk or unmarked. Until all are stored, the backend also writes to
attached phones at random times, and every two seconds to a further sleeping host. The webhook answers at once. Each
round has new stations and a new database. With `--against`, the unmarked rows go through another version's bridge.
"""

from __future__ import annotations

import argparse
import random
import statistics
import tempfile
import threading
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any, NamedTuple

import psycopg

from benchmarks.bridge.large_group import PREPARED, LargeGroup, prepare
from benchmarks.bridge.phone import BODY_BYTES
from benchmarks.bridge.processes import AGAINST, other_version
from benchmarks.deployment.site import TIMEOUT_S, wait
from benchmarks.rig.child import ChildFailed
from benchmarks.rig.figures import percentile
from benchmarks.rig.rounds import alternate
from examples.support.postgres import Postgres
from roamcast.mh_agent import Agent, Message
from roamcast.mss_station.backend.bridge import send
from tests.support.cpu import resident_kib

RATE = 30
WAKE_S = 2.0
IDLE_WAKES = 3
IS_STORED = "SELECT FROM roamcast.outbox WHERE id = %s AND done_at IS NOT NULL"
FAILED = "SELECT FROM roamcast.outbox WHERE state NOT IN ('new', 'pending', 'stored')"


class Figures(NamedTuple):
    """The results of a round. Times are in seconds."""

    rate: float
    p50: float
    p99: float
    """The delay of the messages for attached phones."""
    idle_wake: float
    wake: float
    wake_max: float
    """The delay of another host's wake-up: before the large send, at the median during it, and at worst."""
    all_woken: float
    added_mib: float
    """The growth of the bridge's resident memory."""


def _note_delays(phone: Agent, delays: list[float]) -> None:
    with phone.reader():
        while isinstance(event := phone.receive(TIMEOUT_S), Message) and event.text != "end":
            delays.append(time.monotonic() - float(event.text))


def _wake_delays(group: LargeGroup, sent_at: dict[str, float]) -> list[float]:
    wait(lambda: all(name in group.woken_at for name in sent_at), "the further hosts to be woken")
    return [group.woken_at[name] - moment for name, moment in sent_at.items()]


def measure(group: LargeGroup, db: psycopg.Connection[Any], is_bulk: bool) -> Figures:
    """Run one round."""
    rng, spares = random.Random(1), list(group.spares)
    rng.shuffle(spares)
    idle = dict.fromkeys((spares.pop() for _ in range(IDLE_WAKES)), time.monotonic())
    send(db, "wake", to=list(idle))
    idle_wake = statistics.median(_wake_delays(group, idle))
    delays: list[float] = []
    readers = [threading.Thread(target=_note_delays, args=(phone, delays), daemon=True) for phone in group.phones]
    for reader in readers:
        reader.start()
    sizes = [resident_kib(group.bridge.pid)]
    last = send(db, bytes(BODY_BYTES), to=group.sleepers, bulk=is_bulk)[-1]
    started = due = time.monotonic()
    sent_at: dict[str, float] = {}
    count = 0
    while not count or not db.execute(IS_STORED, [last]).rowcount:
        if time.monotonic() > started + TIMEOUT_S:
            raise ChildFailed("the large send has not finished")
        if spares and time.monotonic() >= started + len(sent_at) * WAKE_S:
            sent_at[name := spares.pop()] = time.monotonic()
            send(db, "wake", to=name)
        time.sleep(max(0.0, (due := due + rng.expovariate(RATE)) - time.monotonic()))
        send(db, f"{time.monotonic():<{BODY_BYTES}}", to=rng.choice(group.phones).name)
        sizes.append(resident_kib(group.bridge.pid))
        count += 1
    rate = len(group.sleepers) / (time.monotonic() - started)
    send(db, "end", to=[phone.name for phone in group.phones])
    for reader in readers:
        reader.join()
    if len(delays) != count or db.execute(FAILED).rowcount:
        raise ChildFailed(f"{len(delays)} of {count} messages have arrived, or a row has failed")
    wakes = _wake_delays(group, sent_at)
    all_woken = max(_wake_delays(group, dict.fromkeys(group.sleepers, started)))
    quantiles = percentile(delays, 0.5), percentile(delays, 0.99)
    added_mib = (max(sizes) - sizes[0]) / 1024
    return Figures(rate, *quantiles, idle_wake, statistics.median(wakes), max(wakes), all_woken, added_mib)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--hosts", type=int, default=100_000, help="sleeping recipients")
    parser.add_argument("--repeats", type=int, default=3, help="rounds, whose median is shown")
    parser.add_argument("--prepared", type=Path, metavar="DIR", help=PREPARED)
    parser.add_argument("--against", type=other_version, metavar="FOLDER", help=AGAINST)
    args = parser.parse_args()
    if min(args.hosts, args.repeats) < 1:
        parser.error("--hosts and --repeats must be at least 1")
    with tempfile.TemporaryDirectory() as home, Postgres() as server:
        prepare(prepared := args.prepared or Path(home, "prepared"), args.hosts)

        def run(is_bulk: bool) -> Figures:
            with ExitStack() as stack:
                workdir, url = Path(stack.enter_context(tempfile.TemporaryDirectory())), server.create_database()
                group = LargeGroup(stack, workdir, prepared, url, None if is_bulk else args.against)
                return measure(group, stack.enter_context(psycopg.connect(url, autocommit=True)), is_bulk)

        rounds = alternate((True, False), args.repeats, run)
    print(f"A message to each of {args.hosts:,} sleeping hosts; medians of {args.repeats} rounds")
    for is_bulk, results in rounds.items():
        one = Figures(*map(statistics.median, zip(*results, strict=True)))
        print(
            f"{'bulk' if is_bulk else 'unmarked'}: {one.rate:.0f} per s, all woken after {one.all_woken:.1f} s, "
            f"{one.added_mib:.1f} MiB more in the bridge\n"
            f"  other messages: {one.p50:.2f} s at the median, p99 {one.p99:.2f} s\n"
            f"  other wake-ups: {one.wake:.1f} s at the median, {one.wake_max:.1f} s at most, idle {one.idle_wake:.1f}"
        )


if __name__ == "__main__":
    main()
