"""Host connections with a limited rate, a long delay, jitter, stalls and a handshake of five round trips.

As in ZeroMQ, a frame arrives only with its last byte. Queues are unbounded, which is the worst case for an answer that
waits behind data. Frame sizes are estimated, because the simulator has no codec. Connections do not share their rate.
"""

from __future__ import annotations

from dataclasses import dataclass
from random import Random

from roamcast.middleware.model.fragments import FRAGMENT_BYTES, Fragment, split
from roamcast.middleware.model.host_frames import Data, DownFrame, LinkOptions, Msg, UpFrame
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.simulator.engine.links import Connection, HostSide, LinkModel, RadioNet, StationSide
from roamcast.middleware.simulator.engine.result import RunOptions
from roamcast.middleware.simulator.engine.world import Trace, World

HANDSHAKE_BYTES = ((0, 0), (10, 11), (54, 53), (202, 170), (302, 67))
"""Bytes up and down in each round trip: one for TCP, two for the ZMTP greeting, two for CURVE."""
FRAMING_BYTES = 50
ITEM_BYTES = 20
"""Added to each frame by ZMTP, CURVE and its header, and to each body in a MSG."""


def payload_bytes(frame: UpFrame | DownFrame) -> int:
    """Estimate the encoded size of a frame."""
    match frame:
        case Data(body=data) | Fragment(data=data):
            return len(data)
        case Msg(entries=entries):
            return sum(ITEM_BYTES + len(item.body) for _, item in entries)
        case _:
            return 0


@dataclass(frozen=True, slots=True)
class LinkShape(RunOptions):
    """Parameters of a shaped link. Times are microseconds; rates are bits per second."""

    round_trip: int
    jitter: int
    """Maximum extra delay of each frame."""
    up_rate: int
    down_rate: int
    stall: int
    """Length of each period in which the link carries nothing."""
    stall_every: int
    """Working time between two stalls."""


@dataclass(slots=True)
class Line:
    """One direction of one connection."""

    rate: int
    """Bits per second."""
    free_at: int = 0
    """The time at which everything queued so far has been transmitted."""
    last_arrival: int = 0


class ShapedRadio(RadioNet):
    """Shapes the connections of the host `shaped`. Those of other hosts stay fast."""

    def __init__(self, world: World, trace: Trace, rng: Random, shaped: str, options: LinkShape) -> None:
        super().__init__(world, trace, LinkModel(queue_max=1_000_000), rng)
        self.mute: set[int] = set()
        """Slots of stations that never answer a handshake."""
        self.wire_bytes = 0
        self._shaped = shaped
        self._options = options
        self._period = options.stall_every + options.stall
        self._phase = rng.randrange(self._period)
        self._lines: dict[int, tuple[Line, Line]] = {}
        self._fragmenting: set[int] = set()

    def connect(self, host: HostSide, station: StationSide) -> Connection:
        """Open a connection, and start its handshake."""
        if host.name != self._shaped:
            return super().connect(host, station)
        self._made += 1
        connection = Connection(self._made, host, station, self._world.now)
        up, down = self._lines[connection.number] = Line(self._options.up_rate), Line(self._options.down_rate)
        at = self._world.now
        for up_bytes, down_bytes in HANDSHAKE_BYTES:
            at = self._transmit(down, self._transmit(up, at, up_bytes), down_bytes)
        if station.slot not in self.mute:
            self._world.at(at, self._finish_handshake, connection)
        return connection

    def send_up(self, connection: Connection, frame: UpFrame) -> None:
        """Send one frame of the host."""
        if connection.number not in self._lines:
            super().send_up(connection, frame)
            return
        for arrival, part in self._schedule(connection, self._lines[connection.number][0], frame):
            connection.up_sent += 1
            self._world.at(arrival, self._arrive_up, connection, connection.up_sent, part or frame)

    def send_down(self, connection: Connection, frame: DownFrame) -> str:
        """Send one frame of the station."""
        if connection.number not in self._lines:
            return super().send_down(connection, frame)
        if isinstance(frame, LinkOptions):
            self._fragmenting.add(connection.number)
        for arrival, part in self._schedule(connection, self._lines[connection.number][1], frame):
            connection.down_sent += 1
            self._world.at(arrival, self._arrive_down, connection, connection.down_sent, part or frame)
        return "sent"

    def close(self, connection: Connection) -> None:
        """Drop the connection with all that is in flight. Neither end is notified."""
        connection.cut = True
        connection.up_limit = 0
        connection.down_limit = 0

    def working_time(self, at: int) -> int:
        """Return the reading, at time `at`, of a clock that stands still during stalls."""
        periods, rest = divmod(at + self._phase, self._period)
        return periods * self._options.stall_every + min(rest, self._options.stall_every)

    def _schedule(
        self, connection: Connection, line: Line, frame: UpFrame | DownFrame
    ) -> list[tuple[int, Fragment | None]]:
        """Return the arrival of each fragment, then that of the whole frame, marked by None."""
        now = self._world.now
        size = payload_bytes(frame)
        if size <= FRAGMENT_BYTES or connection.number not in self._fragmenting:
            return [(self._transmit(line, now, FRAMING_BYTES + size), None)]
        parts = [(self._transmit(line, now, FRAMING_BYTES + len(part.data)), part) for part in split(bytes(size))]
        return [*parts, (line.last_arrival, None)]

    def _transmit(self, line: Line, at: int, size: int) -> int:
        """Queue `size` bytes at time `at`. Return when the last of them arrives."""
        options = self._options
        self.wire_bytes += size
        done = self.working_time(max(at, line.free_at)) + 8 * size * SECOND // line.rate
        periods, rest = divmod(done, options.stall_every)
        line.free_at = periods * self._period + rest - self._phase
        delay = options.round_trip // 2 + self._rng.randint(0, options.jitter)
        line.last_arrival = max(line.last_arrival, line.free_at + delay)
        return line.last_arrival
