"""A fault-free run of the real station and agent cores in which hosts broadcast and move, with its measurements.

All settings are the defaults. The delivery checker judges the run.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field, fields
from functools import partial
from typing import Any

from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.mobile_host.state import AgentImage
from roamcast.middleware.model.host_frames import DownFrame, Hello, Seen, UpFrame, Wait, Welcome
from roamcast.middleware.model.rows import Kind, MessageId
from roamcast.middleware.model.settings import MS, SECOND, Settings
from roamcast.middleware.model.station_frames import DataBatch, HandoffNack, HandoffReq, PeerFrame, SpoolPart, State
from roamcast.middleware.model.writes import DurableState
from roamcast.middleware.simulator.checkers.delivery import DeliveryChecker
from roamcast.middleware.simulator.engine.disk import Disk, apply_writes, copy_state
from roamcast.middleware.simulator.engine.links import Connection, LinkModel, RadioNet, WiredNet
from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.engine.result import Violation
from roamcast.middleware.simulator.engine.world import Event, Trace, World
from roamcast.middleware.simulator.nodes.application import Behaviour, apply_facts, copy_image
from roamcast.middleware.simulator.nodes.host import HostNode
from roamcast.middleware.simulator.nodes.station import StationNode
from roamcast.middleware.simulator.nodes.station_faults import StationFaults

RADIO_DELAY = (5 * MS, 15 * MS)
WIRED_DELAY = (1 * MS, 19 * MS)
"""The range of the uniform one-way delays. Frames between stations can overtake each other."""
STAY = 5 * SECOND
"""The mean time between two moves of a host."""
SETTLE = 2 * SECOND
"""The time for the first attachments, and for the last deliveries."""
SAMPLE_INTERVAL = 100 * MS
EVENTS_MAX = 20_000_000


@dataclass(frozen=True, slots=True)
class Load:
    """The parameters of a run."""

    hosts: int
    stations: int
    rate: int
    """Broadcasts per second, of all hosts together."""


@dataclass(slots=True)
class Series:
    """The count, sum and maximum of a measured quantity."""

    count: int = 0
    total: int = 0
    most: int = 0

    def note(self, value: int) -> None:
        """Add one value."""
        self.add(Series(1, value, value))

    def add(self, other: Series) -> None:
        """Add the values of `other`."""
        self.count += other.count
        self.total += other.total
        self.most = max(self.most, other.most)

    @property
    def mean(self) -> float:
        """The mean value, or 0 if there is none."""
        return self.total / self.count if self.count else 0.0


@dataclass(slots=True)
class Measured:
    """The measurements of one or more runs. Times are microseconds."""

    steady: Series = field(default_factory=Series)
    """The time from send to delivery, if neither host was in a handoff meanwhile."""
    moving: Series = field(default_factory=Series)
    """The same for all other deliveries."""
    held: Series = field(default_factory=Series)
    """The time from the tick in which a peer's broadcast arrives at a station to the tick that delivers it."""
    handoff: Series = field(default_factory=Series)
    """The time from a move to WELCOME."""
    buffer: Series = field(default_factory=Series)
    """A station's log entries in memory and on disk, sampled in the second half of the run."""
    wired: Series = field(default_factory=Series)
    """The handoff frames between stations; one value per run, as in the next two."""
    radio: Series = field(default_factory=Series)
    """The frames between hosts and stations that open a session."""
    progress: Series = field(default_factory=Series)
    """The PROGRESS entries, including those that garbage collection needs without any move."""

    def add(self, other: Measured) -> None:
        """Add the measurements of `other`."""
        for each in fields(self):
            getattr(self, each.name).add(getattr(other, each.name))

    def per_handoff(self, series: Series) -> float:
        """Return the total of `series` divided by the number of handoffs."""
        return series.total / max(1, self.handoff.count)


class _Station(StationNode):
    """A station that measures how long the ordering rules hold back the broadcasts of its peers."""

    def measure(self, held: Series) -> None:
        """Start measuring into `held`."""
        self._waits = held
        self._arrived: dict[MessageId, int] = {}

    def _run(self, inbox: list[tuple[str, tuple[Any, ...]]]) -> None:
        assert self.core is not None
        origins = self.core.station.table.origins
        now = self._world.now
        for method, arguments in inbox:
            if method == "receive_peer" and isinstance(arguments[1], DataBatch):
                for row in arguments[1].rows:
                    if row.kind is Kind.BROADCAST and row.n > origins[row.slot].delivered:
                        self._arrived.setdefault(row.id, now)
        super()._run(inbox)
        for delivered in [(slot, n) for slot, n in self._arrived if n <= origins[slot].delivered]:
            self._waits.note(now - self._arrived.pop(delivered))


class _Host(HostNode):
    """A host that measures its handoffs."""

    moved_at: int | None = None
    """The start of the handoff that is under way."""
    welcomed_at = 0
    handoffs: Series

    def move(self, slot: int) -> None:
        """Start a handoff to the station `slot`."""
        self.moved_at = self._world.now
        self.act(lambda core: core.move(f"s{slot}"))

    def receive(self, connection: Connection, frame: DownFrame) -> None:
        """Note the end of a handoff, and pass the frame on."""
        if connection is self.connection and isinstance(frame, Welcome) and self.moved_at is not None:
            self.handoffs.note(self._world.now - self.moved_at)
            self.moved_at = None
            self.welcomed_at = self._world.now
        super().receive(connection, frame)

    def has_moved_since(self, time: int) -> bool:
        """Return whether the host has been in a handoff at any moment since `time`."""
        return self.moved_at is not None or self.welcomed_at > time


