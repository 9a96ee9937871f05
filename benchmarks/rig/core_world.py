"""A group of stations in one process, with real cores, codec and synced SQLite stores, in virtual time.

This measures the cost of one input without the scheduling noise of many processes on few cores. There are no sockets
and no delivery log. A station's CPU time covers its own ticks: decoding, core, commit and encoding. Hosts are stubs
that acknowledge what they receive, and are not timed. Frames between stations are encoded as on the station link.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Self, cast

from benchmarks.rig.subscribed import subscribe
from roamcast.middleware.custody.admission import STEPS_PER_TICK
from roamcast.middleware.model.effects import Broadcast, CloseChannel, Deliver, Effect, Persist, SendHost, SendPeer
from roamcast.middleware.model.host_frames import (
    PROTOCOL_VERSION,
    Ack,
    Data,
    Hello,
    Refused,
    TopicData,
    Uack,
    UpFrame,
    Welcome,
)
from roamcast.middleware.model.rows import HostId, Kind, Row, SpoolItem
from roamcast.middleware.model.sent_entries import record_frame
from roamcast.middleware.model.settings import MS, SECOND, Settings
from roamcast.middleware.model.station_frames import DataBatch, PeerFrame
from roamcast.middleware.model.topics import Topics
from roamcast.middleware.model.writes import Write
from roamcast.middleware.station.core import StationCore
from roamcast.mss_station.store import StationIdentity, Store
from roamcast.transport.wire.host import encode_down, encode_up
from roamcast.transport.wire.host_fast import decode_item, decode_up, encode_item, encode_msg
from roamcast.transport.wire.peer import decode_peer, encode_peer

WALL = 1_800_000_000 * SECOND
TURN = 10 * MS
"""Virtual duration of one tick of all stations."""

PING_S = 240


class CoreStation:
    """A station's core and store, with counters of CPU time and traffic."""

    def __init__(self, world: CoreWorld, slot: int) -> None:
        self._world = world
        self.slot = slot
        self.store = world.open_store(slot)
        self.core = StationCore(
            slot=slot,
            founders=world.slots,
            settings=world.settings,
            image=self.store.load(),
            encode_item=encode_item,
            decode_item=decode_item,
        )
        self.inbox: list[tuple[int, bytes]] = []
        self.inputs: list[tuple[int, int, bytes]] = []
        """(channel, host number, frame)."""
        self.cpu_s = 0.0
        self.sent: Counter[str] = Counter()
        """Bytes sent to peers, by frame type. The key `rows` counts log entries except PROGRESS, over all peers."""
        self.received: Counter[str] = Counter()
        """Frames received from peers, by type."""
        self.to_hosts: list[tuple[int, bytes]] = []
        """Frames sent to hosts in the last tick, as (last position, or -1 if not a MSG; encoded frame)."""

    def tick(self, *calls: Callable[[StationCore], Any]) -> None:
        """Run one tick: process queued input and `calls`, commit, and send."""
        inbox, self.inbox = self.inbox, []
        inputs, self.inputs = self.inputs, []
        began = time.thread_time()
        core = self.core
        core.begin(self._world.now, self._world.wall + self._world.now)
        for slot, data in inbox:
            frame = cast(PeerFrame, decode_peer(data))
            self.received[type(frame).__name__] += 1
            core.receive_peer(slot, frame)
        for channel, number, data in inputs:
            core.receive_host(channel, number, decode_up(data))
        for call in calls:
            call(core)
        core.expire()
        effects = core.flush()
        writes: list[Write] = [write for effect in effects if type(effect) is Persist for write in effect.writes]
        if writes:
            self.store.commit(writes)
        out = [self._encoded(effect) for effect in effects if type(effect) in SENT]
        self.cpu_s += time.thread_time() - began
        self.to_hosts = []
        for effect, data in out:
            self._send(effect, data)

    def _encoded(self, effect: Any) -> tuple[Effect, bytes]:
        match effect:
            case Deliver(_, prev, last, entries):
                encoded: list[tuple[int, int, int]] = []
                data = encode_msg(prev, last, [(at, self._item(held)) for at, held in entries], encoded=encoded)
                record_frame(effect.records, last, encoded)
                return effect, data
            case SendHost(_, down):
                return effect, encode_down(down)
            case SendPeer(_, frame) | Broadcast(frame):
                return effect, encode_peer(frame)
            case _:
                return effect, b""

    def _item(self, holder: Row | SpoolItem) -> bytes:
        item = holder.item
        return (self.store.load_item(holder.slot, holder.n) or b"") if item is None else item

    def _send(self, effect: Effect, data: bytes) -> None:
        match effect:
            case Deliver(channels, prev, last, entries):
                self.to_hosts.append((last, data))
                for channel in channels:
                    self._world.channels[channel].receive_msg(prev, last, len(entries))
            case SendHost(channel, frame):
                self.to_hosts.append((-1, data))
                self._world.channels[channel].receive_frame(frame)
            case SendPeer(slot, frame):
                self._post([slot], frame, data)
            case Broadcast(frame, to):
                self._post([slot for slot in to or self._world.slots if slot != self.slot], frame, data)

    def _post(self, slots: Sequence[int], frame: PeerFrame, data: bytes) -> None:
        self.sent[type(frame).__name__] += len(data) * len(slots)
        if isinstance(frame, DataBatch):
            self.sent["rows"] += sum(row.kind is not Kind.PROGRESS for row in frame.rows) * len(slots)
        for slot in slots:
            self._world.stations[slot].inbox.append((self.slot, data))


