"""A simulated host whose driver runs several handshakes at once, as the real agent does."""

from __future__ import annotations

from collections.abc import Container
from typing import Any, NamedTuple

from roamcast.middleware.mobile_host.effects import Connect, ConnectionEvent, Disconnect
from roamcast.middleware.model.fragments import Fragment
from roamcast.middleware.model.host_frames import Data, DownFrame, Ping, Pong, Progress, UpFrame
from roamcast.middleware.simulator.engine.links import Connection
from roamcast.middleware.simulator.nodes.host import HostNode


class Silence(NamedTuple):
    """A period in which a host has waited for an answer and received nothing."""

    since: int
    until: int
    transfer: str
    """The direction, "up" or "down", if the last two frames showed the progress of a large message; otherwise empty."""


class RacingHost(HostNode):
    """Takes the arguments of `HostNode`."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.silences: list[Silence] = []
        """The silence before each time that the agent gave up a connection."""
        self._waiting_since: int | None = None
        self._awaits_pong = False
        self._last_frames: tuple[type, ...] = ()
        self._connections: dict[int, Connection] = {}
        self._established: set[Connection] = set()
        self._queued: list[UpFrame] = []

    def kill(self) -> None:
        """Kill the agent's process, which closes all its connections."""
        super().kill()
        self._close_except(())

    def receive(self, connection: Connection, frame: DownFrame) -> None:
        """Pass a frame to the core. It ends the silence, and begins another if an answer is still outstanding."""
        if connection is not self.connection or self.core is None:
            return
        self._awaits_pong = self._awaits_pong and not isinstance(frame, Pong)
        self._last_frames = (*self._last_frames[-1:], type(frame))
        self._waiting_since = None
        super().receive(connection, frame)
        if self._awaits_pong or self.disk.state.outbox:
            self._waiting_since = self._world.now

    def _end_silence(self) -> None:
        now = self._world.now
        transfers: dict[tuple[type, ...], str] = {(Progress, Progress): "up", (Fragment, Fragment): "down"}
        if self.connection is not None:
            self.silences.append(Silence(self._waiting_since or now, now, transfers.get(self._last_frames, "")))
        self._waiting_since = None
        self._awaits_pong = False
        self._last_frames = ()

    def _connect(self, effect: Connect) -> None:
        self._close_except((effect.connection, *effect.keep))
        if effect.connection not in self._connections:
            self._connections[effect.connection] = self._radio.connect(self, self._stations[effect.slot])
            self._trace.note("connect", self.name, effect.slot, self._connections[effect.connection].number)
        if not effect.is_spare and self.connection is not self._connections[effect.connection]:
            self._end_silence()
            self.connection = self._connections[effect.connection]
            self._queued.clear()

    def _disconnect(self, effect: Disconnect) -> None:
        self._end_silence()
        self._close_except(effect.keep)
        self.connection = None

    def _close_except(self, keep: Container[int]) -> None:
        for number in list(self._connections):
            if number not in keep:
                self._radio.close(self._connections.pop(number))

    def _send(self, frame: UpFrame) -> None:
        if isinstance(frame, Data | Ping):
            self._waiting_since = self._waiting_since or self._world.now
            self._awaits_pong = self._awaits_pong or isinstance(frame, Ping)
        if self.connection in self._established:
            super()._send(frame)
        else:
            self._queued.append(frame)

    def _linked(self, connection: Connection) -> None:
        self._established.add(connection)
        while connection is self.connection and self._queued:
            self._send(self._queued.pop(0))
        if (number := self._number_of(connection)) is not None:
            self.act(lambda core: core.connection_changed(ConnectionEvent(number, "established")))

    def _cut(self, connection: Connection, reason: str) -> None:
        if connection is self.connection and connection in self._established:
            super()._cut(connection, reason)
        elif (number := self._number_of(connection)) is not None:
            self.act(lambda core: core.connection_changed(ConnectionEvent(number, "failed", reason)))

    def _number_of(self, connection: Connection) -> int | None:
        return next((number for number, one in self._connections.items() if one is connection), None)
