"""A gateway: one element in each of several clusters, which relay each other's entries and withhold their claims.

A station's entry is relayed at once into all other clusters, as an entry of the gateway's own stream there. The gateway
claims an entry, of a local station or of its own stream, only when all stations in the other clusters have it too. A
station's minimum over its own small cluster is therefore a minimum over the whole composite cluster.

A standby is a separate element with the same rules, except that it sends no relays. It recognises the active gateway's
relays by their origin and number, and withholds its claims in the same way. When the active gateway has been removed
and its stream has the same end everywhere, the standby relays the rest. A takeover thus preserves order and levels.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Mapping

from roamcast.middleware.simulator.reference.lop.counters import RelayCounter
from roamcast.middleware.simulator.reference.lop.element import Element, Received
from roamcast.middleware.simulator.reference.lop.frames import Counts, Effect, Ended, Frame, Item
from roamcast.middleware.simulator.reference.lop.settings import ClusterSettings
from roamcast.middleware.simulator.reference.lop.table import Roster, StreamTable

Offer = Callable[[int, int, Item], None]
"""Callback that passes (cluster, GSEQ, entry) of a local station to the gateway's other clusters."""
Name = tuple[int, int]


class SubGateway(Element):
    """The element of a gateway in one cluster. The *home* of an entry is the cluster of its origin."""

    def __init__(self, roster: Roster, settings: ClusterSettings, active: int | None, offer: Offer) -> None:
        self._offer = offer
        self._active = active
        """For a standby, the active gateway; otherwise None."""
        self._gseq = 0
        self.queue: dict[Name, tuple[int, int, Item]] = {}
        """Entries of other clusters that have not been relayed here: (home cluster, GSEQ, entry), in order."""
        self._unmatched: deque[tuple[int, Name]] = deque()
        """Relays of the active gateway, from the first whose entry has not arrived from its home cluster."""
        self.stored_counter, self.known_counter, self.flow_counter = self.counters = (
            RelayCounter(),
            RelayCounter(),
            RelayCounter(),
        )
        super().__init__(roster, settings, StreamTable(roster.members))

    # ---- entries ----

    def _on_stored(self, stream: int, number: int, item: Item) -> None:
        super()._on_stored(stream, number, item)
        is_home = item.slot in self.roster.stations
        if is_home:
            self._gseq += 1
            for counter in self.counters:
                counter.forward(self._gseq, stream, number)
            self._offer(self.roster.cluster, self._gseq, item)
        elif stream == self._active:
            self._unmatched.append((number, (item.slot, item.n)))
            self._match()

    def offered(self, home: int, gseq: int, item: Item) -> None:
        """Queue an entry that the sub-gateway in its home cluster has forwarded."""
        self.queue[item.slot, item.n] = (home, gseq, item)
        self._match()

    def _match(self) -> None:
        """Match relays of the active gateway with the entries that have arrived from their home clusters."""
        while self._active is not None and self._unmatched:
            number, name = self._unmatched[0]
            if name not in self.queue:
                break
            home, gseq, _ = self.queue.pop(name)
            self._unmatched.popleft()
            self._relayed(self._active, number, home, gseq)

    def _relayed(self, stream: int, number: int, home: int, gseq: int) -> None:
        for counter in self.counters:
            counter.relay(stream, number, home, gseq)

    def may_send(self) -> bool:
        """Return whether this element relays. A standby does once the active gateway's stream is final everywhere."""
        active = self._active
        if active is None:
            return True
        if active not in self.roster.closed:
            return False
        return self.closings.is_everywhere(active)

    def stranded(self) -> Item | None:
        """Return the first relay of the removed active gateway whose entry has not arrived from its home, if any."""
        if not self._unmatched or self._active is None or not self.may_send():
            return None
        return self.table.streams[self._active].items[self._unmatched[0][0]]

    def return_stranded(self, item: Item, now: int) -> bool:
        """Return a stranded entry to this cluster, its home, and return whether that was possible.

        Its station was removed together with the gateway that had relayed it, so only other clusters have it. It must
        be the station's next entry. It is appended to this element's stream, and all gateways treat it as a local
        entry.
        """
        is_next = item.n == self.table.origins.get(item.slot, 0) + 1
        if not (is_next and self.may_send()):
            return False
        if not self.closings.is_everywhere(item.slot):
            return False
        self.accept_own(item, now)
        return True

    def pump(self, now: int) -> list[Effect]:
        """Send relays, up to `relay_window` beyond what the reachable stations of this cluster have stored."""
        if not self.may_send():
            return []
        least = self.minimum_of_reachable(self.own, now)
        unmatched = {name for _, name in self._unmatched}
        for name in list(self.queue):
            if self.table.streams[self.own].stored - least >= self.settings.relay_window:
                break
            if name in unmatched:
                continue
            home, gseq, item = self.queue.pop(name)
            self._relayed(self.own, self.table.streams[self.own].stored + 1, home, gseq)
            self.accept_own(item, now)
        return self._send(self.table.streams[self.own].stored)

    # ---- claims ----

    def ack(self, stream: int) -> int:
        """Return the ACK, limited to local entries and relays that the other clusters have too."""
        return self._withheld(self.stored_counter, stream, super().ack(stream))

    def pack(self, stream: int) -> int:
        """Return the PACK, limited to entries that the other clusters know to be stable too."""
        return self._withheld(self.known_counter, stream, super().pack(stream))

    def _withheld(self, counter: RelayCounter, stream: int, value: int) -> int:
        if stream == self._active and self._unmatched:
            value = min(value, self._unmatched[0][0] - 1)
        return counter.limit(stream, value)

    def rooms(self) -> Counts:
        """Return, for each local station, the prefix that the reachable stations of all other clusters have."""
        streams = self.table.streams
        return tuple((s, self.flow_counter.limit(s, streams[s].stored)) for s in sorted(self.roster.stations))

    def minimum_of_stations(self, stream: int) -> int:
        """Return minCAL: the prefix that all stations of this cluster have. Gateways do not count."""
        rows = self.accepted.rows
        stored = self.table.streams[stream].stored
        return min((rows[i][stream] for i in self.roster.living if i in self.roster.stations), default=stored)

    def _minimum_known_stable(self, stream: int) -> int:
        rows = self.stable_claims.rows
        stable = self.stable[stream]
        return min((rows[i][stream] for i in self.roster.living if i in self.roster.stations), default=stable)

    def minimum_of_reachable(self, stream: int, now: int) -> int:
        """Return the prefix that all reachable stations of this cluster have. It serves only for flow control."""
        rows = self.accepted.rows
        living = (i for i in self.roster.peers if i in self.roster.stations and self.is_live(i, now))
        return min((rows[i][stream] for i in living), default=self.table.streams[stream].stored)

    # ---- exchange between sub-gateways ----

    def count(self, now: int) -> bool:
        """Update the counters from the claims in this cluster. Return whether any advanced."""
        known = {j: stream.floor for j, stream in self.table.streams.items()}
        moved = [
            self.stored_counter.count_home(self.stable.__getitem__),
            self.stored_counter.count_relays(self.minimum_of_stations),
            self.known_counter.count_home(known.__getitem__),
            self.known_counter.count_relays(self._minimum_known_stable),
            self.flow_counter.count_home(lambda stream: self.table.streams[stream].stored),
            self.flow_counter.count_relays(lambda stream: self.minimum_of_reachable(stream, now)),
        ]
        return any(moved)

    def release(self, others: Mapping[int, SubGateway], now: int) -> bool:
        """Raise the claims here according to the counters of the `others`. Return whether any entry was released."""
        here = self.roster.cluster
        moved = False
        for level, counter in enumerate(self.counters):
            theirs = {u: sub.counters[level] for u, sub in others.items()}
            beyond = min(remote_counter.arrived(here) for remote_counter in theirs.values())
            moved = (
                counter.release(beyond, {u: remote_counter.through for u, remote_counter in theirs.items()}) or moved
            )
        self._reclaim(self.table.streams)
        self._moved(now, self.table.streams)
        self._dirty = self._dirty or any(self._reported_rooms.get(s) != room for s, room in self.rooms())
        return moved


