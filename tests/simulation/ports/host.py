"""A simulated host with a ported core. Its application, its faults and its checkers are the Python host's."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from random import Random
from typing import Any

from roamcast.middleware.mobile_host.effects import Connect, Disconnect
from roamcast.middleware.model.host_frames import Data, DataRun, TopicData, TopicRun, UpFrame
from roamcast.middleware.model.rows import MessageId, numbers_of
from roamcast.middleware.simulator.engine.disk import Disk
from roamcast.middleware.simulator.engine.links import Connection
from roamcast.middleware.simulator.engine.result import Result
from roamcast.middleware.simulator.nodes.mixed_live import LiveHost
from roamcast.middleware.simulator.scenarios.runner import play
from roamcast.middleware.simulator.scenarios.stations.options import draw
from roamcast.middleware.simulator.scenarios.stations.run import Simulation
from tests.simulation.ports.core import Addressed, PortedCore
from tests.simulation.ports.processes import Port
from tests.simulation.ports.records import Records

RESTLESS = {
    "stations": 3,
    "hosts": 3,
    "late_hosts": 0,
    "lazy": 1.0,
    "hops_count": 40,
    "burst": 0.5,
    "packs": 0.0,
    "messages": 30,
    "duration": 500_000,
}
"""Options for short runs that concentrate on the agent: slow readers that keep moving during bursts of messages."""
PACKED = RESTLESS | {"hosts": 4, "messages": 20, "packs": 0.5}
"""The same with packs. Every second host keeps the Python core, which sends them."""


class PortedHost(LiveHost):
    def __init__(self, port: Port, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.disk = Disk(Records(), Records.apply, Records, Random(self._rng.random()))
        self._port = port
        self._connections: dict[int, Connection] = {}
        """The current connection and the unused ones, by the core's numbers."""
        self._transmitted: set[str] = set()
        """The labels of the messages that any process of this host has put on a connection."""

    def _new_core(self) -> PortedCore:
        state, seed = self.disk.load(), self._rng.getrandbits(31) + 1
        return PortedCore(self._port, self.name, self._enrolled, self.home, state, self._instant(), seed)

    def kill(self) -> None:
        self._disconnect(Disconnect(keep=(0,)))
        super().kill()

    def set_radio(self, on: bool) -> None:
        super().set_radio(on)
        for connection in () if on else self._connections.values():
            self._radio.break_(connection)

    def _number_of(self, connection: Connection) -> int | None:
        return next((number for number, known in self._connections.items() if known is connection), None)

    def _linked(self, connection: Connection) -> None:
        if number := self._number_of(connection):
            self.act(lambda core: core.tell("established", number))

    def _cut(self, connection: Connection, reason: str) -> None:
        if number := self._number_of(connection):
            del self._connections[number]
            self.act(lambda core: core.tell("lost", number, reason))

    def _connect(self, effect: Connect) -> None:
        connection = self._connections[effect.connection] = self._radio.connect(self, self._stations[effect.slot])
        self._trace.note("connect", self.name, effect.slot, connection.number)

    def _disconnect(self, effect: Disconnect) -> None:
        """The first number to keep is that of the current connection, or 0."""
        for number in [number for number in self._connections if number not in effect.keep]:
            self._radio.close(self._connections.pop(number))
        self.connection = self._connections.get(effect.keep[0])

    def _send(self, addressed: Addressed) -> None:
        if connection := self._connections.get(addressed.connection):
            self._transmitted.update(self._labels.get(number, "") for number in _numbers_in(addressed.frame))
            self._radio.send_up(connection, addressed.frame)

    def _report_refusal(self, label: str, message_id: MessageId | None) -> None:
        """A core that knows its key refuses its unsent messages when the membership ends. The Python host has none."""
        if label in self._transmitted:
            super()._report_refusal(label, message_id)
        else:
            self._trace.report("withheld", self.name, label)


def _numbers_in(frame: UpFrame) -> range:
    match frame:
        case Data() | TopicData():
            return numbers_of(frame.number, frame.count)
        case DataRun() | TopicRun():
            return range(frame.number, frame.number + len(frame.messages))
    return range(0)


def run(port: Port, scenario: str, seed: int, overrides: Mapping[str, Any] | None = None) -> Result:
    """Run a seed of a full-system scenario in which every fourth host keeps the Python core, except in `PACKED`."""
    period = 2 if overrides == PACKED else 4
    simulation = Simulation(seed, draw(scenario, seed, overrides))
    simulation.deployment.host_type = lambda count: partial(PortedHost, port) if count % period else LiveHost
    return play(scenario, seed, simulation)
