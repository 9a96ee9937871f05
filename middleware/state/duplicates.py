"""Duplicates: messages that entered the log twice, because their sender resent them after a failover.

Stations may disagree on which entry is the first. The id of a duplicate is therefore an *alias* of the first entry: a
vector that covers either covers the message.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

from roamcast.middleware.model.backlog import NOBODY, BacklogMessage, Duplicate
from roamcast.middleware.model.host_state import HostState
from roamcast.middleware.model.rows import STATION_KINDS, Kind, MessageId, Row, Vector, entry

Key = tuple[int, int, int]
"""(host number, incarnation, sequence number): the identity of a message, whichever station accepted it. Only a
restored sender can give one key to two messages."""


class Duplicates:
    """The duplicates whose first entry may still be in this station's log or backlog."""

    def __init__(self, stored: Iterable[Duplicate], states: Mapping[int, HostState]) -> None:
        self._states = states
        self._by_id: dict[MessageId, Duplicate] = {}
        self._aliases: dict[Key, list[MessageId]] = {}
        for duplicate in sorted(stored, key=lambda duplicate: duplicate.position):
            self.add(duplicate)

    def __len__(self) -> int:
        return len(self._by_id)

    def __iter__(self) -> Iterator[Duplicate]:
        return iter(self._by_id.values())

    def __contains__(self, message: object) -> bool:
        return message in self._by_id

    def add(self, duplicate: Duplicate) -> None:
        """Remember a duplicate."""
        message = (duplicate.slot, duplicate.n)
        self._by_id[message] = duplicate
        self._aliases.setdefault((duplicate.host, duplicate.incarnation, duplicate.number), []).append(message)

    def remove(self, message: MessageId) -> None:
        """Forget the duplicate with the id `message`."""
        duplicate = self._by_id.pop(message)
        key = (duplicate.host, duplicate.incarnation, duplicate.number)
        self._aliases[key].remove(message)
        if not self._aliases[key]:
            del self._aliases[key]

    def key_of(self, message: MessageId) -> Key | None:
        """Return the message that the entry with this id duplicates; None if it is not a known duplicate."""
        duplicate = self._by_id.get(message)
        return None if duplicate is None else (duplicate.host, duplicate.incarnation, duplicate.number)

    def is_hidden(self, row: Row) -> bool:
        """Return whether `row` is a duplicate without an audience. A refusal always reaches the sender."""
        return row.id in self._by_id and row.kind is not Kind.REFUSED

    def _aliases_of(self, key: Key) -> Sequence[MessageId]:
        """Return the duplicates of the message `key`; none if two messages may have that key (`custody.reuse`)."""
        # A duplicate does not show which of them it repeats. If it stood for both, a host that has got one message
        # under the duplicate's id would miss the other. Without the alias, the host may get the first one twice.
        aliases = self._aliases.get(key, ())
        state = self._states.get(key[0]) if aliases else None
        return () if state is not None and state.reused and key[2] in state.reused_by(key[1]) else aliases

    def has_alias(self, row: Row) -> bool:
        """Return whether a duplicate of the message `row` has been delivered."""
        return (row.host, row.incarnation, row.number) in self._aliases

    def was_refused(self, row: Row | BacklogMessage) -> bool:
        """Return whether another station has refused the message `row`, which is not itself a refusal."""
        aliases = self._aliases_of((row.host, row.incarnation, row.number))
        is_accepted = row.kind is not Kind.REFUSED and row.kind not in STATION_KINDS
        return is_accepted and any(self._by_id[alias].audience == NOBODY for alias in aliases)

    def follows_refusal(self, message: MessageId) -> bool:
        """Return whether the retained message with this id is a duplicate whose first entry is a refusal."""
        return message in self._by_id and self._by_id[message].audience == NOBODY

    def covers_alias(self, vector: Vector, key: Key) -> bool:
        """Return whether `vector` covers a duplicate of the message `key`."""
        return key in self._aliases and any(n <= entry(vector, slot) for slot, n in self._aliases_of(key))

    def covers(self, vector: Vector, row: Row | BacklogMessage) -> bool:
        """Return whether `vector` covers the message `row`, under its own id or an alias."""
        if (slot := row.slot) < len(vector) and row.n <= vector[slot]:  # `entry` would add a call to every delivery
            return True
        if not self._aliases or row.kind is Kind.REFUSED or row.kind in STATION_KINDS:
            return False
        # Suppose that a sender's message entered the log at both A and B, and that each station delivered its own entry
        # first. A host receives the message at A, and moves to B. Its vector covers only A's entry, which is a
        # duplicate at B. Without the alias, B would send its own entry, and the host would get the message twice.
        return self.covers_alias(vector, (row.host, row.incarnation, row.number))
