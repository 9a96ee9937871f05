"""Telling a duplicate from a *twin*: another message to which a restored sender has given the same sequence number.

A station normally answers an old copy of a host's state with RESET. It cannot if the host has sent its later messages
at a station that is down or cut off, because such a HELLO looks like any other in a failover. The host then gives
their numbers to new messages. The number alone therefore does not make an entry a duplicate.

Before an entry with a known number gets its position, the station finds the earlier entries with that key and compares
their content. They are concurrent with it, and so neither settled nor deleted. A permanent index would cost every
message, so the station searches the concurrent entries, and the entry's stream waits while that takes several ticks.
The search leaves an index of what it has read, for the stream's further entries.

Two entries of one copy of a state have the same numbers or none in common, because an agent never cuts a pack again.
Entries that overlap otherwise are therefore twins, whatever they contain.

A twin is delivered like any message. Its sender must continue as a new incarnation, and a host that gets both messages
is notified of a gap, because its application may drop the second one as a repeat.

If the new message has not reached any station, there is nothing to compare. `Hello.sent_to` then shows that the
forgotten entry is not the sender's; see `SentBefore`.
"""

from __future__ import annotations

from array import array
from bisect import bisect_right
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple
from zlib import crc32

from roamcast.middleware.custody.sessions import Sessions
from roamcast.middleware.model.backlog import EVERYBODY, audience_of
from roamcast.middleware.model.host_frames import NoSession
from roamcast.middleware.model.host_state import Reused
from roamcast.middleware.model.rows import (
    MESSAGE_KINDS,
    STATION_KINDS,
    SUBSCRIPTION_KINDS,
    Item,
    Kind,
    Row,
    numbers_of,
    wildcard_of,
)
from roamcast.middleware.model.writes import Write
from roamcast.middleware.state.registry import NUMBERS_KEPT
from roamcast.middleware.state.station import StationState

PAGE = 200
TICK_BUDGET = 20_000
"""The number of entries in memory after which a tick stops searching."""
BACKLOG_COST = 20
"""The cost of an entry in the backlog, in those entries."""
CLASHES_FROM = 1 << 48
"""The lowest `HostState.clash`. The other causes in `HostState.lossy` are smaller."""


def checksum(destination: str, body: bytes) -> int:
    """Return what a refusal keeps of a message to a host or topic ("" for a broadcast). It is never 0."""
    return crc32(body, crc32(destination.encode() + b"\0")) + 1


class _Content(NamedTuple):
    """All that is the same in two accepted entries of one message. None stands for a part that this station lacks."""

    kind: Kind
    """`TOPIC` for any message on a topic, and `SUB` for any change of a subscription."""
    destination: str | None
    body: bytes | None
    tag: int


@dataclass(slots=True)
class _Index:
    """The hosts' messages among the entries of one stream after number `start`, up to `end`."""

    start: int
    end: int
    senders: dict[tuple[int, int], tuple[array[int], array[int], array[int]]] = field(default_factory=dict)
    """By incarnation, the first and last sequence number of each entry, and its `n`. In one stream, all ascend."""

    def add(self, row: Row) -> None:
        """Add the stream's next message."""
        if (sender := (row.host, row.incarnation)) not in self.senders:
            self.senders[sender] = array("Q"), array("Q"), array("Q")
        firsts, lasts, entries = self.senders[sender]
        firsts.append(max(0, numbers_of(row.number, row.count).start))
        lasts.append(row.number)
        entries.append(row.n)

    def find(self, row: Row) -> tuple[Sequence[int], bool]:
        """Return the `n` of the entries that share a key with `row`, and whether none can lie beyond `end`."""
        if (sender := (row.host, row.incarnation)) not in self.senders:
            return (), False
        firsts, lasts, entries = self.senders[sender]
        found = entries[bisect_right(lasts, row.number - row.count) : bisect_right(firsts, row.number)]
        return found, lasts[-1] >= row.number


