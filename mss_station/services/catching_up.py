"""Catching up with the configuration: which peers the station waits for, and which requests wait meanwhile.

See docs/internals/catching-up.md.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from enum import Enum, auto
from typing import Final

from roamcast.middleware.lan_update.catch_up import CatchUp
from roamcast.middleware.model.effects import Notice
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.peer_link.core import PROBE, SETTLE
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.replicator import LAN_SETTINGS
from roamcast.mss_station.config.stored import incomplete_warning
from roamcast.mss_station.errors import StationStarting
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.system.control import Json
from roamcast.mss_station.system.files import StationInfo
from roamcast.mss_station.system.metrics import Metrics

CONNECT_TIMEOUT: Final = PROBE
"""The time after a start at which peers that neither answer nor refuse count as unreachable, if none has answered."""
REFUSALS_WAIT: Final = 5 * SECOND
"""The time after which refusals go on without a `CatchUp.straggler`, as if it were down."""
DELETIONS_WAIT: Final = 30 * SECOND
"""The time for which a `CatchUp.dispensable` peer may owe a mark, before deletions go on as if it were down."""
PAUSE: Final = 2 * SECOND
"""The time without the timer of every second after which this station itself has paused, for example in a commit."""


class _Reachability(Enum):
    CONNECTING = auto()
    UP = auto()
    QUIET = auto()  # linked, but its heartbeats are missing
    UNLINKED = auto()


class OwedMarks:
    """The times since which the peers have owed end marks, so that one slow peer cannot hold up a denial for ever.

    The time proves nothing: the marks of all other peers do. It only gives the slow peer the chance to deliver a change
    that has a single copy. It runs from the oldest unanswered ask of any kind, so a series of checks, or a host that
    moves to this station, does not begin the wait anew. A new link does, because the peer may have worked alone.
    """

    def __init__(self) -> None:
        self._asks: dict[str, deque[tuple[int, int]]] = {}
        """By peer, (ticket, monotonic time) of unanswered asks, oldest first."""

    def note(self, catch_up: CatchUp, now: int) -> None:
        """Record what the peers owe. Call this every second."""
        before, self._asks = self._asks, {}
        for id, tickets in catch_up.owed_marks().items():
            asks = self._asks[id] = before.get(id) or deque()
            while asks and asks[0][0] not in tickets:
                asks.popleft()
            if tickets and not (asks and asks[-1][0] == tickets[-1]):
                if len(asks) > 1 and asks[1][1] + DELETIONS_WAIT <= now:  # it is overdue without the first one too
                    asks.popleft()
                asks.append((tickets[-1], now))

    def suffice(self, catch_up: CatchUp, ticket: int, now: int) -> bool:
        """Return whether the marks that have arrived end the check for which `CatchUp.fetch` returned `ticket`."""
        if catch_up.has_fetched(ticket):
            return True
        overdue = [
            id
            for id, tickets in catch_up.owed_marks().items()
            if any(owed in tickets and at + DELETIONS_WAIT <= now for owed, at in self._asks.get(id, ()))
        ]
        return bool(overdue) and catch_up.dispensable(ticket) in overdue


class CatchUpMonitor:
    """The service that tells the replication which peers are reachable, and the core what it may decide."""

    def __init__(self, *, registry: ConfigRegistry, engine: Engine, metrics: Metrics) -> None:
        self._registry = registry
        self._engine = engine
        self._replicator = engine.replicator
        self._metrics = metrics
        self._started_at = engine.clock.now()
        self._is_starting = True
        """True until the comparisons after the start are over. Later ones do not make the station unready."""
        self._reach: dict[str, _Reachability] = {}
        self._is_steady = False
        """True while all peers are up and nothing is awaited, so that ticks need not look at the links."""
        self._check: int | None = None
        """The ticket of the round with the peers that must end before the core's denials become final; None if no round
        is open."""
        self._marks = OwedMarks()
        self._refusal_check: int | None = None
        """The ticket of the quick check for which the core's refusals wait, or None."""
        self._polled_at = self._resumed_at = self._started_at
        """The last run of the timer, and the last one that followed a pause."""
        self._returned_at: dict[str, int] = {}
        """By peer, the last time at which its heartbeats resumed."""
        self.behind_since = self._started_at
        """The last time at which this station fell behind a peer."""
        self._behind: list[str] = []
        self._has_warned = False
        engine.on_first_tick(self._start)
        engine.before_timers(self._watch_links)
        engine.replicator.after_changes(self._update_core)
        engine.every_second(self._poll_links)

    def _start(self) -> None:
        self._reach, self._is_steady, self._check = {}, False, None
        self._refusal_check, self._marks = None, OwedMarks()

    # ---- the links ----

    def _reach_of(self, peer: StationInfo) -> _Reachability:
        engine = self._engine
        if engine.peers.links.is_linked(peer.slot):
            # After a pause of its own, the station may not have read the heartbeats that have arrived meanwhile.
            is_excused = self._has_paused() and self._reach.get(peer.id) is _Reachability.UP
            is_up = engine.core.is_joining or is_excused or engine.is_reachable(peer.slot)
            return _Reachability.UP if is_up else _Reachability.QUIET
        is_early = engine.clock.now() < self._started_at + (SETTLE if engine.is_linked else CONNECT_TIMEOUT)
        is_untried = self._is_starting and peer.slot not in engine.peers.reasons
        return _Reachability.CONNECTING if is_early and is_untried else _Reachability.UNLINKED

    def _has_paused(self) -> bool:
        now = self._engine.clock.now()
        return now > self._polled_at + PAUSE or now < self._resumed_at + SECOND

    def _poll_links(self) -> None:
        has_changed = any(self._reach_of(peer) is not self._reach.get(peer.id) for peer in self._registry.stations())
        if has_changed or self._replicator.is_behind or self._replicator.catch_up.has_open_round():
            self._is_steady = False
            self._engine.open_tick()
        now = self._engine.clock.now()
        self._marks.note(self._replicator.catch_up, now)
        if now > self._polled_at + PAUSE:
            self._resumed_at = now
        self._polled_at = now

    def _watch_links(self) -> None:
        if self._is_steady and not self._engine.peers.reasons:
            return
        self._engine.open_tick()
        before, self._reach = self._reach, {}
        for peer in self._registry.stations():
            self._reach[peer.id] = self._reach_of(peer)
            self._follow_link(peer, before.get(peer.id), self._reach[peer.id])
        self._is_steady = all(reach is _Reachability.UP for reach in self._reach.values())

    def _follow_link(self, peer: StationInfo, before: _Reachability | None, reach: _Reachability) -> None:
        catch_up, port = self._replicator.catch_up, self._engine.peers
        if reach is _Reachability.UP:
            if before is _Reachability.QUIET:  # a partition can heal without a new connection
                catch_up.returned(peer.id)
                self._returned_at[peer.id] = self._engine.clock.now()
            if peer.slot in port.transferring or port.is_lan_in_transit(peer.slot) or self._has_paused():
                catch_up.delayed(peer.id)
        elif reach is _Reachability.QUIET and not self._may_be_pausing(peer.id):
            catch_up.unreachable(peer.id, is_linked=True)
        elif reach is _Reachability.UNLINKED and before is not _Reachability.UNLINKED:
            self._replicator.peer_lost(peer.id)
        elif reach is _Reachability.UNLINKED:
            # The peer's own connection may still deliver, or may have held only the last frames before its crash.
            recently = self._engine.clock.now() - LAN_SETTINGS.packet_timeout
            if not port.links.was_heard_since(peer.slot, recently):
                catch_up.unreachable(peer.id)

    def _may_be_pausing(self, id: str) -> bool:
        """Return whether a quiet peer is still awaited: it is in a transfer, or has just returned from such a pause."""
        recently = self._engine.clock.now() - LAN_SETTINGS.silent_after
        return id in self._replicator.catch_up.behind() or self._returned_at.get(id, recently) > recently

    # ---- the core ----

    def _update_core(self) -> None:
        """Pass the core the state that belongs to the registry, which now has the entries of this tick."""
        engine, replicator, core = self._engine, self._replicator, self._engine.core
        before, self._behind = self._behind, replicator.catch_up.behind()
        if any(id not in before for id in self._behind):
            self.behind_since = engine.clock.now()
        state = replicator.state(is_linked=engine.is_linked, omits_straggler=self._omits_straggler())
        if state is not self._registry.catch_up:
            self._registry.catch_up = state
            core.set_catch_up(state)
            self._log_change()
        if self._is_starting and engine.is_linked and not (state.is_new or replicator.catch_up.comparing()):
            self._is_starting = core.copies > 1 and state.has_peers and _Reachability.UP not in self._reach.values()
        if self._check is not None and state.is_settled and self._has_all_marks(self._check):
            self._check = None
            core.end_denial_check()
        if core.begin_denial_check():
            self._check = replicator.fetch()
        self._check_refusals()
        if state.is_behind or self._check is not None:
            self._is_steady = False

    def _omits_straggler(self) -> bool:
        if not self._behind or self._is_starting or self._engine.clock.now() < self.behind_since + REFUSALS_WAIT:
            return False
        return self._replicator.catch_up.straggler() is not None

    def _has_all_marks(self, ticket: int) -> bool:
        return self._marks.suffice(self._replicator.catch_up, ticket, self._engine.clock.now())

    def _check_refusals(self) -> None:
        catch_up, core = self._replicator.catch_up, self._engine.core
        if self._refusal_check is not None and not catch_up.unchecked(self._refusal_check):
            self._refusal_check = None
            core.end_refusal_check()
        if core.begin_refusal_check():
            self._refusal_check = self._replicator.fetch()

    def _log_change(self) -> None:
        if not self._has_warned and (text := self.warning()) is not None:
            self._has_warned = True
            self._metrics.notice(Notice("warning", "configuration_incomplete", {"text": text}))
        elif self._has_warned and self._registry.catch_up.is_settled:
            self._has_warned = False
            self._metrics.notice(Notice("info", "configuration_complete", {}))

    # ---- commands and monitoring ----

    def check_caught_up(self, unanswered: Sequence[str] = ()) -> None:
        """Raise StationStarting, on which clients repeat their request, if a change must wait for entries.

        Once the station has started, a quick check suffices, and `unanswered` has the peers that it still needs.
        A peer that has not reported yet cannot be left out while this station is behind it.
        """
        catch_up = self._replicator.catch_up
        is_behind_unheard = not all(catch_up.peers[id].has_reported for id in catch_up.behind())
        awaits_all = self._is_starting or is_behind_unheard or unanswered
        if (awaits_all and self._replicator.is_behind) or self._registry.catch_up.is_new:
            raise StationStarting(f"{self._progress()}; try again, or use another station")
        if self._engine.loop.is_stopping and unanswered:
            raise StationStarting("this station is stopping; try again, or use another station")
        if unanswered:
            raise StationStarting(
                f"this station is still catching up with {', '.join(unanswered)}, which may have a change to the same "
                "names; try again, and check the links and disks with `mss-station status`"
            )

    def obstacle(self) -> str | None:
        """Return why the station is not ready after its start or join, or None."""
        is_waiting = self._is_starting and self._engine.is_linked and self._replicator.is_behind
        return self._progress() if is_waiting or self._registry.catch_up.is_new else None

    def warning(self) -> str | None:
        """Return the cause and remedy if a transfer was cut short and no reachable station continues it."""
        state = self._registry.catch_up
        if not state.is_incomplete or state.is_new or self._replicator.is_behind:
            return None
        return incomplete_warning(self._replicator.catch_up.completeness.transfers)

    def _progress(self) -> str:
        status = self._replicator.catch_up.status()
        peers = ", ".join(peer["id"] for peer in status["behind"])
        total = max((peer["entries"] or 0 for peer in status["behind"]), default=0)
        count = f"{status['entries']} of {total}" if total > status["entries"] else status["entries"]
        text = f"this station is catching up with the configuration of {peers or 'the group'}, and has {count} entries"
        return text if peers or not status["new"] else f"{text}; no station that has the rest answers, so start one"

    def status(self) -> Json:
        """Return the `catch_up` section of the station status."""
        status = self._replicator.catch_up.status()
        text = self._progress() if status["behind"] or status["new"] else self.warning()
        slots = self._engine.core.awaited_sources()
        awaited = [peer.id for peer in self._registry.stations() if peer.slot in slots]
        return {**status, "paused_hosts": self._engine.core.hosts_with_denials, "awaited": awaited, "text": text}
