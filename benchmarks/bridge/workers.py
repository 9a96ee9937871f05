"""The rates at which workers answer a backlog: `python -m benchmarks.bridge.workers [--against PYTHON]`."""

from __future__ import annotations

import argparse
import statistics
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

import psycopg

from examples.support.postgres import Postgres
from tests.support import bridge_rows

WORKERS = (1, 2, 4)
ROUND_S_MAX = 600
POLL_S = 0.2
RESULT = """
SELECT count(*), count(DISTINCT in_reply_to), max(created_at) - (SELECT min(done_at) FROM roamcast.inbox)
FROM roamcast.outbox
"""


def rate(python: str, order: str, url: str, rows: int, senders: int, workers: int) -> float:
    """Return the rows per second, from first claim to last reply, of processes of `python` in an empty database."""
    command = [python, "-I", str(Path(__file__).with_name("echo_worker.py")), url, order]
    with psycopg.connect(url, autocommit=True) as db, ExitStack() as stack:
        bridge_rows.create_schema(db)
        bridge_rows.fill(db, rows, f"'p' || n % {senders}")
        db.execute("ANALYZE roamcast.inbox, roamcast.heads")
        processes = [
            stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
            for _ in range(workers)
        ]
        if not all(process.stdout and process.stdout.readline() for process in processes):
            raise SystemExit("a worker did not start")
        for process in processes:
            assert process.stdin is not None
            process.stdin.write(b"\n")
            process.stdin.flush()
        end = time.monotonic() + ROUND_S_MAX
        while db.execute("SELECT FROM roamcast.heads LIMIT 1").rowcount and time.monotonic() < end:
            time.sleep(POLL_S)
        [(replies, answered, duration)] = db.execute(RESULT)
    if (replies, answered) != (rows, rows):
        raise SystemExit("the workers did not answer each row once")
    return rows / float(duration.total_seconds())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--against", metavar="PYTHON", help="a Python with another release, which takes turns")
    parser.add_argument("--rows", type=int, default=3_000, help="rows per round")
    parser.add_argument("--senders", type=int, default=300, help="senders, who have equal shares of the rows")
    parser.add_argument("--repeats", type=int, default=3, help="rounds, whose median is shown")
    args = parser.parse_args()
    if min(args.rows, args.senders, args.repeats) < 1:
        parser.error("--rows, --senders and --repeats must be at least 1")
    cases = {order: (sys.executable, order) for order in ("default", "fair")}
    cases |= {"the other release": (args.against, "default")} if args.against else {}
    print(f"Rows per second for {args.rows} rows from {args.senders} senders; medians of {args.repeats} rounds")
    with Postgres() as server:
        for workers in WORKERS:
            rounds = [
                [rate(*case, server.create_database(), args.rows, args.senders, workers) for case in cases.values()]
                for _ in range(args.repeats)
            ]
            medians = zip(cases, map(statistics.median, zip(*rounds, strict=True)), strict=True)
            print(f"workers={workers}:", ", ".join(f"{name} {median:.0f}" for name, median in medians), flush=True)


if __name__ == "__main__":
    main()
