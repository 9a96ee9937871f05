"""A simulated host whose driver runs several handshakes at once and offers host link 1.2, as the real agent does."""

from __future__ import annotations

from collections.abc import Container
from dataclasses import replace
from typing import Any

from roamcast.middleware.mobile_host.effects import Connect, ConnectionEvent, Disconnect
from roamcast.middleware.model.host_frames import VERSION_1_2, Hello, UpFrame
from roamcast.middleware.simulator.engine.links import Connection
from roamcast.middleware.simulator.nodes.host import HostNode


class RacingHost(HostNode):
    """Takes the arguments of `HostNode`. With `extended` off, it hides handshakes from the core and speaks 1.1."""

    def __init__(self, *arguments: Any, extended: bool) -> None:
        super().__init__(*arguments)
        self._extended = extended
        self._connections: dict[int, Connection] = {}
        self._established: set[Connection] = set()
        self._queued: list[UpFrame] = []

    def kill(self) -> None:
        """Kill the agent's process, which closes all its connections."""
        super().kill()
        self._close_except(())

    def _connect(self, effect: Connect) -> None:
        self._close_except((effect.connection, *effect.keep))
        if effect.connection not in self._connections:
            self._connections[effect.connection] = self._radio.connect(self, self._stations[effect.slot])
            self._trace.note("connect", self.name, effect.slot, self._connections[effect.connection].number)
        if self.connection is not self._connections[effect.connection]:
            self.connection = self._connections[effect.connection]
            self._queued.clear()

    def _disconnect(self, effect: Disconnect) -> None:
        self._close_except(effect.keep)
        self.connection = None

    def _close_except(self, keep: Container[int]) -> None:
        for number in list(self._connections):
            if number not in keep or not self._extended:
                self._radio.close(self._connections.pop(number))

    def _send(self, frame: UpFrame) -> None:
        if isinstance(frame, Hello) and self._extended:
            frame = replace(frame, version=VERSION_1_2)
        if self.connection in self._established:
            super()._send(frame)
        else:
            self._queued.append(frame)

    def _linked(self, connection: Connection) -> None:
        self._established.add(connection)
        while connection is self.connection and self._queued:
            self._send(self._queued.pop(0))
        if self._extended and (number := self._number_of(connection)) is not None:
            self.act(lambda core: core.connection_changed(ConnectionEvent(number, "established")))

    def _cut(self, connection: Connection, reason: str) -> None:
        if connection is self.connection and connection in self._established:
            super()._cut(connection, reason)
        elif (number := self._number_of(connection)) is not None:
            self.act(lambda core: core.connection_changed(ConnectionEvent(number, "failed", reason)))

    def _number_of(self, connection: Connection) -> int | None:
        return next((number for number, one in self._connections.items() if one is connection), None)
