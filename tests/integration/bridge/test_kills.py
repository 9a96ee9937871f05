"""Kill bridges, workers, stations and the database under load. ROAMCAST_BRIDGE_KILLS=N makes the run longer."""

from __future__ import annotations

import os
import random
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from roamcast.mh_agent import Message
from roamcast.mss_station.testing import LocalGroup
from tests.support.waiting import until
from tests.tiers import sample_size

VICTIMS = ("bridge", "worker", "station", "database", "bridge", "bridge", "worker", "bridge")
KILLS = int(os.environ.get("ROAMCAST_BRIDGE_KILLS") or sample_size(full=len(set(VICTIMS)), long=len(VICTIMS)))
IN_FLIGHT = 60
ANSWERS = sample_size(full=100, long=200)
"""The least number of answers between two kills."""


@pytest.fixture(scope="module")
def group():
    with LocalGroup(3, proxies=False) as group:
        yield group


class Rider(threading.Thread):
    """Keeps numbered requests in flight, and collects whatever arrives."""

    def __init__(self, agent, backend):
        super().__init__(daemon=True)
        self.agent, self.backend, self.keys, self.answers = agent, backend, [], []
        self.is_sending = self.is_running = True
        self.start()

    def run(self):
        while self.is_running:
            if self.is_sending and (room := IN_FLIGHT - len(self.keys) + len(self.answers)) > 0:
                bodies = [str(len(self.keys) + offset) for offset in range(room)]
                self.keys += [receipt.key for receipt in self.agent.send_many(self.backend, bodies)]
            for event in (events := self.agent.receive_many(20, timeout=0.2)):
                self.answers.append((event.text, event.in_reply_to) if isinstance(event, Message) else event)
            self.agent.ack(events)

    def stop(self):
        self.is_running = False
        self.join()


def test_every_request_is_booked_and_answered_once_and_in_order(backend, postgres, seed):
    rng = random.Random(seed)
    backend.sql("CREATE TABLE ledger (id serial, sender text, body text)")

    def start_worker():
        command = [sys.executable, Path(__file__).with_name("ledger_worker.py"), backend.url]
        worker = backend.cleanup.enter_context(subprocess.Popen(command, stderr=subprocess.DEVNULL))
        backend.cleanup.callback(worker.kill)
        return worker

    def wait_for_answers(count):
        goal = count + sum(len(rider.answers) for rider in riders)
        until(lambda: sum(len(rider.answers) for rider in riders) >= goal, "the riders get further answers", 180)

    workers = [start_worker() for _ in range(2)]
    bridges = [backend.bridge(role=None) for _ in range(2)]
    riders = [Rider(backend.phone(), backend.name) for _ in range(3)]
    for rider in riders:
        backend.cleanup.callback(rider.stop)
    victims = [VICTIMS[number % len(VICTIMS)] for number in range(KILLS)]
    for victim in rng.sample(victims, KILLS):
        wait_for_answers(rng.randint(ANSWERS, 2 * ANSWERS))
        if victim == "bridge":
            active = until(lambda: [each for each in bridges if each.get("/healthz")[1] == "active"], "an owner")[0]
            active.kill()
            bridges[bridges.index(active)] = backend.bridge(role=None)
        elif victim == "worker":
            workers.pop(rng.randrange(2)).kill()
            workers.append(start_worker())
        elif victim == "station":
            log = "".join(sorted(line for each in bridges for line in each.output().splitlines(True)))
            station = backend.group.station(log.rpartition("at the station ")[2].split()[0])
            station.kill()
            wait_for_answers(ANSWERS)
            station.start()
        else:
            postgres.kill()
            postgres.start()
    wait_for_answers(ANSWERS)
    for rider in riders:
        rider.is_sending = False
    until(lambda: all(len(rider.answers) >= len(rider.keys) for rider in riders), "every request is answered", 180)
    for rider in riders:
        rider.stop()
        backend.send(rider.agent, "end")
    for rider in riders:
        while (event := rider.agent.receive(60)).text != "end":
            rider.answers.append((event.text, event.in_reply_to))
            event.ack()
        assert rider.answers == [(str(number), key) for number, key in enumerate(rider.keys)]
        booked = backend.sql("SELECT body::int FROM ledger WHERE sender = %s ORDER BY id", rider.agent.name)
        assert booked == [(number,) for number in range(len(rider.keys))]
    total = sum(len(rider.keys) for rider in riders)
    assert backend.outcomes() == ["stored"] * (total + len(riders))
    assert backend.sql("SELECT count(*) FROM ledger") == [(total,)]
    assert all(bridge.process.poll() is None for bridge in bridges)
    print(f"{total} requests, {KILLS} kills")
