"""Faults that a real station core commits once."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from itertools import combinations
from typing import Any, NamedTuple

import pytest

from roamcast.middleware.causal_broadcast import CausalDelivery
from roamcast.middleware.custody.arrival import Arrival
from roamcast.middleware.delivery.downlink import Downlink, Entries
from roamcast.middleware.model.effects import Deliver
from roamcast.middleware.model.host_frames import Msg
from roamcast.middleware.model.packs import unpack
from roamcast.middleware.model.rows import TOPIC_KINDS, Item, Kind, Row, entry, raised
from roamcast.middleware.model.writes import PutRow
from roamcast.middleware.simulator.engine.items import decode_item
from roamcast.middleware.simulator.engine.result import Violation
from roamcast.middleware.simulator.nodes.station import StationNode
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream import pending_entries
from roamcast.middleware.state.stream_state import StreamState
from tests.soak.histories.simulation import Client, Days, Entry
from tests.soak.histories.truth import Harm, Truth

IN_LOGS = ("skip", "repeat", "swap")
"""A session begins after a pending message or before an acknowledged one, or an entry is ordered before its cause."""
IN_FRAMES = ("skip in a frame", "repeat in a frame", "swap in a frame")
"""The station logs the right order and builds a wrong frame, in its core or in its driver. Its count shows that."""
AFTER_COUNT = ("skip after the count", "repeat after the count", "swap after the count")
"""A frame changes after the station has counted it. Only a journal shows that."""

OF_APPLICATIONS = {Kind.BROADCAST, Kind.MAIL, *TOPIC_KINDS}


class Swap(NamedTuple):
    """Two entries that a station is to order the wrong way round."""

    station: int
    cause: Entry
    effect: Entry


Target = int | Swap
"""The index of an opportunity, or for the kind "swap" its entries."""


def swaps(truth: Truth) -> list[Swap]:
    """Return the swaps that would harm a host of a correct history, beginning with the entries closest in time."""
    received = {(each.client, each.entry): each.place for each in reversed(truth.receipts)}
    usable = [each for each in truth.receipts if each.entry in truth.entries and each.is_acknowledged]
    delays = {}
    for first, second in combinations(usable, 2):
        if (session := (first.client, first.place[0])) != (second.client, second.place[0]):
            continue
        cause, effect = truth.entries[first.entry], truth.entries[second.entry]
        place = received.get((effect.client, first.entry))
        is_caused = place is not None and place <= (effect.taken_e, effect.taken_c)
        if is_caused and {cause.kind, effect.kind} <= OF_APPLICATIONS and session in truth.sessions:
            station = truth.sessions[session].station
            if effect.slot not in (station, cause.slot):
                delays[Swap(station, first.entry, second.entry)] = effect.wall - cause.wall
    return sorted(delays, key=delays.get)


class Fault:
    """Lists the opportunities for each kind of fault in a run, and takes the one that is the `target`, if any.

    A run is the same with and without a fault until then, so a run without one shows which targets exist.
    """

    def __init__(self, run: Days, patch: pytest.MonkeyPatch, kind: str = "", target: Target = 0) -> None:
        self.opportunities: dict[str, list[tuple[Client, int]]] = defaultdict(list)
        """The client and the epoch of each opportunity."""
        self._kind = kind
        self._target = target
        self._run = run
        self._skipped: Harm | None = None
        self._swapped: list[tuple[str, str, str]] = []
        """(host, cause, effect), with the labels of messages that the simulator's checker has found out of order."""
        self._patch_sessions(patch)
        self._patch_frames(patch)
        if isinstance(target, Swap):
            self._patch_order(patch, target)
        if kind:
            self._patch_checker(patch)

    def _patch_checker(self, patch: pytest.MonkeyPatch) -> None:
        """Let the run go on after the fault."""
        run, check = self._run, self._run.trace.listener

        def listen(event: Any) -> None:
            try:
                check(event)
            except Violation, LookupError:
                if not run.is_faulty:
                    raise

        def out_of_order(identity: Any, first: Any, second: Any) -> None:
            self._swapped.append((identity.host, first.label, second.label))

        patch.setattr(run.checker, "_out_of_order", out_of_order)
        run.trace.listener = listen

    def _takes(self, kind: str, client: Client, epoch: int) -> bool:
        """Note an opportunity, and return whether it is the chosen one."""
        is_chosen = (kind, len(self.opportunities[kind])) == (self._kind, self._target)
        self.opportunities[kind].append((client, epoch))
        self._run.is_faulty |= is_chosen
        return is_chosen

    # ---- faults in the logged sessions and orders ----

    def _patch_sessions(self, patch: pytest.MonkeyPatch) -> None:
        open_session = Arrival._open

        def opening(arrival: Arrival, attempt: Any, start: Any, *more: Any, **options: Any) -> None:
            if not start.skips:  # otherwise the station does not use the base
                self._skip(arrival.station, attempt, start)
                self._repeat(arrival.station, attempt, start)
            open_session(arrival, attempt, start, *more, **options)

        patch.setattr(Arrival, "_open", opening)

    def _skip(self, station: Any, attempt: Any, start: Any) -> None:
        record = Record(attempt.host_id, attempt.hello.epoch, StreamState(start.base))
        position, first = next(pending_entries(station, record, 0, with_presence=False), (0, None))
        if first is not None and self._takes("skip", attempt.host_id, attempt.hello.epoch):
            start.base = raised(start.base, (0,) * first.slot + (first.n,))
            self._skipped = Harm(self._kind, attempt.host_id, (first.slot, first.n), (attempt.hello.epoch, position))

    def _repeat(self, station: Any, attempt: Any, start: Any) -> None:
        receipts = reversed(self._run.applications.receipts)
        last = next((each.entry for each in receipts if each.client == attempt.host_id and each.is_acknowledged), None)
        if last is None or not (station.table.find(*last) or station.queues.entries):
            return
        if not self._takes("repeat", attempt.host_id, attempt.hello.epoch):
            return

        def lowered(vector: Any) -> Any:
            return tuple(min(n, last[1] - 1) if slot == last[0] else n for slot, n in enumerate(vector))

        state = station.registry.state(attempt.host_id.number)
        start.base = lowered(start.base)
        station.registry.put(replace(state, floor=lowered(state.floor), own_floor=lowered(state.own_floor)))

    def _patch_order(self, patch: pytest.MonkeyPatch, swap: Swap) -> None:
        """Let the cause wait for its effect, and let nothing wait for the cause's origin meanwhile."""
        blocker = CausalDelivery._blocker

        def blocking(causal: CausalDelivery, row: Row) -> Entry | None:
            if causal.own != swap.station or entry(causal.table.vector("delivered"), swap.effect[0]) >= swap.effect[1]:
                return blocker(causal, row)
            if (row.slot, row.n) == swap.cause:
                self._run.is_faulty = True
                return swap.effect
            stamp = tuple((slot, min(n, swap.cause[1] - 1) if slot == swap.cause[0] else n) for slot, n in row.stamp)
            self._run.is_faulty |= stamp != tuple(row.stamp)
            return blocker(causal, replace(row, stamp=stamp))

        patch.setattr(CausalDelivery, "_blocker", blocking)

    # ---- faults in frames ----

    def _patch_frames(self, patch: pytest.MonkeyPatch) -> None:
        emit, send, persist = Downlink._emit, StationNode._send_host, StationState.persist
        perform = StationNode._perform
        payloads: dict[Entry, bytes] = {}  # within a tick, a payload may be evicted and not yet on the disk

        def persisting(station: StationState, *writes: Any) -> None:
            payloads.update(
                (each.row.id, each.row.item) for each in writes if isinstance(each, PutRow) and each.row.item
            )
            persist(station, *writes)

        def emitting(downlink: Downlink, channels: Sequence[Any], prev: int, last: int, entries: Entries) -> None:
            station = downlink.station
            items = [decode_item(each.item or payloads[each.slot, each.n]) for _, each in entries]
            for channel in channels:
                changed = self._changed(IN_FRAMES, station.channels[channel], last, entries, items)
                if changed is not None:
                    emit(downlink, [channel], prev, last, changed)
                    channels = [other for other in channels if other != channel]
            emit(downlink, channels, prev, last, entries)

        def performing(node: StationNode, effect: Any) -> None:
            if isinstance(effect, Deliver):
                items = [decode_item(each.item or payloads[each.slot, each.n]) for _, each in effect.entries]
                for channel in effect.channels:
                    session = node.core.station.channels.get(channel)
                    changed = session and self._changed(IN_FRAMES, session, effect.last, list(effect.entries), items)
                    if changed is not None:
                        perform(node, replace(effect, channels=[channel], entries=changed, records=[session.entries]))
                        effect = replace(
                            effect,
                            channels=[other for other in effect.channels if other != channel],
                            records=[other for other in effect.records if other is not session.entries],
                        )
            perform(node, effect)

        def sending(node: StationNode, channel: Any, frame: Any) -> None:
            if isinstance(frame, Msg) and (session := node.core.station.channels.get(channel)):
                items = [item for _, item in frame.entries]
                changed = self._changed(AFTER_COUNT, session, frame.last, list(frame.entries), items)
                frame = frame if changed is None else replace(frame, entries=tuple(changed))
            send(node, channel, frame)

        patch.setattr(StationState, "persist", persisting)
        if self._run._seed % 2:
            patch.setattr(StationNode, "_perform", performing)
        else:
            patch.setattr(Downlink, "_emit", emitting)
        patch.setattr(StationNode, "_send_host", sending)

    def _changed(self, kinds: Sequence[str], session: Any, last: int, entries: list, items: list[Item]) -> list | None:
        """Return the entries of a frame with the fault, if one of its opportunities is the chosen one.

        A retained message that comes with a SUB shares its position. No log has it, so it is left alone.
        """
        skips, repeats, swaps = (partial(self._takes, kind, session.host_id, session.epoch) for kind in kinds)
        positions = [*(position for position, _ in entries), last + 1]
        usable = [
            index
            for index, item in enumerate(items)
            if item.kind in OF_APPLICATIONS and positions[index] > 0 and positions[index] != positions[index - 1]
        ]
        for index in usable:
            position, item = entries[index]
            if skips():
                self._skipped = Harm(self._kind, session.host_id, (item.slot, item.n), (session.epoch, position))
                return entries[:index] + entries[index + 1 :]
            if position + 1 < positions[index + 1] and repeats():
                return [*entries[: index + 1], (position + 1, item), *entries[index + 1 :]]
        for one, other in combinations(usable[:8], 2):
            if self._precedes(items[one], items[other]) and swaps():
                swapped = {one: entries[other][1], other: entries[one][1]}
                return [(at, swapped.get(index, item)) for index, (at, item) in enumerate(entries)]
        return None

    def _precedes(self, *items: Any) -> bool:
        bodies = (unpack(item.body, item.count)[0] if item.count > 1 and item.body else item.body for item in items)
        cause, effect = (self._run.checker.by_label.get(body.partition(b" ")[0].decode()) for body in bodies)
        return bool(cause and effect) and effect.past.get(cause.sender, 0) >= cause.index

    # ---- the result ----

    def harm(self, truth: Truth) -> Harm | None:
        """Return the harm to an application, judged by what it has received and acknowledged."""
        if self._skipped is not None:
            return self._skipped if _was_never_received(truth, self._skipped) else None
        acknowledged = [each for each in truth.receipts if each.is_acknowledged]
        if self._kind.startswith("repeat"):
            first = {(each.client, each.entry, each.behind): each for each in reversed(acknowledged)}
            again = (each for each in acknowledged if first[each.client, each.entry, each.behind] is not each)
            return next((Harm(self._kind, each.client, each.entry, each.place) for each in again), None)
        numbers = {host.name: host.number for host in self._run.hosts}
        for host, cause, effect in self._swapped:
            own = [each for each in acknowledged if each.client[0] == numbers[host] and each.label in (cause, effect)]
            if [each.label for each in own] == [effect, cause] and own[0].client == own[1].client:
                return Harm(self._kind, own[1].client, own[1].entry, own[1].place)
        return None


def _was_never_received(truth: Truth, skipped: Harm) -> bool:
    """Return whether no device of the host has got the message, under any of its ids."""
    logged = truth.entries.get(skipped.entry)
    received = {truth.message(each.entry) for each in truth.receipts if each.client[0] == skipped.client[0]}
    return logged is not None and logged.kind in OF_APPLICATIONS and truth.message(skipped.entry) not in received
