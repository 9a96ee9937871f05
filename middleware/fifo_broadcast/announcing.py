"""Compose and schedule CLAIMS frames, and poll peers whose acknowledgements are overdue.

A round of CLAIMS costs one frame for each pair of stations, far more than a lone message. Acknowledgements that
nothing waits for are therefore collected for longer in a larger group (`routine_interval`). Those on which something
may depend, such as a peer's send window, leave within 20 ms.

With two copies, an origin gets its acknowledgements at once, and a confirmed message is safe without any round. Rounds
then wait longer still, for a tick in which the station writes to its peers anyway. A round leaves with other frames
after twice the interval, or alone after four times, but within a second. That does not apply while a peer reports a
silent station, because it may learn of that station's entries only from the rounds.

CLAIMS normally go only to near stations. The membership rules wait for the view of every member, so CLAIMS go directly
to all stations whenever the view changes, and at every heartbeat while a removal is unsettled. The same holds for
standing aside. A far station that has reported a different view is polled, and answers only the poller. See
docs/internals/clusters.md.
"""

from __future__ import annotations

from collections.abc import Sequence

from roamcast.middleware.fifo_broadcast.peer_state import PeerState
from roamcast.middleware.model.effects import Broadcast, Effect, SendPeer
from roamcast.middleware.model.rows import entry
from roamcast.middleware.model.settings import Settings
from roamcast.middleware.model.station_frames import Beyond, Claims
from roamcast.middleware.model.view import GroupView

Entries = tuple[tuple[int, int], ...]

NO_MARK = 1
"""The `Beyond.mark` of a station that is not a gateway. It only reports silent stations. The wire has no mark 0."""
ACKNOWLEDGEMENTS_PER_WINDOW = 4
"""The number of CLAIMS frames with which a station acknowledges one send window without delay."""
INTERVALS_WITH_DATA = 2
INTERVALS_ALONE = 4
"""With two copies, the routine intervals after which CLAIMS leave together with other frames, and by themselves."""


def routine_interval(settings: Settings, peers: int, multiple: int = 1) -> int:
    """Return the shortest time between two CLAIMS frames without urgent content, for a station with `peers`."""
    return settings.claims_tick * min(multiple * (peers * peers or 1), settings.claims_ticks_max)


