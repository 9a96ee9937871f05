"""Adversarial links.

Host connections are FIFO and can break without notice. The wired network between stations loses, duplicates and
reorders frames.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from random import Random
from typing import Protocol

from roamcast.middleware.model.host_frames import DownFrame, UpFrame
from roamcast.middleware.model.rows import Row
from roamcast.middleware.model.station_frames import AdoptPart, DataBatch, PeerFrame, Snapshot, SpoolPart
from roamcast.middleware.model.writes import DurableState
from roamcast.middleware.simulator.engine.world import Trace, World


@dataclass(slots=True)
class LinkModel:
    """Parameters of all links. Times are microseconds; probabilities range from 0 to 1."""

    radio_delay: tuple[int, int] = (500, 5_000)
    radio_loss: float = 0.0
    """Probability that a single frame of an open connection is lost."""
    radio_late: int = 50_000
    """Maximum extra delay of frames that still arrive after their connection broke."""
    queue_max: int = 1_000
    """Maximum number of queued frames to a host (the high-water mark). Further sends are refused."""
    silent_cut: float = 0.3
    """Probability that one side is never notified of a broken connection."""
    notice_max: int = 20_000
    """Maximum delay of that notification."""
    wired_delay: tuple[int, int] = (300, 3_000)
    wired_loss: float = 0.0
    wired_repeat: float = 0.0
    wired_slow: float = 0.0
    """Probability that a frame is delayed by ten times the maximum delay, so that many others overtake it."""


class HostSide(Protocol):
    """The host end of a connection."""

    name: str
    number: int
    frozen_until: int

    def covered(self, slot: int) -> bool:
        """Return whether the station in `slot` is within radio range."""

    def linked(self, connection: Connection) -> None:
        """Handle a completed handshake."""

    def cut(self, connection: Connection, reason: str) -> None:
        """Handle the notification that a connection broke."""

    def receive(self, connection: Connection, frame: DownFrame) -> None:
        """Handle a frame from the station."""


class StationSide(Protocol):
    """The station end of a connection."""

    slot: int
    boot: int
    up: bool

    def admits(self, number: int) -> bool:
        """Return whether the station knows the key of the host `number`."""

    def receive_host(self, connection: Connection, frame: UpFrame) -> None:
        """Handle a frame from a host."""

    def peer_lost(self, slot: int) -> None:
        """Handle the notification that the connection to a peer has closed."""

    def receive_peer(self, slot: int, frame: PeerFrame) -> None:
        """Handle a frame from a peer station."""


class Connection:
    """One TCP connection between a host and a station. `number` is also the station's channel id.

    "Up" is towards the station and "down" towards the host. In each direction, `*_sent` and `*_arrived` count the
    frames that were sent and that arrived, `*_at` is the arrival time of the last frame, and `*_limit` is the number of
    the last frame that survives a break.
    """

    __slots__ = (
        "boot",
        "cut",
        "down_arrived",
        "down_at",
        "down_limit",
        "down_sent",
        "dropped",
        "host",
        "number",
        "refuses_from",
        "station",
        "up_arrived",
        "up_at",
        "up_late",
        "up_limit",
        "up_sent",
    )

    def __init__(self, number: int, host: HostSide, station: StationSide, now: int) -> None:
        self.number = number
        self.host = host
        self.station = station
        self.boot = station.boot
        self.cut = False
        self.up_sent = 0
        self.up_arrived = 0
        self.down_sent = 0
        self.down_arrived = 0
        self.up_limit: int | None = None
        self.down_limit: int | None = None
        self.up_at = now
        self.down_at = now
        self.up_late = 0
        """If not 0, the time at which surviving frames arrive at the station after a break."""
        self.refuses_from: int | None = None
        """The time from which the station's sends fail because it has detected the break."""
        self.dropped = False
        """Whether the station has closed the channel and ignores its frames."""

    def __repr__(self) -> str:
        return f"c{self.number}"


