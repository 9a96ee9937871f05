"""The journal of an agent that is killed repeatedly lists its deliveries once and in order, and marks possible gaps."""

from __future__ import annotations

import subprocess
import sys
import textwrap
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import groupby
from pathlib import Path
from typing import Any

from roamcast.middleware.model.delivery_log import GIVEN, LOST, SENT, place
from roamcast.transport.segment.contents import Segment
from roamcast.transport.segment.reader import read_segment
from tests.support.harness import Bench, until

LATE_S = 4.0
"""The journal is written within a second. The rest allows for a busy machine."""

LISTENER = """
    import random, signal, sys, time
    from roamcast.mh_agent import Agent
    from roamcast.middleware.model.packs import ID_STEP
    rng, stopped = random.Random(sys.argv[4]), []
    signal.signal(signal.SIGTERM, lambda *_: stopped.append(True))
    def note(what, *values):
        log.write(" ".join(map(str, (time.monotonic(), what, *values))) + "\\n")
    with Agent(sys.argv[1], journal=sys.argv[2]) as agent, open(sys.argv[3], "w", 1) as log:
        agent.broadcast(b"here I am")
        held = []
        while (message := agent.receive(0.5)) is not None or not stopped:
            if message is not None:
                note("delivered", message.id[0], message.id[1] % ID_STEP, message.key[2])
                held.append(message)
                if rng.random() < 0.3:
                    note("acking")
                    agent.ack(held)
                    held.clear()
                    note("acked")
"""


@dataclass
class Boot:
    """The log of one application process, and when that process was killed (0: it was not)."""

    killed_at: float = 0.0
    acked: list[tuple[float, tuple[int, ...]]] = field(default_factory=list)
    """The acknowledged messages in delivery order, each as a time with its entry's slot and n and its own number."""
    unsure: list[tuple[int, ...]] = field(default_factory=list)
    """Delivered messages whose acknowledgement was in progress when the process ended."""


def read_boot(log: Path, killed_at: float) -> Boot:
    boot, delivered = Boot(killed_at), []
    for line in log.read_text().splitlines():
        at, what, *values = line.split()
        if what == "delivered":
            delivered.append(tuple(map(int, values)))
        elif what == "acking":
            boot.unsure = delivered
        elif what == "acked":
            boot.acked += [(float(at), each) for each in delivered]
            boot.unsure, delivered = [], []
    return boot


def test_the_journal_survives_kills(make_bench: Callable[..., Bench]) -> None:
    bench = make_bench(stations=1)
    bench.hosts({"b": "s1"}, workers=1)
    bench.cluster.enrol(["a"])
    journal = bench.home / "journal"
    boots: list[Boot] = []
    bench.load(["b"], rate=25)
    for number in range(5):
        log = bench.home / f"boot{number}.txt"
        arguments = [bench.cluster.credentials["a"], journal, log, f"{bench.seed} {number}"]
        process = subprocess.Popen([sys.executable, "-c", textwrap.dedent(LISTENER), *map(str, arguments)])
        try:
            until(lambda log=log: log.exists() and log.read_text().count("acked") > 3, "messages are delivered")
            if number == 1:
                until(
                    lambda: delivered_in(read_segment(max(journal.glob("*.rclog")).read_bytes())),
                    "the journal is written",
                )
            bench.run_for(bench.rng.uniform(0.2, 1.0))
            if number == 2:
                bench.run_for(LATE_S)
            if number == 4:
                bench.quiet()
                process.terminate()
                assert process.wait(30) == 0
        finally:
            process.kill()
            killed_at = time.monotonic()
            process.wait(10)
        boots.append(read_boot(log, killed_at))
    boots[-1].killed_at = 0.0
    check_journal(boots, [read_segment(file.read_bytes()) for file in sorted(journal.glob("*.rclog"))])


def check_journal(boots: list[Boot], segments: list[Segment]) -> None:
    assert len(segments) == len(boots), "one day, less than 16 MiB: one segment per boot"
    journalled = [each for segment in segments for each in delivered_in(segment)]
    assert len(set(journalled)) == len(journalled), "no message is journalled twice"
    given = [row for segment in segments for row in columns_of(segment, GIVEN, "e", "c", "slot", "n")]
    places = [place(e, c) for (e, c, _, _), _ in groupby(given)]  # the messages of a pack share these four
    assert places == sorted(set(places)), "positions increase, also across sessions"
    for number, (boot, segment) in enumerate(zip(boots, segments, strict=True)):
        rows = delivered_in(segment)
        sure = [each for _, each in boot.acked]
        assert rows == [*sure, *boot.unsure][: len(rows)], "only acknowledged messages, in order"
        missing = boot.acked[len(rows) :]
        if boot.killed_at:
            assert all(at > boot.killed_at - LATE_S for at, _ in missing), "only the newest are missing"
        else:
            assert rows == sure
        assert segment.status == ("open" if boot.killed_at else "unsigned")
        note = f"segment {number} was not closed: its last events may be missing"
        assert segment.header.note == (note if number else "")
        assert segment.header.prev == (segments[number - 1].end if number else b"")
        assert len(columns_of(segment, LOST)) == (number == 0)
        if rows:
            assert columns_of(segment, SENT, "number", "addressee") == [(number + 1, "")]
    assert any(delivered_in(segment) for segment in segments[:-1]), "a killed process has journalled messages"


def columns_of(segment: Segment, event: str, *names: str) -> list[tuple[Any, ...]]:
    columns = segment.columns(event)
    return list(zip(*(columns[name] for name in names or ("seq",)), strict=True)) if columns else []


def delivered_in(segment: Segment) -> list[tuple[int, ...]]:
    return columns_of(segment, GIVEN, "slot", "n", "number")