SENT = (Deliver, SendHost, SendPeer, Broadcast, CloseChannel)


class CoreHost:
    """A stub host that tracks its session and acknowledges deliveries."""

    def __init__(self, world: CoreWorld, name: str, number: int) -> None:
        self._world = world
        self.name = name
        self.number = number
        self.incarnation = 1 << 63 | number
        self.slot = self.last = number >> 32
        self.epoch = self.last_epoch = self.cursor = self.acked = self.own = 0
        self.channel = 0
        self.open = False
        self.delivered = 0
        self.stored = 0

    def attach(self, slot: int) -> None:
        """Send HELLO to the station `slot` on a new connection."""
        self.epoch += 1
        self.open = False
        self.channel = self._world.connect(self)
        self.slot = slot
        hello = Hello(
            version=PROTOCOL_VERSION,
            name=self.name,
            incarnation=self.incarnation,
            ephemeral=False,
            epoch=self.epoch,
            last=self.last,
            last_epoch=self.last_epoch,
            cursor=self.cursor,
            first_unacked=self.own + 1,
            ping_s=PING_S,
        )
        self.send_frame(hello)

    def receive_frame(self, frame: object) -> None:
        """Handle a frame other than MSG."""
        if isinstance(frame, Welcome):
            self.open = True
            self.last = self.slot
            self.last_epoch = frame.epoch
            self.cursor = frame.at
            self.acknowledge()
        elif isinstance(frame, Uack):
            self.stored = frame.last_number
        elif isinstance(frame, Refused):
            raise RuntimeError(f"{self.name} was refused: {frame}")

    def receive_msg(self, prev: int, last: int, entries: int) -> None:
        """Handle a MSG frame with `entries` messages."""
        if prev != self.cursor:
            raise RuntimeError(f"{self.name} is at position {self.cursor}, but a frame continues from {prev}")
        self.cursor = last
        self.delivered += entries

    def acknowledge(self) -> None:
        """Acknowledge everything received."""
        self.acked = self.cursor
        self.send_frame(Ack(self.last_epoch, self.cursor))

    def send(self, body: bytes, to: str | None = None) -> None:
        """Send a broadcast, or a direct message to `to`."""
        self.own += 1
        self.send_frame(Data(self.last_epoch, self.own, self.cursor, to, body))

    def publish(self, kind: Kind, topic: str, body: bytes = b"") -> None:
        """Send a topic message, a SUB or an UNSUB."""
        self.own += 1
        self.send_frame(TopicData(self.last_epoch, self.own, self.cursor, kind, topic, body))

    def send_frame(self, frame: UpFrame) -> None:
        """Queue a frame for the station's next tick."""
        self._world.stations[self.slot].inputs.append((self.channel, self.number, encode_up(frame)))


