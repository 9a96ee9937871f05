"""The hosts that have agents, and their steady traffic."""

from __future__ import annotations

import itertools
import random
import threading
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager

from examples.support.cluster import Station
from tests.soak.operations.device import Device
from tests.soak.operations.group import PATIENCE_S, Group
from tests.soak.operations.history import History
from tests.soak.operations.operator import Operator
from tests.soak.small.group import expect

BACKENDS = ("backend", "backend-2", "backend-3")
STEP_S = 0.2


class Fleet:
    """Any thread may use this. One must call `step` every `STEP_S`."""

    def __init__(self, group: Group, history: History, operator: Operator, seed: int) -> None:
        self._group = group
        self._history = history
        self._operator = operator
        self._rng = random.Random(f"{seed} traffic")
        self._lock = threading.RLock()
        self._devices: dict[str, Device] = {}
        self._visitors: Sequence[str] = ()
        self._healthy: Sequence[Station] = ()
        self.is_talking = False

    @property
    def phones(self) -> list[str]:
        """The phones that have a device and are not erased."""
        accounts = self._history.accounts
        with self._lock:
            return sorted(name for name in self._devices if name not in BACKENDS and not accounts[name].erasure)

    @contextmanager
    def device(self, name: str) -> Iterator[Device]:
        with self._lock:
            yield self._devices[name]

    def open(self, at: Station, name: str, topics: Iterable[str] = ()) -> None:
        """Give a host a device with its current key, which tries the station `at` first."""
        credential = self._operator.credential(at, name)
        secret = self._operator.secrets[self._history.accounts[name].key]
        with self._lock:
            device = Device(self._history, self._group.directory / "hosts", name, credential, secret)
            self._devices[name] = device
            device.move(at.id)
            for topic in topics:
                device.subscribe(topic)

    def discard(self, name: str) -> None:
        with self._lock:
            self._devices.pop(name).discard()

    def close(self) -> None:
        for device in self._devices.values():
            device.agent.close(0)

    def step(self) -> None:
        with self._lock:
            for device in self._devices.values():
                device.poll()
                if self._healthy and device.name not in self._visitors:
                    self._keep_at_healthy_station(device)
            if self.is_talking:
                self._talk()

    def _talk(self) -> None:
        rng, phones = self._rng, self.phones
        backend, phone = self._devices[rng.choice(BACKENDS)], self._devices[rng.choice(phones)]
        count = 3 if len(self._history.sent) % 4 == 0 else 1  # packs among single messages
        backend.send(to=rng.choice(phones), count=count)
        phone.send(to=backend.name)
        if rng.random() < 0.5:
            backend.send(topic=rng.choice(list(self._history.receivers)), count=count)
        if rng.random() < 0.05:
            phone.send(to=rng.choice([name for name in phones if name != phone.name]))  # which the profile forbids
        if rng.random() < 0.1 and not phone.is_asleep and phone.name not in self._visitors:
            phone.move(rng.choice(self._healthy or self._group.members).id)

    @contextmanager
    def avoiding(self, station: Station, visitors: Sequence[str]) -> Iterator[None]:
        """Attach the `visitors` at a station, and leave them alone. Keep all other hosts at its peers."""

        def misplaced() -> Iterable[str]:
            with self._lock:
                for name in (*BACKENDS, *self.phones):
                    status = (device := self._devices[name]).agent.status
                    if status["state"] == "open" and name in visitors:
                        device.move(station.id)
                    if status["state"] != "open" or (status["station"] == station.id) != (name in visitors):
                        yield _describe(device)

        with self._lock:
            self._visitors, self._healthy = visitors, self._group.peers_of(station)
        expect(misplaced, f"only the visitors are at {station.id}", PATIENCE_S)
        yield
        with self._lock:
            self._visitors = self._healthy = ()

    def _keep_at_healthy_station(self, device: Device) -> None:
        status, ids = device.agent.status, [station.id for station in self._healthy]
        if status["state"] == "open" and status["station"] not in ids:
            device.move(self._rng.choice(ids))

    def put_to_sleep(self, names: Iterable[str], station: Station) -> None:
        """Attach these hosts at a station, and suspend them there."""

        def awake() -> Iterable[str]:
            for name in names:
                with self.device(name) as device:
                    status = device.agent.status
                    if device.is_asleep or device.has_ended:
                        continue
                    if status["state"] == "open" and status["station"] == station.id:
                        device.set_asleep(True)
                    elif status["state"] == "open":
                        device.move(station.id)
                yield _describe(device)

        self.refresh_credentials(names, station)
        expect(awake, f"hosts attach at {station.id}", PATIENCE_S)

    def wake_all(self) -> None:
        with self._lock:
            for device in self._devices.values():
                if device.is_asleep:
                    device.set_asleep(False)

    def refresh_credentials(self, names: Iterable[str], station: Station) -> None:
        """Give a new credential to those of these hosts that do not know a station."""
        for name in names:
            if station.id not in self._devices[name].agent.status["stations"]:
                credential = self._operator.credential(station, name)
                with self.device(name) as device:
                    device.refresh(credential)

    def drain(self) -> None:
        """End the traffic, and wait for a last message each way between all backends and phones.

        No earlier message can arrive after those. Raises GroupError.
        """
        history = self._history
        self.wake_all()
        with self._lock:
            self.is_talking = False
            first = len(history.sent)
            for backend, phone in itertools.product(BACKENDS, self.phones):
                self._devices[backend].send(to=phone)
                self._devices[phone].send(to=backend)

        def waiting() -> Iterable[str]:
            delivered = {delivery.message for delivery in history.deliveries}
            names = set()
            for number, sent in enumerate(history.sent[first:], first):
                if sent.state == "pending":
                    names.add(sent.sender)
                elif sent.state == "stored" and number not in delivered:
                    names.add(sent.to)
            return [_describe(self._devices[name]) for name in sorted(names)]

        try:
            expect(waiting, "the hosts exchange their last messages")
        finally:
            history.is_drained = True


def _describe(device: Device) -> str:
    status = device.agent.status
    details = (f"{key} {status[key]}" for key in ("station", "outbox", "problem", "waiting") if status[key])
    return f"{device.name} ({', '.join([status['state'], *details])})"
