"""When two states of a station count as one.

A node's counters record how it has reached a state, so hardly any two paths would meet. But it only compares their
values. So frames carry relative numbers, and a state's fingerprint keeps what decides those comparisons:

- A packet's number is only compared with that of the packet in flight. A flight ends with its only acknowledgement or
  with a failure, so the session's count of failures identifies it.
- A sequence number only shows whether there is a gap. A frame has 1 if it follows the previous one, and otherwise 2.
- `since` is read from the first packet of an answer that the asker processes. If that is not the packet `since` itself,
  it follows a gap, and the round fails whatever the distance is. A frame has the distance 0 or 1.
- An ask is only compared for equality, and an earlier one never returns. A frame says whether its ask is new, how many
  new asks have arrived since the previous packet, and whether it answers the last of them.
- The counts of failures, drops and requests are only compared with their own earlier values.
- A ticket is only compared with those at which rounds began, and a new one exceeds all others.

The fingerprint includes every attribute that `OMITTED` does not list, also any that the core gains later.
`test_search.py` compares the result with stations that use their real numbers.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable
from dataclasses import dataclass, replace
from enum import Enum
from functools import cache
from typing import Any

from roamcast.middleware.model.config_records import LanAck, LanFrame, LanPacket
from tests.simulation.exhaustive.station import Signal, Station

SHARED = {"_replica", "_sessions", "_session", "_freshness", "_catch_up", "_settings", "settings"}
"""References to the constant settings, and to objects that the fingerprint reaches on another path."""
OMITTED = {
    # These follow from the image, except for `changes`, of which only the difference within one call is read.
    "Replica": {"entries", "digest", "members", "changes"},
    "Sessions": {"_number", "sessions"},
    "PacketInFlight": {"number"},
    # `Renumbered._relations` stands in for the rest. Only a recovering node reads `equal`, and all are fresh.
    "CatchUp": {"_tickets", "_fetch", "_offer"},
    "PeerSession": {"requests", "lost_requests", "drops", "failures", "equal"},
    "PeerProgress": {"linked", "fetch", "last_report", "failures"},
    "MarkSender": {"answering", "since", "_packets"},
    "Rounds": {"_tickets", "received", "delivered", "last", "_gapless_from"},
    "_Round": {"began", "ask", "since", "requests", "losses"},
    "Inquiry": {"questions", "rivals", "unheard", "ahead", "left_out"},
    "Transfer": {"extended", "inherited"},
    "_Link": {"failures", "sent", "received", "own_ask", "peer_ask"},
}
REPEATED, NEW = 1, 2


@dataclass(slots=True)
class _Link:
    failures: int = 0
    """The session's failures before the current connection."""
    sent: int = -1
    received: int = 0
    """With `sent`, the last sequence number in each direction."""
    own_ask: int = -1
    peer_ask: int = 1
    """With `own_ask`, the last ask in each direction, as this node knows it."""
    travelling: int = 0
    """The number of own asks whose arrival the peer has not reported."""
    arrived: int = 0
    """The number of the peer's asks that have arrived since the last packet to it."""