class RadioNet:
    """All host connections.

    Connections are FIFO. A break loses a suffix in each direction, and either side may detect it first, or never.
    """

    def __init__(self, world: World, trace: Trace, model: LinkModel, rng: Random) -> None:
        self.cuts = 0
        self.model = model
        self._world = world
        self._trace = trace
        self._rng = rng
        self._made = 0
        self.tap: Callable[[UpFrame | DownFrame], None] | None = None
        """Optional observer of every frame that is sent."""

    def connect(self, host: HostSide, station: StationSide) -> Connection:
        """Open a connection. The handshake ends with a call of the host's `linked` or `cut`, or with neither."""
        self._made += 1
        connection = Connection(self._made, host, station, self._world.now)
        delay = 2 * self._rng.randint(*self.model.radio_delay)
        connection.up_at = self._world.now + delay
        self._world.after(delay, self._finish_handshake, connection)
        return connection

    def _finish_handshake(self, connection: Connection) -> None:
        host = connection.host
        station = connection.station
        if connection.cut:
            return
        there = station.up and station.boot == connection.boot and host.covered(station.slot)
        if not (there and station.admits(host.number)):
            self.break_(connection)
            connection.up_limit = 0  # nothing passes before the handshake
            return
        host.linked(connection)

    def send_up(self, connection: Connection, frame: UpFrame) -> None:
        """Send a frame from the host."""
        if self.tap is not None:
            self.tap(frame)
        connection.up_sent += 1
        connection.up_at = max(connection.up_at, self._world.now + self._rng.randint(*self.model.radio_delay))
        self._world.at(connection.up_at, self._arrive_up, connection, connection.up_sent, frame)

    def _arrive_up(self, connection: Connection, index: int, frame: UpFrame) -> None:
        if connection.up_limit is not None and index > connection.up_limit:
            return
        if connection.up_late and connection.cut:
            self._world.at(connection.up_late + index, self._deliver_up, connection, frame)
            return
        self._deliver_up(connection, frame)
        connection.up_arrived = index

    def _deliver_up(self, connection: Connection, frame: UpFrame) -> None:
        station = connection.station
        if not station.up or station.boot != connection.boot or connection.dropped:
            return
        if self._rng.random() < self.model.radio_loss:
            self._trace.note("vanish", connection.host.name, station.slot, type(frame).__name__)
            return
        station.receive_host(connection, frame)

    def send_down(self, connection: Connection, frame: DownFrame) -> str:
        """Send a frame from the station.

        Returns "sent" (which does not confirm delivery), "full" if the queue is full, or "lost" if the station has
        detected that the connection broke.
        """
        now = self._world.now
        if connection.refuses_from is not None and now >= connection.refuses_from:
            return "lost"
        if connection.down_sent - connection.down_arrived >= self.model.queue_max:
            return "full"
        if self.tap is not None:
            self.tap(frame)
        connection.down_sent += 1
        connection.down_at = max(connection.down_at, now + self._rng.randint(*self.model.radio_delay))
        self._world.at(connection.down_at, self._arrive_down, connection, connection.down_sent, frame)
        return "sent"

    def _arrive_down(self, connection: Connection, index: int, frame: DownFrame) -> None:
        if connection.down_limit is not None and index > connection.down_limit:
            return
        if connection.host.frozen_until > self._world.now:
            self._world.at(connection.host.frozen_until, self._arrive_down, connection, index, frame)
            return
        if index != connection.down_arrived + 1:  # an earlier frame is waiting for a freeze that ends at this instant
            self._world.after(1, self._arrive_down, connection, index, frame)
            return
        connection.down_arrived = index
        if self._rng.random() < self.model.radio_loss:
            self._trace.note("vanish", connection.host.name, connection.station.slot, type(frame).__name__)
            return
        connection.host.receive(connection, frame)

    def close(self, connection: Connection) -> None:
        """Close the host's socket. The host receives nothing more; frames that it sent may still arrive late."""
        connection.down_limit = 0
        self._cut(connection)
        if self._rng.random() >= self.model.silent_cut:
            connection.refuses_from = self._world.now + self._rng.randint(0, self.model.notice_max)

    def break_(self, connection: Connection) -> None:
        """Break the connection without an orderly close."""
        if connection.cut:
            return
        self.cuts += 1
        self._cut(connection)
        connection.down_limit = connection.down_arrived + self._rng.randint(
            0, connection.down_sent - connection.down_arrived
        )
        if self._rng.random() >= self.model.silent_cut:
            connection.refuses_from = self._world.now + self._rng.randint(0, self.model.notice_max)
        if self._rng.random() >= self.model.silent_cut:
            self._world.after(self._rng.randint(0, self.model.notice_max), connection.host.cut, connection, "link lost")

    def _cut(self, connection: Connection) -> None:
        if connection.cut:
            return
        connection.cut = True
        connection.up_limit = connection.up_arrived + self._rng.randint(0, connection.up_sent - connection.up_arrived)
        if self._rng.random() < 0.5:
            connection.up_late = self._world.now + self._rng.randint(0, self.model.radio_late)


