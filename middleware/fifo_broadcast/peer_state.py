"""The state that the parts of the FIFO broadcast share: the members, their liveness and their acknowledgements."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from roamcast.middleware.fifo_broadcast.claims import Level
from roamcast.middleware.fifo_broadcast.layout import Layout
from roamcast.middleware.fifo_broadcast.timestamps import Stamps
from roamcast.middleware.fifo_broadcast.topology import Topology
from roamcast.middleware.fifo_broadcast.view_exchange import ViewExchange
from roamcast.middleware.model.effects import Effect, Notice
from roamcast.middleware.model.fitness import FIT, Fitness
from roamcast.middleware.model.message_table import MessageTable
from roamcast.middleware.model.peer_timing import PeerTiming
from roamcast.middleware.model.settings import AUTO_COPIES, Settings
from roamcast.middleware.model.view import GroupView, View


class PeerState:
    """One station's knowledge of its peers; the base class of `FifoEntity`, which documents the arguments."""

    def __init__(self, own: int, view: View, settings: Settings, table: MessageTable, layout: Layout) -> None:
        self.own = own
        """This station's slot."""
        self.view_exchange = ViewExchange(own, view, table)
        """This station's view of the group, and the views that the peers have reported."""
        self.settings = settings
        self.table = table
        self.layout = layout
        """The configured layout. `place.shape` is the layout in effect."""
        self.place = place = Topology(own, layout, view)
        """This station's position in the layout."""
        self.origins = view.members
        """The slots of all streams, including those of removed stations."""
        self.peers = tuple(slot for slot in view.living if slot != own)
        """The slots of all other current members, near or far."""
        settled = table.vector("settled")
        # All stations have delivered what is settled. They must report again whether they know it to be stable.
        self.accepted = Level(place.rows, place.gateways, settled, place.is_gateway)
        """The `stored` vectors that the stations have reported."""
        self.stable_claims = Level(place.rows, place.gateways, [0] * table.width, place.is_gateway)
        """Their `stable` vectors."""
        self.reduce = Level(place.rows, place.gateways, settled, place.is_gateway)
        """Their GC watermarks."""
        self.known = table.vector("stored")
        """The highest number known to exist in each stream."""
        self.stamps = Stamps(own, table)
        """The delta coder of timestamps."""
        self.last_heard: dict[int, int] = {}
        """The time of the last frame from each station."""
        self.disconnected: set[int] = set()
        """The stations whose connection has closed since their last frame. They count as down at once."""
        self.copies_at: dict[int, int] = {}
        """The highest of this station's entries that each peer, near or far, has reported as stored."""
        self.waives_copy = False
        """True while this station of a pair delivers its entries without a second copy. `custody.pair` decides that."""
        self.has_room = True
        """False while this station discards the entries of its peers, because its disk is full."""
        self.has_failed = False
        """True from a failed commit until this station has stored a peer's entry again, or finds that it lacks none."""
        self.unable_to_store: set[int] = set()
        """The peers that have last reported that they cannot store entries."""
        self.fitness = FIT
        """This station's report about itself. `custody.duties` decides it."""
        self.reports: dict[int, tuple[int, Fitness]] = {}
        """The last such report of each peer, after the time of its arrival."""
        self.stored_by: dict[int, dict[int, int]] = {}
        """For each peer, near or far: the last entry of each stream that it has reported as stored in this run."""
        self.holders = self._find_holders()
        """The peers that can hold a second copy: all that are not known to be joining or handing over."""
        self.audible_at: dict[int, int] = {}
        """The time at which each peer last showed that it hears this station."""
        self.inaudible_at: dict[int, int] = {}
        """The time at which each peer last reported this station as silent."""
        self.contested: set[int] = set()
        """The streams of which a peer has requested settled entries since the last CLAIMS frame."""
        self.timing = PeerTiming()
        self.down: dict[int, tuple[int, ...]] = {}
        """For each near gateway, the stations in its clusters that it reports as silent."""
        self.deaf: dict[int, tuple[int, tuple[int, ...]]] = {}
        """For each far station, the time of its last report and the gateways that it reported as silent."""
        self.silent_at: dict[int, tuple[int, ...]] = {}
        """For each peer, the near stations that it last reported as silent."""
        self.notices: list[Effect] = []
        """Operator notices that the next `tick` returns."""
        self.progress = 0
        """The time of the last poll, or at which any station last stored something."""
        self.patience = settings.poll_timeout
        """The time after `progress` at which lagging peers are polled."""
        self.dirty = True
        """True if a CLAIMS frame is due because its content has changed."""
        self._started_at: int | None = None
        if place.parted:
            self._report_parted()

    # ---- membership and liveness ----

    def settle_in(self, view: View, layout: Layout) -> None:
        """Rebuild the matrices for a new view or layout.

        A new row for an existing member starts at the old minima, which hold everywhere. A joining station's row starts
        at zero, and so do the gateways' reports, which did not include that station.
        """
        self.view_exchange.follow(view)
        before = self.place
        old = self.origins
        grown = view.members != old
        self.layout = layout
        self.place = place = Topology(self.own, layout, view)
        self.origins = view.members
        self.peers = tuple(slot for slot in view.living if slot != self.own)
        self.holders = self._find_holders()
        if place.parted and not before.parted:
            self._report_parted()
        width = self.table.width
        self.known += [0] * (width - len(self.known))
        for level in (self.accepted, self.stable_claims, self.reduce):
            start: dict[int, Sequence[int]] = dict.fromkeys(old, level.minima)
            beyond = {} if grown else start
            level.is_gateway = place.is_gateway
            level.reshape(place.rows, place.gateways, width, start, beyond, place.mark != before.mark)
        self.down = {slot: down for slot, down in self.down.items() if slot in place.gateways}
        self.deaf = {slot: report for slot, report in self.deaf.items() if slot in place.far}
        self.dirty = True

    def note_view(self, peer: int, view: GroupView) -> None:
        """Record the view that `peer` has reported."""
        self.view_exchange.views[peer] = view
        if view.serving != (peer in self.holders):
            self.holders = self._find_holders()

    def _find_holders(self) -> tuple[int, ...]:
        views, joining = self.view_exchange.views, self.view_exchange.view.joining
        return tuple(peer for peer in self.peers if (views[peer].serving if peer in views else peer not in joining))

    def _report_parted(self) -> None:
        self.notices.append(Notice("alarm", "clusters-parted", {"clusters": len(self.layout.clusters)}))

    def hear(self, station: int, now: int) -> bool:
        """Record a frame from `station`. Return whether the station was not live before."""
        silent = not self.is_live(station, now)
        self.last_heard[station] = now
        self.disconnected.discard(station)
        return silent

    def is_live(self, station: int, now: int) -> bool:
        """Return whether `station` was active within `down_after`, as seen from here or by a gateway of its cluster."""
        if station == self.own or self.is_heard(station, now):
            return True
        if station not in self.place.far:
            return False
        clusters = set(self.place.shape.of(station))
        return any(
            self.is_heard(gateway, now) and station not in down
            for gateway, down in self.down.items()
            if not clusters.isdisjoint(self.place.shape.of(gateway))
        )

    def is_heard(self, station: int, now: int) -> bool:
        """Return whether a frame from `station` itself has arrived within `down_after`."""
        received_at = self.last_heard.get(station)
        is_recent = received_at is not None and now - received_at < self.settings.down_after
        return is_recent and station not in self.disconnected

    def is_silent(self, station: int, now: int) -> bool:
        """Return whether `station` has been silent for `down_after`. Just after a start, no station is silent."""
        if self._started_at is None:
            self._started_at = now
        if station in self.disconnected:
            return True
        return station != self.own and now - self.last_heard.get(station, self._started_at) >= self.settings.down_after

    def is_aside(self, station: int, now: int) -> bool:
        """Return whether `station` leaves its duties to others. It repeats that, so an old report does not count."""
        if station == self.own:
            return self.fitness.is_aside
        if station not in self.reports:  # a repaired gateway has its role while it only fetches its snapshot
            return station in self.view_exchange.view.joining
        at, report = self.reports[station]
        return report.is_aside and now - at < self.settings.down_after + 4 * report.sync

    def is_on_duty(self, station: int, now: int) -> bool:
        """Return whether anything may be left to `station`, or wait for it: it is live, and does not stand aside."""
        return self.is_live(station, now) and not self.is_aside(station, now)

    def awaits_reports(self, now: int) -> bool:
        """Return whether this station has just started, and knows nothing yet about peers that may be running."""
        if self.reports:
            return False
        running = [peer for peer in self.peers if not self.is_silent(peer, now)]
        # A joining peer sends no reports. But it may have begun to serve while this station was down.
        is_early = self._started_at is not None and now - self._started_at < self.settings.down_after
        return any(is_early or peer in self.holders for peer in running)

    def leader(self, group: tuple[int, ...], now: int) -> int:
        """Return the gateway in `group` that should forward, or 0 if all are silent.

        That is the first on duty. Without one, the first that stands aside does what it can, and origins bypass it.
        """
        heard = [slot for slot in group if not self.is_silent(slot, now)]
        return min(heard, key=lambda slot: self.is_aside(slot, now), default=0)

    def reach(self, now: int) -> tuple[int, ...]:
        """Return the direct receivers of DATA and CLAIMS: all near stations, and far ones that no gateway reaches."""
        place = self.place
        if not place.far:
            return place.near
        return (
            *place.near,
            *(slot for slot, group in place.far.items() if not self._is_forwarded_to(slot, group, now)),
        )

    def _is_forwarded_to(self, station: int, group: tuple[int, ...], now: int) -> bool:
        """Return whether a gateway in `group` forwards to `station`, and no link on that path is reported silent."""
        leader = self.leader(group, now)
        if not leader or self.is_aside(leader, now):
            return False
        # Suppose that this station hears the gateway, but the link between the gateway and `station` is broken. If it
        # relied on the gateway nevertheless, `station` would get its entries only by NACK, after learning that they
        # exist.
        since, deaf = self.deaf.get(station, (0, ()))
        is_unreachable = leader in deaf and now - since < self.settings.down_after
        return not is_unreachable and {station, self.own}.isdisjoint(self.down.get(leader, ()))

    # ---- acknowledgements ----

    @property
    def stable(self) -> list[int]:
        """Level 2, by origin: the number up to which every station has stored the stream."""
        return self.accepted.minima

    @property
    def known_stable(self) -> list[int]:
        """Level 3, by origin: the number up to which every station knows the stream to be stable."""
        return self.stable_claims.minima

    @property
    def can_store(self) -> bool:
        """Whether the peers can expect this station to store their entries."""
        return self.has_room and not self.has_failed

    @property
    def is_pair(self) -> bool:
        """Whether the group has several stations, of which at most two serve hosts and may go on with one copy."""
        view = self.view_exchange.view
        if len(self.holders) + view.serving > 2 or not self.peers or self.settings.copies != AUTO_COPIES:
            return False
        # Suppose that one of four stations hands over, and that this one has not heard that another has finished
        # joining. If it took itself for a station of a pair, no other would know that it may keep one copy.
        return len(self.peers) <= 2 or sum(slot not in view.joining for slot in view.living) <= 2

    def may_keep_one_copy(self, slot: int) -> bool:
        """Return whether the member `slot` may deliver entries without a second copy, as far as is known here."""
        if self.copies_wanted < 2:
            return True
        is_serving = self.view_exchange.view.serving if slot == self.own else slot in self.holders
        return self.is_pair and (is_serving or len(self.peers) == 1)  # a first peer may have begun to serve unheard

    @property
    def is_uncopied(self) -> bool:
        """Whether this station may have delivered an entry that has no second copy, or may do so at any time."""
        return self.own in self.view_exchange.view.uncopied

    @property
    def copies_wanted(self) -> int:
        """The number of stations that store an entry before it is delivered, while all stations work."""
        if self.settings.copies != AUTO_COPIES:
            return self.settings.copies
        return 2 if self.peers else 1

    @property
    def copies(self) -> int:
        """The number of stations that must store an entry of this station before it is delivered, at present."""
        return 1 if self.waives_copy and self.is_pair else self.copies_wanted

    @property
    def guarantees_copy(self) -> bool:
        """Whether no station of the group delivers an entry that only it has, whatever fails."""
        return self.copies_wanted > 1 and not self.is_pair

    @property
    def copied(self) -> int:
        """The highest of this station's entries that has `copies` copies. Without peers, one copy is enough."""
        if not self.peers or self.copies < 2:
            return self.table.origins[self.own].stored
        return self.second_copy

    @property
    def second_copy(self) -> int:
        """The highest of this station's entries that a peer is known to have."""
        # Any serving peer can hold the second copy, also one in another cluster. Suppose that this station's only near
        # peer is a gateway, which fails. If far stations did not count, none of its hosts would get a receipt.
        views = self.view_exchange.views
        serving = [n for peer, n in self.copies_at.items() if peer in views and views[peer].serving]
        return max(serving) if serving else self.table.origins[self.own].settled

    def missing(self, now: int, earlier: Mapping[int, int]) -> dict[int, int]:
        """Return the streams of which a peer that is heard has more than this station, each with its last entry there.

        Under a steady load that may never be nothing. To wait for the entries of one moment, pass the `earlier` result
        again until the result is empty.
        """
        if self.known == self.accepted.claims[self.own]:
            return {}
        closed, origins = self.view_exchange.view.closed, self.table.origins
        found: dict[int, int] = {}
        for peer in self.peers:
            if self.is_heard(peer, now):
                for slot, n in self.stored_by.get(peer, {}).items():
                    last = min(n, earlier.get(slot, 0)) if earlier else n
                    if last > max(origins[slot].stored, found.get(slot, 0)) and slot not in closed:
                        found[slot] = last
        return found

    def claim(self, station: int, stream: int, value: int) -> None:
        """Record that `station` has stored `stream` up to `value`."""
        if self.accepted.merge(station, stream, value):
            self.stable_rose(stream)

    def stable_rose(self, stream: int) -> None:
        """Update this station's `stable` vector and schedule CLAIMS, because a minimum of `stream` has risen."""
        self.stable_claims.merge(self.own, stream, self.accepted.minima[stream])
        self.dirty = True

    def moved(self, now: int) -> None:
        """Postpone the next poll, because some station has stored something."""
        self.progress = now
        self.patience = self.settings.poll_timeout
