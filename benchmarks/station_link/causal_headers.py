"""Size of the causal header between stations, by number of stations and traffic pattern.

Real cores and the real codec run in one process, without failures and therefore without a store. Counters start at a
million messages per station. The causal header is the ordering part of a log entry: origin, number, hybrid clock and
vector timestamp (docs/internals/fifo-broadcast.md). Only first transmissions are counted.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import product
from random import Random
from typing import cast

from cbor2 import dumps, loads

from benchmarks.rig.child import Json
from benchmarks.rig.plan import Plan
from benchmarks.rig.tables import table
from benchmarks.rig.verdict import NONE_LOST, Verdict
from roamcast.middleware.model.effects import Broadcast, SendHost, SendPeer
from roamcast.middleware.model.host_frames import PROTOCOL_VERSION, Data, Hello, UpFrame, Welcome
from roamcast.middleware.model.settings import MS, SECOND, Settings
from roamcast.middleware.model.station_frames import DataBatch, PeerFrame
from roamcast.middleware.model.writes import DurableState, Stream
from roamcast.middleware.simulator.engine.links import on_the_wire
from roamcast.middleware.station.core import StationCore
from roamcast.transport.wire.fields import SHORT_ROW_ELEMENTS
from roamcast.transport.wire.host_fast import decode_item, encode_item
from roamcast.transport.wire.peer import decode_peer, encode_peer

STATIONS = (2, 8, 20, 50, 100)
LOADS = ("all equally", "one alone", "hot pairs")
EARLIER_MESSAGES = 1_000_000
"""Messages that each station has sent, and all have collected, before the measurement."""

BODY = bytes(128)
WALL = 1_800_000_000 * SECOND
TURN = 10 * MS
EQUAL_SEND_CHANCE = 0.1
"""Probability that a station sends in a tick under the load "all equally"."""

HOT_PAIRS = 2
"""Number of station pairs that answer each other in alternate ticks under the load "hot pairs"."""

RARE_SEND_CHANCE = 0.01
"""Probability that any other station sends in a tick under the load "hot pairs"."""


def bound(stations: int) -> int:
    """Return the allowed mean size of a causal header in bytes."""
    return 8 + 2 * stations


class ByteCounts:
    """Byte counts of DATA frames. A frame counts once, regardless of the number of recipients."""

    def __init__(self) -> None:
        self.messages = self.header = self.whole = 0

    def add(self, data: bytes) -> None:
        """Add a frame's causal header bytes to `header`, and all bytes except the payloads to `whole`."""
        _, origin, rows, _ = loads(data)
        self.messages += len(rows)
        self.header += len(dumps(origin))
        self.whole += len(data)
        for row in rows:
            number = row[0]
            clock = row[1]
            stamp = row[-2]
            item = row[-1]
            parts = [number, stamp] if len(row) == SHORT_ROW_ELEMENTS else [number, clock, stamp]
            self.header += sum(len(dumps(part)) for part in parts)
            self.whole -= len(item)


