"""A driver for `StationCore` with a simulated disk and links. The process can crash between any two effects."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from random import Random
from typing import Any

from roamcast.middleware.errors import ensure
from roamcast.middleware.model.delivery_log import Logged
from roamcast.middleware.model.effects import (
    Broadcast,
    Channel,
    CloseChannel,
    Deliver,
    DeliverRetained,
    Effect,
    GroupEffect,
    Halt,
    HandedOver,
    Notice,
    Persist,
    Reject,
    Renew,
    SendHost,
    SendPeer,
    SlotGiven,
)
from roamcast.middleware.model.host_frames import Msg, RetainedPage, UpFrame
from roamcast.middleware.model.sent_entries import record_frame
from roamcast.middleware.model.settings import Settings
from roamcast.middleware.model.station_frames import DataBatch, PeerFrame
from roamcast.middleware.model.timeline import RUN_IDS, Run
from roamcast.middleware.model.topics import Topics
from roamcast.middleware.model.writes import DurableState, PutStart, Stream
from roamcast.middleware.simulator.engine.disk import Disk, stored_item
from roamcast.middleware.simulator.engine.items import brief, decode_item, encode_item, split_request
from roamcast.middleware.simulator.engine.links import (
    Connection,
    HostSide,
    RadioNet,
    WiredNet,
    on_the_wire,
    refers_to_deleted_payload,
)
from roamcast.middleware.simulator.engine.result import Violation
from roamcast.middleware.simulator.engine.world import Trace, World
from roamcast.middleware.simulator.nodes.late_configuration import LateConfiguration
from roamcast.middleware.simulator.nodes.station_faults import Crash, DiskFull, Halted, StationFaults
from roamcast.middleware.simulator.nodes.stored_forms import StoredForms
from roamcast.middleware.state.log_events import begin_log
from roamcast.middleware.state.restatement import Restatement
from roamcast.middleware.station.core import StationCore

WALL_ZERO = 1_800_000_000_000_000
"""UTC microseconds at virtual time 0."""
STOP_POLLS = 20
RESTATE_PAUSE = 3_000
"""The microseconds between two hosts of a restatement, in which others attach, move and subscribe."""


def _ignore(node: StationNode, effect: GroupEffect | Notice) -> None:
    """Ignore an effect that is meant for the operator."""


def false_rollback(node: StationNode, notice: Notice) -> None:
    """Raise the violation for a station that reports a rollback which has not happened."""
    raise Violation("false rollback", [f"station {node.slot} reports {notice.event}: {notice.fields}"])


def _revocation_inputs(host: int) -> tuple[tuple[str, tuple[int]], ...]:
    """Return the inputs by which the configuration marks a host as revoked and erased."""
    return ("revoke", (host,)), ("erase", (host,))


class StationNode:
    """One station process and its disk.

    Inputs are queued as (method of the core, arguments) and applied in the next tick. `skew` is the offset of the
    station's wall clock in microseconds.
    """

    def __init__(
        self,
        world: World,
        trace: Trace,
        radio: RadioNet,
        wired: WiredNet,
        slot: int,
        founders: tuple[int, ...],
        settings: Settings,
        disk: Disk[DurableState],
        faults: StationFaults,
        rng: Random,
        skew: int,
    ) -> None:
        self.slot = slot
        self.founders = founders
        self.boot = 0
        self.up = False
        self.ended = False
        """Whether the station has stopped permanently."""
        self.on_group_effect: Callable[[StationNode, GroupEffect | Notice], None] = _ignore
        """Receiver of the effects that concern the operator or the configuration."""
        self.on_rollback: Callable[[StationNode, Notice], None] = false_rollback
        """Receiver of the alarms about a rollback."""
        self.check_delivery: Callable[[StationCore, list[HostSide], Msg | RetainedPage], None] | None = None
        """Optional checker of each MSG frame and its recipients."""
        self.crashes = 0
        self.disk = disk
        self.faults = faults
        self.settings = settings
        self.frozen_until = 0
        self.crash_in: int | None = None
        """If set, the process crashes after this many more effects."""
        self.rejects: dict[str, int] = {}
        self.log: list[tuple[int, Logged]] = []
        """The durable part of the delivery log: (wall clock, event)."""
        self._unlogged: list[tuple[int, Logged]] = []
        self._restatement: Restatement | None = None
        self.known: dict[int, str] = {}
        """The hosts in the station's registry: number -> name."""
        self.stored_forms: StoredForms | None = None
        """Makes the station leave hosts without tokens and entries without bodies; None for the station as it is."""
        self.had_one_copy = False
        """Whether the station has ever been ready to confirm an entry that only it had."""
        self.allowed_one_copy = False
        """Whether it has ever been in a group whose stations may do that."""
        self._can_store = True
        self.core: StationCore | None = None
        self._world = world
        self._trace = trace
        self._radio = radio
        self._wired = wired
        self._rng = rng
        self._skew = skew
        self._zero = 0
        self._linked = False
        self._inbox: list[tuple[str, tuple[Any, ...]]] = []
        self._actions: list[Callable[[StationCore], None]] = []
        self._forgetting: list[int] = []
        """The hosts whose record has left the configuration, and whose state may still be on the disk."""
        self._erased: set[str] = set()
        self._tick_at: int | None = None
        self._timers_at: int | None = 0
        """The core's next deadline, in the world's time."""
        self._channels: dict[Channel, Connection] = {}
        self._full: dict[Channel, None] = {}
        """Channels whose queue filled up in this tick. They get no further MSG frame in it."""
        self._renewing = False
        self._enrolling: dict[int, tuple[str, Callable[[], None]]] = {}
        self._configuration: list[tuple[str, tuple[Any, ...]]] = []
        """Inputs that come from the configuration. They are repeated after each start."""
        self._topics = (0, Topics())
        self._late: LateConfiguration | None = None

    def delay_configuration(self, rng: Random, delay: int, lags: bool) -> None:
        """Let the configuration arrive in pieces, for up to `delay` microseconds after each start."""
        self._late = LateConfiguration(self._world, rng, delay, self.put, lambda: self._topics[1], lags)

    # ---- process ----

    def start(self, *, begins_run: bool = True) -> None:
        """Start the process on the state that its disk holds. Unless it `begins_run`, it is taken to have run on."""
        if self.ended:
            return
        self.boot += 1
        self.up = True
        self._renewing = False
        self._zero = self._world.now - self._rng.randint(0, 1_000_000_000)
        self._linked = False
        self._channels.clear()
        self._inbox.clear()
        self._tick_at = None
        state = self.disk.state
        last_number = state.streams.get(self.slot, Stream()).stored
        run = Run(self.slot, RUN_IDS[self.slot << 32 | self.boot], last_number, state.last_position)
        self.disk.write((PutStart(state.starts + 1), *[run] * begins_run))
        self.disk.sync()
        self._trace.note("start", self.slot, self.boot)
        if self._late is not None:
            self._late.start({number: name for number, name in self.known.items() if number >> 32 != self.slot})
        self._build()
        self._link_until_answered(self.boot)
        if self._restatement is not None:
            self.restate()

    def _build(self) -> None:
        self.core = StationCore(
            slot=self.slot,
            founders=self.founders,
            settings=self.settings,
            image=self.disk.load(),
            encode_item=encode_item,
            decode_item=decode_item,
            split_request=split_request,
        )
        if self.stored_forms is not None:
            self.stored_forms.withhold_tokens(self.core)
        self.core.set_can_store(self._can_store)
        self.core.set_secret(b"%d" % self.slot)
        if self._late is not None:
            self.core.set_catch_up(self._late.state)
        self._put_topics()
        for number, name in self.known.items():
            if self.admits(number):
                self.put("learn_host", number, name)
        for number, (name, _) in self._enrolling.items():
            self.put("enrol", number, name)
        for method, arguments in self._configuration:
            self.put(method, *arguments)
        if self._forgetting:
            self.put("forget", tuple(self._forgetting))
        if self._left_over(self.core):
            self.in_next_tick(lambda core: core.forget(self._left_over(core)))
        if self._erased:
            self.in_next_tick(self._erase_retained)
        self._unlogged = []
        if not self.log and self.core.joining_station is None:
            begin_log(self.core.station)
        self._linked = self._linked or not self.core.station.fifo.peers
        if self._linked:
            self.put("set_linked")

    def configure(self, method: str, *arguments: Any) -> None:
        """Apply an input from the configuration, now and after every later start."""
        self._configuration.append((method, arguments))
        if self.up:
            self.put(method, *arguments)

    def serves(self) -> bool:
        """Return whether the station accepts hosts, according to its disk."""
        view = self.disk.state.view
        return not self.ended and (view is None or (view.serving and not view.retiring))

    def destroy(self) -> None:
        """Destroy the machine. Only the checkers still read its disk."""
        self.disk.sync()
        self.crash()
        self.ended = True

    def _link_until_answered(self, boot: int) -> None:
        """Keep trying to link until one peer answers."""
        if boot != self.boot or not self.up or self._linked:
            return
        if self.core is not None and not self.core.station.fifo.peers:
            self._linked = True
            self.put("set_linked")
            return
        for peer in self._wired.stations:
            if peer != self.slot and self._wired.answers(self.slot, peer):
                self._linked = True
                self.put("set_linked")
                return
        self._world.after(20_000, self._link_until_answered, boot)

    def crash(self) -> None:
        """Kill the process, as with SIGKILL. All connections break, and unsynced writes may be lost."""
        if not self.up:
            return
        self.up = False
        self.crashes += 1
        self.crash_in = None
        self.core = None
        self._trace.note("crash", self.slot, self.boot)
        for connection in self._channels.values():
            self._radio.break_(connection)
        self.disk.crash()
        for slot, peer in self._wired.stations.items():
            if slot != self.slot:
                self._world.after(self._wired.model.wired_delay[1], peer.peer_lost, self.slot)

    def crash_and_restart(self) -> None:
        """Crash, and restart after a random downtime."""
        self.crash()
        self._world.after(self._rng.randint(*self.faults.down_time), self._restart, self.boot)

    def stop(self, limit: int) -> None:
        """Stop the process in order, as with SIGTERM: it exits once the core has flushed, or after `limit`."""
        if self.up:
            self.put("stop")
            self._world.after(limit // STOP_POLLS, self._exit, self.boot, limit // STOP_POLLS, STOP_POLLS)

    def _exit(self, boot: int, interval: int, polls_left: int) -> None:
        if boot != self.boot or self.core is None:
            return
        if polls_left and not self.core.has_flushed:
            self._world.after(interval, self._exit, boot, interval, polls_left - 1)
        else:
            self.disk.sync()
            self.crash_and_restart()

    def thaw(self) -> None:
        """Resume a frozen process, as with SIGCONT."""
        self.frozen_until = 0
        self._wake(self._world.now)

    # ---- restatements ----

    def restate(self) -> None:
        """Begin a restatement, as at midnight. From now on, each start begins one too."""
        self._restatement = Restatement()
        self._world.after(0, self._continue_restating, self._restatement)

    def _continue_restating(self, restatement: Restatement) -> None:
        if restatement is not self._restatement or self.core is None:
            return
        if self.log and self.frozen_until <= self._world.now:
            self.disk.sync()
            for event in self.core.restate(restatement, 1):
                self._perform(event)
            self.log += self._unlogged
            self._unlogged = []
        if self.log and not restatement.is_complete:
            self._world.after(RESTATE_PAUSE, self._continue_restating, restatement)

    # ---- input ----

    def admits(self, number: int) -> bool:
        """Return whether the station knows the key of the host `number`."""
        return number in self.known and not (self._late is not None and number in self._late.missing_hosts)

    def receive_host(self, connection: Connection, frame: UpFrame) -> None:
        """Queue a frame from a host, with the number that the host's key authenticates."""
        self._channels[connection.number] = connection
        self._trace.note("up", connection.host.name, self.slot, connection.number, brief(frame))
        self.put("receive_host", connection.number, connection.host.number, frame)

    def receive_peer(self, slot: int, frame: PeerFrame) -> None:
        """Queue a frame from a peer station. Entries are discarded while the disk is full."""
        if self._can_store or not isinstance(frame, DataBatch):
            self.put("receive_peer", slot, frame)

    def set_can_store(self, can_store: bool) -> None:
        """Fill the disk, so that only its reserve is left for small writes, or free it again."""
        if can_store != self._can_store:
            self._can_store = can_store
            if self.up:
                self.put("set_can_store", can_store)

    def peer_lost(self, slot: int) -> None:
        """Queue the notification that the connection to a peer has closed."""
        if self.up:
            self.put("peer_lost", slot)

    def learn(self, number: int, name: str) -> None:
        """Add a host that another station has enrolled to the registry."""
        self.known[number] = name
        if self.up:
            self.put("learn_host", number, name)

    def enrol(self, number: int, name: str, done: Callable[[], None]) -> None:
        """Enrol a host and call `done` once that is durable. The request is repeated after a crash."""
        self._enrolling[number] = (name, done)
        self.known[number] = name
        if self.up:
            self.put("enrol", number, name)

    def revoke(self, number: int, erases: bool) -> None:
        """Revoke a host, now and after every later start. If `erases`, also delete what the station retains of it."""
        self.configure("revoke", number)
        if erases:
            self.configure("erase", number)
            self._erased.add(self.known.get(number, ""))

    def _erase_retained(self, core: StationCore) -> None:
        """Delete the retained messages that erased hosts have sent before, as the station's eraser does."""
        for topic in core.topics_with_unknown_sender():
            if (message := core.retained_message(topic)) is not None:
                payload = message.item or self._load(message.slot, message.n)
                if decode_item(payload).sender in self._erased:
                    core.erase_retained(topic)

    def forget(self, number: int) -> None:
        """Remove a revoked host from the configuration, and let the core delete its state."""
        self.known.pop(number, None)
        self._configuration = [each for each in self._configuration if each not in _revocation_inputs(number)]
        view = self.disk.state.view
        if view is None or not view.sponsor:  # a joining station keeps no note of a tombstone's number
            self._forgetting.append(number)
        if self.up:
            self.put("forget", (number,))

    def _left_over(self, core: StationCore) -> list[int]:
        """Return the hosts that the service's pass deletes once it has every member's configuration."""
        return [number for number in core.left_over_hosts() if number not in self.known]

    def in_next_tick(self, action: Callable[[StationCore], None]) -> None:
        """Call `action` with the core in its next tick, as a service does. Nothing happens if the station is down."""
        if self.up:
            self._actions.append(action)
            self._wake(self._world.now)

    def put(self, method: str, *arguments: Any) -> None:
        """Queue a call of the core's `method` and schedule a tick."""
        self._inbox.append((method, arguments))
        self._wake(self._world.now if self.faults.one_by_one else self._world.now + self.faults.tick_spacing)

    # ---- ticks ----

    def _wake(self, time: int) -> None:
        time = max(time, self.frozen_until)
        if self._tick_at is None or time < self._tick_at:
            self._tick_at = time
            self._world.at(time, self._tick, self.boot, time)

    def _tick(self, boot: int, time: int) -> None:
        if boot != self.boot or time != self._tick_at or not self.up:
            return
        self._tick_at = None
        if self.frozen_until > self._world.now:
            self._wake(self.frozen_until)
            return
        inbox, self._inbox = self._inbox, []
        try:
            if self.faults.one_by_one and len(inbox) > 1:
                for entry in inbox:
                    if not self._renewing:  # the remaining input is meant for the old core; its senders repeat it
                        self._run([entry])
            else:
                self._run(inbox)
        except Crash:
            self.crash_and_restart()
            return
        except Halted:
            self.disk.sync()
            self.crash()
            self.ended = True
            return
        except DiskFull:
            self._trace.note("disk full", self.slot)
            self.disk.sync()  # keep the earlier commits
            assert self.core is not None
            standing = self.core.standing
            self._build()
            self.put("commit_has_failed", standing)
        if self._renewing:
            self._renewing = False
            self.disk.sync()
            self._inbox.clear()
            self._build()
        self._after_tick()

    def set_topics(self, version: int, topics: Topics) -> None:
        """Apply the topic configuration, unless a newer version has been applied."""
        if version > self._topics[0]:
            self._topics = version, topics
            self._put_topics()

    def has_closed(self, host: int) -> bool:
        """Return whether the running core accepts no more subscriptions to the own topics of `host`."""
        return self.core is not None and host in self.core.station.topics.closed

    def _put_topics(self) -> None:
        self.put("set_topics", self._topics[1] if self._late is None else self._late.topics())

    def _restart(self, boot: int) -> None:
        if boot == self.boot and not self.up:
            self.start()

    def _run(self, inbox: list[tuple[str, tuple[Any, ...]]]) -> None:
        core = self.core
        assert core is not None
        core.begin(self._world.now - self._zero, WALL_ZERO + self._world.now + self._skew)
        for method, arguments in inbox:
            getattr(core, method)(*arguments)
            if method == "erase":  # an earlier search would miss a message that is delivered in between
                self._actions.append(self._erase_retained)
        has_only_frames = not self._actions and all(method in ("receive_host", "receive_peer") for method, _ in inbox)
        while self._actions:
            self._actions.pop(0)(core)
        is_due = self._timers_at is not None and self._timers_at <= self._world.now
        if is_due or not (has_only_frames and core.is_routine):  # as in a real station
            core.expire()
        effects = core.flush()
        self.had_one_copy |= core.copies < 2
        self.allowed_one_copy |= not (core.is_joining or core.station.fifo.guarantees_copy)
        self._full.clear()
        if self.faults.one_by_one:
            for effect in effects:
                if type(effect) is not Logged:
                    self._maybe_crash()
                self._perform(effect)
            return
        for event in (effect for effect in effects if type(effect) is Logged):
            self._perform(event)
        effects = [effect for effect in effects if type(effect) is not Logged]
        if effects:
            writes = [write for effect in effects if type(effect) is Persist for write in effect.writes]
            self._maybe_crash()
            if writes:
                self._store(writes)
            for effect in effects:
                if type(effect) is not Persist:
                    self._maybe_crash()
                    self._perform(effect)

    def _after_tick(self) -> None:
        core = self.core
        if core is None:
            return
        if self._enrolling:
            self.disk.sync()
            enrolled = {host: None for host, _, _ in self.disk.state.records}
            for number in [number for number in self._enrolling if number in enrolled]:
                _, done = self._enrolling.pop(number)
                done()
        if self._forgetting:
            self.disk.sync()
            self._forgetting = [number for number in self._forgetting if number in self.disk.state.hosts]
        if self._late is not None and core.begin_denial_check():
            self._late.begin_check("end_denial_check")
        if self._late is not None and core.begin_refusal_check():
            self._late.begin_check("end_refusal_check")
        if self._late is not None and core.has_unexplained:
            self._late.ask_sources(core)
        deadline = core.next_deadline()
        self._timers_at = None if deadline is None else deadline + self._zero
        if deadline is not None:
            self._wake(max(deadline + self._zero, self._world.now + 1))

    def _maybe_crash(self) -> None:
        """Raise `Crash` if a crash is scheduled or drawn for this point."""
        if self.crash_in is not None:
            self.crash_in -= 1
            if self.crash_in < 0:
                raise Crash
        if self.faults.crash_per_effect and self._rng.random() < self.faults.crash_per_effect:
            raise Crash

    # ---- effects ----

    def _store(self, writes: list[Any]) -> None:
        if self.faults.full_per_write and self._rng.random() < self.faults.full_per_write:
            raise DiskFull
        events, self._unlogged = self._unlogged, []
        self.disk.write(writes, lambda: self.log.extend(events))

    def _perform(self, effect: Effect) -> None:
        match effect:
            case Persist(writes):
                self._store(list(writes))
            case Logged():
                self._unlogged.append((WALL_ZERO + self._world.now + self._skew, effect))
            case Deliver(channels, prev, last, entries, skipped, clock):
                self.disk.sync()
                held = [(position, one.item or self._load(one.slot, one.n)) for position, one in entries]
                frame = Msg(prev, last, tuple((position, decode_item(item)) for position, item in held), skipped, clock)
                if self.check_delivery is not None and self.core is not None:
                    self.check_delivery(self.core, [self._channels[channel].host for channel in channels], frame)
                record_frame(effect.records, last, [(position, item.slot, item.n) for position, item in frame.entries])
                for channel in channels:
                    if channel not in self._full:
                        self._send_host(channel, self._as_of_now(frame))
            case DeliverRetained():
                self._send_page(effect)
            case SendHost(channel, frame):
                self.disk.sync()
                self._send_host(channel, frame)
            case SendPeer(slot, frame):
                self.disk.sync()
                ensure(slot != self.slot, "the station sends a frame to itself")
                self._send_peer(slot, frame)
            case Broadcast(frame, to):
                self.disk.sync()
                assert self.core is not None
                for peer in self.core.station.fifo.peers if to is None else to:
                    sent = frame if self.stored_forms is None else self.stored_forms.first_send(frame, peer)
                    self._wired.send(self.slot, peer, on_the_wire(sent, self._load))
            case CloseChannel(channel):
                self._channels[channel].dropped = True
            case Reject(_, code, text):
                self.rejects[code] = self.rejects.get(code, 0) + 1
                self._trace.note("reject", self.slot, code, text)
            case SlotGiven() | HandedOver() | Notice(_, "body-lost"):
                self.on_group_effect(self, effect)
            case Notice(_, "store-went-back" | "stream-forked"):
                self.on_rollback(self, effect)
            case Notice(level, event):
                self._trace.note("notice", self.slot, level, event)
            case Halt(text):
                self._trace.note("halt", self.slot, text)
                self.on_group_effect(self, effect)
                raise Halted
            case Renew():
                self._trace.note("snapshot complete", self.slot)
                self._renewing = True

    def _send_page(self, effect: DeliverRetained) -> None:
        self.disk.sync()
        entries = tuple((owner, decode_item(one.item or self._load(one.slot, one.n))) for owner, one in effect.entries)
        frame = RetainedPage(effect.page, entries, effect.is_last)
        if self.check_delivery is not None and self.core is not None:
            self.check_delivery(self.core, [self._channels[effect.channel].host], frame)
        if effect.channel not in self._full:
            self._send_host(effect.channel, self._as_of_now(frame))

    def _as_of_now(self, frame: Msg | RetainedPage) -> Msg | RetainedPage:
        """Return the frame with placeholders for its expired messages."""
        assert self.core is not None
        station = self.core.station
        if not any(item.expires for _, item in frame.entries):
            return frame
        return replace(frame, entries=tuple((at, item.as_of(station.wall)) for at, item in frame.entries))

    def _send_peer(self, slot: int, frame: PeerFrame) -> None:
        if not refers_to_deleted_payload(frame, self.disk.state):
            self._wired.send(self.slot, slot, on_the_wire(frame, self._load))

    def _send_host(self, channel: Any, frame: Any) -> None:
        connection = self._channels[channel]
        result = self._radio.send_down(connection, frame)
        self._trace.note("down", self.slot, connection.host.name, channel, brief(frame), result)
        if result == "full" and channel not in self._full:
            self._full[channel] = None
            self.put("channel_full", channel, *((frame.prev,) if isinstance(frame, Msg) else ()))
        elif result == "lost":
            self.put("channel_lost", channel)

    def _load(self, slot: int, n: int) -> bytes:
        return stored_item(self.disk, slot, n)
