"""The replicated state of all hosts at one station, with its indexes. `state.host_rules` computes the changes."""

from __future__ import annotations

from collections.abc import Set
from dataclasses import replace

from roamcast.middleware.model.host_state import HostState, LastNumber, Stage
from roamcast.middleware.model.message_table import MessageTable
from roamcast.middleware.model.rows import STATION_KINDS, HostId, enrolling_slot
from roamcast.middleware.model.writes import DurableState, PutHostState, Write

NUMBERS_KEPT = 17
"""The incarnations of a name whose highest sequence numbers are stored."""


def _topics(state: HostState) -> set[int]:
    """Return the topics on which the host may need messages beyond its floor."""
    # A SUB counts before the host has acknowledged it. Suppose that a host subscribes and goes offline at once. Its
    # floor does not cover the SUB, so if only `subs` counted, the stations would delete the messages that follow it.
    return {*state.subs, *(change.topic for change in state.changes if change.subscribes)}


def _has_one_more_change(state: HostState, old: HostState) -> bool:
    """Return whether the subscriptions of `state` differ from those of `old` only by a new last change."""
    return state.subs is old.subs and len(state.changes) == len(old.changes) + 1 and state.changes[:-1] == old.changes


class Registry:
    """The `HostState` and the sequence numbers of every host. Methods that change a state return its write."""

    def __init__(self, own: int, image: DurableState, table: MessageTable) -> None:
        self._table = table
        self.states = {host: image.host_states[host] for host in sorted(image.host_states)}
        """The state of each host whose enrolment has been delivered, by host number."""
        self.subscribers: dict[int, set[int]] = {}
        """By topic, the hosts that are subscribed at their floor or have a SUB beyond it."""
        self.provisional: set[int] = set()
        """The hosts whose subscriptions are unknown."""
        self.changed_at = dict.fromkeys(self.states, table.last_position)
        """The log position of each host's last change, or the end of the log at the start. Snapshots follow it."""
        self.changed: dict[int, None] = dict.fromkeys(self.states)
        """The hosts whose state or membership has changed since a collection last took them."""
        self.delivered: dict[tuple[int, int], int] = {}
        """The highest sequence number delivered, by incarnation. An entry at or below it is a duplicate.

        A key equals a `HostId`, but is a plain tuple, which costs less to build for every message.
        """
        self.accepted_by: dict[tuple[int, int], int] = {}
        """For each key of `delivered`, the slot of the station that has accepted that message; 0 if it is unknown."""
        self.entered: dict[tuple[int, int], int] = {}
        """The highest sequence number among this station's own entries that are not delivered yet."""
        provisional = Stage.PROVISIONAL
        for state in self.states.values():  # a joining station pauses for this loop, and most hosts are in no index
            if state.numbers or state.subs or state.changes or state.stage is provisional:
                self._index(state, None)
        for origin in table.origins:
            for row in origin.rows:
                if row.kind in STATION_KINDS:
                    continue
                if row.position is not None:
                    self.raise_delivered((row.host, row.incarnation), row.number, row.slot)
                elif row.slot == own:
                    self.entered[row.host, row.incarnation] = row.number

    def raise_delivered(self, sender: tuple[int, int], number: int, slot: int) -> None:
        """Note that the station `slot` has accepted the message `number`, unless a later one has been delivered."""
        if number > self.delivered.get(sender, 0):
            self.delivered[sender], self.accepted_by[sender] = number, slot

    def state(self, host: int) -> HostState:
        """Return the state of a host. Nothing has been kept for a host whose enrolment is unknown: it has expired."""
        return self.states.get(host) or HostState(host, life=1, home=enrolling_slot(host))

    def accepted(self, host_id: HostId) -> int:
        """Return the host's highest sequence number that has been delivered or entered at this station."""
        return max(self.delivered.get(host_id, 0), self.entered.get(host_id, 0))

    def put(self, state: HostState) -> Write:
        """Replace a host's state."""
        host = state.number
        old = self.states.get(host)
        self.states[host] = state
        self.changed[host] = None
        self.changed_at[host] = self._table.last_position
        self._index(state, old)
        return PutHostState(state)

    def _index(self, state: HostState, old: HostState | None) -> None:
        """Update the indexes for a state that replaces `old`."""
        host = state.number
        if state.stage is Stage.PROVISIONAL:
            self.provisional.add(host)
        else:
            self.provisional.discard(host)
        if old is None or old.numbers is not state.numbers:
            for incarnation, number, slot in state.numbers:
                self.raise_delivered((host, incarnation), number, slot)
        if old is not None and _has_one_more_change(state, old):
            if (change := state.changes[-1]).subscribes:
                self.subscribers.setdefault(change.topic, set()).add(host)
        elif old is None or old.subs is not state.subs or old.changes is not state.changes:
            before = set() if old is None else _topics(old)
            after = _topics(state)
            for topic in after - before:
                self.subscribers.setdefault(topic, set()).add(host)
            for topic in before - after:
                self.subscribers[topic].remove(host)
                if not self.subscribers[topic]:
                    del self.subscribers[topic]

    def forget(self, hosts: Set[int]) -> None:
        """Remove hosts from memory."""
        for host in sorted(hosts):
            self.put(HostState(host))  # this takes it out of the indexes
            del self.states[host], self.changed_at[host]
        for host, incarnation in list(self.delivered):
            if host in hosts:
                del self.delivered[host, incarnation], self.accepted_by[host, incarnation]

    def with_number(self, state: HostState, incarnation: int, number: int = 0) -> HostState:
        """Return `state` with the incarnation's highest delivered sequence number, raised to at least `number`."""
        sender, last = (state.number, incarnation), LastNumber(incarnation, number)
        if sender in self.delivered and self.delivered[sender] >= number:
            last = LastNumber(incarnation, self.delivered[sender], self.accepted_by[sender])
        if not last.number or last in state.numbers:
            return state
        others = [one for one in state.numbers if one.incarnation != incarnation]
        return replace(state, numbers=(*others, last)[-NUMBERS_KEPT:])