class ClaimsSender:
    """The sender of one station's CLAIMS frames."""

    def __init__(self, state: PeerState) -> None:
        self._state = state
        self.full_pending = True
        """True if the next CLAIMS frame must carry the complete vectors."""
        self._want_all = True
        """True if the next CLAIMS frame must ask all peers for theirs, as after a start."""
        self._far_requests: set[int] = set()
        """The far stations that have asked for full CLAIMS."""
        self._copy_requests: set[int] = set()
        """The stations whose entries were stored in this tick and that wait for a second copy."""
        self._announced: list[list[int]] = [[] for _ in range(6)]
        """The vectors last sent: stored, stable and GC watermark, followed by a gateway's three minima."""
        self._announced_view: GroupView | None = None
        self._was_aside = False
        self._sent = 0
        """The argument `sent` of the last tick."""
        self._claims_at = 0
        """The time of the last CLAIMS frame."""
        self._full_at = 0
        """The time of the last full one."""

    def wanted_by(self, station: int) -> None:
        """Schedule full CLAIMS for `station`, which has asked for them."""
        if station in self._state.place.far:
            self._far_requests.add(station)
        else:
            self.full_pending = True

    def confirm_copy(self, origin: int) -> None:
        """Acknowledge the entries of `origin` to it in this tick, because its hosts' receipts wait for that."""
        self._copy_requests.add(origin)

    def restart(self) -> None:
        """Send and request full CLAIMS, because the receivers or the meaning of the minima have changed."""
        self.full_pending = self._want_all = True

    # ---- scheduling ----

    def tick(self, now: int, hlc: int, sent: int) -> list[Effect]:
        """Return the CLAIMS that are due. `sent` is the highest number of this station's stream transmitted so far."""
        state = self._state
        if not state.peers:
            return []
        want = self._poll(now)
        has_data, self._sent = sent > self._sent or bool(self._copy_requests), sent
        due = now >= self._claims_due(is_polling=bool(want), has_data=has_data)
        if not due and not self._copy_requests:
            return []
        out: list[Effect] = []
        for origin in sorted(self._copy_requests):
            if not due or origin in state.place.far:
                stored = ((origin, state.table.origins[origin].stored),)
                out.append(
                    SendPeer(
                        origin,
                        Claims(
                            full=False,
                            stored=stored,
                            stable=(),
                            reduce=(),
                            sent=sent,
                            hlc=hlc,
                            want=(),
                            view=state.view_exchange.report(),
                            can_store=state.can_store,
                            is_uncopied=state.is_uncopied,
                            fitness=state.fitness,
                        ),
                    )
                )
        self._copy_requests.clear()
        if not due:
            return out
        if self._far_requests:
            frame = self.full(hlc, sent)
            out += [SendPeer(slot, frame) for slot in sorted(self._far_requests) if slot in state.peers]
            self._far_requests.clear()
        to = self._receivers(now, want)
        out.append(Broadcast(self._claims(now, hlc, sent, want), to))
        return out

    @property
    def full_due(self) -> int:
        """The time of the next heartbeat."""
        return self._full_at + self._state.settings.heartbeat

    def _claims_due(self, is_polling: bool, has_data: bool = False) -> int:
        """Return when the next CLAIMS frame is due. `has_data` states that the tick sends entries or confirms some."""
        state = self._state
        if is_polling or self.full_pending or self._far_requests or (state.dirty and self._is_awaited()):
            interval = state.settings.claims_tick
        elif state.dirty:
            multiple = (INTERVALS_WITH_DATA if has_data else INTERVALS_ALONE) if self._may_delay_rounds else 1
            interval = routine_interval(state.settings, len(state.place.near), multiple)
        else:
            return self.full_due
        return min(self._claims_at + interval, self.full_due)

    @property
    def _may_delay_rounds(self) -> bool:
        """Whether CLAIMS may wait longer than usual.

        They must not while a peer reports a silent station, because it learns of that station's entries from them.
        """
        return self._state.copies_wanted > 1 and not any(self._state.silent_at.values())

    def _is_awaited(self) -> bool:
        """Return whether a send window, a change of membership or a repair may be waiting for this station's CLAIMS."""
        state = self._state
        if (view := state.view_exchange.report()) is not self._announced_view and view != self._announced_view:
            return True
        stored, announced = state.accepted.claims[state.own], self._announced[0]
        for slot in state.peers if state.disconnected else ():
            if slot in state.disconnected and stored[slot] > entry(announced, slot):
                return True  # other stations may lack these entries, and cannot learn of them from their origin
        return (sum(stored) - sum(announced)) * ACKNOWLEDGEMENTS_PER_WINDOW >= state.settings.send_window

    def _receivers(self, now: int, want: tuple[int, ...]) -> tuple[int, ...] | None:
        """Return the receivers of the next CLAIMS frame; None for all peers."""
        state = self._state
        if not state.place.far:
            return None
        group_view = state.view_exchange.report()
        view = state.view_exchange.view
        unsettled = bool(group_view.closings) or bool(view.closed.keys() - view.final.keys())
        is_aside = state.fitness.is_aside
        has_changed = group_view != self._announced_view or is_aside != self._was_aside
        if has_changed or ((unsettled or is_aside) and now >= self.full_due):
            return None
        reach = state.reach(now)
        return (*reach, *(slot for slot in want if slot not in reach))

    def _is_level(self) -> bool:
        """Return whether it is plain that no peer lags, as in most ticks of a quiet group without clusters."""
        state = self._state
        if state.place.far or state.accepted.beyond:
            return False
        claims, stored = state.accepted.claims, [origin.stored for origin in state.table.origins]
        return all(claims[peer] == stored and state.view_exchange.agrees(peer) for peer in state.peers)

    def _lagging(self, now: int) -> list[int]:
        """Return the live peers that have not acknowledged everything stored here, or that have a different view."""
        state = self._state
        stored = state.table.vector("stored")
        return [
            i
            for i in state.peers
            if (self._lags(i, stored) or not state.view_exchange.agrees(i)) and state.is_live(i, now)
        ]

    def _lags(self, peer: int, stored: list[int]) -> bool:
        """Return whether the peer's acknowledgements are behind `stored`, so that a frame may have been lost."""
        state = self._state
        if peer in state.place.far:
            view = state.view_exchange.views.get(peer)
            return view is None or not view.serving or state.copied < stored[state.own]
        if self._is_behind(state.accepted.claims[peer], stored):
            return True
        minima = state.accepted.beyond.get(peer)
        return minima is not None and not state.down.get(peer) and self._is_behind(minima, stored)

    def _is_behind(self, claimed: list[int], stored: list[int]) -> bool:
        return claimed != stored and any(claimed[k] < stored[k] for k in self._state.origins)

    def _far_and_uncopied(self) -> tuple[int, ...]:
        """Return the far peers to ask at each heartbeat, because no gateway reports whether they keep two copies."""
        state = self._state
        uncopied = state.view_exchange.view.uncopied if state.copies_wanted > 1 else ()
        return tuple(slot for slot in state.place.far if slot in uncopied and slot in state.peers)

    def _poll(self, now: int) -> tuple[int, ...]:
        """Return the peers to ask for full CLAIMS, and double the timeout if a poll is due."""
        # Suppose that a station's last entry is lost, and so is the CLAIMS frame that announces it. No later entry
        # reveals the gap, so without a poll the peers would not learn of the entry before the next heartbeat.
        state = self._state
        if self._want_all:
            return tuple(i for i in state.peers if i not in state.place.far or i not in state.view_exchange.views)
        if state.place.far and now >= self.full_due and (in_doubt := self._far_and_uncopied()):
            return in_doubt
        if now < state.progress + state.patience or self._is_level() or now < self._overdue_at:
            return ()
        want = tuple(self._lagging(now))
        if not want or now < self._poll_due(want):
            return ()
        state.progress = now
        state.patience = min(2 * state.patience, state.settings.poll_timeout_max)
        return want

    @property
    def _overdue_at(self) -> int:
        """The time at which acknowledgements are overdue on an instant link. A peer and a gateway may delay them."""
        state = self._state
        is_relaxed = (
            self._may_delay_rounds and state.copied >= state.table.origins[state.own].stored
        )  # no receipt waits
        interval = routine_interval(state.settings, len(state.peers), INTERVALS_ALONE if is_relaxed else 1)
        delay = interval - state.settings.claims_tick
        return state.progress + state.patience + 2 * delay

    def _poll_due(self, lagging: Sequence[int]) -> int:
        """Return when the nearest of the lagging peers should have acknowledged."""
        return self._overdue_at + min(map(self._state.timing.allowance, lagging))

    def next_deadline(self, now: int) -> int:
        """Return when `tick` must be called next."""
        due = self._claims_due(is_polling=self._want_all)
        state = self._state
        may_poll = state.progress + state.patience < due and not self._is_level()
        if may_poll and self._overdue_at < due and (lagging := self._lagging(now)):
            return min(due, self._poll_due(lagging))
        return due

    # ---- content ----

    def _own_vectors(self) -> tuple[list[int], list[int], list[int]]:
        state = self._state
        own = state.own
        return state.table.vector("stored"), state.stable_claims.claims[own], state.reduce.claims[own]

    def _cluster_minima(self) -> tuple[list[int], list[int], list[int]]:
        """Return the minima of the three vectors over this gateway's clusters."""
        # Suppose that this gateway has delivered an entry which a station in one of its clusters still needs. Far
        # stations hear of that station only through this report. If it held the gateway's own vectors, they would take
        # the entry for stable and delete it too early.
        state = self._state
        return state.accepted.seen, state.stable_claims.seen, state.reduce.seen

    def _entries(self, kind: int, vector: list[int], full: bool) -> Entries:
        """Return the components of `vector` to send, and record them as sent. `kind` is an index into `_announced`."""
        announced = self._announced[kind]
        announced += [0] * (len(vector) - len(announced))
        entries = tuple((k, vector[k]) for k in self._state.origins if full or vector[k] != announced[k])
        for k, value in entries:
            announced[k] = value
        return entries

    def _claims(self, now: int, hlc: int, sent: int, want: tuple[int, ...]) -> Claims:
        state = self._state
        full = self.full_pending or now >= self.full_due
        own = [self._entries(kind, vector, full) for kind, vector in enumerate(self._own_vectors())]
        beyond = None
        if state.place.is_gateway:
            minima = [self._entries(3 + kind, vector, full) for kind, vector in enumerate(self._cluster_minima())]
            beyond = Beyond(state.place.mark, minima[0], minima[1], minima[2], self._silent(state.place.near, now))
        elif silent := self._silent(state.place.near, now):
            beyond = Beyond(NO_MARK, down=silent)
        group_view = state.view_exchange.report()
        settled = tuple((slot, state.table.origins[slot].settled) for slot in sorted(state.contested))
        state.contested.clear()
        lossy = state.view_exchange.view.lossy
        frame = Claims(
            full=full,
            stored=own[0],
            stable=own[1],
            reduce=own[2],
            sent=sent,
            hlc=hlc,
            want=want,
            view=group_view,
            beyond=beyond,
            lossy=lossy,
            settled=settled,
            can_store=state.can_store,
            is_uncopied=state.is_uncopied,
            runs=self._runs(own[0]) if full else (),
            fitness=state.fitness,
        )
        state.dirty = self.full_pending = self._want_all = False
        self._announced_view, self._was_aside = group_view, state.fitness.is_aside
        self._claims_at = now
        if full:
            self._full_at = now
        return frame

    def _runs(self, stored: Entries) -> Entries:
        return tuple((slot, self._state.table.timeline.run_of(slot, n)) for slot, n in stored if n)

    def _silent(self, stations: Sequence[int], now: int) -> tuple[int, ...]:
        return tuple(slot for slot in stations if self._state.is_silent(slot, now))

    def full(self, hlc: int, sent: int) -> Claims:
        """Return full CLAIMS for a single far station or non-member, without recording them as sent."""
        stored, stable, reduce = (tuple((k, vector[k]) for k in self._state.origins) for vector in self._own_vectors())
        exchange = self._state.view_exchange
        return Claims(
            full=True,
            stored=stored,
            stable=stable,
            reduce=reduce,
            sent=sent,
            hlc=hlc,
            want=(),
            view=exchange.report(),
            lossy=exchange.view.lossy,
            can_store=self._state.can_store,
            is_uncopied=self._state.is_uncopied,
            runs=self._runs(stored),
            fitness=self._state.fitness,
        )
