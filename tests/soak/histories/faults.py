"""Faults that a real station core commits once."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import combinations
from typing import Any

import pytest

from roamcast.middleware.causal_broadcast import CausalDelivery
from roamcast.middleware.custody.arrival import Arrival
from roamcast.middleware.model.delivery_log import ORDER
from roamcast.middleware.model.host_frames import Msg
from roamcast.middleware.model.rows import TOPIC_KINDS, Kind, entry, raised
from roamcast.middleware.simulator.engine.result import Violation
from roamcast.middleware.simulator.nodes.station import StationNode
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.stream import pending_entries
from roamcast.middleware.state.stream_state import StreamState
from tests.soak.histories.simulation import Client, Days, Entry

IN_LOGS = ("skip", "repeat", "swap")
"""A session begins after a pending message or before an acknowledged one, or an entry is ordered before its cause."""
IN_FRAMES = ("skip in a frame", "repeat in a frame", "swap in a frame")
"""The station logs what is right and sends something else. Only a journal shows that."""

OF_APPLICATIONS = {Kind.BROADCAST, Kind.MAIL, *TOPIC_KINDS}


@dataclass(frozen=True)
class Harm:
    """The effect of a fault on an application."""

    client: Client
    entry: Entry
    """The message that was skipped, repeated, or overtaken by one of its effects."""
    place: tuple[int, int]
    """The (epoch, position) from which an acknowledgement proves the harm."""


class Fault:
    """Counts the opportunities for each kind of fault in a run, and takes the one with the given number, if any.

    A run is the same with and without a fault until then, so a run without one shows which numbers exist.
    """

    def __init__(self, run: Days, patch: pytest.MonkeyPatch, kind: str = "", number: int = 0) -> None:
        self.kind = kind
        self.opportunities: dict[str, int] = defaultdict(int)
        self._number = number
        self._run = run
        self._skipped: Harm | None = None
        self._swapped: list[tuple[str, str, str]] = []
        """(host, cause, effect), with the labels of messages that the simulator's checker has found out of order."""
        self._patch_stations(patch)
        if kind:
            self._patch_checker(patch)

    def _patch_stations(self, patch: pytest.MonkeyPatch) -> None:
        open_session, blocker, send = Arrival._open, CausalDelivery._blocker, StationNode._send_host

        def opening(arrival: Arrival, attempt: Any, start: Any, *more: Any, **options: Any) -> None:
            if not (start.skips or start.gap):
                self._skip(arrival.station, attempt, start)
                self._repeat(arrival.station, attempt, start)
            open_session(arrival, attempt, start, *more, **options)

        def blocking(causal: CausalDelivery, row: Any) -> Entry | None:
            found = blocker(causal, row)
            return None if found and self._lacks_cause(causal, row) and self._takes("swap") else found

        def sending(node: StationNode, channel: Any, frame: Any) -> None:
            if isinstance(frame, Msg) and (session := node.core.station.channels.get(channel)):
                frame = replace(frame, entries=next(self._changed(session, frame), frame.entries))
            send(node, channel, frame)

        patch.setattr(Arrival, "_open", opening)
        patch.setattr(CausalDelivery, "_blocker", blocking)
        patch.setattr(StationNode, "_send_host", sending)

    def _patch_checker(self, patch: pytest.MonkeyPatch) -> None:
        """Let the run go on after the fault."""
        run, check = self._run, self._run.trace.listener

        def listen(event: Any) -> None:
            try:
                check(event)
            except (Violation, LookupError):
                if not run.is_faulty:
                    raise

        def out_of_order(identity: Any, first: Any, second: Any) -> None:
            self._swapped.append((identity.host, first.label, second.label))

        patch.setattr(run.checker, "_out_of_order", out_of_order)
        run.trace.listener = listen

    def _takes(self, kind: str) -> bool:
        """Count an opportunity, and return whether it is the chosen one."""
        self.opportunities[kind] += 1
        is_chosen = (kind, self.opportunities[kind]) == (self.kind, self._number)
        self._run.is_faulty |= is_chosen
        return is_chosen

    # ---- faults that the logs show ----

    def _skip(self, station: Any, attempt: Any, start: Any) -> None:
        record = Record(attempt.host_id, attempt.hello.epoch, StreamState(start.base))
        position, first = next(pending_entries(station, record, 0, with_presence=False), (0, None))
        if first is not None and self._takes("skip"):
            start.base = raised(start.base, (0,) * first.slot + (first.n,))
            self._skipped = Harm(attempt.host_id, (first.slot, first.n), (attempt.hello.epoch, position))

    def _repeat(self, station: Any, attempt: Any, start: Any) -> None:
        receipts = reversed(self._run.applications.receipts)
        last = next((each.entry for each in receipts if each.client == attempt.host_id and each.is_acknowledged), None)
        if last is None or not (station.table.find(*last) or station.queues.entries) or not self._takes("repeat"):
            return

        def lowered(vector: Any) -> Any:
            return tuple(min(n, last[1] - 1) if slot == last[0] else n for slot, n in enumerate(vector))

        state = station.registry.state(attempt.host_id[0])
        start.base = lowered(start.base)
        station.registry.put(replace(state, floor=lowered(state.floor), own_floor=lowered(state.own_floor)))

    def _lacks_cause(self, causal: CausalDelivery, row: Any) -> bool:
        """Return whether the station has yet to order a message that the entry's sender had received."""
        delivered = causal.table.vector("delivered")
        return row.kind in OF_APPLICATIONS and any(
            each.client == (row.host, row.incarnation)
            and each.place <= row.sender_cursor
            and each.entry[1] > entry(delivered, each.entry[0])
            for each in self._run.applications.receipts
        )

    # ---- faults in frames ----

    def _changed(self, session: Any, frame: Msg) -> Iterator[tuple[Any, ...]]:
        """Yield the entries of the frame with the fault, if one of its opportunities is the chosen one."""
        entries = frame.entries
        usable = [index for index, (at, item) in enumerate(entries) if at > 0 and item.kind in OF_APPLICATIONS]
        for index in usable:
            position, item = entries[index]
            if self._takes("skip in a frame"):
                self._skipped = Harm(session.host_id, (item.slot, item.n), (session.epoch, position))
                yield entries[:index] + entries[index + 1 :]
            has_room = position + 1 < min([frame.last + 1, *(at for at, _ in entries[index + 1 :])])
            if has_room and self._takes("repeat in a frame"):
                yield (*entries[: index + 1], (position + 1, item), *entries[index + 1 :])
        for one, other in combinations(usable[:8], 2):
            if self._precedes(entries[one][1], entries[other][1]) and self._takes("swap in a frame"):
                swapped = {one: entries[other][1], other: entries[one][1]}
                yield tuple((at, swapped.get(index, item)) for index, (at, item) in enumerate(entries))

    def _precedes(self, *items: Any) -> bool:
        cause, effect = (self._run.checker.by_label.get(item.body.partition(b" ")[0].decode()) for item in items)
        return bool(cause and effect) and effect.past.get(cause.sender, 0) >= cause.index

    # ---- the result ----

    def harm(self) -> Harm | None:
        """Return the harm to an application, judged by what it has received and acknowledged."""
        if self._skipped is not None:
            return self._skipped if self._was_never_received(self._skipped) else None
        acknowledged = [each for each in self._run.applications.receipts if each.is_acknowledged]
        if self.kind.startswith("repeat"):
            first = {(each.client, each.entry): each for each in reversed(acknowledged)}
            again = (each for each in acknowledged if first[each.client, each.entry] is not each)
            return next((Harm(each.client, each.entry, each.place) for each in again), None)
        numbers = {host.name: host.number for host in self._run.hosts}
        for host, cause, effect in self._swapped:
            own = [each for each in acknowledged if each.client[0] == numbers[host] and each.label in (cause, effect)]
            if [each.label for each in own] == [effect, cause] and own[0].client == own[1].client:
                return Harm(own[1].client, own[1].entry, own[1].place)
        return None

    def _was_never_received(self, skipped: Harm) -> bool:
        """Return whether no device of the host has got the message, under any of its ids."""
        logged = (event.values for node in self._run.stations.values() for _, event in node.log if event.event == ORDER)
        messages = {values[1:3]: values[4:7] for values in logged if values[3] in OF_APPLICATIONS}
        own = (each for each in self._run.applications.receipts if each.client[0] == skipped.client[0])
        return skipped.entry in messages and messages[skipped.entry] not in {messages.get(each.entry) for each in own}
