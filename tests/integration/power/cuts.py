"""Cut the power of all stations and agents at once, under traffic, and judge the logs of the applications."""

from __future__ import annotations

import os
import signal
from collections.abc import Sequence
from contextlib import closing
from functools import partial
from pathlib import Path

from examples.demo import worker
from examples.demo.history import Event, History
from examples.demo.worker_process import Worker
from roamcast.mh_agent import Agent, Message
from roamcast.mss_station.system.files import STATION_FILE
from tests.integration.power.machine import Machine
from tests.support.forking import ForkedProcess
from tests.support.harness import Bench
from tests.support.waiting import until

CUTS = 6
SENDERS = ("ada", "bob", "cy")
SLEEPER = "dee"
"""A host that is absent during all cuts, so that the stations must keep its messages."""


class MarkLoggingHost(worker.Host):
    """An application that also logs whether each message is marked as redelivered."""

    def _answer(self, agent: Agent, message: Message) -> None:
        self._log.write("mark", self.host, uid=worker.unpack(message), redelivered=message.redelivered)
        super()._answer(agent, message)


def prepare_worker(syncs: bool) -> None:
    worker.Host = MarkLoggingHost
    if not syncs:
        os.fsync = lambda descriptor: None


class PowerBench(Bench):
    """A bench on the volume of `machine`. The logs are outside it, so they record all that has happened."""

    def __init__(self, machine: Machine, stations: int, seed: int, agents_sync: bool) -> None:
        super().__init__(machine.volume / "bench", stations, seed)
        self._machine = machine
        outside = machine.volume.parent
        launch = partial(ForkedProcess, prepare=partial(prepare_worker, agents_sync))
        self.workers = {name: Worker(outside, name, launch) for name in ("w1", "w2", "w3", "w4")}
        (self.home / "logs").symlink_to(outside / "logs")
        for station in self.cluster.stations:
            station.log = outside / station.log.name
            with (station.directory / STATION_FILE).open() as file:
                os.fsync(file)  # the bench has appended the routes to its proxies

    def exchange_messages(self) -> None:
        """Start the traffic, and return in the midst of it."""
        wanted = self.progress().delivered + self.rng.randint(50, 600)
        self.load(SENDERS, rate=30, roam_s=1.0 if len(self.cluster.stations) > 1 else 0)

        def has_enough() -> bool:
            self.check_no_alarm()
            return self.progress().delivered >= wanted

        until(has_enough, "messages are delivered")

    def cut_power(self) -> None:
        """Stop all processes before any can notice the end of another, and start them from the synced data."""
        workers = [each for each in self.workers.values() if each.running]
        for process in (*workers, *(station.process for station in self.cluster.stations)):
            process.send_signal(signal.SIGSTOP)
        for each in (*workers, *self.cluster.stations):
            each.kill()
        self._machine.cut_power()
        self.cluster.start()
        for each in workers:
            each.start()

    def check_no_alarm(self) -> None:
        """Assert that no station has stopped and no application was told of a loss, which the checker would excuse."""
        for station in self.cluster.stations:
            assert station.running, f"{station.id} has stopped:\n{station.output()[-2000:]}"
        progress = self.progress()
        for line in progress.others:
            assert line["event"] not in ("gap", "lost", "ended"), f"an application was told of a loss: {line}"
        assert progress.accepted == progress.sent, "a receipt is not `stored`"

    def check_repeats_are_marked(self) -> None:
        """Assert that a host gets a message again only with the mark `redelivered`."""
        given, repeats = set(), 0
        for line in sorted(self.history().others, key=lambda line: line["t"]):
            if line["event"] == "mark":
                if (line["host"], line["uid"]) in given:
                    assert line["redelivered"], f"a repeat is not marked: {line}"
                    repeats += 1
                given.add((line["host"], line["uid"]))
        print(f"{CUTS} cuts, {repeats} marked repeats")

    def history(self) -> History:
        history = super().history()
        history.events = {host: without_undone_acks(events) for host, events in history.events.items()}
        return history


def without_undone_acks(events: Sequence[Event]) -> list[Event]:
    """Drop the acknowledgements of messages that came again in a later boot, because `ack` does not wait for a sync."""
    kept, delivered, in_later_boots = [], set(), set()
    for event in reversed(events):
        if event.kind == "delivered":
            delivered.add(event.uid)
        elif event.kind == "start":
            in_later_boots |= delivered
        if event.kind not in ("acking", "acked") or event.uid not in in_later_boots:
            kept.append(event)
    return kept[::-1]


def run(image: str, seed: int, stations: int, settings: dict[str, str], agents_sync: bool) -> None:
    """Play all cuts. Raises AssertionError if a guarantee is broken."""
    with closing(PowerBench(Machine(Path(image)), stations, seed, agents_sync)) as bench:
        for name, value in settings.items():
            bench.configure(name, value)
        bench.hosts({host: f"s{i % stations + 1}" for i, host in enumerate((*SENDERS, SLEEPER))}, workers=4)
        bench.worker("w4").close()
        bench.exchange_messages()
        for _ in range(CUTS):
            bench.cut_power()
            bench.exchange_messages()
        bench.worker("w4").start()
        bench.settle()
        bench.check_no_alarm()
        bench.check_repeats_are_marked()