class CoreGroup:
    """Station cores with one host each. Frames sent in one tick arrive in the next."""

    def __init__(self, stations: int) -> None:
        self.slots = tuple(range(1, stations + 1))
        self.count = ByteCounts()
        self._now = 1_000 * SECOND
        self._inbox: dict[int, list[tuple[int, PeerFrame]]] = {slot: [] for slot in self.slots}
        self._own = dict.fromkeys(self.slots, 0)
        self._at = dict.fromkeys(self.slots, 0)
        settings = Settings(claims_tick=SECOND)  # CLAIMS are not measured, and would dominate the run time
        self._cores = {}
        for slot in self.slots:
            image = DurableState(
                streams={entry: Stream(EARLIER_MESSAGES, EARLIER_MESSAGES, EARLIER_MESSAGES) for entry in self.slots},
                last_position=EARLIER_MESSAGES,
                hlc=WALL,
            )
            self._cores[slot] = StationCore(
                slot=slot,
                founders=self.slots,
                settings=settings,
                image=image,
                encode_item=encode_item,
                decode_item=decode_item,
            )
        self._tick({slot: self._link_and_enrol(slot) for slot in self.slots})
        self._tick(
            {
                slot: self._host_input(
                    slot,
                    Hello(
                        PROTOCOL_VERSION,
                        f"host{slot}",
                        incarnation=1 << 63,
                        ephemeral=False,
                        epoch=1,
                        last=slot,
                        last_epoch=0,
                        cursor=0,
                        first_unacked=1,
                        ping_s=240,
                    ),
                )
                for slot in self.slots
            }
        )

    def _link_and_enrol(self, slot: int) -> Callable[[StationCore], None]:
        def link_and_enrol(core: StationCore) -> None:
            core.set_linked()
            core.enrol(slot << 32 | 1, f"host{slot}")

        return link_and_enrol

    def _host_input(self, slot: int, frame: UpFrame) -> Callable[[StationCore], None]:
        return lambda core: core.receive_host(slot, slot << 32 | 1, frame)

    def turn(self, senders: Iterator[int]) -> None:
        """Run one tick in which the host of each station in `senders` broadcasts a message."""
        calls = {}
        for slot in senders:
            self._own[slot] += 1
            calls[slot] = self._host_input(slot, Data(1, self._own[slot], self._at[slot], None, BODY))
        self._tick(calls)

    def _tick(self, calls: dict[int, Callable[[StationCore], None]]) -> None:
        self._now += TURN
        incoming, self._inbox = self._inbox, {slot: [] for slot in self.slots}
        for slot, core in self._cores.items():
            core.begin(self._now, WALL + self._now)
            for peer, frame in incoming[slot]:
                core.receive_peer(peer, frame)
            if slot in calls:
                calls[slot](core)
            core.expire()
            for effect in core.flush():
                match effect:
                    case Broadcast(frame):
                        self._send(slot, [peer for peer in self.slots if peer != slot], frame)
                    case SendPeer(peer, frame):
                        self._send(slot, [peer], frame)
                    case SendHost(_, Welcome(at=at)):
                        self._at[slot] = at

    def _send(self, slot: int, peers: list[int], frame: PeerFrame) -> None:
        data = encode_peer(frame)
        if isinstance(frame, DataBatch):
            self.count.add(data)
        read = cast(PeerFrame, decode_peer(data))
        for peer in peers:
            self._inbox[peer].append((slot, on_the_wire(read, _nothing_left_out)))

    def all_delivered(self) -> bool:
        """Return whether all stations have delivered the same messages."""
        return len({tuple(core.station.table.vector("delivered")) for core in self._cores.values()}) == 1


def _nothing_left_out(slot: int, n: int) -> bytes:
    raise KeyError(slot, n)


def senders(load: str, slots: tuple[int, ...], turn: int, random: Random) -> Iterator[int]:
    """Yield the stations that send in this tick."""
    for slot in slots:
        match load:
            case "all equally":
                sends = random.random() < EQUAL_SEND_CHANCE
            case "one alone":
                sends = slot == 1
            case _:
                sends = turn % 2 == slot % 2 if slot <= 2 * HOT_PAIRS else random.random() < RARE_SEND_CHANCE
        if sends:
            yield slot


def measure_one(stations: int, load: str, turns: int) -> Json:
    """Run one group under one load for `turns` ticks.

    Returns:
        Mean bytes per message: `header` for the causal header, `first` for that of the enrolment entries after startup,
            and `whole` for everything except the payload.
    """
    random = Random(load)
    group = CoreGroup(stations)
    for _ in range(2):
        group.turn(iter(()))
    first, group.count = group.count, ByteCounts()
    for turn in range(turns):
        group.turn(senders(load, group.slots, turn, random))
    for _ in range(3):
        group.turn(iter(()))
    if not group.all_delivered():
        raise RuntimeError(f"{stations} stations, {load}: some messages were not delivered everywhere")
    seen = group.count
    return {
        "stations": stations,
        "load": load,
        "bound": bound(stations),
        "messages": seen.messages,
        "header": seen.header / seen.messages,
        "first": first.header / first.messages,
        "whole": seen.whole / seen.messages,
    }


def measure(plan: Plan, sizes: tuple[int, ...] = STATIONS) -> list[Json]:
    """Measure every group size under every load."""
    results = []
    for stations, load in product(sizes, LOADS):
        plan.progress(f"causal headers: {stations} stations, {load}")
        results.append(measure_one(stations, load, max(20, 400 // stations)))
    return results


def judge(results: list[Json]) -> Verdict:
    """Check that every mean header size is within its bound."""
    limits = [
        "the header of {stations} stations ({load}) has {header:.1f} bytes, above {bound}".format_map(entry)
        for entry in results
        if entry["header"] > entry["bound"]
    ]
    return Verdict(NONE_LOST.faults, limits)


def report(results: list[Json]) -> str:
    """Format the results."""
    rows = []
    for entry in results:
        averages = (f"{entry[key]:.1f}" for key in ("header", "first", "whole"))
        rows.append(
            [f"{entry['stations']} stations, {entry['load']}", *averages, str(entry["bound"]), str(entry["messages"])]
        )
    head = ["", "causal header", "after startup", "all but payload", "8 + 2 x stations", "messages"]
    notes = ["Mean bytes per message in first transmissions. Header: origin, number, hybrid clock, vector timestamp."]
    return table("Causal header between stations", head, rows, notes)
