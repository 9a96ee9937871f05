"""An in-memory network of station cores and scripted hosts, for directed tests."""

from __future__ import annotations

import sys
from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from typing import Any

import pytest

from roamcast.middleware.model import effects as fx
from roamcast.middleware.model.backlog import EVERYBODY, BacklogEntry
from roamcast.middleware.model.host_frames import Msg, RetainedPage, UpFrame
from roamcast.middleware.model.rows import Kind, Row, entry
from roamcast.middleware.model.sent_entries import record_frame
from roamcast.middleware.model.settings import SECOND, Settings
from roamcast.middleware.model.station_frames import DataBatch, PeerFrame
from roamcast.middleware.model.timeline import RUN_IDS
from roamcast.middleware.model.writes import DurableState, RecordImage
from roamcast.middleware.simulator.engine.disk import copy_state
from roamcast.middleware.simulator.engine.items import decode_item, encode_item, split_request
from roamcast.middleware.simulator.engine.links import on_the_wire
from roamcast.middleware.state.host_rules import subs_since_floor
from roamcast.middleware.station.core import StationCore
from tests.mutation.fixtures import restore_mutated_code  # noqa: F401 (an autouse fixture)
from tests.mutation.harness import use_mutants
from tests.unit.middleware.fake_host import Host

WALL = 1_800_000_000 * SECOND
STRIPPED_BYTES = 300
"""The size from which `Net.bodies_to` applies to a direct message."""

Flight = tuple[int, int, PeerFrame]  # sender, receiver, frame


