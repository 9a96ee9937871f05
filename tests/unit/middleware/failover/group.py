"""Station cores and real agent cores, and the ways in which a station fails."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any

from roamcast.middleware.model import effects as fx
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.model.station_frames import DataBatch, PeerFrame
from roamcast.middleware.station.core import StationCore
from tests.unit.middleware.conftest import Net
from tests.unit.middleware.custody.on_topics import topics
from tests.unit.middleware.failover.device import Device

PROMISED = 10 * SECOND
"""The time within which a host carries on at another station."""
COLLECTED = 25 * SECOND
"""The time after which a message has been deleted or moved to the backlog, if all stations are up."""

Selector = Callable[[int, int, PeerFrame], bool]


def entries(*, of: int | None = None, to: int | None = None) -> Selector:
    """Select the log entries of one origin or for one receiver, whichever station sends them."""
    return lambda source, target, frame: (
        isinstance(frame, DataBatch) and of in (None, frame.origin) and to in (None, target)
    )


def either(*selectors: Selector) -> Selector:
    """Select the frames that any of `selectors` selects."""
    return lambda *flight: any(selector(*flight) for selector in selectors)


def nothing(source: int, target: int, frame: PeerFrame) -> bool:
    """Select no frame."""
    return False


class Group(Net):
    """A `Net` whose hosts are `Device`s. Every station knows the topic t."""

    def __init__(self, *slots: int, **options: Any) -> None:
        self.radio: deque[Callable[[], None]] = deque()
        """The pending events of all host links, in order."""
        self.frozen: dict[int, list[Callable[[StationCore], Any]]] = {}
        """The unread input of each frozen station."""
        super().__init__(*slots, **options)

    def attach(self, tokenless: str = "", **homes: int) -> list[Device]:
        """Enrol each named host at its station, and attach it there. Those in `tokenless` get no token."""
        self.tokenless.update(tokenless.split())
        for name, home in homes.items():
            number = home << 32 | len(self.hosts) + 1
            self.hosts[name] = Device(self, name, number)
            for slot in self.cores:
                self.tick(slot, lambda core, number=number, name=name: core.learn_host(number, name))
            self.tick(home, lambda core, number=number, name=name: core.enrol(number, name))
            self.hosts[name].boot(home)
        self.run(6 * SECOND)
        hosts = [self.hosts[name] for name in homes]
        assert [host.station for host in hosts] == list(homes.values())
        return hosts

    # ---- failures ----

    def start(self, slot: int, linked: bool = True) -> None:
        super().start(slot, linked)
        self.tick(slot, lambda core: core.set_topics(topics()))

    def kill(self, slot: int) -> None:
        """End a station's process. Its peers and then its hosts see their connections close."""
        for channel, (station, host) in self.links.items():
            if station == slot:
                host.closed(channel)
        self.crash(slot)
        self.frozen.pop(slot, None)
        for peer in self.cores:
            self.tick(peer, lambda core: core.peer_lost(slot))
        self.deliver()

    def stop(self, slot: int) -> None:
        """Stop a station as its driver does on SIGTERM: exit once it has flushed, or after two seconds."""
        self.tick(slot, StationCore.stop)
        deadline = self.now + 2 * SECOND
        while not self.cores[slot].has_flushed and self.now < deadline:
            self.run(10 * MS)
        self.kill(slot)

    def freeze(self, slot: int) -> None:
        """Suspend a station's process. Its connections stay open."""
        self.frozen[slot] = []

    def thaw(self, slot: int) -> None:
        """Let a frozen station read its input."""
        for call in self.frozen.pop(slot):
            self.tick(slot, call)
        self.deliver()

    # ---- ticks, frames and time ----

    def tick(self, slot: int, *calls: Callable[[StationCore], Any]) -> list[fx.Effect]:
        if slot not in self.frozen:
            return super().tick(slot, *calls)
        self.frozen[slot] += calls
        return []

    def _perform(self, slot: int, effect: fx.Effect) -> None:
        super()._perform(slot, effect)
        if isinstance(effect, fx.CloseChannel) and effect.channel in self.links:
            self.links.pop(effect.channel)[1].closed(effect.channel)

    def deliver(self) -> None:
        """Deliver all frames, those between stations first."""
        while self.wire or self.radio:
            super().deliver()
            if self.radio:
                self.radio.popleft()()

    def run(self, duration: int, until: Callable[[], object] = lambda: False) -> None:
        """Advance the time by `duration` microseconds, or until the condition holds."""
        end = self.now + duration
        self.deliver()
        while not until():
            stations = {slot: core.next_deadline() for slot, core in self.cores.items() if slot not in self.frozen}
            hosts = {host: host.core.next_deadline() for host in self.hosts.values()}
            due = [time for time in (*stations.values(), *hosts.values()) if time is not None]
            self.now = min(end + 1, max(min(due, default=end + 1), self.now + 1))
            if self.now > end:
                return
            for slot, time in stations.items():
                if time is not None and time <= self.now:
                    self.tick(slot)
            for host, time in hosts.items():
                if time is not None and time <= self.now:
                    host.tick()
            self.deliver()

    def wait_for(self, condition: Callable[[], object], within: int = PROMISED) -> None:
        """Advance the time until the condition holds, which it must do `within` this many microseconds."""
        self.run(within, condition)
        assert condition()

    # ---- results ----

    @property
    def duplicates(self) -> int:
        """The number of duplicates that the stations remember."""
        return sum(len(disk.duplicates) for disk in self.disks.values())

    def kept(self) -> dict[int, tuple[int, ...]]:
        """Return the numbers of log entries, backlog entries, duplicates and spools of each station that has any."""
        counts = {
            slot: (len(disk.rows), len(self.backlog(slot)), len(disk.duplicates), sum(map(bool, disk.spools.values())))
            for slot, disk in self.disks.items()
        }
        return {slot: count for slot, count in counts.items() if any(count)}

    def drain(self) -> None:
        """Repair the network, and check that all outboxes, logs and backlogs empty without any alarm."""
        self.lose = nothing
        self.release()
        for host in self.hosts.values():
            host.misses = ()
            if not host.acknowledges:
                host.acknowledge()
        for _ in range(12):
            self.run(5 * SECOND)
            if not self.kept():
                break
        assert self.kept() == {}
        assert not [host.name for host in self.hosts.values() if host.core.status()["outbox"]]
        assert not [fault for fault in self.faults if isinstance(fault, fx.Reject) or fault.level == "alarm"]