class Renumbered(Station):
    """A station whose frames carry relative numbers."""

    def start(self) -> None:
        super().start()
        self.links = {peer: _Link() for peer in self.node.peers()}

    def encode(self, peer: str, packet: LanPacket) -> LanPacket:
        link, report = self.links[peer], packet.progress
        relative = replace(
            report,
            sequence=min(report.sequence - link.sent, 2),
            since=min(report.sequence - report.since, 1),
            ask=report.ask and (REPEATED if report.ask == link.own_ask else NEW),
            answering=(link.arrived, report.answering == link.peer_ask),
            queued=min(report.queued, 1),  # only the status shows its size, and `entries`
            entries=0,
        )
        link.sent, link.own_ask, link.arrived = report.sequence, report.ask or link.own_ask, 0
        link.travelling += relative.ask == NEW
        return replace(packet, number=self._packet_number(peer), progress=relative)

    def handle(self, source: str, input: LanFrame | Signal) -> None:
        super().handle(source, input if isinstance(input, Signal) else self._decode(source, input))
        if input is Signal.LOST:  # the peer's next process shares no ask with this one
            link, failures = self.links[source], self.node.catch_up.peers[source].session.failures
            self.links[source] = _Link(failures, link.sent, link.received, peer_ask=link.peer_ask + 1)

    def _packet_number(self, peer: str) -> int:
        return self.node.catch_up.peers[peer].session.failures - self.links[peer].failures

    def _decode(self, peer: str, frame: LanFrame) -> LanFrame:
        if isinstance(frame, LanAck):
            flight = self.node.catch_up.peers[peer].session.flight
            return LanAck(flight.number if frame.number == self._packet_number(peer) else 0)
        link, report = self.links[peer], frame.progress
        arrived, answers_last = report.answering
        link.received += report.sequence
        link.travelling -= arrived
        link.arrived += report.ask == NEW
        link.peer_ask += report.ask == NEW
        absolute = replace(
            report,
            sequence=link.received,
            since=link.received - report.since,
            ask=report.ask and link.peer_ask,
            answering=link.own_ask if answers_last and not link.travelling else 0,
        )
        return replace(frame, progress=absolute)

    def fingerprint(self) -> Hashable:
        """Return a value that only stations with the same future behaviour share."""
        node = self.node
        return _freeze([self, node._replica, node._sessions, node._freshness]), *map(self._relations, self.links)

    def _relations(self, id: str) -> Hashable:
        """Return what the core can find out about the omitted attributes that concern one peer."""
        catch_up, link = self.node.catch_up, self.links[id]
        peer = catch_up.peers[id]
        session, rounds, marks, current = peer.session, peer.rounds, peer.marks, peer.rounds._round
        theirs, ours = rounds.last, peer.last_report
        beginnings = (rounds.received, rounds.delivered, current.began if current else 0)

        def order(*tickets: int) -> bytes:
            return bytes((began > ticket) + (began >= ticket) for began in beginnings for ticket in tickets)

        facts = [
            order(catch_up._fetch, catch_up._offer, peer.linked, peer.fetch),
            *(order(each.extended, each.inherited) for each in catch_up.completeness.transfers.values()),
            (self._packet_number(id), peer.failures == session.failures),
            (marks.sequence == link.sent + 1, marks.sequence == marks.since, marks.answering == link.peer_ask),
            theirs and (theirs.sequence == link.received, theirs.incomplete, theirs.declines),
            ours and (bool(ours.queued), ours.is_end, ours.answering == marks.answering, ours.incomplete),
        ]
        if current:
            facts += [current.ask == link.own_ask, current.since and rounds._gapless_from <= current.since]
            facts += [current.requests == session.requests, current.losses == rounds._losses(current.is_mutual)]
        for inquiry in self.node.inquiries._open:
            asked = inquiry.questions.get(id)
            facts.append(asked and (asked.is_void(peer), asked.ticket and order(asked.ticket)))
            if not inquiry.is_written:  # the second step has no rivals
                facts += [id in ids for ids in (inquiry.rivals, inquiry.unheard, inquiry.ahead, inquiry.left_out)]
        return tuple(facts)


def _freeze(value: Any) -> Hashable:
    freezer = _freezer(type(value))
    return freezer(value) if freezer else value


@cache
def _freezer(kind: type) -> Callable[[Any], Hashable] | None:
    """Return the function that makes a value of this type hashable, or None if it is immutable."""
    if kind is dict:  # its order is that of a queue
        return lambda value: (*value, *map(_freeze, value.values()))
    if kind in (list, deque):
        return lambda value: tuple(map(_freeze, value))
    if kind is set:
        return frozenset
    if kind.__name__ == "LanImage":  # its order only decides that within a digest's bucket, and no keys share one
        return lambda value: tuple(_freeze(_sorted(getattr(value, name))) for name in kind.__slots__)
    if kind.__module__ == "builtins" or issubclass(kind, tuple | Enum) or kind.__name__ == "Entry":
        return None
    omitted, slots = SHARED | OMITTED.get(kind.__name__, set()), getattr(kind, "__slots__", None)
    return lambda value: tuple([_freeze(getattr(value, name)) for name in slots or vars(value) if name not in omitted])


def _sorted(value: Any) -> Any:
    return dict(sorted(value.items())) if isinstance(value, dict) else value