class Net:
    """Stations and their disks. Frames between stations arrive in order, unless `lose` or `hold` selects them.

    The stations run with the default settings, and grant resume tokens. A store can also hold hosts without a token and
    header-only entries, which no station produces. `tokenless` and `bodies_to` bring the stations into those states.
    """

    def __init__(
        self,
        *slots: int,
        mutants: Sequence[str] = (),
        linked: bool = True,
        tokenless: str = "",
        bodies_to: Collection[int] | None = None,
        **settings: int,
    ) -> None:
        self.slots = slots or (1, 2)
        self.settings = Settings(**settings)
        self.tokenless = set(tokenless.split())
        """The names of the hosts from which the stations withhold the grant of a resume token."""
        self.bodies_to = bodies_to
        """The peers that get the body with the first transmission of a large direct message; None for all."""
        use_mutants(mutants)
        self.now = 1_000 * SECOND
        self.skews = dict.fromkeys(self.slots, 0)
        """The error of each station's wall clock, in microseconds."""
        self.disks = {slot: DurableState() for slot in self.slots}
        self.cores: dict[int, StationCore] = {}
        self.hosts: dict[str, Host] = {}
        self.run_ids = iter(RUN_IDS)
        self.connections = 0
        self.links: dict[int, tuple[int, Host]] = {}
        """(slot, host) of each open channel."""
        self.closed: dict[int, str] = {}  # the reason, for each channel that a station has closed
        self.choked: dict[int, int] = {}
        """For each full channel, the position before the first refused frame; -1 << 60 if none was refused yet."""
        self.wire: list[Flight] = []
        self.held: list[Flight] = []
        self.sent: list[Flight] = []
        """All frames sent between stations, including lost ones. Tests may clear it."""
        self.faults: list[fx.Reject | fx.Notice] = []
        self.crash_after: dict[int, int] = {}
        """The number of effects that a station still performs before it crashes, by slot."""
        self.lose: Callable[[int, int, PeerFrame], bool] = lambda source, target, frame: False
        self.hold: Callable[[int, int, PeerFrame], bool] = self.lose
        for slot in self.slots:
            self.start(slot, linked)

    # ---- stations ----

    def start(self, slot: int, linked: bool = True) -> None:
        """Start a station from its disk."""
        self.cores[slot] = StationCore(
            slot=slot,
            founders=self.slots,
            settings=self.settings,
            image=copy_state(self.disks[slot]),
            encode_item=encode_item,
            decode_item=decode_item,
            split_request=split_request,
        )
        self.cores[slot].begin_run(next(self.run_ids))
        self.cores[slot].set_secret(b"%d" % slot)
        self._withhold_tokens(self.cores[slot])
        calls = [lambda core, h=host: core.learn_host(h.number, h.name) for host in self.hosts.values()]
        if linked:
            calls.append(StationCore.set_linked)
        self.tick(slot, *calls)

    def _withhold_tokens(self, core: StationCore) -> None:
        may_grant = core.sessions.may_grant_token
        core.sessions.may_grant_token = lambda record: (
            core.station.name_of(record.host_id.number) not in self.tokenless and may_grant(record)
        )

    def crash(self, slot: int) -> None:
        """End a station's process and its connections."""
        self.cores.pop(slot, None)
        for channel in [channel for channel, link in self.links.items() if link[0] == slot]:
            del self.links[channel]

    def restart(self, slot: int) -> None:
        self.crash(slot)
        self.start(slot)

    def enrol(self, name: str, home: int = 1) -> Host:
        """Enrol a host at `home`, name it at all stations, and deliver its ENROL entry."""
        number = home << 32 | len(self.hosts) + 1
        host = self.hosts[name] = Host(self, name, number, 1_000 * number)
        for slot in self.slots:
            enrol = slot == home
            self.tick(slot, lambda core, e=enrol: core.enrol(number, name) if e else core.learn_host(number, name))
        self.deliver()
        return host

    def records(self, slot: int, host: Host) -> list[RecordImage]:
        """Return the stored custody records of the host at a station."""
        records = [record for record in self.disks[slot].records.values() if record.host_id.number == host.number]
        return sorted(records, key=lambda record: record.arrival_epoch)

    def spooled(self, slot: int, host: Host) -> list[bytes]:
        """Return the bodies that a station keeps on disk for the host: in its spools, then in the backlog."""
        disk = self.disks[slot]
        ids = [(k, n) for record in self.records(slot, host) for _, k, n, *_ in disk.spools.get(record.key, [])]
        state = disk.host_states.get(host.number)
        if state is not None and not state.has_expired and not disk.hosts[host.number].gone:
            audiences = {EVERYBODY, -host.number, *(topic for topic, _ in subs_since_floor(state))}
            rows = [kept.row for kept in self.backlog(slot) if kept.audience in audiences and not kept.row.lean]
            ids += [row.id for row in rows if row.n > entry(state.floor, row.slot) and row.id not in ids]
        return [decode_item(self._load(slot, *message_id)).body for message_id in ids]

    def backlog(self, slot: int) -> Sequence[BacklogEntry]:
        """Return a station's stored backlog, in log order."""
        return self.disks[slot].backlog.following(0, sys.maxsize)

    # ---- ticks ----

    def tick(self, slot: int, *calls: Callable[[StationCore], Any]) -> list[fx.Effect]:
        """Run one tick with `calls` as its inputs, then perform and return its effects."""
        core = self.cores[slot]
        core.begin(self.now, WALL + self.now + self.skews[slot])
        for call in calls:
            call(core)
        core.expire()
        effects = core.flush()
        for effect in effects:
            if slot in self.crash_after:
                self.crash_after[slot] -= 1
                if self.crash_after[slot] < 0:
                    del self.crash_after[slot]
                    self.crash(slot)
                    break
            self._perform(slot, effect)
        return effects

    def collect(self, slot: int) -> None:
        """Run a whole collection at a station now, including the tick in which evicted entries leave the memory."""
        self.tick(slot, lambda core: core.retention.collect())
        while slot in self.cores and (
            self.cores[slot].station.next_tick or self.cores[slot].retention.due() == self.now
        ):
            self.tick(slot)

    def _perform(self, slot: int, effect: fx.Effect) -> None:
        match effect:
            case fx.Persist(writes):
                self.disks[slot].apply(writes)
            case fx.Deliver(channels, prev, last, entries, skipped, clock):
                items = [
                    (position, decode_item(holder.item or self._load(slot, holder.slot, holder.n)))
                    for position, holder in entries
                ]
                record_frame(effect.records, last, [(position, item.slot, item.n) for position, item in items])
                for channel in channels:
                    if channel in self.choked:
                        if self.choked[channel] == -1 << 60:
                            self.choked[channel] = prev
                    elif channel in self.links:
                        self.links[channel][1].receive(channel, Msg(prev, last, tuple(items), skipped, clock))
            case fx.DeliverRetained(channel, page, entries, is_last) if channel in self.links:
                values = tuple(
                    (owner, decode_item(one.item or self._load(slot, one.slot, one.n))) for owner, one in entries
                )
                self.links[channel][1].receive(channel, RetainedPage(page, values, is_last))
            case fx.SendLive(channels, frame):
                for channel in channels:
                    if channel in self.links and channel not in self.choked:
                        self.links[channel][1].receive(channel, frame)
            case fx.SendHost(channel, frame):
                if channel in self.links:
                    self.links[channel][1].receive(channel, frame)
            case fx.CloseChannel(channel, reason):
                self.closed[channel] = reason
            case fx.SendPeer(target, frame):
                self._post(slot, target, frame)
            case fx.Broadcast(frame, to):
                for target in self.slots if to is None else to:
                    if target != slot:
                        self._post(slot, target, self._as_received(frame, target))
            case fx.Reject() | fx.Notice():
                self.faults.append(effect)

    def _as_received(self, frame: PeerFrame, target: int) -> PeerFrame:
        """Return a broadcast frame without the bodies that `bodies_to` withholds from the target."""

        def stripped(row: Row) -> Row:
            return replace(row, item=None, lean=True) if row.kind is Kind.MAIL and row.size >= STRIPPED_BYTES else row

        if self.bodies_to is None or target in self.bodies_to or not isinstance(frame, DataBatch):
            return frame
        return replace(frame, rows=tuple(map(stripped, frame.rows)))

    def _load(self, station: int, slot: int, n: int) -> bytes:
        disk = self.disks[station]
        archived = disk.backlog.entries.get((slot, n))
        row = disk.rows.get((slot, n)) if archived is None else archived.row
        return (row.item if row is not None and not row.lean else disk.items[slot, n].item) or b""

    def _post(self, source: int, target: int, frame: PeerFrame) -> None:
        assert source != target
        flight = (source, target, on_the_wire(frame, lambda k, n: self._load(source, k, n)))
        self.sent.append(flight)
        if self.hold(*flight):
            self.held.append(flight)
        elif not self.lose(*flight):
            self.wire.append(flight)

    @property
    def rows(self) -> int:
        """The total number of log entries on all disks, without the backlogs."""
        return sum(len(disk.rows) for disk in self.disks.values())

    def rejected(self) -> list[str]:
        """Return the codes of all rejections and the events of all notices so far."""
        return [fault.code if isinstance(fault, fx.Reject) else fault.event for fault in self.faults]

    # ---- frames and time ----

    def deliver(self) -> None:
        """Deliver the frames on the wire in order, including those that they cause."""
        while self.wire:
            self.hand(*self.wire.pop(0))

    def hand(self, source: int, target: int, frame: PeerFrame) -> None:
        """Deliver one frame, if the target is running."""
        if target in self.cores:
            self.tick(target, lambda core: core.receive_peer(source, frame))

    def release(self) -> None:
        """Stop holding frames, and deliver those that were held."""
        self.hold = lambda source, target, frame: False
        self.wire, self.held = self.held + self.wire, []
        self.deliver()

    def run(self, duration: int) -> None:
        """Advance the time by `duration` microseconds, and run timers when they are due."""
        end = self.now + duration
        self.deliver()
        while True:
            due = {slot: core.next_deadline() for slot, core in self.cores.items()}
            known = [time for time in due.values() if time is not None]
            if not known or max(min(known), self.now + 1) > end:
                break
            self.now = max(min(known), self.now + 1)
            for slot in self.slots:
                deadline = due.get(slot)
                if deadline is not None and deadline <= self.now:
                    self.tick(slot)
            self.deliver()
        self.now = end

    def wait_for_one_copy(self, slot: int) -> None:
        """Advance the time until this station of a pair has given up its peer."""
        end = self.now + 30 * SECOND
        while not self.cores[slot].has_one_copy:
            assert self.now < end, f"station {slot} still waits for a second copy"
            self.run(SECOND)

    def frames(self, *kinds: type) -> list[Any]:
        """Return the frames of these types that stations have sent to each other, in order."""
        return [frame for _, _, frame in self.sent if isinstance(frame, kinds)]

    # ---- links of hosts ----

    def connect(self, host: Host, slot: int) -> int:
        self.connections += 1
        self.links[self.connections] = (slot, host)
        return self.connections

    def up(self, channel: int, frame: UpFrame) -> None:
        """Deliver a host's frame, unless its channel is lost or closed."""
        if channel in self.links and channel not in self.closed:
            slot, host = self.links[channel]
            if slot in self.cores:
                self.tick(slot, lambda core: core.receive_host(channel, host.number, frame))

    def lost(self, channel: int) -> None:
        """Report the loss of a channel to its station."""
        slot, _ = self.links.pop(channel)
        self.tick(slot, lambda core: core.channel_lost(channel))

    def choke(self, host: Host) -> None:
        """Make the host's channel refuse MSG frames, as a full send queue does."""
        self.choked[host.channel] = -1 << 60

    def report_full(self, host: Host) -> None:
        """Report the refused frames to the core, and let the channel accept frames again."""
        slot, channel, prev = self.links[host.channel][0], host.channel, self.choked.pop(host.channel)
        self.tick(slot, lambda core: core.channel_full(channel, prev))


def record_ticks(net) -> list[list]:
    """Return a list that receives the effects of each later tick."""
    ticks = []
    tick = net.tick
    net.tick = lambda *arguments: ticks.append(tick(*arguments)) or ticks[-1]
    return ticks


@pytest.fixture
def make_net() -> type[Net]:
    return Net


@pytest.fixture
def tokenless() -> str:
    """The hosts to which the stations of a fixture grant no resume token. Tests override it with a parameter."""
    return ""


@pytest.fixture
def duo(make_net: type[Net]) -> Callable[..., tuple[Net, Host, Host]]:
    """A factory of two stations, with hosts a and w attached at the first and their ENROL entries collected."""

    def build(**settings: int) -> tuple[Net, Host, Host]:
        net = make_net(1, 2, **settings)
        hosts = net.enrol("a"), net.enrol("w")
        for host in hosts:
            host.arrive(1)
        net.run(12 * SECOND)
        return net, *hosts

    return build
