"""A driver for `LanNode`, the configuration replication core, with simple membership entries and signatures."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Mapping
from functools import partial
from random import Random
from typing import Any, Protocol

from roamcast.middleware.lan_update.effects import Acknowledge, LanEffect, LanPersist, SendLan
from roamcast.middleware.lan_update.node import LanNode
from roamcast.middleware.lan_update.settings import LanSettings
from roamcast.middleware.model.config_records import Entry, LanImage, LanPacket, LanWrite
from roamcast.middleware.model.effects import Notice, Reject
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.simulator.engine.disk import Disk
from roamcast.middleware.simulator.engine.world import Alarm, World

WALL = 1_800_000_000 * SECOND
"""The reading of a correct wall clock at virtual time 0."""
ACTIVE = b"active"
REMOVED = b"removed"


def membership_key(node: str) -> str:
    """Return the key of the membership entry of `node`."""
    return f"m/{node}"


def membership(node: str, state: bytes = ACTIVE) -> bytes:
    """Return the value of a membership entry: the state and the node's public key, which outlives its membership."""
    return state + b" key of " + node.encode()


def role(key: str, value: bytes | None) -> tuple[str, bool] | None:
    """Return (node, whether it is active) for a membership entry, and None for any other entry."""
    if not key.startswith("m/"):
        return None
    return key[2:], value is not None and value.startswith(ACTIVE)


def signature(entry: Entry, public: bytes) -> bytes:
    """Return a hash that stands in for a signature by the owner of the key `public`."""
    content = repr((entry.key, tuple(entry.version), entry.value, entry.after and tuple(entry.after), public))
    return hashlib.blake2b(content.encode()).digest()


def verify(entry: Entry, entries: Mapping[str, Entry]) -> bool:
    """Return whether the entry is signed by its author.

    The author's key is in its membership entry, which may be `entry` itself.
    """
    author = entry.version.node
    known = entries.get(membership_key(author))
    value = known.value if known is not None else entry.value
    return value is not None and entry.signature == signature(entry, value.partition(b" ")[2])


def sign_as(node: str) -> Callable[[Entry], bytes]:
    """Return the signing function of `node`."""
    public = membership(node).partition(b" ")[2]
    return lambda entry: signature(entry, public)


def copy_image(image: LanImage) -> LanImage:
    """Return a copy that shares only immutable parts with `image`."""
    history = {key: dict(lines) for key, lines in image.history.items()}
    return LanImage(dict(image.entries), image.alive, list(image.found), history, incomplete=image.incomplete)


def apply_writes(image: LanImage, writes: tuple[LanWrite, ...]) -> None:
    """Apply a node's writes to its in-memory store."""
    for write in writes:
        image.apply(write)


class Environment(Protocol):
    """The network and the observer of a run."""

    def send(self, node: LanDriver, peer: str, packet: LanPacket) -> None:
        """Send a packet."""

    def committed(self, node: LanDriver, writes: tuple[LanWrite, ...]) -> None:
        """Observe writes that have become durable."""

    def ticked(self, node: LanDriver) -> None:
        """Observe a node whose tick is durable."""

    def crash(self, node: LanDriver) -> None:
        """Crash the node now."""


class LanDriver:
    """One LAN node across restarts. `UptimeController` starts and stops it. It may crash between any two effects."""

    def __init__(
        self,
        world: World,
        environment: Environment,
        number: int,
        settings: LanSettings,
        disk: Disk[LanImage],
        rng: Random,
    ) -> None:
        self.number = number
        self.name = f"n{number}"
        self.disk = disk
        self.core: LanNode | None = None
        self.is_initialised = False
        """Whether the disk has been initialised. Until then the node cannot start."""
        self.skew = 0
        """Offset of the node's clock from the true time, in microseconds."""
        self.crash_per_effect = 0.0
        self.notices: list[str] = []
        self._world = world
        self._environment = environment
        self._settings = settings
        self._rng = rng
        self._acknowledged = 0
        self._alarm = Alarm(world, lambda: self.act(LanNode.expire))

    def wall(self) -> int:
        """Return the reading of the node's wall clock."""
        return WALL + self._world.now + self.skew

    def start(self) -> None:
        """Start a new core on the durable state, if the disk has been initialised."""
        if not self.is_initialised:
            return
        boot = self._rng.getrandbits(64)
        image = self.disk.load()
        self._alarm.clear()
        self.core = LanNode(self.name, image, boot, self._settings, role, sign_as(self.name), verify)
        self.act(LanNode.start)

    def stop(self) -> None:
        """Discard the volatile state, and possibly unsynced writes."""
        self.core = None
        self.disk.crash()

    def act(self, method: Callable[..., Any], *arguments: Any) -> Any:
        """Run one tick with one input, if the node is up. Return the result of `method` and propagate its errors."""
        core = self.core
        if core is None:
            return None
        core.begin(self._world.now, self.wall())
        try:
            return method(core, *arguments)
        finally:
            core.expire()
            self._perform(core.flush())
            self._alarm.set(self.core.next_deadline() if self.core is not None else None)

    def take(self, source: str, packet: LanPacket) -> bool:
        """Process an incoming packet. Return whether the node acknowledged it."""
        self._acknowledged = -1
        self.act(LanNode.receive, source, packet)
        return self._acknowledged == packet.number

    def _perform(self, effects: list[LanEffect]) -> None:
        for effect in effects:
            if self.crash_per_effect and self._rng.random() < self.crash_per_effect:
                self._environment.crash(self)
                return
            match effect:
                case LanPersist(writes):
                    self.disk.write(writes, partial(self._environment.committed, self, writes))
                case SendLan(peer, packet):
                    self.disk.sync()
                    self._environment.send(self, peer, packet)
                case Acknowledge(_, number):
                    self.disk.sync()
                    self._acknowledged = number
                case Notice(_, event) | Reject(_, event):
                    self.notices.append(event)
        self.disk.sync()
        self._environment.ticked(self)
