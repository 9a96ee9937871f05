"""A simulated LAN that measures the traffic and duration of LAN update exchanges in virtual time.

The nodes come from the simulator: real cores, simulated disks, and signatures of realistic length. Each frame passes
through the station link's codec and takes `DELAY`; computation takes no time. Only frames to a stopped node are lost.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from benchmarks.rig.child import Json
from roamcast.middleware.lan_update.node import LanNode
from roamcast.middleware.lan_update.settings import LanSettings
from roamcast.middleware.model.config_records import (
    Entry,
    LanAck,
    LanFrame,
    LanImage,
    LanPacket,
    LanWrite,
    PutEntry,
    Version,
)
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.simulator.engine.disk import Disk
from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.engine.world import World
from roamcast.middleware.simulator.nodes.lan import (
    WALL,
    LanDriver,
    apply_writes,
    copy_image,
    membership,
    membership_key,
    sign_as,
)
from roamcast.transport.wire.peer import decode_peer, encode_peer

DELAY = MS
SETTINGS = LanSettings()
VALUE_BYTES = 69
"""The size of a host record."""

DOWNTIME = 10 * SECOND
"""Long enough for every packet to a node that is down to fail."""

SETTLE = 15 * SECOND
"""Time for a change or a recovery to finish; `is_equal` confirms that it did."""

EVENTS_MAX = 10_000_000
SEED = 1


def key_of(number: int) -> str:
    """Return the name of a shared key."""
    return f"hosts/h{number:05d}"


class LanWorld:
    """Running nodes that start with the same `keys` entries."""

    def __init__(self, nodes: int, keys: int, value_bytes: int = VALUE_BYTES) -> None:
        self._world = World()
        self._value_bytes = value_bytes
        self._newest: dict[str, Version] = {}
        self._lacking: set[tuple[int, str]] = set()
        """(node, key) pairs for which the node lacks the newest version."""
        self.nodes = [
            LanDriver(
                self._world,
                self,
                i,
                SETTINGS,
                Disk(LanImage(), apply_writes, copy_image, stream(SEED, f"disk {i}")),
                stream(SEED, f"node {i}"),
            )
            for i in range(nodes)
        ]
        self.entries = self._make_entries(keys)
        for node in self.nodes:
            node.disk.reset(LanImage(dict(self.entries), WALL))
            node.is_initialised = True
        self._reset_counters()
        for node in self.nodes:
            node.start()
        self._run(SETTLE)

    def _make_entries(self, keys: int) -> dict[str, Entry]:
        """Build the membership entries and `keys` data entries, whose authors rotate through the nodes."""
        rng = stream(SEED, "entries")
        names = [node.name for node in self.nodes]
        contents = [(name, membership_key(name), membership(name)) for name in names]
        contents += [(names[i % len(names)], key_of(i), self._value(0)) for i in range(keys)]
        plain = (Entry(key, Version(WALL, 0, name, rng.getrandbits(64)), value) for name, key, value in contents)
        return {entry.key: replace(entry, signature=sign_as(entry.version.node)(entry)) for entry in plain}

    def _value(self, version: int) -> bytes:
        return version.to_bytes(4, "big").ljust(self._value_bytes, b".")

    # ---- scenarios ----

    def change(self) -> Json:
        """Change one key while all nodes run, and return the costs."""
        self._reset_counters()
        self._put(0, key_of(0))
        self._run(SETTLE)
        return self._costs()

    def recovery(self, changes: int) -> Json:
        """Stop a node, change `changes` keys at the others, restart it, and return the costs of its recovery."""
        *others, away = self.nodes
        keys = len(self.entries) - len(self.nodes)
        away.stop()
        for i in range(changes):
            self._put(i % len(others), key_of(i * keys // changes))
            self._run(10 * DELAY)
        self._run(DOWNTIME)
        self._reset_counters()
        for other in others:  # as a station does when the link comes up
            self._world.after(DELAY, other.act, LanNode.heard, away.name)
        away.start()
        self._run(SETTLE)
        return self._costs()

    def _put(self, number: int, key: str) -> None:
        self.nodes[number].act(LanNode.put, key, self._value(self._world.now))

    def _run(self, duration: int) -> None:
        if not self._world.run_until(self._world.now + duration, EVENTS_MAX):
            raise RuntimeError(f"more than {EVENTS_MAX} events")

    def _reset_counters(self) -> None:
        self._began = self._quiet_at = self._equal_at = self._world.now
        self._frames = self._bytes = 0

    def _costs(self) -> Json:
        """Return the traffic, including acknowledgements, and the milliseconds until convergence and the last frame."""
        return {
            "frames": self._frames,
            "bytes": self._bytes,
            "equal_ms": (self._equal_at - self._began) / MS,
            "quiet_ms": (self._quiet_at - self._began) / MS,
            "equal": self.is_equal(),
        }

    def is_equal(self) -> bool:
        """Return whether all nodes run, hold the same entries, and have nothing left to send."""
        cores = [node.core for node in self.nodes]
        return all(
            core is not None and core.entries == self.nodes[0].disk.state.entries and not core.status()["unsent"]
            for core in cores
        )

    # ---- callbacks of the nodes ----

    def send(self, node: LanDriver, peer: str, packet: LanPacket) -> None:
        """Send a packet from `node` to `peer`."""
        self._carry(node.number, int(peer[1:]), packet)

    def _carry(self, source: int, target: int, frame: LanFrame) -> None:
        data = encode_peer(frame)
        self._frames += 1
        self._bytes += len(data)
        self._world.after(DELAY, self._arrive, source, target, data)

    def _arrive(self, source: int, target: int, data: bytes) -> None:
        node = self.nodes[target]
        name = self.nodes[source].name
        if node.core is None:
            return
        self._quiet_at = self._world.now
        frame = decode_peer(data)
        if isinstance(frame, LanAck):
            node.act(LanNode.acked, name, frame.number)
        elif isinstance(frame, LanPacket) and node.take(name, frame):
            self._carry(target, source, LanAck(frame.number))

    def ticked(self, node: LanDriver) -> None:
        """Do nothing: only packets and commits are measured."""

    def committed(self, node: LanDriver, writes: tuple[LanWrite, ...]) -> None:
        """Track which nodes have committed the newest version of each key."""
        for write in writes:
            if not isinstance(write, PutEntry):
                continue
            key = write.entry.key
            version = write.entry.version
            if key not in self._newest or version > self._newest[key]:
                self._newest[key] = version
                self._lacking |= {(other.number, key) for other in self.nodes}
            if version == self._newest[key]:
                self._lacking.discard((node.number, key))
                self._equal_at = self._world.now

    def crash(self, node: LanDriver) -> None:
        """Do nothing: these scenarios inject no crashes."""


def full_push(entries: Iterable[Entry]) -> Json:
    """Return the traffic for sending all entries to one node in full packets, with acknowledgements."""
    left = list(entries)
    number = 1 << 62
    frames: list[LanFrame] = []
    while left:
        frames += [LanPacket(number, False, WALL, entries=tuple(left[: SETTINGS.entries_max])), LanAck(number)]
        left = left[SETTINGS.entries_max :]
    return {"frames": len(frames), "bytes": sum(len(encode_peer(frame)) for frame in frames)}
