"""The engine: it drives the station's core in ticks of read, decide, commit, send (`Engine.run`).

The first input opens a tick. The tick closes when it is full, or when the tick spacing has passed since the previous
one. All its writes go into one transaction, and nothing that depends on them is sent before it is durable. If the
commit or a read of the store fails, the core and the participants are rebuilt from the store. The tick's input was
never acknowledged, so hosts and peers retransmit it.

A *routine* tick has only frames for the core, such as messages, acknowledgements, pings and a HELLO that is admitted at
once, and no timer is due in it. It runs neither the core's timers nor the participants. After `open_tick`, a tick is
not routine.

Times are monotonic microseconds unless named `wall` (UTC microseconds).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final, cast

from roamcast.middleware.model.clock_state import TRUSTED, ClockState
from roamcast.middleware.model.config_records import Version
from roamcast.middleware.model.effects import Deliver, Effect, Persist, Renew
from roamcast.middleware.model.fitness import Ailment
from roamcast.middleware.model.host_frames import Ack, Move, NoSession, UpFrame
from roamcast.middleware.model.mail_frames import MailBatch
from roamcast.middleware.model.settings import MS, SECOND, Settings, earliest
from roamcast.middleware.model.station_frames import Claims, DataBatch, PeerFrame, Snapshot
from roamcast.middleware.model.writes import DurableState
from roamcast.middleware.station.core import StationCore
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.replicator import ConfigReplicator
from roamcast.mss_station.errors import StoreNotCommitted, StoreWentBack
from roamcast.mss_station.log.writer import DeliveryLog
from roamcast.mss_station.net.hosts import HostPort
from roamcast.mss_station.net.live import CastAfterGap, ClockOffset
from roamcast.mss_station.net.peers import PeerInput, PeerPort
from roamcast.mss_station.runtime.bootstrap import CurrentCore, prime_core
from roamcast.mss_station.runtime.commit import CLOSED, OPEN, RESERVE, Committer, TurnedAwayHosts
from roamcast.mss_station.runtime.disk_guard import DiskGuard
from roamcast.mss_station.runtime.dispatch import Dispatcher
from roamcast.mss_station.runtime.item_budget import ItemBudget
from roamcast.mss_station.runtime.live_step import LiveStep
from roamcast.mss_station.runtime.participant import Participant
from roamcast.mss_station.runtime.pauses import PauseDetector, new_run_id
from roamcast.mss_station.runtime.spacing import TickSpacing
from roamcast.mss_station.runtime.upgrade_pause import UpgradePause
from roamcast.mss_station.store import Store, StoreWrite
from roamcast.mss_station.system.loop import Callback, EventLoop
from roamcast.mss_station.system.memory import CollectionPacer, collect_frozen, long_lived

INPUTS_MAX: Final = 512
"""The number of inputs at which a tick is full."""
PEER_INPUTS_MAX: Final = 200
"""The most frames read from the peers' socket per poll."""
HOST_CHUNK: Final = 64
"""The number of host frames read between two checks of the clock."""
HOST_READ_MAX: Final = 5 * MS
"""The longest time spent reading host frames per poll."""
SLOW_COMMIT: Final = 100 * MS
"""After a longer commit, a poll reads that many times more from hosts, or a slow disk would also limit the batch."""
STRETCH_MAX: Final = 16
FLUSH_MAX: Final = 2 * SECOND
"""The longest time that a stopping station waits for its peers to store its entries."""


@dataclass(slots=True)
class TickResult:
    """The outcome of one tick."""

    writes: list[StoreWrite]
    """The contents of the tick's transaction."""
    effects: list[Effect]
    """The core's effects in order, followed by the participants' delivery log events."""
    callbacks: list[Callable[[bool], None]]
    """The tick's `after_commit` callbacks."""
    participants: Sequence[Participant] = ()
    """The participants that have taken part in the tick."""


