"""The delay that a large, busy room causes in another room: `python -m benchmarks.bridge.rooms`.

Five members write 20 lines in 4 s, and two fair workers forward each to the room's other devices. These are either
all absent, or all attached as lightweight hosts.

Right after the last line, somebody writes in a room of two. The delay ends when the other member receives that line.
Each round has a new station with the profile open-signup and a new database, and first measures the idle delay.
"""

from __future__ import annotations

import argparse
import statistics
import tempfile
import time
from contextlib import ExitStack, closing
from pathlib import Path
from typing import NamedTuple

import psycopg

from benchmarks.rig.child import ANSWER_S_MAX, Child, ChildFailed
from benchmarks.rig.commands import start_command
from benchmarks.rig.rounds import alternate
from examples.support.postgres import Postgres
from roamcast.mh_agent import Agent, Message
from roamcast.mss_station.config.profiles import OPEN_SIGNUP
from roamcast.mss_station.testing import LocalGroup, wait_for

WAYS = {"list": "one call for all", "loop": "one call for each"}
CASES = [(way, are_attached) for are_attached in (False, True) for way in WAYS]
WRITERS = 5
WORKERS = 2
LINES = 20
LINE = "x" * 100
IDLE_S = 0.6
"""The silence after which the bridge polls at its slowest."""
TABLES = """
CREATE TABLE rooms (name text PRIMARY KEY);
CREATE TABLE devices (room text, host text, PRIMARY KEY (room, host));
CREATE TABLE lines (id bigserial PRIMARY KEY, room text, body bytea);
INSERT INTO rooms VALUES ('large'), ('small');
INSERT INTO devices VALUES ('small', 'ada'), ('small', 'bob')
"""
UNFINISHED = """
SELECT FROM roamcast.inbox WHERE state = 'waiting' UNION ALL
SELECT FROM roamcast.outbox WHERE state = 'new' UNION ALL SELECT FROM roamcast.outbox WHERE state = 'pending' LIMIT 1
"""
STORED = "SELECT count(*) FROM roamcast.outbox WHERE state = 'stored' AND headers ->> 'room' = 'large'"
INBOX_WAIT = "SELECT done_at - received_at FROM roamcast.inbox WHERE sender = 'ada' ORDER BY id DESC LIMIT 1"


class Delays(NamedTuple):
    """The seconds that a line of the small room takes."""

    idle: float
    busy: float
    inbox: float
    """The part of `busy` before a worker claims the line."""


def _delay_s(writer: Agent, reader: Agent) -> float:
    started = time.monotonic()
    writer.send("backend", LINE, headers={"room": "small"})
    if not isinstance(line := reader.receive(ANSWER_S_MAX), Message):
        raise ChildFailed("the line of the small room is missing")
    delay_s = time.monotonic() - started
    line.ack()
    return delay_s


def measure(workdir: Path, url: str, way: str, are_attached: bool, devices: int, seconds: float) -> Delays:
    """Run one round in an empty directory and database. The large room's lines are spread over `seconds`."""
    names = [f"device{number}" for number in range(devices)]
    with ExitStack() as stack:
        settings = {**OPEN_SIGNUP.settings, **OPEN_SIGNUP.for_new_groups}
        group = stack.enter_context(LocalGroup(hosts=["backend", *names[:WRITERS]], directory=workdir, proxies=False))
        group.admin.hosts.enrol_many(names[WRITERS:], workdir / "devices")
        group.admin.groups.add("backend", ["backend"])
        for name, value in settings.items():
            group.admin.settings.set(name, value)
        db = stack.enter_context(psycopg.connect(url, autocommit=True))
        db.execute(TABLES)
        db.execute("INSERT INTO devices SELECT 'large', unnest(%s::text[])", [names])
        bridge = ("bridge", group.credential("backend"), "--database", url)
        start_command(stack, workdir / "bridge.log", *bridge, ready="attached:")
        for number in range(WORKERS):
            stack.enter_context(closing(Child(f"worker{number}", workdir, "bridge.room_worker", url, way)))
        ada, bob, *writers = map(group.agent, ["ada", "bob", *names[:WRITERS]])
        if are_attached:
            fleet = stack.enter_context(closing(Child("fleet", workdir, "bridge.room_devices", workdir / "devices")))
            fleet.send("receive", count=LINES * (devices - WRITERS))

        _delay_s(ada, bob)  # the workers connect meanwhile
        time.sleep(IDLE_S)
        idle = _delay_s(ada, bob)
        started = time.monotonic()
        for line in range(1, LINES + 1):
            time.sleep(max(0.0, started + seconds * line / LINES - time.monotonic()))
            receipt = writers[line % WRITERS].send("backend", LINE, headers={"room": "large"})
        receipt.wait(ANSWER_S_MAX)
        busy = _delay_s(ada, bob)

        wait_for(lambda: not db.execute(UNFINISHED).rowcount, "the outbox to be finished", ANSWER_S_MAX)
        if db.execute(STORED).fetchone() != (LINES * (devices - 1),):
            raise ChildFailed("not every device has got every line")
        if are_attached:
            fleet.answer()
        [(inbox,)] = db.execute(INBOX_WAIT)
    return Delays(idle, busy, inbox.total_seconds())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--devices", type=int, default=500, help="devices in the large room")
    parser.add_argument("--seconds", type=float, default=4, help="the time in which its lines are written")
    parser.add_argument("--repeats", type=int, default=3, help="rounds, whose median is shown")
    args = parser.parse_args()
    if args.devices <= WRITERS or args.seconds < 0 or args.repeats < 1:
        parser.error(f"--devices must be above {WRITERS}, --seconds at least 0, and --repeats at least 1")
    with Postgres() as server:

        def run(case: tuple[str, bool]) -> Delays:
            with tempfile.TemporaryDirectory() as workdir:
                return measure(Path(workdir), server.create_database(), *case, args.devices, args.seconds)

        rounds = alternate(CASES, args.repeats, run)
    print(f"Another room's delay after {LINES} lines in {args.seconds:g} s to {args.devices} devices; medians")
    for (way, are_attached), results in rounds.items():
        idle, busy, inbox = map(statistics.median, zip(*results, strict=True))
        title = f"{'attached' if are_attached else 'absent'} devices, {WAYS[way]}"
        each = ", ".join(f"{delays.busy:.2f}" for delays in results)
        print(f"{title}: {busy:.2f} s ({each}), of which {inbox:.2f} s in the inbox; idle {idle:.2f} s")


if __name__ == "__main__":
    main()
