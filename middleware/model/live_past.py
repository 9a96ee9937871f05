"""The causal past of live messages: lists of the predecessors that a receiver must wait for.

Each destination has a list (CB in Yoshimoto et al., section 3.2) of message ids in ascending order. A list has a
limited length, so it also has a *horizon*: the newest timestamp that was cut from it. All entries are newer than the
horizon. A receiver waits until each entry is delivered or expired, and until the horizon has expired.

The lists of all destinations are equal unless a message was sent to part of the group, so `Lists` stores one common
list and the exceptions. A broadcast carries only the common list.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

Id = tuple[int, int]
"""(timestamp, sender's slot): a live message's id, which is also its sort key."""


class Past(NamedTuple):
    """The list of one destination."""

    entries: tuple[Id, ...] = ()
    """The ids of the predecessors, ascending."""
    horizon: int = 0
    """The newest timestamp cut from the list; 0 if everything that was cut has expired."""


NOTHING = Past()


@dataclass(frozen=True, slots=True)
class Lists:
    """The lists of all destinations. It is immutable, so stations and messages can share one object."""

    rest: Past = NOTHING
    """The list of every destination that is not in `each`, including those that join later."""
    each: Mapping[int, Past] = field(default_factory=dict)
    """The lists that differ from `rest`, by ascending slot."""

    def of(self, destination: int) -> Past:
        """Return the list of one destination."""
        return self.each.get(destination, self.rest)

    @property
    def size(self) -> int:
        """The total number of entries. The horizons, at most one per list, are not counted."""
        size = len(self.rest.entries)
        for past in self.each.values():
            size += len(past.entries)
        return size

    def without(self, before: int) -> Lists:
        """Return the lists without timestamps below `before`; this same object if there are none."""
        rest = _without(self.rest, before)
        if not self.each:
            return self if rest is self.rest else Lists(rest)
        each = {slot: _without(past, before) for slot, past in self.each.items()}
        is_same = rest is self.rest and all(past is self.each[slot] for slot, past in each.items())
        return self if is_same else lists_of(rest, each)


def lists_of(rest: Past, each: Mapping[int, Past]) -> Lists:
    """Return `Lists` in canonical form: sorted by slot, and without lists that equal `rest`."""
    if not each:
        return Lists(rest)
    return Lists(rest, {destination: past for destination, past in sorted(each.items()) if past != rest})


def _without(past: Past, before: int) -> Past:
    entries, horizon = past
    if horizon >= before or not (horizon or (entries and entries[0][0] < before)):
        return past  # entries are newer than the horizon
    return Past(tuple(entry for entry in entries if entry[0] >= before))


class HorizonRule:
    """The list rule that stations use: one entry per sender, and a horizon for whatever is cut.

    Args:
        entries_max: the longest list (MAX_CB); None for no limit.
    """

    def __init__(self, entries_max: int | None) -> None:
        self._entries_max = entries_max

    def sent(self, past: Past, message: Id) -> Past:
        """Return a destination's list after `message` is sent there: the message implies all its predecessors."""
        return Past((), message[0]) if self._entries_max == 0 else Past((message,))

    def joined(self, mine: Past, carried: Past) -> Past:
        """Return the union of two lists for the same destination."""
        return self._cut(_newest(mine, carried), max(mine.horizon, carried.horizon))

    def delivered(self, mine: Past, carried: Past, message: Id, addressed: bool) -> Past:
        """Return the list for another destination after `message` is delivered here.

        Args:
            mine: this station's list for that destination.
            carried: the message's list for that destination.
            message: the message's id.
            addressed: whether the message also goes to that destination. It then replaces everything that it waits for
                there: its entries, older messages of the same senders, and anything up to its horizon.
        """
        if not addressed:
            return self.joined(mine, carried)
        if mine == carried:  # the message replaces the whole list
            return self.sent(mine, message)
        theirs = _newest(carried)
        floor = carried.horizon
        newest = {sender: stamp for stamp, sender in mine.entries if stamp > max(theirs.get(sender, 0), floor)}
        newest[message[1]] = max(message[0], newest.get(message[1], 0))  # `message` may be older, and concurrent
        return self._cut(newest, mine.horizon if mine.horizon > floor else 0)

    def awaited(self, past: Past) -> Past:
        """Return what a message with this list must wait for: every entry, and the expiry of the horizon."""
        return past

    def _cut(self, newest: Mapping[int, int], horizon: int) -> Past:
        entries = sorted((stamp, sender) for sender, stamp in newest.items() if stamp > horizon)
        excess = 0 if self._entries_max is None else len(entries) - self._entries_max
        if excess > 0:
            horizon = entries[excess - 1][0]
            entries = [entry for entry in entries[excess:] if entry[0] > horizon]
        return Past(tuple(entries), horizon)


class PaperRule:
    """The published list rule (Yoshimoto et al., section 3.2), which the simulator compares with `HorizonRule`.

    Every message stays listed until it expires, and a full list is assumed to have been cut. Cut entries are older than
    all remaining ones, so the list stays full for as long as a cut entry matters. That holds only if entries leave by
    age alone, so this rule never replaces an entry or removes a delivered one.
    """

    def __init__(self, entries_max: int | None) -> None:
        self._entries_max = entries_max

    def sent(self, past: Past, message: Id) -> Past:
        """Return a destination's list after `message` is sent there."""
        return self._cut({*past.entries, message})

    def joined(self, mine: Past, carried: Past) -> Past:
        """Return the union of two lists for the same destination."""
        return self._cut({*mine.entries, *carried.entries})

    def delivered(self, mine: Past, carried: Past, message: Id, addressed: bool) -> Past:
        """Return the list for another destination after `message` is delivered here; see `HorizonRule.delivered`."""
        return self._cut({*mine.entries, *carried.entries, *([message] if addressed else [])})

    def awaited(self, past: Past) -> Past:
        """Return what a message must wait for: every entry or, if the list is full, the newest one's expiry."""
        is_full = self._entries_max is not None and len(past.entries) >= self._entries_max
        return Past((), past.entries[-1][0]) if is_full else past

    def _cut(self, entries: Collection[Id]) -> Past:
        ordered = sorted(entries)
        return Past(tuple(ordered if self._entries_max is None else ordered[-self._entries_max :]))


def _newest(*pasts: Past) -> dict[int, int]:
    """Return the newest timestamp of each sender."""
    newest: dict[int, int] = {}
    for past in pasts:
        for stamp, sender in past.entries:
            if stamp > newest.get(sender, 0):
                newest[sender] = stamp
    return newest