class Engine:
    """The owner of the core and of the tick.

    A service passes input to `core` after calling `open_tick`, and learns the outcome through `after_commit`.
    It must not keep a reference to the core, because a reload replaces it.

    Args:
        replicator: Configuration replication, which is the first participant.
        participants: The other participants, in the order in which they are called.
        spacing_per_host: Microseconds of tick spacing for each host that a tick delivers to; see `TickSpacing`.
    """

    def __init__(
        self,
        *,
        loop: EventLoop,
        store: Store,
        committer: Committer,
        disk: DiskGuard,
        log: DeliveryLog,
        registry: ConfigRegistry,
        current: CurrentCore,
        replicator: ConfigReplicator,
        participants: Sequence[Participant],
        hosts: HostPort,
        peers: PeerPort,
        dispatcher: Dispatcher,
        spacing_per_host: int,
    ) -> None:
        self.loop = loop
        self.clock = loop.clock
        self.committer = committer
        self.replicator = replicator
        self.hosts = hosts
        self.peers = peers
        self.settings = registry.settings()
        self.is_linked = False
        """Whether enough peers have answered since the start that this station may assign message numbers."""
        self.upgrade_pause = UpgradePause()
        self._is_store_in_doubt = store.is_in_doubt()

        self._group_clock = peers.live.group_clock
        self._group_clock.set_peers([info.slot for info in registry.stations()])
        self._clock_state = TRUSTED
        """The verdict on the system clock with which the latest tick began."""
        self._pauses = PauseDetector(*self.clock.both())
        self._disk = disk
        self._store = store
        self._log = log
        self._registry = registry
        self._current = current
        self._dispatcher = dispatcher
        self._spacing = TickSpacing(spacing_per_host)
        self._participants: tuple[Participant, ...] = (replicator, *participants)
        self._receivers = {kind: each for each in self._participants for kind in each.frame_types}
        self._live = LiveStep(hosts, peers)
        self._turned_away = TurnedAwayHosts(hosts, current.slot, self._cause_of_waiting)
        self._move = Move(())
        """The MOVE frame for hosts with a resume token while the store is closed. It is saved at each reload, because
        the new core has no list of stations until its first tick."""
        self._budget = ItemBudget()
        self._on_first_tick: list[Callback] = []
        self._before_timers: list[Callback] = []
        self._after_timers: list[Callback] = []
        self._on_commit: list[Callable[[Sequence[StoreWrite]], None]] = []
        self._on_reload: list[Callable[[DurableState], None]] = []

        self._tick_open = False
        self._is_routine = True
        """Whether the open tick leaves out the participants and the timers so far."""
        self._opened_at = self._wall = 0
        """The monotonic and the UTC time at which the tick began. The cores use these throughout the tick."""
        self._system_wall = 0
        """The system's UTC clock at that time. The participants get it, because they compare it with their peers'."""
        self._inputs = 0
        """The number of frames in the open tick. At `INPUTS_MAX`, the tick closes."""
        self._stretch = 1
        """The factor on the limits of `_read_hosts`."""
        self._acks = 0
        """The number of ACK frames among the inputs."""
        self._after_commit: list[Callable[[bool], None]] = []
        self._timer_at: int | None = 0
        """The next deadline of the core and the participants. Only a tick changes it."""
        self._participants_at: int | None = 0
        """The next deadline of the participants alone. A routine tick does not change it."""
        self._primed = False
        """Whether the current core has received the configuration."""
        self._reload_requested = False
        self._backpressure: str | None = None
        """The `backpressure_reason` as last passed to the core."""
        self._can_store = True
        """Whether the core was last told that the entries of peers are stored."""
        self._standing = self.core.standing
        """The standing of the last core that has run, which its successor continues after a failed commit."""
        self._housekeep_at = 0
        self._pacer = CollectionPacer()
        self._is_measure_due = True
        self._stop_requested = False
        self._stop_at: int | None = None
        """The latest time at which `run` returns, once the core has begun to send its hosts away."""

        self._begin_log()
        dispatcher.on(Renew, self._request_reload)
        loop.add_reader(peers.socket, self._read_peers)
        loop.add_reader(hosts.socket, self._read_hosts, last=True)
        loop.after_poll(self._check_not_rolled_back)
        loop.after_poll(self._housekeep)
        loop.before_poll(self._flush_output)
        loop.before_poll(self._measure_disk)
        loop.add_deadline(self._next_deadline)
        loop.add_deadline(lambda: self._housekeep_at)
        loop.every_second(self._check_clock)
        loop.every_second(self._check_disk)
        loop.every_second(self._collect_cycles)

    def run(self) -> None:
        """Run ticks until the loop is stopped.

        Raises:
            StoreWentBack, StationRetired, StoreUnusable, InvariantError: The station must stop.
        """
        while (tick := self._next_tick()) is not None:
            # Only these confirmations leave before the commit, because two stations stored their messages in earlier
            # ticks. The confirmation of a subscription is not among them. The commit gives the subscription its
            # position, and a message that was published after an early confirmation could get an earlier one.
            self._dispatcher.confirm(tick.effects)
            # Everything else is sent after the commit. In the other order, a message could be lost:
            # 1. The station confirms a host's message, and the host removes it from its outbox.
            # 2. The commit fails, or the station is killed before it.
            # 3. The core is rebuilt from a store without the message, and nobody sends it again.
            began = self.clock.now()
            committed = self._commit(tick)
            self._stretch = min(max(1, (self.clock.now() - began) // SLOW_COMMIT), STRETCH_MAX)
            sent = committed and self._send(tick)
            for callback in tick.callbacks:
                callback(committed)
            if not sent or self._reload_requested:
                self._reload(rolled_back=not sent)
            if tick.participants:
                self._participants_at = earliest(*[each.next_deadline() for each in self._participants])
            self._schedule_timers()
            self._live.tick_ended(self.clock.now(), has_committed=bool(tick.writes))
            if self._stop_at is not None and self._primed and self.core.has_flushed:
                self.loop.stop()
        self._log_open_sessions()

    def _log_open_sessions(self) -> None:
        """Log the unacknowledged frames of the sessions that end with the current core."""
        self._log.stage(self.core.final_events(), commits=False)
        self._log.end_tick(committed=True, commits=False)

    def stop(self, *, flush: bool) -> None:
        """Make `run` return. Safe from any thread or a signal handler.

        With `flush`, the station first sends its hosts away, and serves its peers until they have its entries
        or `FLUSH_MAX` has passed. Otherwise it only finishes the open tick.
        """
        if flush:
            self._stop_requested = True
            self.loop.wake()
        else:
            self.loop.stop()

    @property
    def has_sent_hosts_away(self) -> bool:
        """Whether a stop with `flush` has begun, so that the frames queued in the sockets should still leave."""
        return self._stop_at is not None

    @property
    def is_stopping(self) -> bool:
        """Whether a stop with `flush` has been requested."""
        return self._stop_requested

    def _next_tick(self) -> TickResult | None:
        """Read input and close the tick. Return None once stopped. A tick that cannot read the backlog is discarded."""
        while True:
            try:
                return self._decide() if self._read() else None
            except StoreNotCommitted as error:
                self.committer.read_failed(error, self.clock.now())
            self._reload(rolled_back=True)  # outside the handler, whose traceback refers to the discarded core

    # ---- interface for services ----

    @property
    def core(self) -> StationCore:
        """The current core."""
        return self._current.core

    @property
    def has_open_tick(self) -> bool:
        """Whether the core may have changed since the last commit."""
        return self._tick_open

    def wall(self) -> int:
        """Return the UTC time: that of the system clock, or the peers' time if that clock is wrong."""
        return self._group_clock.read(*self.clock.both())

    def clock_state(self) -> ClockState:
        """Return the present verdict on the system clock."""
        self.wall()
        return self._group_clock.state

    def clock_lead(self) -> int:
        """Return how far the system clock was ahead of the time in use in the latest tick. Safe from any thread."""
        return self._clock_state.lead

    def is_reachable(self, slot: int) -> bool:
        """Return whether a station is this one, or is linked and not silent. A power loss closes no socket."""
        is_live = self.core.topology(self.clock.now()).is_live(slot)
        return slot == self._current.slot or (self.peers.links.is_linked(slot) and is_live)

    def open_tick(self) -> None:
        """Open a tick unless one is open, and include the participants. Call this before passing input to any core."""
        if not self._tick_open:
            self._begin(is_routine=False)
        elif self._is_routine:
            self._include_participants()

    def _begin(self, *, is_routine: bool) -> None:
        self._tick_open = True
        core = self._current.core
        # Both clocks are read at one instant. If the process were paused between two readings, the core would see a
        # step of the wall clock, and would restart the live service with a quiet period.
        now, self._system_wall = self.clock.both()
        self._opened_at, self._wall = now, self._group_clock.read(now, self._system_wall)
        if self._group_clock.state is not self._clock_state:
            self._clock_state = self._group_clock.state
            self.peers.live.send_clocks()
        if self._pauses.observe(now, self._system_wall):
            self._pauses.has_paused = False
            core.begin_run(new_run_id())
        core.begin(now, self._wall, self._clock_state)
        core.set_round_trips(self.peers.round_trips)
        if not is_routine or self._is_due(now):
            self._include_participants()
            if not self._primed:
                self._prime(core)
            self.hosts.report(core, now)

    def _is_due(self, now: int) -> bool:
        """Return whether a tick has work even without input."""
        due = earliest(self._timer_at, self.hosts.next_report(now))
        return not self._primed or self._group_clock.state is not self._clock_state or (due is not None and due <= now)

    def _include_participants(self) -> None:
        self._is_routine = False
        for participant in self._participants:
            participant.begin(self._opened_at, self._system_wall)

    def after_commit(self, callback: Callable[[bool], None]) -> None:
        """Call `callback` with True once the open tick is durable, or with False if the tick is rolled back.

        Without an open tick everything is durable already, and the call is immediate.
        """
        if self._tick_open:
            self._after_commit.append(callback)
        else:
            callback(True)

    def put_config(self, key: str, value: bytes | None) -> Version:
        """Write an entry of the replicated configuration in the open or a new tick. None deletes the entry.

        Raises:
            LanRefused: This station accepts no local updates at present.
        """
        self.open_tick()
        return self.replicator.put(key, value)

    def configure(self, settings: Settings) -> None:
        """Apply new settings to the core and the host port."""
        self.settings = settings
        self.hosts.configure(settings)
        self.core.configure(settings)

    def every_second(self, callback: Callback) -> None:
        """Register a timer that may open a tick. It is skipped while the store accepts no commits."""

        def timer() -> None:
            if self.committer.state != CLOSED:
                callback()

        self.loop.every_second(timer)

    def on_effect(self, effect_type: type, handler: Callable[[Any], None]) -> None:
        """Pass every effect of `effect_type` to `handler`, once the effect's tick is durable."""
        self._dispatcher.on(effect_type, handler)

    def on_first_tick(self, callback: Callback) -> None:
        """Call `callback` in the first tick of each core: after the start and after every reload."""
        self._on_first_tick.append(callback)

    def before_timers(self, callback: Callback) -> None:
        """Call `callback` in every tick, after its input. An idle call must be cheap; others begin with `open_tick`."""
        self._before_timers.append(callback)

    def after_timers(self, callback: Callback) -> None:
        """Call `callback` after the core's timers, in the ticks that run them."""
        self._after_timers.append(callback)

    def on_commit(self, callback: Callable[[Sequence[StoreWrite]], None]) -> None:
        """Call `callback` with the writes of each tick that has any, once they are durable."""
        self._on_commit.append(callback)

    def on_reload(self, callback: Callable[[DurableState], None]) -> None:
        """Call `callback` with the contents of the store whenever the core is rebuilt from them."""
        self._on_reload.append(callback)

    # ---- read ----

    def _read(self) -> bool:
        """Feed input to the core until the open tick must close. Return False if stopped with no tick open."""
        while self.loop.run_once():
            if self._advance(self.clock.now()):
                return True
        return self._tick_open

    def _advance(self, now: int) -> bool:
        """Handle link events and deadlines after a poll. Return whether the open tick must close."""
        self.peers.run_timers(now, self.clock.wall())
        if self._stop_requested:
            self._continue_stopping(now)
        if self.peers.links.older or self.upgrade_pause.reason:
            self._keep_hosts_away(now)
        if self.committer.state == CLOSED:
            self._live.run(now, self._turn_away, self.feed_peer, is_idle=True)
            self._turned_away.repeat(now, self.settings.wait_interval)
            return False
        self._handle_links(now)
        if not self._tick_open:
            if not self._is_due(now):
                self._live.run(now, self._feed_host, self.feed_peer, is_idle=True)
                return self._tick_open  # a tick of live messages has nothing to gain from waiting
            self.open_tick()
        self._live.run(self._opened_at, self._feed_host, self.feed_peer, is_idle=False)
        return self._inputs >= INPUTS_MAX or now >= self._close_at

    @property
    def _close_at(self) -> int:
        """The earliest time at which the open tick closes, unless it is full."""
        return self._spacing.closes_at(only_acks=0 < self._acks == self._inputs)

    def _continue_stopping(self, now: int) -> None:
        if self.committer.state == CLOSED or (self._stop_at is not None and now >= self._stop_at):
            self.loop.stop()
        elif self._stop_at is None:
            self.open_tick()
            self._stop_at = now + FLUSH_MAX
            self.core.stop()

    def _keep_hosts_away(self, now: int) -> None:
        """End all sessions while a peer runs an older release, and call the hosts back afterwards."""
        self.upgrade_pause.update(self.peers.links.older, self.clock.wall())
        if self.upgrade_pause.reason is None:
            self._turned_away.release()
            return
        self._turned_away.repeat(now, self.settings.wait_interval)
        for channel in list(self.core.attached_channels):  # none while the store is closed
            self.open_tick()
            self.core.channel_lost(channel)
            self.hosts.send(cast(bytes, channel), NoSession())

    def _cause_of_waiting(self) -> tuple[str, int]:
        if self.upgrade_pause.reason is not None:
            return self.upgrade_pause.reason, self.upgrade_pause.since
        return self.committer.reason or "", self.committer.since

    def _next_deadline(self) -> int | None:
        """Return when `_advance` or `_flush_output` has work even without input."""
        if self.committer.state == CLOSED:
            return None
        if self._tick_open:
            return self._close_at
        if not self._primed:
            return 0
        hosts_at = self.hosts.next_report(self.clock.now())
        others = self.peers.next_deadline(), self._log.next_deadline(), self._live.next_deadline()
        return earliest(self._timer_at, hosts_at, self._stop_at, *others)

    def _read_peers(self) -> None:
        self.peers.drain(PEER_INPUTS_MAX, self.clock.now(), self.clock.wall(), self.feed_peer)

    def _read_hosts(self) -> None:
        now = self.clock.now()
        feed = self._turn_away if self.committer.state == CLOSED else self._feed_host
        for _ in range(self._stretch * INPUTS_MAX // HOST_CHUNK):
            stored = self._current.core.stored_bytes
            count = self.hosts.drain(HOST_CHUNK, now, feed)
            self._inputs += count
            if self.hosts.has_few_senders and self._current.core.stored_bytes == stored:
                return  # a flood that stores nothing gains nothing from a long tick, and delays other hosts by it
            full = self._inputs >= self._stretch * INPUTS_MAX or self.hosts.is_flooded
            if count < HOST_CHUNK or full or self.clock.now() >= now + self._stretch * HOST_READ_MAX:
                return

    def _feed_host(self, channel: bytes, number: int, frame: UpFrame) -> None:
        if self.peers.links.older:
            self.upgrade_pause.update(self.peers.links.older, self.clock.wall())
            self._turned_away.add(channel, self.clock.now(), self.settings.wait_interval)
            return
        if not self._tick_open:
            self._begin(is_routine=True)
        core = self._current.core
        core.receive_host(channel, number, frame)
        self._acks += type(frame) is Ack
        if self._disk.is_used_up(core.stored_bytes, core.backlog_bytes):
            self._disk.stop_intake()
            self._update_backpressure()

    def _turn_away(self, channel: bytes, number: int, frame: UpFrame) -> None:
        may_move = any(slot != self._current.slot for _, slot, _, _ in self._move.stations)
        if not (may_move and self._turned_away.redirect(channel, frame, self._move)):
            self._turned_away.add(channel, self.clock.now(), self.settings.wait_interval)

    def feed_peer(self, slot: int, frame: PeerInput) -> None:
        """Route input from the linked peer `slot` to the core or a participant."""
        state = self.committer.state
        # While the store is closed, no input may open a tick, not even a clock reading. That tick could never close,
        # and the loop would spin at full CPU.
        if state == CLOSED or (state == RESERVE and not self._fits_in_reserve(frame)):
            return  # unacknowledged, so the peer retransmits it
        if not self._tick_open:
            self._begin(is_routine=True)
        self._inputs += 1
        if (participant := self._receivers.get(type(frame))) is not None:
            self.open_tick()
            participant.receive(slot, frame)
        elif type(frame) is ClockOffset:
            self.open_tick()
            self._current.core.peer_clock(slot, frame.ahead)
            self.replicator.peer_clock(slot, frame.ahead)
        elif type(frame) is CastAfterGap:
            self.open_tick()
            self._current.core.receive_after_gap(slot, frame.cast)
        elif type(frame) is Snapshot:
            self.open_tick()
            self.replicator.note_tick_full()
            self._current.core.receive_peer(slot, frame)
        else:
            self._current.core.receive_peer(slot, cast(PeerFrame, frame))

    def _fits_in_reserve(self, frame: PeerInput) -> bool:
        return self._disk.admit_to_reserve(frame.rows) if type(frame) is DataBatch else type(frame) is not MailBatch

    def _handle_links(self, now: int) -> None:
        while self.peers.lost:
            self.open_tick()
            slot = self.peers.lost.pop()
            self._group_clock.peer_lost(slot, *self.clock.both())
            self.core.peer_lost(slot)
        for slot in self.peers.pop_newly_linked():
            self._group_clock.observe(slot, self.peers.links.ahead(slot), *self.clock.both(), is_measured=False)
            self.open_tick()
            for participant in self._participants:
                participant.peer_linked(slot, self.peers.links.ahead(slot))
            # The peer has missed earlier CLAIMS frames, so act as if it had asked for a full one.
            self.core.receive_peer(slot, Claims(False, (), (), (), 0, 0, want=(self._current.slot,)))
        if not self.is_linked and self._may_assign_numbers(now) and self._may_use_clock():
            self.is_linked = True
            self.open_tick()
            self.core.set_linked()
            if self._is_store_in_doubt:
                self.after_commit(self._clear_doubt)  # this tick may record the gap
            self.loop.wake()  # services may hold requests that waited for this

    def _clear_doubt(self, committed: bool) -> None:
        if committed:
            self._is_store_in_doubt = False
            self._store.clear_doubt()

    def awaited_witnesses(self) -> tuple[str, ...]:
        """Return the ids of the members that must still answer, because the store may lack commits that they know."""
        if self.is_linked or not self._is_store_in_doubt:
            return ()
        ids = {record.slot: record.id for record in self._registry.members()}
        return tuple(ids.get(slot, f"slot {slot}") for slot in self.peers.links.awaited(self.core.view.living))

    def _may_assign_numbers(self, now: int) -> bool:
        """Return whether the rollback check is over. Only a store that is in doubt waits for every peer."""
        # A station cannot tell from its own store that the store is an old copy. Without this wait:
        # 1. The directory of s1 is copied. s1 then creates the entries up to number 3, and s2 stores them.
        # 2. s1 is started from the copy, and gives a new message one of those numbers.
        # 3. s2 already has an entry with that id, so the two stations disagree about what it contains.
        # With the wait, s2's answer reports number 3, and s1 stops before it has assigned any.
        if self.awaited_witnesses():
            return False
        if self.peers.links.may_number(now):
            return True
        slots = [info.slot for info in self._registry.stations()]
        return self.peers.have_running_peers_answered(slots)

    def _may_use_clock(self) -> bool:
        """Return whether the first entries may get this tick's time. One from the future raises every hybrid clock."""
        is_outdated = self._tick_open and self._group_clock.state.lead != self._clock_state.lead
        return not (self._group_clock.is_disputed or is_outdated)

    def _check_clock(self) -> None:
        self._group_clock.set_peers([info.slot for info in self._registry.stations()])
        self._group_clock.run_timers(*self.clock.both())
        self._pauses.observe(*self.clock.both())

    def _check_not_rolled_back(self) -> None:
        if self.peers.rollback_reason is not None:
            raise StoreWentBack(self.peers.rollback_reason)

    def _prime(self, core: StationCore) -> None:
        """Pass a new core the state that it does not load from the store."""
        self._primed = True
        if self._is_store_in_doubt:
            core.doubt_store()
        prime_core(self._registry, core)
        for callback in self._on_first_tick:
            callback()
        self._backpressure = self.backpressure_reason()
        core.set_uplinks(self._backpressure)
        core.set_capacity(self._disk.capacity)
        self._can_store = self.committer.state == OPEN
        core.set_can_store(self._can_store)
        if self.committer.since:
            core.commit_has_failed(self._standing)
        if self.is_linked:
            core.set_linked()
        if self._stop_at is not None:
            core.stop()

    # ---- decide, commit, send ----

    def _decide(self) -> TickResult:
        """Close the tick: run the timers, and collect the writes and effects of the core and the participants."""
        core = self._current.core
        now = self.clock.now()
        if self.peers.transferring or not core.is_routine:
            self.open_tick()
        for callback in self._before_timers:
            callback()
        participants = () if self._is_routine else self._participants
        if participants:
            self._run_timers(core)
        effects = core.flush()
        writes: list[StoreWrite] = []
        sends = 0
        for effect in effects:
            if type(effect) is Persist:
                writes += effect.writes
            elif type(effect) is Deliver:
                sends += len(effect.channels)
        for participant in participants:
            more_writes, logged = participant.flush()
            writes += more_writes
            effects += logged
        self._spacing.tick_closed(now, sends and min(sends, len(core.attached_channels)))
        self._tick_open, self._is_routine = False, True
        self._inputs = self._acks = 0
        return TickResult(writes, effects, self._pop_callbacks(), participants)

    def _run_timers(self, core: StationCore) -> None:
        while self.peers.transferring:
            core.peer_transferring(self.peers.transferring.pop())
        slow_s = self._store.slow_sync_s()
        core.set_disk_pace(round((slow_s or self._store.latest_sync_s()) * SECOND), slow_s is not None)
        for participant in self._participants:
            participant.before_timers()
        # The configuration's changes reach the core in `after_timers`, between its timers and its flush. A change and
        # its consequences, such as a revocation and the end of that host's custody, are thus one transaction.
        core.expire()
        for callback in self._after_timers:
            callback()
        for participant in self._participants:
            participant.after_timers(self.peers)

    def _commit(self, tick: TickResult) -> bool:
        """Store the tick's writes and delivery log events in one transaction. Return False after a rollback."""
        has_writes = bool(tick.writes)
        log_writes = self._log.stage(tick.effects, has_writes, self._current.core.host_name)
        committed = not has_writes or self.committer.commit([*tick.writes, *log_writes], self.clock.now())
        self._log.end_tick(committed, has_writes)
        if committed and has_writes:
            if self._current.core.is_joining:
                self._housekeep_at = 0  # or the store would decode the hosts of a second's snapshot parts in one step
            for callback in self._on_commit:
                callback(tick.writes)
        return committed

    def _send(self, tick: TickResult) -> bool:
        """Perform the effects of a durable tick. Return False if a payload could not be read back from the store."""
        for participant in tick.participants:
            participant.committed(self.peers)
        wall = self._wall if self._clock_state.allows_expiry else 0
        try:
            self._dispatcher.perform(tick.effects, bool(tick.writes), self._opened_at, wall)
        except StoreNotCommitted as error:  # hosts and peers ask again for the frames that were not sent
            self.committer.read_failed(error, self.clock.now())
            return False
        self._budget.committed(tick.writes)
        if self._dispatcher.rollback_reason is not None:
            raise StoreWentBack(self._dispatcher.rollback_reason)
        return True

    def _pop_callbacks(self) -> list[Callable[[bool], None]]:
        callbacks, self._after_commit = self._after_commit, []
        return callbacks

    def _schedule_timers(self) -> None:
        self._timer_at = earliest(self._participants_at, self._current.core.next_deadline())

    def _flush_output(self) -> None:
        if not self._tick_open:
            self.peers.flush(self.clock.now())
        self._log.maintain(self._trusts_system_clock)

    def _trusts_system_clock(self) -> bool:
        return self.clock_state() == TRUSTED

    # ---- reload ----

    def _request_reload(self, effect: Renew) -> None:
        """Reload after this tick: the store has become that of an ordinary member."""
        self._reload_requested = not self._current.is_kept

    def renew_core(self) -> None:
        """Rebuild the core from the store after the open or a new tick."""
        self.open_tick()
        self._reload_requested = True

    def _reload(self, *, rolled_back: bool) -> None:
        """Rebuild the core from the store. After a rollback, hosts must attach again."""
        if rolled_back:
            self._is_measure_due = True
            for channel in self.core.attached_channels:
                self.hosts.send(cast(bytes, channel), NoSession())
        self._move = Move(self.core.advertised_stations or self._move.stations)
        if self._primed:
            self._standing = self.core.standing
        self._log_open_sessions()
        self._discard(rolled_back=rolled_back)
        image = self._store.load(with_lan=rolled_back)  # otherwise the replicator keeps its state
        for participant in self._participants:  # first, because the new core reads the registry
            participant.reload(image, rolled_back=rolled_back)
        for callback in self._on_reload:
            callback(image)
        with long_lived():
            self._current.reload(image)
        self._begin_log()
        self._budget = ItemBudget()
        self._primed = False
        self._reload_requested = False
        # A handler may have opened the next tick already. Its input went to the discarded core.
        self._tick_open, self._is_routine = False, True
        self._inputs = self._acks = 0
        for discarded in self._pop_callbacks():
            discarded(False)

    def _discard(self, *, rolled_back: bool) -> None:
        """Free the state that a reload replaces, so that its successor takes the same memory."""
        # `Store.load` excludes all existing objects from garbage collection. A core that still existed then would never
        # be freed, so each failed commit would leak one.
        self._current.reload(DurableState())
        if rolled_back:
            self.replicator.discard()
            collect_frozen()  # after a join, this would visit the whole configuration to free a small core

    def _collect_cycles(self) -> None:
        self._pacer.step(is_loading=self._registry.catch_up.is_new or self.core.is_joining)

    def _begin_log(self) -> None:
        if self._log.begun_to is not None and not self.core.is_joining:
            self.core.begin_log(self._log.begun_to)

    # ---- disk ----

    def _housekeep(self) -> None:
        """Let the store delete collected rows and shrink its file, in short steps."""
        if (now := self.clock.now()) >= self._housekeep_at:
            self._housekeep_at = self._store.housekeep(now)

    def _check_disk(self) -> None:
        """Retry a failed store, measure the free space, and update the core's backpressure."""
        self.committer.log_slow_disk()
        recovered = self.committer.probe(self.clock.now())
        if self.committer.state == CLOSED:
            return
        if self.core.standing.cause is Ailment.SLOW_DISK:
            self.committer.time_slow_disk(self.clock.now())
        self._is_measure_due = True
        self._measure_disk()
        self._update_backpressure()
        if recovered:
            self._turned_away.release()

    def _measure_disk(self) -> None:
        """Measure the disk if that is due, but only between ticks."""
        # In an open tick, the core already counts the new messages, but the disk does not hold them yet. A measurement
        # would take them for stored, and would offer the space that they are about to fill once more.
        if self._is_measure_due and not self._tick_open and self.committer.state != CLOSED:
            self._is_measure_due = False
            self._disk.measure(self.core.stored_bytes, self.core.backlog_bytes)
            self.core.set_capacity(self._disk.capacity)
            self._update_backpressure()

    def _update_backpressure(self) -> None:
        if (reason := self.backpressure_reason()) != self._backpressure:
            self.open_tick()
            self._backpressure = reason
            self.core.set_uplinks(reason)
        if self._can_store != (self.committer.state == OPEN):
            self.open_tick()
            self._can_store = self.committer.state == OPEN
            self.core.set_can_store(self._can_store)

    @property
    def is_disk_low(self) -> bool:
        """Whether the disk has too little room for messages from hosts."""
        return self._disk.reason is not None

    def backpressure_reason(self) -> str | None:
        """Return why messages from hosts cannot be stored, or None if they can."""
        return self.committer.reason or self._log.stall_reason or self._disk.reason