class ReusedNumbers:
    """The search and the comparison at one station."""

    def __init__(self, station: StationState, sessions: Sessions, decode_item: Callable[[bytes], Item]) -> None:
        self.station = station
        self._sessions = sessions
        self._decode_item = decode_item
        self.indexes: dict[tuple[int, int], _Index] = {}
        """By the stream that has waited and the stream that was searched for it, what the search has read."""
        self._budget = TICK_BUDGET
        self._notified: set[tuple[int, int, int]] = set()
        """The clashes and pairs of audiences for which this tick has prepared the gaps."""

    def renew(self) -> None:
        """Renew the budget for another tick, and drop the indexes that no further entry can need."""
        self._budget = TICK_BUDGET
        self._notified.clear()
        self.indexes = {pair: index for pair, index in self.indexes.items() if index.end > self._excluded(*pair)}

    def twins_of(self, row: Row) -> list[Row] | None:
        """Compare the next entry of a stream, whose number is known, with the entries that have its key.

        Returns:
            Those entries if it differs from all; an empty list if it is a duplicate; None if a later tick must go on.
            If the number only counts as delivered because it was lost with a station, the list has `row` itself.
        """
        station, origins = self.station, self.station.table.origins
        twins = []
        streams = [
            slot for slot, origin in enumerate(origins) if slot != row.slot and origin.delivered > origin.settled
        ]
        while streams:  # in turns, so that a long stream does not delay a match at the start of another
            unfinished = []
            for slot in streams:
                index = self._index(row.slot, slot)
                found, is_complete = index.find(row)
                if not is_complete and index.end < origins[slot].delivered:
                    unfinished.append(slot)
                    continue
                for n in found:
                    if (slot, n) not in station.duplicates and (earlier := station.table.find(slot, n)) is not None:
                        if not self._differ(earlier, row):
                            return []
                        twins.append(earlier)
            if unfinished and self._budget <= 0:
                return None
            for slot in unfinished:
                self._extend(self.indexes[row.slot, slot], slot)
            streams = unfinished
        incarnation, first_lost, last_lost = station.registry.state(row.host).lost
        is_lost = incarnation == row.incarnation and first_lost <= row.number < last_lost + row.count
        has_new_numbers = row.number > station.registry.delivered.get((row.host, row.incarnation), 0)
        return [row] if (is_lost or has_new_numbers) and not twins else twins

    def _excluded(self, origin: int, slot: int) -> int:
        """Return the number up to which the stream `slot` has no entry with the key of a further entry of `origin`."""
        # A station that has delivered an entry does not accept its number again. Suppose that station A has been down
        # for a week, so that nothing has settled, and that a host fails over from B to C. Without the timestamp, both
        # would read the whole week before they deliver any further message of each other.
        return max(self.station.table.origins[slot].settled, self.station.causal.past[origin].get(slot, 0))

    def _index(self, origin: int, slot: int) -> _Index:
        start, index = self._excluded(origin, slot), self.indexes.get((origin, slot))
        if index is None or not index.start <= start <= index.end:
            index = self.indexes[origin, slot] = _Index(start, start)
        return index

    def _extend(self, index: _Index, slot: int) -> None:
        """Read the next page of the stream `slot` into its index."""
        table = self.station.table
        origin, first = table.origins[slot], index.end + 1
        if first <= origin.floor:
            page = self.station.queues.backlog.of_stream(slot, first, PAGE)
            rows = [stored.row for stored in page if stored.row.n <= origin.floor]
            index.end = rows[-1].n if len(rows) == PAGE else origin.floor
            self._budget -= BACKLOG_COST * len(page)
        else:
            index.end = min(index.end + PAGE, origin.delivered)
            rows = table.rows(slot, first, index.end)
            self._budget -= len(rows)
        for row in rows:
            if row.kind not in STATION_KINDS:
                index.add(row)

    def _differ(self, one: Row, other: Row) -> bool:
        """Return whether two entries with one key are known to be different messages."""
        if (one.number, one.count) != (other.number, other.count):
            return True
        if one.kind is not Kind.REFUSED and other.kind is not Kind.REFUSED:
            parts = zip(self._content(one), self._content(other), strict=True)
            return any(a != b and a is not None and b is not None for a, b in parts)
        # Suppose that the new message is refused, and that a station delivers the refusal first. Without the checksum,
        # the forgotten message would pass for the refused one, and this station's hosts would never get it.
        checksums = self._checksum(one), self._checksum(other)
        return all(checksums) and checksums[0] != checksums[1]

    def _checksum(self, row: Row) -> int:
        """Return the `checksum` of the entry's message; 0 if it is unknown."""
        if row.kind is Kind.REFUSED:
            return row.timestamp
        _, destination, body, _ = self._content(row)
        return 0 if destination is None or body is None else checksum(destination, body)

    def _content(self, row: Row) -> _Content:
        # Names are compared, because two stations may have different numbers for one host or topic.
        payload = self.station.table.with_payload(row).item
        item = None if payload is None else self._decode_item(payload)
        topic, body = (None, None) if item is None else (item.topic, item.body)
        if row.kind is Kind.MAIL:
            return _Content(Kind.MAIL, self.station.names.get(row.addressee), body, row.timestamp)
        if row.kind in SUBSCRIPTION_KINDS:
            return _Content(Kind.SUB, topic, b"", 0)
        return _Content(Kind.BROADCAST if row.kind is Kind.BROADCAST else Kind.TOPIC, topic, body, 0)

    # ---- the consequences of a twin ----

    def twin_placed(self, row: Row, twins: list[Row]) -> list[Write]:
        """Make the sender and the hosts that get two of the messages attach again. Return the writes for that."""
        station, registry = self.station, self.station.registry
        station.notice("warning", "host-reused-number", host=station.name_of(row.host), number=row.number)
        writes: list[Write] = []
        if (state := registry.states.get(row.host)) is not None:
            known = state.reused_by(row.incarnation)
            spans = [span for span in (known, *(numbers_of(one.number, one.count) for one in (row, *twins))) if span]
            reused = Reused(row.incarnation, min(span[0] for span in spans), max(span[-1] for span in spans))
            others = [one for one in state.reused if one.incarnation != row.incarnation]
            writes.append(registry.put(replace(state, reused=(*others, reused)[-NUMBERS_KEPT:])))
        # Suppose that the forgotten messages go up to number 9, and that the sender has just queued its new message 3.
        # If its session went on, the next UACK would confirm that message, which no station has.
        for session in list(self._sessions.downlink.sessions_of(row.host)):
            if session.host_id.incarnation == row.incarnation:
                self._sessions.end(session.record, NoSession(), "the host has used a sequence number twice")
        for twin in twins:
            if row.kind in MESSAGE_KINDS and twin.kind in MESSAGE_KINDS:
                writes += self._prepare_gaps(row, twin)
        return writes

    def _prepare_gaps(self, row: Row, twin: Row) -> list[Write]:
        """Give each host in the audiences of both messages a gap, once for each incarnation of a sender."""
        registry = self.station.registry
        clash, audiences = CLASHES_FROM | row.incarnation % CLASHES_FROM, (audience_of(row), audience_of(twin))
        if (clash, *audiences) in self._notified:
            return []
        self._notified.add((clash, *audiences))
        fewer, more = sorted(map(self._hosts, audiences), key=len)
        writes = []
        for host in sorted(host for host in fewer if host in more and host != row.host):
            if (state := registry.states.get(host)) is not None and state.clash != clash and clash not in state.lossy:
                writes.append(registry.put(replace(state, clash=clash)))
                self._sessions.announce_losses_of(host, "two messages for the host have one key")
        return writes

    def _hosts(self, audience: int) -> Collection[int]:
        registry = self.station.registry
        if audience <= EVERYBODY:
            return registry.states if audience == EVERYBODY else (-audience,)
        return {*registry.subscribers.get(audience, ()), *registry.subscribers.get(wildcard_of(audience), ())}
