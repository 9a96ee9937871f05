"""The rate at which one `Worker` answers a backlog: `python -m benchmarks.bridge.workers [--against PYTHON]`."""

from __future__ import annotations

import argparse
import statistics
import subprocess
import sys
from pathlib import Path

import psycopg

from benchmarks.bridge import rows as bridge_rows
from benchmarks.servers.postgres import Postgres

BATCHES = (1, 10, 100)
ROUND_S_MAX = 600


def rate(python: str, url: str, rows: int, mix: str, batch: int) -> float:
    """Return the rows per second of the worker that `python` has installed, in an empty database."""
    with psycopg.connect(url, autocommit=True) as db:
        bridge_rows.create_schema(db)
        bridge_rows.fill(db, rows, mix)
        db.execute("ANALYZE roamcast.inbox, roamcast.heads")
        command = [python, "-I", str(Path(__file__).with_name("echo_worker.py")), url, str(rows), str(batch)]
        seconds = float(subprocess.check_output(command, timeout=ROUND_S_MAX))
        if db.execute("SELECT count(*), count(DISTINCT in_reply_to) FROM roamcast.outbox").fetchone() != (rows, rows):
            raise SystemExit("the worker did not answer each row once")
        return rows / seconds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--against", metavar="PYTHON", help="a Python with another release, which takes turns")
    parser.add_argument("--rows", type=int, default=3_000, help="rows per round")
    parser.add_argument("--repeats", type=int, default=3, help="rounds, whose median is shown")
    args = parser.parse_args()
    pythons = [sys.executable, *filter(None, [args.against])]
    with Postgres() as server:
        for mix in bridge_rows.SENDERS:
            for batch in BATCHES:
                rounds = [
                    [rate(python, server.create_database(), args.rows, mix, batch) for python in pythons]
                    for _ in range(args.repeats)
                ]
                own, *others = map(statistics.median, zip(*rounds, strict=True))
                compared = "".join(f" against {other:.0f}, a ratio of {own / other:.2f}" for other in others)
                print(f"{mix}, batch={batch}: {own:.0f} rows per s{compared}", flush=True)


if __name__ == "__main__":
    main()
