"""Run the protocol core against the clock, the durable state and the network.

One lock guards the core. Each call of the application is a tick of its own, and what it changed is written before it
returns. Messages are synced at once; acknowledgements are synced before a frame reports them. A resume token that
covers new messages is synced in the tick that receives them, before the application can take one, unless the
station is alone (see `middleware/mobile_host/resume_token.py`).

One background thread opens connections, reads frames and runs the timers. It holds the lock except while it waits. A
call of the application sends its own frames, unless they have to wait (see `network/pending.py`).

With deferred syncing, the frames of a new message wait for the thread, which first syncs the state. It does so outside
the lock if the state is a file. Custom stores are promised one call at a time.

No frame may report a fact that is not durable. After a failed write the driver therefore drops the connection and
discards the core's frames until the state has been rewritten. The next session replays whatever was missed.
"""

from __future__ import annotations

import contextlib
import functools
import logging
import os
import random
import threading
import zlib
from collections.abc import Callable
from pathlib import Path
from typing import Final, Protocol, cast

import cbor2

from roamcast.mh_agent import clock
from roamcast.mh_agent.callbacks import ReceiptCallbacks, StatusCallback
from roamcast.mh_agent.errors import AgentClosed, StateOpenError, StateWriteError
from roamcast.mh_agent.network.route_options import RouteOptions
from roamcast.mh_agent.receipt import Receipt, ReceiptCallback, Receipts, ReceiptState
from roamcast.mh_agent.state.file import NoRoom, StateDeleted, StateFile
from roamcast.mh_agent.state.log import StateLog, StateStore
from roamcast.mh_agent.status import Status
from roamcast.middleware.mobile_host import effects as do
from roamcast.middleware.mobile_host.attachment import Phase
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.lifetimes import Instant
from roamcast.middleware.mobile_host.redelivery import UNKNOWN_BOOT
from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.mobile_host.state import Queued, QueuedMany
from roamcast.middleware.model.fragments import Fragment
from roamcast.middleware.model.host_frames import DownFrame, Reset, Uack, Welcome
from roamcast.middleware.model.settings import SECOND
from roamcast.transport.condition import InterruptibleCondition
from roamcast.transport.free_descriptors import OUT_OF_FILES, SHORTAGE
from roamcast.transport.identity.credential import Credential
from roamcast.transport.plain_text import printable
from roamcast.transport.wire.properties import MessageKey

SLEEP_MS_MAX: Final = 10_000  # poll timeouts do not count system sleep, so a timer's clock is read at least this often
THAW_MS: Final = 200
POLL_S: Final = 0.05
NEVER: Final = 1 << 62
REPAIR_INTERVAL: Final = SECOND
TOOK_OVER: Final = (
    "this host had another state, which is now replaced; a device that still uses that one has ended, "
    "so give each device and program a host of its own"
)
NO_ROOM: Final = (
    "the message was not sent: no space is left on the volume of the agent's state; free some, or wait with flush() "
    "until the queued messages have left"
)
LAPSED: Final = "the login has lapsed"
RENEW: Final = "pass a new credential to renew(), or set the option renew"
_QUIET: Final = frozenset({Uack, Fragment})
"""The frames that give readers nothing new."""
_NEEDS_NO_SYNC: Final = frozenset({do.Receipt, do.Report, do.SendLive})
_OFFLINE: Final = (Phase.OFF, Phase.ENDED)
_WARNINGS: Final = ("bad-frame", "station-too-old", "replaced", "state-lost", "ended", "deadline-capped")
_log = logging.getLogger("roamcast.mh_agent.agent")


class AckWatch(Protocol):
    """Notices missing acknowledgements; see `delivery/missing_acks.py`."""

    @property
    def next_wakeup(self) -> int | None:
        """The time at which `check` is due."""

    def check(self, core: AgentCore, now: int) -> None:
        """Take part in a tick of the thread."""

    def problem(self, core: AgentCore) -> str | None:
        """Return a problem for the status."""