class HandoffRun:
    """One seed of one load."""

    def __init__(self, load: Load, seed: int) -> None:
        self._load = load
        self._seed = seed
        self._measured = Measured()
        self._world = World()
        self._trace = Trace(self._world)
        self._trace.listener = self._observe
        self._checker = DeliveryChecker(gaps_allowed=False)
        self._stations: dict[int, _Station] = {}
        self._hosts: dict[str, _Host] = {}
        self._sent: dict[str, tuple[int, _Host]] = {}
        """The time and the sender of each broadcast, by label."""
        self._progress: set[MessageId] = set()
        self._wired_frames = self._radio_frames = 0
        model = LinkModel(radio_delay=RADIO_DELAY, wired_delay=WIRED_DELAY)
        self._radio = RadioNet(self._world, self._trace, model, stream(seed, "radio"))
        self._wired = WiredNet(self._world, model, stream(seed, "wired"), self._stations)

    def run(self, duration: int) -> Measured:
        """Send and move for `duration` microseconds. Raises Violation if a delivery is wrong or missing."""
        self._set_up()
        self._radio.tap = self._count_radio
        self._wired.tap = self._count_wired
        world = self._world
        self._schedule("broadcasts", SECOND / self._load.rate, duration, self._broadcast)
        self._schedule("moves", STAY / self._load.hosts, duration, self._move)
        for offset in range(duration // 2, duration, SAMPLE_INTERVAL):
            world.after(offset, self._sample)
        self._advance(duration + SETTLE)
        self._checker.finish(list(self._hosts))
        self._measured.wired.note(self._wired_frames)
        self._measured.radio.note(self._radio_frames)
        self._measured.progress.note(len(self._progress))
        return self._measured

    def _advance(self, duration: int) -> None:
        if not self._world.run_until(self._world.now + duration, EVENTS_MAX):
            raise Violation("storm", [f"more than {EVENTS_MAX} events by {self._world.now} us"])

    # ---- set-up ----

    def _set_up(self) -> None:
        load = self._load
        slots = tuple(range(1, load.stations + 1))
        settings = Settings()
        networks = (self._world, self._trace, self._radio, self._wired)
        for slot in slots:
            rng = stream(self._seed, f"station {slot}")
            disk = Disk(DurableState(), apply_writes, copy_state, rng)
            self._stations[slot] = _Station(*networks, slot, slots, settings, disk, StationFaults(), rng, 0)
        for station in self._stations.values():
            station.measure(self._measured.held)
            station.start()
        for index in range(load.hosts):
            self._enrol(f"h{index}", slots[index % load.stations] << 32 | index + 1)
        self._advance(SETTLE)

    def _enrol(self, name: str, number: int) -> None:
        rng = stream(self._seed, f"host {name}")
        disk = Disk(AgentImage(), apply_facts, copy_image, rng)
        host = self._hosts[name] = _Host(
            self._world, self._trace, self._radio, self._stations, name, number, AgentSettings(), Behaviour(), disk, rng
        )
        host.handoffs = self._measured.handoff
        self._trace.report("member", name)
        for station in self._stations.values():
            station.learn(number, name)
        self._stations[host.home].enrol(number, name, partial(self._world.after, SETTLE // 4, host.start))

    # ---- load ----

    def _schedule(self, name: str, mean_gap: float, duration: int, act: Callable[[_Host, int], None]) -> None:
        """Call `act` at the times of a Poisson process, with a random host and a random number of stations ahead."""
        rng = stream(self._seed, name)
        hosts = list(self._hosts.values())
        offset = 0
        while (offset := offset + round(rng.expovariate(1 / mean_gap))) < duration:
            self._world.after(offset, act, rng.choice(hosts), rng.randrange(1, self._load.stations))

    def _broadcast(self, host: _Host, _: int) -> None:
        label = f"m{len(self._sent)}"
        self._sent[label] = (self._world.now, host)
        host.submit(label, label.encode(), None, True)

    def _move(self, host: _Host, ahead: int) -> None:
        if host.moved_at is None and host.connection is not None:
            host.move((host.connection.station.slot - 1 + ahead) % self._load.stations + 1)

    # ---- measurements ----

    def _observe(self, event: Event) -> None:
        self._checker.observe(event)
        if event[1] == "delivered":
            sent_at, sender = self._sent[event[3]]
            has_moved = sender.has_moved_since(sent_at) or self._hosts[event[2]].has_moved_since(sent_at)
            (self._measured.moving if has_moved else self._measured.steady).note(event[0] - sent_at)

    def _sample(self) -> None:
        for station in self._stations.values():
            assert station.core is not None
            self._measured.buffer.note(station.core.station.table.rows_total + station.core.station.queues.entries)

    def _count_radio(self, frame: UpFrame | DownFrame) -> None:
        self._radio_frames += isinstance(frame, Hello | Seen | Wait | Welcome)

    def _count_wired(self, _: int, frame: PeerFrame) -> None:
        self._wired_frames += isinstance(frame, HandoffReq | State | SpoolPart | HandoffNack)
        if isinstance(frame, DataBatch):
            self._progress.update(row.id for row in frame.rows if row.kind is Kind.PROGRESS)
