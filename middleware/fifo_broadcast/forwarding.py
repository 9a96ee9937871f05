"""First transmissions: this station's own entries and, at a gateway, the entries that it forwards between clusters.

Of the gateways between two clusters, the first in rank that is on duty forwards. It reads from its message table, so
it needs no queue. Receivers drop duplicates, so two gateways that forward at once only waste bandwidth. Each send
window depends only on what the direct receivers have stored, so a stalled station in another cluster blocks nothing
here. See docs/internals/clusters.md.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import permutations

from roamcast.middleware.fifo_broadcast.batches import batches
from roamcast.middleware.fifo_broadcast.peer_state import PeerState
from roamcast.middleware.fifo_broadcast.topology import Topology
from roamcast.middleware.model.effects import Broadcast, Effect
from roamcast.middleware.model.rows import Row


@dataclass(slots=True)
class _Route:
    """The forwarding of one stream into one cluster."""

    origin: int
    receivers: tuple[int, ...]
    sent: int | None = None
    """The highest number forwarded; None while another gateway forwards."""


class DataSender:
    """The send windows of one station."""

    def __init__(self, state: PeerState) -> None:
        self._state = state
        self.sent = state.known[state.own]
        """The highest number of this station's stream that has been transmitted."""
        self._routes: dict[tuple[int, ...], list[_Route]] = {}
        """The routes of each ranked group of gateways that this station belongs to."""
        self._routed_for: Topology | None = None

    def _build_routes(self) -> None:
        """Compute the routes from each of this station's clusters into each of the others."""
        self._routed_for = place = self._state.place
        self._routes = {}
        of = place.shape.of
        clusters = of(self._state.own) if place.is_gateway else ()
        for home, cluster in permutations(clusters, 2):
            routes = self._routes.setdefault(place.group(home, cluster), [])
            for origin in self._state.origins:
                if of(origin)[0] == home and origin != self._state.own:
                    receivers = (i for i in place.near if of(i)[0] == cluster and set(of(i)).isdisjoint(of(origin)))
                    routes.append(_Route(origin, tuple(receivers)))

    def pump(self, now: int) -> list[Effect]:
        """Return the effects that transmit everything the windows allow."""
        out = self._pump_own(now)
        if self._routed_for is not self._state.place:
            self._build_routes()
        for group, routes in self._routes.items():
            leads = self._state.leader(group, now) == self._state.own
            for route in routes:
                if leads:
                    out += self._forward(route, now)
                else:
                    route.sent = None
        return out

    def _pump_own(self, now: int) -> list[Effect]:
        state = self._state
        stored = state.table.origins[state.own].stored
        if self.sent >= stored:
            return []
        if not state.peers:
            self.sent = stored
            return []
        # Only stations on duty count. One that is stopped or has a full disk acknowledges nothing, so if the window
        # waited for it, every other station would stop sending after one window of entries.
        rows = self._window([i for i in state.place.near if state.is_on_duty(i, now)], state.own, self.sent)
        if not rows:
            return []
        self.sent = rows[-1].n
        state.dirty = True
        return self._send(state.own, rows, state.reach(now))

    def _window(self, live: Sequence[int], origin: int, sent: int) -> list[Row]:
        """Return the entries after `sent` that the send window allows, given the `live` receivers.

        A receiver that is more than a window behind has been down. It catches up with NACK, and delays nobody.
        """
        state = self._state
        window = state.settings.send_window
        stored = state.table.origins[origin].stored
        ends = (state.accepted.claims[i][origin] + window for i in live)
        last = min([stored, *(end for end in ends if end >= sent)])
        return state.table.unsettled(origin, sent + 1, last, state.settings.nack_bytes_max)

    def _forward(self, route: _Route, now: int) -> list[Effect]:
        """Forward the entries that a live receiver has not acknowledged and that were not forwarded yet."""
        state = self._state
        origin = route.origin
        stored = state.table.origins[origin].stored
        if route.sent is not None and route.sent >= stored:
            return []
        live = [i for i in route.receivers if i in state.view_exchange.views and state.is_live(i, now)]
        if not live:
            return []
        live = [i for i in live if not state.is_aside(i, now)] or live
        sent = min(state.accepted.claims[i][origin] for i in live) if route.sent is None else route.sent
        rows = self._window(live, origin, sent)
        route.sent = rows[-1].n if rows else sent
        return self._send(origin, rows, route.receivers) if rows else []

    def _send(self, origin: int, rows: Sequence[Row], to: tuple[int, ...]) -> list[Effect]:
        state = self._state
        frames = batches(origin, state.stamps.shorten(rows, to), state.settings, state.table.timeline)
        return [Broadcast(frame, None if to == state.peers else to) for frame in frames]