class WiredNet:
    """The network between stations. It loses, duplicates, delays and reorders frames, and can be partitioned."""

    def __init__(self, world: World, model: LinkModel, rng: Random, stations: Mapping[int, StationSide]) -> None:
        self.model = model
        self.stations = stations
        self.counts: dict[str, int] = {}
        self.tap: Callable[[int, PeerFrame], None] | None = None
        """Optional observer of every frame that is sent, called with the sender's slot and the frame."""
        self._world = world
        self._rng = rng
        self._cut_until: dict[tuple[int, int], int] = {}

    def partition(self, one: int, other: int, until: int) -> None:
        """Block all frames between two stations until the time `until`."""
        self._cut_until[min(one, other), max(one, other)] = until

    def heal(self) -> None:
        """End all partitions."""
        self._cut_until.clear()

    def answers(self, source: int, target: int) -> bool:
        """Return whether `target` would answer a LINK frame from `source` now."""
        return self.stations[target].up and not self._is_partitioned(source, target)

    def _is_partitioned(self, source: int, target: int) -> bool:
        return self._cut_until.get((source, target) if source < target else (target, source), 0) > self._world.now

    def send(self, source: int, target: int, frame: PeerFrame) -> None:
        """Send a frame, which arrives never, once or twice, after a random delay."""
        rng = self._rng
        model = self.model
        name = type(frame).__name__
        self.counts[name] = self.counts.get(name, 0) + 1
        if self.tap is not None:
            self.tap(source, frame)
        if self._cut_until and self._is_partitioned(source, target):
            return
        copies = 2 if model.wired_repeat and rng.random() < model.wired_repeat else 1
        for number in range(copies):
            if model.wired_loss and rng.random() < model.wired_loss:
                continue
            delay = rng.randint(*model.wired_delay)
            if model.wired_slow and rng.random() < model.wired_slow:
                delay += 10 * model.wired_delay[1]
            copy = on_the_wire(frame, _no_payload) if number else frame
            self._world.after(delay, self._arrive, source, target, copy)

    def _arrive(self, source: int, target: int, frame: PeerFrame) -> None:
        station = self.stations.get(target)
        if station is not None and station.up:
            station.receive_peer(source, frame)


def refers_to_deleted_payload(frame: PeerFrame, state: DurableState) -> bool:
    """Return whether the frame refers to a payload that was deleted later in the same tick.

    Such a frame is not sent: the peer either does not need it or requests it again.
    """
    match frame:
        case SpoolPart(entries=entries):
            held = list(entries)
        case AdoptPart(entries=placed):
            held = [one for _, one in placed]
        case Snapshot(values=values):
            held = [kept for _, kept in values]
        case _:
            return False
    idents = [(one.slot, one.n) for one in held if one.item is None]
    return any(ident not in state.items and ident not in state.rows for ident in idents)


def on_the_wire(frame: PeerFrame, load: Callable[[int, int], bytes]) -> PeerFrame:
    """Return the frame as its receiver sees it: without shared mutable objects, and with payloads from `load`."""
    match frame:
        case DataBatch(rows=rows):
            return replace(frame, rows=tuple(copy_row(row, load) for row in rows))
        case SpoolPart(host_id, epoch, index, count, entries) if any(entry.item is None for entry in entries):
            filled = [entry if entry.item else replace(entry, item=load(entry.slot, entry.n)) for entry in entries]
            return SpoolPart(host_id, epoch, index, count, tuple(filled))
        case AdoptPart(entries=entries):
            there = [(p, one if one.item else replace(one, item=load(one.slot, one.n))) for p, one in entries]
            return replace(frame, entries=tuple(there))
        case Snapshot(rows=placed, values=values):
            kept = tuple(
                (v, replace(one, item=load(one.slot, one.n)) if one.item is None else one) for v, one in values
            )
            return replace(frame, rows=tuple((*line[:3], copy_row(line[3], load)) for line in placed), values=kept)
        case _:
            return frame


def _no_payload(slot: int, n: int) -> bytes:
    raise KeyError(slot, n)


def copy_row(row: Row, load: Callable[[int, int], bytes]) -> Row:
    """Return a log entry as it arrives: without a position, and without the hybrid clock if its deltas encode it."""
    item = row.item if row.item is not None or row.lean else load(row.slot, row.n)
    hlc = 0 if row.steps is not None and row.steps.clock else row.hlc
    return Row(
        slot=row.slot,
        n=row.n,
        stamp=row.stamp,
        hlc=hlc,
        kind=row.kind,
        host=row.host,
        incarnation=row.incarnation,
        number=row.number,
        sender_cursor=row.sender_cursor,
        addressee=row.addressee,
        item=item,
        size=row.size,
        position=None,
        lean=row.lean,
        steps=row.steps,
        timestamp=row.timestamp,
        expires=row.expires,
        count=row.count,
    )
