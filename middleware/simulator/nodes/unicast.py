"""A driver for `MailStation`, the causal unicast core, with an application that reads the mail."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from random import Random
from typing import Any, Protocol

from roamcast.middleware.causal_unicast.effects import Arrived, MailEffect, MailLost, MailPersist, SendMail
from roamcast.middleware.causal_unicast.errors import MailRefused
from roamcast.middleware.causal_unicast.rules import Rules
from roamcast.middleware.causal_unicast.settings import MailSettings
from roamcast.middleware.causal_unicast.station import MailStation
from roamcast.middleware.model.effects import Notice, Reject
from roamcast.middleware.model.mail_records import InboxItem, MailFrame, MailImage, MailWrite
from roamcast.middleware.simulator.engine.disk import Disk, DiskFault
from roamcast.middleware.simulator.engine.result import Violation
from roamcast.middleware.simulator.engine.world import Alarm, World

DEPTH_MAX = 5
"""Maximum length of a chain of replies."""
READ = 1_000
LAZY = 400_000
"""Maximum time in microseconds that a normal (`READ`) and a slow (`LAZY`) application needs for one mail."""


def apply_writes(image: MailImage, writes: tuple[MailWrite, ...]) -> None:
    """Apply a station's writes to its in-memory store."""
    for write in writes:
        image.apply(write)


def disk_of(rng: Random, faults: tuple[DiskFault, ...]) -> Disk[MailImage]:
    """Return an empty disk."""
    return Disk(MailImage(), apply_writes, MailImage.copy, rng, faults)


class Environment(Protocol):
    """The network, the application and the observer of a run."""

    def transmit(self, source: int, target: int, frame: MailFrame) -> None:
        """Send a frame."""

    def committed(self, node: MailNode, writes: tuple[MailWrite, ...]) -> None:
        """Observe writes that have become durable."""

    def read(self, node: MailNode, item: InboxItem) -> None:
        """Pass a mail to the application, which may send others in response."""

    def report_lost(self, node: MailNode, lost: MailLost) -> None:
        """Report lost mail to the application."""

    def crash(self, node: MailNode) -> None:
        """Crash the station now."""


class MailNode:
    """One station across restarts."""

    def __init__(
        self,
        world: World,
        environment: Environment,
        slot: int,
        settings: MailSettings,
        disk: Disk[MailImage],
        rng: Random,
        rules: Rules,
    ) -> None:
        self.slot = slot
        self.disk = disk
        self.core: MailStation | None = None
        self.gone = False
        """Whether the station has stopped permanently."""
        self.peers: set[int] = set()
        self.ended: list[int] = []
        """Retired stations. Like `peers`, this belongs to the group's configuration and survives restarts."""
        self.crash_per_effect = 0.0
        self.reading = READ
        self.crashes = 0
        self.codes: dict[str, int] = {}
        """Counts of refusals and notices, by code."""
        self._world = world
        self._environment = environment
        self._settings = settings
        self._rng = rng
        self._rules = rules
        self._queue: deque[InboxItem] = deque()
        self._read = 0
        """Position of the mail that was read last."""
        self._busy = False
        self._alarm = Alarm(world, lambda: self.act(lambda core: None))

    # ---- process ----

    def start(self) -> None:
        """Start a new core on the durable state."""
        image = self.disk.load()
        self._alarm.clear()
        self._busy = False
        self._read = image.inbox_taken
        self.core = MailStation(self.slot, self.peers, image, self._settings, self._rules)
        self._queue = deque(self.core.unread())
        for slot in self.ended:
            self.act(MailStation.retire, slot)
        self.act(lambda core: None)
        self._read_next()

    def stop(self) -> None:
        """Discard the volatile state, and possibly unsynced writes."""
        self.core = None
        self.crashes += 1
        self.disk.crash()

    # ---- the group ----

    def add(self, slot: int) -> None:
        """Notify the station that `slot` has joined."""
        self.peers.add(slot)
        self.act(MailStation.add, slot)

    def retire(self, slot: int) -> None:
        """Notify the station that `slot` has ended."""
        self.ended.append(slot)
        self.act(MailStation.retire, slot)

    # ---- ticks ----

    def act(self, method: Callable[..., Any], *arguments: Any) -> Any:
        """Run one tick with one input, if the station is up.

        Return the result of `method`, or None if it is refused.
        """
        core = self.core
        if core is None:
            return None
        core.begin(self._world.now)
        try:
            return method(core, *arguments)
        except MailRefused as refused:
            self.codes[refused.code] = self.codes.get(refused.code, 0) + 1
            return None
        finally:
            self._perform(core.flush())
            self._alarm.set(self.core.next_deadline() if self.core is not None else None)

    def _perform(self, effects: list[MailEffect]) -> None:
        for effect in effects:
            if self.crash_per_effect and self._rng.random() < self.crash_per_effect:
                self._environment.crash(self)
                return
            match effect:
                case MailPersist(writes):
                    self.disk.write(writes, partial(self._environment.committed, self, writes))
                case SendMail(peer, frame):
                    self.disk.sync()
                    self._environment.transmit(self.slot, peer, frame)
                case Arrived(item):
                    self.disk.sync()
                    self._queue.append(item)
                    self._read_next()
                case MailLost():
                    self._environment.report_lost(self, effect)
                case Reject(_, code, _) | Notice(_, code, _):
                    self.codes[code] = self.codes.get(code, 0) + 1
        self.disk.sync()

    # ---- the application ----

    def _read_next(self) -> None:
        if self.core is not None and self._queue and not self._busy:
            self._busy = True
            self._world.after(self._rng.randint(1, self.reading), self._reads, self.core)

    def _reads(self, core: MailStation) -> None:
        if self.core is None or core is not self.core:
            return
        self._busy = False
        item = self._queue.popleft()
        if item.position != self._read + 1:
            raise Violation("inbox", [f"station {self.slot} delivered position {item.position} after {self._read}"])
        self._read = item.position
        self._environment.read(self, item)
        if not self._queue or self._rng.random() < 0.5:
            self.act(MailStation.taken, self._read)
        if self.core is core:
            self._read_next()