class CoreWorld:
    """Fully connected stations with slots 1 to `stations`."""

    wall = WALL
    """The UTC time at which `now` was 0."""

    def __init__(self, workdir: Path, stations: int, **settings: Any) -> None:
        workdir.mkdir()
        self.workdir = workdir
        self.settings = Settings(**settings)
        self.slots = tuple(range(1, stations + 1))
        self.now = 1_000 * SECOND
        self.channels: dict[Any, CoreHost] = {}
        self.hosts: list[CoreHost] = []
        self.stations = {slot: CoreStation(self, slot) for slot in self.slots}
        for station in self.stations.values():
            station.tick(StationCore.set_linked)

    def open_store(self, slot: int) -> Store:
        """Create and open the store of the station `slot`."""
        directory = self.workdir / f"core{slot}"
        directory.mkdir()
        identity = StationIdentity(f"s{slot}", slot, slot)
        Store.create(directory, identity)
        return Store.open(directory, identity)

    def connect(self, host: CoreHost) -> int:
        """Open a channel for `host` and return its number."""
        self.channels[len(self.channels) + 1] = host
        return len(self.channels)

    def enrol(self, names: Sequence[str], home_slot: int, topics: Sequence[int] = ()) -> list[CoreHost]:
        """Enrol hosts at the station `home_slot`, subscribed to the topics with the numbers `topics`."""
        fresh = [CoreHost(self, name, home_slot << 32 | len(self.hosts) + i) for i, name in enumerate(names, 1)]
        self.hosts += fresh

        def enrol(core: StationCore) -> None:
            for host in fresh:
                core.enrol(host.number, host.name)

        def learn(core: StationCore) -> None:
            for host in fresh:
                core.learn_host(host.number, host.name)

        def subscribe_all(core: StationCore) -> None:
            for host in fresh if topics else ():
                core.persist(*subscribe(core, HostId(host.number, host.incarnation), topics))

        for slot, station in self.stations.items():
            station.tick(enrol if slot == home_slot else learn, subscribe_all)
        return fresh

    def set_topics(self, topics: Topics) -> None:
        """Set the topic configuration at all stations."""
        for station in self.stations.values():
            station.tick(lambda core: core.set_topics(topics))

    def turn(self) -> None:
        """Advance the clock and run one tick at each station."""
        self.now += TURN
        for station in self.stations.values():
            station.tick()

    def settle(self, turns: int = 6) -> None:
        """Run `turns` ticks, let the hosts acknowledge, and run one more."""
        for _ in range(turns):
            self.turn()
        for host in self.hosts:
            if host.open and host.acked != host.cursor:
                host.acknowledge()
        self.turn()

    def attach(self, hosts: Sequence[CoreHost], at: Callable[[int], int]) -> None:
        """Attach the i-th host at station `at(i)`. Raise RuntimeError if a session does not open."""
        for i, host in enumerate(hosts):
            host.attach(at(i))
        for _ in range(len(hosts) // STEPS_PER_TICK):
            self.turn()
        self.settle()
        if missing := [host.name for host in hosts if not host.open]:
            raise RuntimeError(f"not welcomed: {missing[:5]}")

    def cut(self, hosts: Sequence[CoreHost]) -> None:
        """Close the hosts' connections and notify their stations."""
        for slot, station in self.stations.items():
            lost = [host for host in hosts if host.slot == slot]
            station.tick(*(partial(StationCore.channel_lost, channel=host.channel) for host in lost))
            for host in lost:
                host.open = False

    def collect(self) -> None:
        """Advance the clock through two garbage collections."""
        for _ in range(2):
            self.now += self.settings.collect_interval
            self.settle()

    def reset(self) -> None:
        """Reset the counters of CPU time and traffic."""
        for station in self.stations.values():
            station.cpu_s = 0.0
            station.sent.clear()
            station.received.clear()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the stores."""
        for station in self.stations.values():
            station.store.close()