class Gateway:
    """An active gateway, or the standby of `active`. Nothing is durable; a stopped gateway can return as a standby."""

    def __init__(
        self,
        rosters: Iterable[Roster],
        settings: ClusterSettings,
        active: int | None = None,
    ) -> None:
        self.subs: dict[int, SubGateway] = {}
        self._is_settled = False
        for roster in rosters:
            self.subs[roster.cluster] = SubGateway(roster, settings, active, self._offer)

    def _offer(self, home: int, gseq: int, item: Item) -> None:
        for cluster, sub in self.subs.items():
            if cluster != home:
                sub.offered(home, gseq, item)

    def receive(self, cluster: int, sender: int, frame: Frame, now: int) -> list[Effect]:
        """Process a frame from one cluster. After the effect `Ended`, the gateway must stop in all clusters."""
        sub = self.subs[cluster]
        out = sub.receive(sender, frame, now)
        if any(isinstance(effect, Ended) for effect in out):
            return out
        self._is_settled = False
        self._close_everywhere(now)
        return out + self._pump(now)

    def close(self, element: int, now: int) -> list[Effect]:
        """Close a removed element in every cluster that this gateway shares with it."""
        for sub in self.subs.values():
            sub.close(element, now)
        return self._settle(now)

    def _pump(self, now: int) -> list[Effect]:
        for sub in self.subs.values():
            while (item := sub.stranded()) is not None and self._return_stranded(item, now):
                pass
        return [effect for sub in self.subs.values() for effect in sub.pump(now)]

    def _return_stranded(self, item: Item, now: int) -> bool:
        homes = [sub for sub in self.subs.values() if item.slot in sub.roster.stations]
        return bool(homes) and homes[0].return_stranded(item, now)

    def tick(self, now: int) -> list[Effect]:
        """Return the frames that are due at `now`, in all clusters."""
        out = self._settle(now)
        for sub in self.subs.values():
            out += sub.tick(now)
        return out

    def next_deadline(self) -> int:
        """Return the time at which `tick` must be called next."""
        due = [sub.next_deadline() for sub in self.subs.values()]
        if not self._is_settled:
            due += [sub.next_claims() for sub in self.subs.values()]
        return min(due)

    def take_received(self) -> dict[int, Received]:
        """Return and clear the accepted entries, by cluster."""
        received = {cluster: sub.received for cluster, sub in self.subs.items()}
        for sub in self.subs.values():
            sub.received = []
        return received

    def _settle(self, now: int) -> list[Effect]:
        """Relay, count and release until nothing changes. Claims are sent only in ticks, so once per tick is enough."""
        out: list[Effect] = []
        self._close_everywhere(now)
        has_moved = True
        self._is_settled = True
        while has_moved:
            out += self._pump(now)
            has_moved = False
            for sub in self.subs.values():
                has_moved = sub.count(now) or has_moved
            for cluster, sub in self.subs.items():
                others = {u: other for u, other in self.subs.items() if u != cluster}
                has_moved = sub.release(others, now) or has_moved
        return out

    def _close_everywhere(self, now: int) -> None:
        """Close in all clusters the elements that are closed in any."""
        closed = {i for sub in self.subs.values() for i in sub.roster.closed}
        for sub in self.subs.values():
            for element in sorted(closed - sub.roster.closed):
                sub.close(element, now)
