"""The rules by which a station's view of the group grows (docs/internals/membership.md).

There is no coordinator and no vote: the view spreads in CLAIMS. A removed station is first *closed*. Nothing more is
accepted from it, but its acknowledgements still count in all minima. The removal is *final* once every remaining
station has reported how much of the removed stream it has. The highest report is the *cut*, which is the same at every
station; no entry beyond it exists anywhere.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from roamcast.middleware.model.delivery_log import CLOSED
from roamcast.middleware.model.effects import Halt, SendPeer
from roamcast.middleware.model.rows import covers
from roamcast.middleware.model.station_frames import Claims
from roamcast.middleware.model.timeline import RUN_IDS
from roamcast.middleware.model.view import Closing, Ending, GroupView, View
from roamcast.middleware.state.station import StationState


def _with_lossy(view: View, slots: Iterable[int]) -> View:
    return replace(view, lossy=tuple(sorted({*view.lossy, *slots})))


def _with_members(view: View, slots: Iterable[int]) -> View:
    added = set(slots).difference(view.members)
    return replace(view, members=tuple(sorted((*view.members, *added))), joining=view.joining | added)


class Group:
    """The membership protocol of one station. It maintains `StationState.view`."""

    def __init__(self, station: StationState) -> None:
        self.station = station
        self._deliverable: list[int] = []
        """The origins whose next entries a change of the view may have made deliverable."""
        self._view_sent_at: dict[int, int] = {}
        """The time of the last `send_claims`, by slot."""
        self.is_store_in_doubt = False
        """Whether this station may have lost its last commits, and its peers have yet to rule that out."""

    # ---- commands ----

    def add(self, slot: int) -> None:
        """Make `slot` a member, with nothing acknowledged yet. A retiring station adds no members."""
        if not self.station.view.retiring:
            self._set_view(_with_members(self.station.view, [slot]))

    def close(self, slot: int, successor: int) -> None:
        """Close the station `slot`. It has retired in favour of `successor`, or is lost if that is 0."""
        self._set_view(self._with_closed(self.station.view, slot, successor))

    def release(self, slot: int) -> None:
        """Let the hosts of the lost station `slot` expire, unless they have attached elsewhere."""
        view = self.station.view
        if slot in view.closed and slot not in view.released:
            self._set_view(replace(view, released=view.released | {slot}))

    def note_lost_body(self) -> None:
        """Count all lost stations as lossy, because any of them may have been the last to hold a body that is gone.

        This cannot be known when a station is closed: a header-only entry does not say which stations have its body.
        """
        view = self.station.view
        self._set_view(_with_lossy(view, view.lost))

    def note_forks(self) -> None:
        """Count the forks that the broadcast has found as losses, and show them to their origins, which then stop."""
        station = self.station
        forks, station.fifo.forks = station.fifo.forks, {}
        for origin, run in forks.items():
            if run not in station.view.lossy:
                station.notice("alarm", "stream-forked", slot=origin, stored=station.table.origins[origin].stored)
                self._set_view(_with_lossy(station.view, [run]))
            if origin in station.fifo.peers:  # with clusters, it gets no other CLAIMS from here
                self.send_claims(origin)

    def end_doubt(self) -> None:
        """Count a store in doubt as a loss, unless all peers have checked it and had a copy of what it confirmed."""
        station, fifo = self.station, self.station.fifo
        if self.is_store_in_doubt and not station.view.sponsor:
            has_heard_all = bool(fifo.peers) and all(peer in fifo.last_heard for peer in fifo.peers)
            if not (has_heard_all and fifo.guarantees_copy and not fifo.is_uncopied):
                self._set_view(_with_lossy(station.view, [station.table.timeline.runs(station.own)[-1].id]))
        self.is_store_in_doubt = False

    # ---- views of other stations ----

    def send_claims(self, slot: int) -> None:
        """Send full CLAIMS, at most once per heartbeat, to a station that may get no others, such as a non-member."""
        station = self.station
        if station.now - self._view_sent_at.get(slot, -station.settings.heartbeat) >= station.settings.heartbeat:
            self._view_sent_at[slot] = station.now
            station.out.append(SendPeer(slot, station.fifo.full_claims(station.hlc)))

    def learn(self, sender: int, claims: Claims) -> bool:
        """Merge and persist the view in a peer's CLAIMS. This must precede any other use of the frame.

        Return False if the rest of the frame must be ignored, because the sender or this station has been removed.
        """
        reported = claims.view
        if reported is None:
            return True
        self._note_copies(sender, claims)
        if claims.lossy and claims.lossy != self.station.view.lossy:
            self._set_view(_with_lossy(self.station.view, (cause for cause in claims.lossy if cause in RUN_IDS)))
        if reported.serving and sender in self.station.view.joining:
            self._set_view(replace(self.station.view, joining=self.station.view.joining - {sender}))
        view = self.station.view
        if not view.closed and reported == self.station.fifo.view_exchange.report():
            return True
        if self._halt_if_removed(reported):
            return False
        # Suppose that a sponsor has added a station, and that this one has not heard of it. The minima of the
        # acknowledgements would omit the new member, so this station could delete entries that the member still needs.
        view = _with_members(view, reported.members)
        for closing in reported.closings:
            if closing.slot != self.station.own:
                view = self._with_closed(view, closing.slot, closing.successor)
        released = view.released | (set(reported.released) & view.closed.keys())
        if released != view.released:
            view = replace(view, released=released)
        view = _with_lossy(view, view.closed.keys() & claims.lossy)
        self._set_view(view)
        return sender not in self.station.view.closed

    def _note_copies(self, sender: int, claims: Claims) -> None:
        # Only the peer can say that it keeps two copies again. Suppose that a third station has joined a pair, and that
        # the peer is cut off before it learns of that. It then goes on with one copy, so its loss must be reported.
        view = self.station.view
        is_uncopied = claims.is_uncopied or self.station.fifo.may_keep_one_copy(sender)
        if is_uncopied != (sender in view.uncopied):
            self._set_view(replace(view, uncopied=view.uncopied ^ {sender}))

    def review_copies(self) -> None:
        """Update `View.uncopied`. Call this in every tick of a station that has peers, before it waives a copy."""
        station = self.station
        view, fifo = station.view, station.fifo
        if not fifo.guarantees_copy:
            others = (slot for slot in (station.own, *fifo.peers) if slot not in view.uncopied)
            if added := set(filter(fifo.may_keep_one_copy, others)):
                self._set_view(replace(view, uncopied=view.uncopied | added))
        elif fifo.is_uncopied and fifo.second_copy >= station.table.origins[station.own].delivered:
            self._set_view(replace(view, uncopied=view.uncopied - {station.own}))

    def _halt_if_removed(self, reported: GroupView) -> bool:
        """Halt and return True if `reported` shows that this station has been removed."""
        station = self.station
        if station.own in reported.closed:
            station.out.append(Halt("this station has been retired; its slot is never used again"))
            return True
        return False

    def _with_closed(self, view: View, slot: int, successor: int) -> View:
        """Return `view` with `slot` closed, merging the successor with earlier reports."""
        if slot in view.final or slot not in view.members or view.closed.get(slot, -1) >= successor:
            return view
        is_lossy = not successor and (slot in view.uncopied or self._may_lack_copies(view, slot))
        return _with_lossy(replace(view, closed={**view.closed, slot: successor}), [slot] if is_lossy else [])

    def _may_lack_copies(self, view: View, lost: int) -> bool:
        """Return whether the station `lost` may have the only copy of an acknowledged entry.

        That is so with one copy in force, and in a pair, whose lost station may have been cut off and gone on with one.
        It is also so after an earlier removal until the entries of that time are stable, and while this store is in
        doubt, because the other copy may have been here.
        """
        fifo = self.station.fifo
        if fifo.may_keep_one_copy(lost) or self.is_store_in_doubt or view.closed.keys() != view.final.keys():
            return True
        return not all(covers(fifo.stable, view.void(view.final[slot].floor)) for slot in view.lost)

    def _set_view(self, view: View) -> None:
        if view != self.station.view:
            for event in view.removal_events:
                if event not in self.station.view.removal_events:
                    self.station.log(*event)
            self._deliverable += self.station.set_view(view)

    def take_deliverable(self) -> list[int]:
        """Return the origins whose next entries may have become deliverable since the last call."""
        origins, self._deliverable = self._deliverable, []
        return origins

    # ---- progress ----

    def advance(self) -> list[int]:
        """Finalise removals and begin to serve hosts, where possible. Return the slots that have become final."""
        fresh = [
            slot
            for slot in self.station.view.closed
            if slot not in self.station.view.final and self._try_finalise(slot)
        ]
        self._try_begin_serving()
        return fresh

    def _try_finalise(self, slot: int) -> bool:
        """Make the removal of `slot` final and return True, if all peers have reported and the cut is stored here."""
        station = self.station
        view = station.view
        claims: dict[int, Closing] = {}
        for peer in station.fifo.peers:
            reported = station.fifo.view_exchange.views.get(peer)
            closing = next((c for c in reported.closings if c.slot == slot), None) if reported is not None else None
            if closing is None:
                return False
            claims[peer] = closing
        stored = station.table.origins[slot].stored
        cut = max([stored, *(closing.stored for closing in claims.values())])
        # Suppose that the lost station's last entry has reached only station C, whose hosts have received it. If this
        # station cut the stream at what it has itself, the two stations would keep different messages, and a reply to
        # that entry would be delivered here without it. So the entry is fetched from C first.
        if stored < cut:
            return False
        cut = stored
        floor = [0] * station.table.width
        floor[station.own] = station.table.origins[station.own].stored
        floor[slot] = cut
        for peer, closing in claims.items():
            floor[peer] = closing.highest_own
        successor = max([view.closed[slot], *(closing.successor for closing in claims.values())])
        view = replace(view, final={**view.final, slot: Ending(successor, cut, tuple(floor))})
        station.log(CLOSED, slot, successor, cut)
        self._set_view(view)
        return True

    def _try_begin_serving(self) -> None:
        """Begin to serve hosts once every remaining station knows all members of this view, this station included."""
        station = self.station
        view = station.view
        if view.serving or view.sponsor or view.handing_over:
            return
        views = [station.fifo.view_exchange.views.get(peer) for peer in station.fifo.peers]
        if views and all(reported is not None and station.own not in reported.members for reported in views):
            station.out.append(Halt("this station's sponsor is lost, and no other station knows of it: join again"))
            return
        known = set(view.members)
        if all(reported is not None and known <= set(reported.members) for reported in views):
            self._set_view(replace(view, serving=True, joining=view.joining - {station.own}))
