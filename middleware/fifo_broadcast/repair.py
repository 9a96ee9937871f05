"""Request missing log entries with NACK, and answer such requests from the message table or the backlog.

A request first goes to the origin, or to the gateway that forwards its stream. After two unanswered requests, it goes
in turn to every live station that has the entries. A station that answers gets the next request too.

A station that catches up fetches each stream only a bounded distance ahead of delivery, because undelivered entries
stay in memory.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass

from roamcast.middleware.fifo_broadcast.batches import batches
from roamcast.middleware.fifo_broadcast.peer_state import PeerState
from roamcast.middleware.model.effects import Effect, Reject, SendPeer
from roamcast.middleware.model.station_frames import Nack

BUFFERS_AHEAD = 4
"""The number of undelivered entries at which requests for a stream pause, in units of `out_of_order_max`."""


@dataclass(slots=True)
class _Request:
    """The retry state for the missing entries of one stream."""

    due: int
    """The monotonic time of the next request."""
    tries: int = 0
    """The number of requests since entries last arrived."""
    asked_to: int = 0
    """The last number in the previous request."""
    target: int | None = None
    """The station that the previous request went to."""
    source: int | None = None
    """The station other than the origin that has just supplied entries on request."""


class Repair:
    """The NACK requests and answers of one station."""

    def __init__(self, state: PeerState) -> None:
        self._state = state
        self._requests: dict[int, _Request] = {}
        self._third_party_asked: dict[int, int] = {}
        """For each origin, the last station other than the origin that was asked."""

    @property
    def is_asking(self) -> bool:
        """Whether any stream has missing entries."""
        return bool(self._requests)

    def was_asked(self, station: int, origin: int) -> bool:
        """Return whether `station` is the last third party that was asked for entries of `origin`."""
        return self._third_party_asked.get(origin) == station

    def update(self, origin: int, now: int, supplier: int | None = None) -> None:
        """Start, reschedule or cancel the request for a stream. `supplier` sent the entries just stored, if any."""
        state = self._state
        stored = state.table.origins[origin].stored
        if origin == state.own or stored >= state.known[origin]:
            self._requests.pop(origin, None)
            self._third_party_asked.pop(origin, None)
            return
        request = self._requests.get(origin)
        if request is None:
            self._requests[origin] = _Request(now + state.settings.nack_timeout)
        elif supplier is not None:
            answered = request.tries > 0 and stored >= request.asked_to
            source = supplier if self.was_asked(supplier, origin) else None
            self._requests[origin] = _Request(now if answered else now + state.settings.nack_timeout, source=source)

    def hurry(self, origin: int, now: int) -> None:
        """Make the first request due at once, because the missing entries are known not to be in transit."""
        request = self._requests.get(origin)
        if request is not None and not request.tries:
            request.due = now

    def answer(self, sender: int, nack: Nack) -> list[Effect]:
        """Return one DATA frame that answers `nack`, limited by `nack_rows_max` and `nack_bytes_max`."""
        state = self._state
        if nack.origin not in state.origins or not 1 <= nack.first <= nack.last:
            return [Reject(sender, "bad-nack", f"NACK {nack.origin} {nack.first}..{nack.last}")]
        if nack.first <= state.table.origins[nack.origin].settled:
            state.contested.add(nack.origin)  # the request was delayed, or its sender has rolled back
            return []
        last = min(nack.last, nack.first + state.settings.nack_rows_max - 1)
        rows = state.table.unsettled(nack.origin, nack.first, last, state.settings.nack_bytes_max)
        for batch in batches(nack.origin, rows, state.settings, state.table.timeline):
            return [SendPeer(sender, batch)]
        return []

    def ask(self, now: int, early: Mapping[int, Collection[int]]) -> list[Effect]:
        """Return the requests that are due. `early` holds the numbers that arrived ahead of a gap, by origin."""
        due = [item for item in sorted(self._requests.items()) if item[1].due <= now]
        return [effect for origin, request in due for effect in self._ask(origin, request, early[origin], now)]

    def _is_ahead(self, origin: int) -> bool:
        stream = self._state.table.origins[origin]
        return stream.stored - stream.delivered >= BUFFERS_AHEAD * self._state.settings.out_of_order_max

    def _is_paused(self, origin: int) -> bool:
        """Return whether the requests for a stream wait until delivery has caught up with it.

        This cannot block delivery: the causally first missing entry belongs to a stream without undelivered entries,
        which is not ahead. Two kinds of stream never pause: that of a removed station, whose cut must be stored here,
        and one whose origin still waits for this station in its send window.
        """
        state = self._state
        return (
            self._is_ahead(origin)
            and origin not in state.view_exchange.view.closed
            and state.known[origin] - state.table.origins[origin].stored > state.settings.send_window
            and not all(map(self._is_ahead, self._requests))
        )

    def _ask(self, origin: int, request: _Request, early: Collection[int], now: int) -> list[Effect]:
        state = self._state
        settings = state.settings
        if self._is_paused(origin):
            request.due = now + settings.nack_timeout
            return []
        first = state.table.origins[origin].stored + 1
        missing_to = state.known[origin]
        if early:
            missing_to = min(missing_to, max(first, min(early) - 1))
        last = min(missing_to, first + settings.nack_rows_max - 1)
        if request.target is not None and self._is_answering(request.target, origin, first, now):
            target = request.target
        elif request.source is not None and self._may_have(request.source, origin, first):
            target = request.source
        else:
            target = self._target(origin, request, first, now)
        if target != origin:
            self._third_party_asked[origin] = target
        allowance = state.timing.allowance(target)
        delay = min(settings.nack_timeout << min(request.tries, 16), settings.poll_timeout_max)
        self._requests[origin] = _Request(now + delay + allowance, request.tries + 1, last, target)
        if target == state.own:
            return []
        nacks = [Nack(origin, first, last)]
        if allowance > settings.nack_timeout:  # ask ahead, or a long link would idle for a round trip per answer
            end = min(missing_to, first + settings.out_of_order_max - 1)
            step = settings.nack_rows_max
            nacks += [Nack(origin, start, min(end, start + step - 1)) for start in range(last + 1, end + 1, step)]
        return [SendPeer(target, nack) for nack in nacks]

    def _is_answering(self, station: int, origin: int, first: int, now: int) -> bool:
        """Return whether `station` has the rows and is busy sending, so that asking another would fetch them twice."""
        state = self._state
        if not state.timing.is_transferring(station, now) or station not in state.peers:
            return False
        claims = state.accepted.claims.get(station)
        return station == origin or (claims is not None and claims[origin] >= first)

    def _may_have(self, station: int, origin: int, first: int) -> bool:
        """Return whether `station` is a peer that has acknowledged the entry `first`, or is too far to do so."""
        claims = self._state.accepted.claims.get(station)
        return station in self._state.peers and (claims is None or claims[origin] >= first)

    def _target(self, origin: int, request: _Request, first: int, now: int) -> int:
        """Return the station to ask; this station's own slot if there is none at present."""
        state = self._state
        closed = origin in state.view_exchange.view.closed
        target = state.own if closed else state.leader(state.place.forwarders_of(origin), now) or origin
        # Suppose that station A sends an entry that reaches only C, and then fails. A's host moves here, and cannot be
        # admitted without that entry. If only the origin were asked, this station could not admit the host until A
        # returns.
        if closed or request.tries >= 2:
            place = state.place
            claims = state.accepted.claims
            holders = [
                i
                for i in place.near
                if i != origin and (closed or state.is_live(i, now)) and claims[i][origin] >= first
            ] or [
                i for i in place.far if i != origin and state.is_heard(i, now)
            ]  # far stations send no acknowledgements here
            holders = [origin] * (not closed) + holders
            target = holders[request.tries % len(holders)] if holders else target
        return target

    def deadlines(self) -> list[int]:
        """Return the times at which the requests are due."""
        return [request.due for request in self._requests.values()]