class Renewer(Protocol):
    """Fetches new passes from the application; see `renewal.py`."""

    @property
    def next_wakeup(self) -> int:
        """The time at which `check` is due."""

    @property
    def is_sign_in_required(self) -> bool:
        """Whether the application has asked for a sign-in."""

    @property
    def problem(self) -> str | None:
        """A problem for the status."""

    def check(self, now: int) -> None:
        """Take part in a tick of the thread."""

    def renewed(self, login: bytes) -> None:
        """Learn of a new pass."""

    def end_pause(self) -> None:
        """Reset the back-off."""


class Driver:
    """The core, the state, the lock and the thread of one agent. It does nothing until `start`."""

    def __init__(
        self,
        credential: Credential,
        state: Path | StateStore | None,
        settings: AgentSettings,
        journal: Path | None,
        deferred: bool,
        route_options: RouteOptions,
        missing_acks: AckWatch,
    ) -> None:
        # These load pyzmq and the codecs, which a program needs only once it creates an agent.
        from roamcast.mh_agent.network.linger import Linger
        from roamcast.mh_agent.network.link import Link
        from roamcast.mh_agent.network.pending import PendingEffects

        self.name = credential.name
        self.credential = credential
        self.renewer: Renewer | None = None
        """Set before `start` if the agent has the option `renew`."""
        self.watchers: list[Callable[[], None]] = []  # documented in `Agent`
        self.on_rollback: Callable[[], None] | None = None  # documented in `TransactionalAgent`
        self._ephemeral = state is None
        self._deferred = deferred
        self._missing_acks = missing_acks
        self._syncs_unlocked = isinstance(state, Path)
        """Whether the thread may sync without the lock, which only a state file allows."""
        self.receipts = Receipts()
        self._mutex = threading.RLock()
        self.changed = InterruptibleCondition(self._mutex)
        self.stream_changed = InterruptibleCondition(self._mutex)
        """Like `changed`, but not notified of confirmations of sent messages. Readers wait for it."""
        self._pid = os.getpid()
        self._boot = clock.boot_id() or ""
        self.closed = False
        self._woken = False
        """Whether the thread has been woken and has not run yet, so that another wake-up is not needed."""
        self._ticking = False
        self._running = True
        self.failure: Exception | None = None
        self._pending = PendingEffects()
        self._sleep_until = NEVER
        """The end of the thread's current wait, in monotonic microseconds."""
        self._repair_at = NEVER
        self._callback: StatusCallback | None = None
        self._receipt_callbacks: ReceiptCallbacks | None = None
        with contextlib.ExitStack() as undo:
            self._resources = undo.enter_context(contextlib.ExitStack())
            self.state = self._open_state(state)
            self._resources.callback(self.state.close)
            self.core = self._make_core(credential, settings, journal, _boot_of(state))
            self._linger = Linger(self.core)
            self._link = Link(credential, route_options)
            undo.callback(self._link.close)
            self._undo_opening = undo.pop_all()

    def start(self, on_status: Callable[[Status], object] | None, suspended: bool) -> None:
        """Begin to attach unless `suspended`, and start the threads. If this fails, everything is released."""
        with self._undo_opening as undo:
            self.tick(AgentCore.suspend if suspended else AgentCore.start)
            self._wake()  # for the first status
            self.require_saved()
            if on_status is not None:
                self._callback = StatusCallback(self.name, on_status)
                undo.callback(self._callback.stop)
            self._thread = threading.Thread(target=self._run, name=f"roamcast {self.name}", daemon=True)
            self._thread.start()
            undo.pop_all()

    def _open_state(self, state: Path | StateStore | None) -> StateLog:
        if isinstance(state, Path):
            try:
                file = StateFile(state, self._deferred)
                log = StateLog(file, cbor2.dumps, cbor2.loads, zlib.crc32, f"the agent's state in {state}")
            except OSError as error:
                if type(error) not in (OSError, NoRoom):  # such as a missing folder
                    raise
                raise StateOpenError(error.errno, _write_problem(error)) from error
        else:
            log = StateLog(state, cbor2.dumps, cbor2.loads, zlib.crc32)
        if log.truncated_bytes:
            _log.warning(
                "%s: %d bytes of an unfinished record of the state were cut off", self.name, log.truncated_bytes
            )
        return log

    def _make_core(self, credential: Credential, settings: AgentSettings, journal: Path | None, boot: str) -> AgentCore:
        make: Callable[..., AgentCore] = AgentCore
        if journal is not None:
            from roamcast.mh_agent.state.journal import JournalingCore

            make = functools.partial(JournalingCore, journal, credential.group, self._resources)
        return make(
            name=self.name,
            stations=tuple((known.id, known.slot, known.endpoint, known.key.encode()) for known in credential.stations),
            enrolled_at=credential.last,
            image=self.state.initial_image,
            settings=settings,
            rng=random.SystemRandom(),
            ephemeral=self._ephemeral,
            boot=boot,
            key=credential.keys.public,
            opened=self.instant(),
            login=credential.login,
        )

    def instant(self) -> Instant:
        """Read the device's clocks."""
        return Instant(self._boot, clock.now(), clock.wall())

    # ---- ticks ----

    @property
    def lock(self) -> threading.RLock:
        """The lock that guards the agent. Raises AgentClosed in a forked child."""
        if self._pid != os.getpid():  # in a forked child the lock may be held forever
            self.require_own_process()
        return self._mutex

    @property
    def is_inherited(self) -> bool:
        """Whether this process is a forked child of the one that opened the agent."""
        return self._pid != os.getpid()

    def require_own_process(self) -> None:
        """Raise AgentClosed in a forked child."""
        if self._pid != os.getpid():
            raise AgentClosed("forked: this agent belongs to the parent process; a child needs one of its own")

    @property
    def stopped(self) -> bool:
        """Whether the agent is closed or has failed."""
        return self.closed or self.failure is not None

    @property
    def is_reentered(self) -> bool:
        """Whether the caller, which holds the lock, is a signal handler or a watcher inside the agent's own work."""
        return self._ticking or threading.current_thread() is self._thread

    def require_open(self) -> None:
        """Raise AgentClosed if the agent has stopped."""
        if self.stopped:
            raise AgentClosed(str(self.failure or "the agent is closed")) from self.failure

    def tick[T](self, call: Callable[[AgentCore], T], submits: bool = False, size: int = 0) -> T:
        """Run one call of the application and save what it changed.

        If the call `submits` messages, they are synced, or written if syncing is deferred. If that fails they are
        withdrawn, and StateWriteError is raised. `size` is that of their payloads.
        """
        with self.lock:
            if self.closed or self.failure is not None:  # tested here, because calls are slow
                self.require_open()
            is_nested = self._ticking  # a signal handler has interrupted a call, which may be using the link
            try:
                self._ticking = True
                self.core.begin(now := clock.now())
                if submits:
                    # After a failed write, the log keeps further facts in memory and raises no error. A message that
                    # was accepted then would seem to be saved, and a crash would lose it.
                    if self.state.error is not None:
                        self._repair()
                        self.require_saved()
                    # On a full volume, the agent needs its reserve to record sessions and confirmations. If new
                    # messages used it up, the agent could not send the very messages that fill the volume.
                    if self.state.is_low_on_space and not self.state.has_room(size):
                        raise StateWriteError(NO_ROOM)
                # This is read before the call adds its own messages. Otherwise a lone message would be held back,
                # although no confirmation is on its way that would end the wait.
                has_unconfirmed = submits and bool(self.core.session.outbox.entries)
                if submits and self._pending.may_extend_last and not is_nested:
                    result, effects = self._extend_last_frame(call)
                else:
                    result, effects = call(self.core), self.core.flush()
                if effects:
                    has_added = self._perform(effects, submits)
                    # Frames leave in order. While a sync is due or under way, they could report a message that is not
                    # durable. They also wait behind a change of the connection, which only the thread may perform.
                    may_leave = has_added and not (self._pending.needs_thread or self._pending.syncing)
                    # The interrupted call may be in the middle of a send. If the signal handler used the socket too,
                    # that call's frame could leave twice, so the handler's frames are left to the thread.
                    if is_nested:
                        self._wake()
                    elif may_leave and not (submits and self._pending.hold(now, has_unconfirmed)):
                        self._send_for_caller()
            except KeyboardInterrupt, SystemExit:
                # The core may be ahead of the saved state. Suppose that it has numbered a message that was not written.
                # If the agent went on, it could send that message, and the next run could give the same number to
                # another.
                self._fail(AgentClosed("a call was interrupted"))
                raise
            finally:
                self._ticking = is_nested
            # The thread has planned its wait before this call. It would sleep through work that the call has left for
            # it, or through a timer that the call has started.
            if not self._woken and (self._pending.needs_thread or self._next_wakeup() < self._sleep_until):
                self._wake()
            return result

    def _extend_last_frame[T](self, call: Callable[[AgentCore], T]) -> tuple[T, list[do.AgentEffect]]:
        """Run a call whose messages may join the last waiting frame. Return its result and the tick's effects."""
        # A signal handler can wait within this call, and so let the thread send. If the frame left then, the station
        # would confirm a part of the longer pack, which the agent would take for a sign of a restored state.
        session, frame = self.core.session, self._pending.withhold_last()
        try:
            session.may_extend_frame = True
            return call(self.core), self.core.flush()
        finally:
            session.may_extend_frame = False
            if not session.outbox.splits_pack(frame.number):
                self._pending.add(do.SendUp(frame))

    def _perform(self, effects: list[do.AgentEffect], submits: bool = False, sync: bool = False) -> bool:
        """Save a tick's facts, and apply its receipts and reports. Return whether it has added to `_pending`."""
        defer = submits and self._deferred
        error = self._save(effects, sync or submits, defer)
        is_saved = self.state.error is None
        self._pending.sync_due |= defer and is_saved
        has_added = False
        for effect in effects:
            if type(effect) is do.Save:
                continue
            if type(effect) is do.Receipt:
                self._settle(effect)
            elif type(effect) is do.Report:
                self._report(effect)
            elif is_saved or isinstance(effect, do.Disconnect):
                self._pending.add(effect)
                has_added = True
        if error is None:
            return has_added
        facts = [fact for effect in effects if isinstance(effect, do.Save) for fact in effect.facts]
        withdrawn = [fact.number for fact in facts if submits and isinstance(fact, Queued | QueuedMany)]
        # The caller is about to learn that its messages were not sent, and may repeat the call. If they stayed in the
        # outbox, the next session would send them too.
        if withdrawn:
            self.core.withdraw(withdrawn[0])
            self.state.withdraw(withdrawn[0])
        self._go_offline(error)
        if submits:
            # If the write has succeeded and only the sync has failed, the store holds the withdrawn messages. Unless it
            # is rewritten at once, a restart could find and send them.
            self._repair()
            raise StateWriteError(f"the message was not sent: {_write_problem(error)}") from error
        return True  # `_go_offline` has added a Disconnect

    def _send(self, count: int | None = None) -> None:
        """Pass `_pending`, or its first `count` effects, to the link. Report the live messages that it has dropped."""
        effects = self._pending.take(len(self._pending) if count is None else count)
        queue = self._link.queue
        # Frames may have been waiting for a deferred sync when it failed. They would report messages that are not
        # durable.
        if self.state.error is not None:
            for effect in effects:
                if isinstance(effect, do.SendLive):
                    queue.drop(effect, "not-attached")
            effects = [effect for effect in effects if not isinstance(effect, do.SendUp)]
        self._link.perform(effects)
        if queue.dropped:
            while queue.dropped:
                self._settle(self.core.drop_live(*queue.dropped.pop()))
            self.notify(stream=False)

    def _send_for_caller(self) -> None:
        """Send in the application's thread. A failure stops the agent but not the call, whose messages are saved."""
        try:
            self._send()
        except Exception as error:
            _log.exception("%s: the agent has stopped", self.name)
            self._fail(error)

    def send_held(self) -> None:
        """End any wait for further messages, because the application now waits for an answer."""
        if self._pending.held_until is not None:
            self._pending.held_until = clock.now()
            self._wake()

    def has_room_for_live(self, payload: bytes) -> bool:
        """Return whether another live message may wait for the link."""
        return self._pending.live.has_room(payload)

    def network_changed(self) -> None:
        """Reconnect now, and try direct TCP first again."""
        with self.lock:
            self._link.dialer.network_changed()
            self.tick(AgentCore.network_changed)
            self.retry_renewal()

    def renew(self, login: bytes) -> None:
        """Use a new pass. The current one, or an empty one, changes nothing."""
        with self.lock:
            self.require_open()
            if login and login != self.core.login:
                self.tick(lambda core: core.renew(login))
                if self.renewer is not None:
                    self.renewer.renewed(login)
                self.reconsider()

    def retry_renewal(self) -> None:
        """Repeat a failed renewal now. The caller holds the lock."""
        if self.renewer is not None:
            self.renewer.end_pause()
            self.reconsider()

    def reconsider(self) -> None:
        """Let the thread report the status and plan its wait again. The caller holds the lock."""
        self._wake()

    def disconnect(self) -> None:
        """Detach, and wait until the thread has closed the sockets."""
        self.tick(AgentCore.detach)
        self.wait_for(lambda: not self._pending.is_changing_connection)

    def _settle(self, effect: do.Receipt) -> None:
        """Apply a new state or number to those of the application's receipts that still exist."""
        if effect.state != "renumbered":
            for receipt in self.receipts.among(effect.numbers):
                if receipt.number == effect.number:
                    receipt.id = effect.id or receipt.id
                receipt.reason = effect.reason
                receipt.state = cast(ReceiptState, effect.state)
                if self._receipt_callbacks is not None:
                    self._receipt_callbacks.done(receipt)
        elif (moved := self.receipts.get(effect.number)) is not None:
            self.receipts.renumber(moved, effect.became)
            moved.key = self.key_of(effect.became)
        else:  # a receipt of the old incarnation must not follow this message
            self.receipts.discard(effect.became)

    def watch(self, receipt: Receipt, callback: ReceiptCallback) -> bool:
        """Register a receipt's callback. Return False instead if the receipt has nothing to wait for."""
        with self.lock:
            if receipt.state != "pending" or self.stopped or self.has_ended:
                return False
            self._receipt_callbacks = self._receipt_callbacks or ReceiptCallbacks(self.name)
            self._receipt_callbacks.watch(receipt, callback)
            return True

    def key_of(self, number: int) -> MessageKey:
        """Return the key of this incarnation's message `number`, as its receivers see it."""
        return self.name, self.core.session.outcomes.incarnation32, number

    def _report(self, report: do.Report) -> None:
        # The command `send` hides warnings, except those that are marked `is_for_sender`.
        if report.event == "took-over" and not self._ephemeral:
            _log.warning("%s: %s", self.name, TOOK_OVER, extra={"is_for_sender": True})
            return
        extra = {"is_for_sender": report.event == "deadline-capped"}
        level = logging.WARNING if report.event in _WARNINGS else logging.INFO
        fields = "".join(f" {name}={value}" for name, value in report.fields.items())
        _log.log(level, "%s: %s%s", self.name, report.event, printable(fields), extra=extra)

    def wait_for(self, condition: Callable[[], bool], timeout: float | None = None) -> bool:
        """Wait until `condition` is true, the timeout passes or the agent stops. Return its last result."""
        with self.lock:
            self.changed.wait_for(lambda: condition() or self.stopped, finite(timeout))
            return condition()

    @property
    def has_ended(self) -> bool:
        """Whether the host's membership has ended."""
        return self.core.phase is Phase.ENDED

    def status(self) -> Status:
        """Return the status. The caller holds the lock."""
        status = cast(Status, self.core.status() | {"name": self.name, "via": self._link.via})
        status["key_refused"] = self._link.is_key_refused or self.core.is_revoked
        status["sign_in_required"] = self.renewer is not None and self.renewer.is_sign_in_required
        renewal_problem = None if self.renewer is None else self.renewer.problem
        if self.state.error is not None:
            status["problem"] = _write_problem(self.state.error)
        elif status["lapsed"] and not (status["key_refused"] or self.has_ended):  # no pass would help those two
            status["problem"] = f"{LAPSED} ({self.core.lapse}); {renewal_problem or RENEW}"
        status["problem"] = status["problem"] or self._missing_acks.problem(self.core) or renewal_problem
        return status

    # ---- the state ----

    def _save(self, effects: list[do.AgentEffect], sync: bool, defer: bool) -> Exception | None:
        """Write a tick's facts, and sync if frames or deliveries need that. Return the error of a repairable write."""
        past = self.state.past
        try:
            for effect in effects:
                if type(effect) is do.Save:
                    self.state.save(effect.facts)
                elif sync or type(effect) not in _NEEDS_NO_SYNC:
                    sync = True
                    break  # a tick's only Save is its first effect, so nothing is left to write
            # Two facts need a sync even if no frame follows, because the application may take an event next and the
            # power may then fail. Without the token's new `past`, the next run could resume at a station that lacks
            # that event. Without a session's first marks, it would not know that the events which come again may have
            # been given before. Those marks name the system's boot; see middleware/mobile_host/redelivery.py.
            has_new_past = self.state.past != past and not self.core.session.is_station_alone
            if (sync and not defer) or has_new_past or self.state.boot_is_unsynced:
                self.state.sync()
        except Exception as error:  # an application's store may raise anything
            if self.state.repairable:
                return error
            self._fail(error)
            raise AgentClosed(f"the state cannot be kept: {error}; close the agent and open it again") from error
        return None

    def require_saved(self) -> None:
        """Raise StateWriteError while the state cannot be written."""
        if self.state.error is not None:
            raise StateWriteError(_write_problem(self.state.error)) from self.state.error

    def _go_offline(self, error: Exception) -> None:
        _log.error("%s: %s", self.name, _write_problem(error))
        self._repair_at = clock.now() + REPAIR_INTERVAL
        self.core.unsaved = True
        # The failed tick's frames are discarded, and a session cannot go on after a lost frame. `network_changed` ends
        # it and begins an attempt, whose Connect and HELLO are discarded too. `_repair` therefore begins another.
        self.core.network_changed()
        self._perform([*self.core.flush(), do.Disconnect()])
        self._wake()

    def _repair(self) -> None:
        """After a failed write, try to rewrite the state and reconnect."""
        if self.state.error is None:
            return
        if not self.state.repair():
            self._repair_at = clock.now() + REPAIR_INTERVAL
            return
        _log.info("%s: the state can be written again", self.name)
        self._repair_at = NEVER
        self.core.unsaved = False
        self.core.network_changed()
        self._perform(self.core.flush())
        self._wake()

    # ---- the thread ----

    def _wake(self) -> None:
        if not self._woken:
            self._link.wake()
            self._woken = True  # only now: if an interrupt came in between, no later call would wake the thread

    def notify(self, stream: bool = True) -> None:
        """Wake the watchers and all waiting threads; readers only if the `stream` may have changed."""
        self.changed.notify_all()
        if stream:
            self.stream_changed.notify_all()
        for watcher in self.watchers:
            watcher()

    def _fail(self, error: Exception) -> None:
        self.failure = self.failure or error
        self._pending.take(len(self._pending))
        self._wake()
        self.notify()

    def _run(self) -> None:
        try:
            while self._run_once():
                pass
        except Exception as error:
            _log.exception("%s: the agent has stopped", self.name)
            with self._mutex:
                self._fail(error)
        finally:
            with self._mutex:
                self._woken = True  # the link is about to close and cannot be woken
                self._running = False
                self.changed.notify_all()
                self.stream_changed.notify_all()
                if self._receipt_callbacks is not None:
                    self._receipt_callbacks.give_up()
                    self._receipt_callbacks.stop()
            if self._callback is not None:
                self._callback.stop()
            self._link.close()

    def _run_once(self) -> bool:
        """Wait, read, run one tick of the core and perform its effects. Return whether to continue."""
        pending = self._pending
        left_ms = (self._sleep_until - clock.now() + 999) // 1_000
        self._link.wait(None if self._sleep_until == NEVER else min(SLEEP_MS_MAX, max(0, left_ms)))
        # After a freeze, this thread may run before the one that reads the socket. An answer that has arrived long ago
        # would then count as missing.
        if clock.now() - self._sleep_until > SECOND and self.core.session.liveness.awaits_pong:
            self._link.wait(THAW_MS)
        with self._mutex:
            self._woken = False
            events, frames, lost = self._link.read()
            now = clock.now()
            waiting = len(pending)
            if keep_running := not self.stopped:
                self._run_core(now, events, frames, lost)
            # The sync below covers only the messages that are written by this point. Calls may add more while it runs.
            ready = pending.begin_sync()
            changes = pending.changes_requested
            # Frames that wait for further messages stay only if this turn has changed nothing. A frame from the station
            # may be the confirmation that they wait for, and a new effect of the core must not be delayed with them.
            is_held = keep_running and not frames and ready == waiting and now < (pending.held_until or 0)
            if not (pending.syncing or is_held):
                self._send()
            self._plan_sleep(now)
            self._observe(now)
            is_offline = self.is_offline
            self.notify(stream=not frames or lost is not None or not _QUIET.issuperset(map(type, frames)))
        if pending.syncing:
            self._sync_and_send(ready)
        if is_offline:
            self._link.release_sockets()
        # A change counts as done only after the sockets are released. Otherwise `disconnect` could return while they
        # are open, and a suspended application may lose its sockets.
        if changes != pending.changes_done:
            with self._mutex:
                pending.changes_done = changes
                self.notify()
        return keep_running

    def _run_core(self, now: int, events: list[do.ConnectionEvent], frames: list[DownFrame], lost: str | None) -> None:
        self.core.begin(now)
        if now >= self._repair_at:
            self._repair()
        for event in events:
            self.core.connection_changed(event)
            self._linger.connection_changed(event)
        if not self._pending.is_changing_connection:  # otherwise the input belongs to an abandoned connection
            session = self.core.session
            incarnation, highest = session.incarnation, session.outbox.highest
            for frame in frames:
                self.core.receive(frame)
            if session.incarnation != incarnation and self.on_rollback is not None and _were_ahead(frames, highest):
                self.on_rollback()
            if lost is not None:
                self.core.link_lost(lost)
        # A station also refuses a key that it does not know yet. An open session shows that the key is valid, so the
        # status must not make the application enrol again.
        if self._link.is_key_refused and self.core.phase is Phase.OPEN:
            self._link.is_key_refused = False
        self.core.expire()
        self._missing_acks.check(self.core, now)
        if self.renewer is not None:
            self.renewer.check(now)
        if self.state.is_low_on_space and not self.core.session.outbox:
            self.core.save_lazy_facts()  # which frees the space of the confirmed messages
        self._perform(self.core.flush())

    def _sync_and_send(self, count: int) -> None:
        """Sync the messages whose sync was deferred, and then send the first `count` effects of `_pending` at least."""
        with contextlib.nullcontext() if self._syncs_unlocked else self._mutex:
            is_synced = self.state.try_sync()
        with self._mutex:
            if not is_synced and not self.stopped:
                self._perform([], sync=True)  # raises the same error again, and handles it
            self._pending.syncing = False
            # If a call has written another message during the sync, its frames must wait for the next one. Otherwise
            # all frames leave, including those that calls have left to this thread meanwhile.
            self._send(count if self._pending.needs_thread else None)
            self._plan_sleep(clock.now())
            self.notify(stream=not is_synced)

    @property
    def is_offline(self) -> bool:
        """Whether the agent is suspended or has ended."""
        return self.core.phase in _OFFLINE

    def _next_wakeup(self) -> int:
        core, link = self.core.next_wakeup(), self._link.next_wakeup()
        repair_at = NEVER if self._repair_at == NEVER or self.is_offline else self._repair_at
        renew_at = NEVER if self.renewer is None else self.renewer.next_wakeup
        return min(core or NEVER, link or NEVER, self._pending.held_until or NEVER, repair_at, renew_at)

    def _plan_sleep(self, now: int) -> None:
        """Set the end of the thread's next wait.

        An earlier end is kept. Every message starts a timeout, and would otherwise have to wake the thread for it. A
        suspended agent has no timers, and its thread sleeps until the application calls.
        """
        if self.is_offline:
            self._sleep_until = self._next_wakeup()
        else:
            kept = self._sleep_until if self._sleep_until > now else NEVER
            self._sleep_until = min(self._next_wakeup(), kept, self._missing_acks.next_wakeup or NEVER)

    def _observe(self, now: int) -> None:
        """Pass the result of the thread's tick to those that follow the agent's progress."""
        self._linger.observe(now)
        if self._callback is not None:
            self._callback.offer(self.status())
        if self._receipt_callbacks is not None and self.has_ended:
            self._receipt_callbacks.give_up()

    # ---- stopping ----

    def wait_for_outbox(self, started: int, timeout: float | None) -> None:
        """Wait, with the lock, for queued messages: until `timeout` seconds after `started`, or as `Linger` decides."""
        while not self.stopped and (
            self.core.session.outbox or self._pending.live or self._link.queue.live_until is not None
        ):
            now = clock.now()
            self._linger.observe(now)
            end = self._linger.deadline(started) if timeout is None else started + timeout * SECOND
            if now >= end or self.is_offline or self.state.error is not None:
                break
            self.changed.wait(POLL_S)

    def stop(self) -> None:
        """Detach, release the state and end the threads. Raises StateWriteError if detaching cannot be saved."""
        try:
            with self._mutex:
                self._close()
        finally:
            # A second caller waits too, or its `close` could return while the threads are still running. If an
            # interrupt has kept the agent from closing, they would never end.
            if self.closed:
                self._join()

    def _close(self) -> None:
        was_closed = self.closed
        try:
            if not self.stopped:
                self._detach()
        finally:
            self.closed = True
            with self._resources:  # an interrupted call may have left them open
                if not was_closed:
                    self.log_unsent()
                    if self._ephemeral:
                        self._discard_outbox()

    def _detach(self) -> None:
        """Detach from the station. Raise StateWriteError only for a new failure; an earlier one is already logged."""
        had_failed = self.state.error is not None
        self.tick(AgentCore.detach)
        # The facts since a failed write are only in memory, and this is the last chance to save them. Without them, the
        # next run would deliver events again that the application has acknowledged.
        if self.state.error is not None and self.state.repair():
            self.core.unsaved = False
            self.core.begin(clock.now())  # lets the journal count the last tick
        if not (had_failed or isinstance(self.state.error, StateDeleted)):
            self.require_saved()

    def log_unsent(self) -> None:
        """Log the messages that no station has confirmed."""
        count = len(self.core.session.outbox.pending())
        if count and self._ephemeral:
            _log.error("%s: %d unconfirmed message(s) discarded, because the agent keeps no state", self.name, count)
        elif count and not self.core.session.outcomes.exclusion:
            _log.warning("%s: %d message(s) stay queued until the agent is opened again", self.name, count)

    def _discard_outbox(self) -> None:
        outbox = self.core.session.outbox
        # A message that has been sent may be stored at a station, although no confirmation has arrived.
        for number in outbox.pending():
            self._settle(do.Receipt(number, "unknown" if number <= outbox.highest_sent else "dropped", reason="closed"))

    def _join(self) -> None:
        with self._mutex:  # waiting releases the lock even if the caller holds it, as a signal handler may
            self._wake()
            self.changed.wait_for(lambda: not self._running)
        self._thread.join()
        for thread in (self._callback, self._receipt_callbacks):
            if thread is not None:
                thread.join()


def finite(timeout: float | None) -> float | None:
    """Return None for a timeout too long for a lock, such as infinity."""
    return None if timeout is None or timeout >= threading.TIMEOUT_MAX else timeout


def _were_ahead(frames: list[DownFrame], highest: int) -> bool:
    """Return whether the stations may have messages above number `highest`.

    A RESET need not name their last one. Its `last_number` is then 0, which rules nothing out.
    """
    numbers = [frame.last_number for frame in frames if isinstance(frame, Reset | Welcome)]
    return any(number > highest or number == 0 < highest for number in numbers)


def _boot_of(state: Path | StateStore | None) -> str:
    """Return the `boot` for the core: a text that changes whenever unsynced writes to `state` may have been lost."""
    if isinstance(state, Path):
        return clock.boot_id() or UNKNOWN_BOOT
    return UNKNOWN_BOOT if hasattr(state, "sync") else "every write is durable"


def _write_problem(error: Exception) -> str:
    if isinstance(error, OSError) and error.errno in OUT_OF_FILES:
        return f"the agent's state cannot be written: {SHORTAGE}"
    remedy = "; free some space or repair the storage" if isinstance(error, OSError) else ""  # unknown for a database
    return f"the agent's state cannot be written: {error}{remedy}"
