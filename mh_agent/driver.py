"""`Driver`, the base class of `Agent`: it runs the protocol core against the clock, the durable state and the network.

One lock guards the core. Each call of the application is a tick of its own, and what it changed is written before it
returns. Messages are synced at once; acknowledgements are synced before a frame reports them. A resume token that
covers new messages is synced in the tick that receives them, before the application can take one.

One background thread opens connections, reads frames and runs the timers. It holds the lock except while it waits. A
call of the application sends its own frames, unless they have to wait (see `pending.py`).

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
from typing import Any, Final, TypeVar

import cbor2

from roamcast.mh_agent import clock
from roamcast.mh_agent.errors import AgentClosed, StateWriteError
from roamcast.mh_agent.receipt import Receipts
from roamcast.mh_agent.state_file import StateFile
from roamcast.mh_agent.state_log import StateLog, StateStore
from roamcast.mh_agent.status_callback import StatusCallback
from roamcast.middleware.mobile_host import effects as do
from roamcast.middleware.mobile_host.attachment import Phase
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.redelivery import UNKNOWN_BOOT
from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.mobile_host.state import Queued
from roamcast.middleware.model.fragments import Fragment
from roamcast.middleware.model.host_frames import VERSION_1_7, DownFrame, Uack
from roamcast.middleware.model.settings import SECOND
from roamcast.transport.identity.credential import Credential
from roamcast.transport.plain_text import printable
from roamcast.transport.wire.cbor import encode
from roamcast.transport.wire.properties import MessageKey

T = TypeVar("T")

SLEEP_MS_MAX: Final = 10_000  # poll timeouts do not count system sleep, so a timer's clock is read at least this often
NEVER: Final = 1 << 62
REPAIR_INTERVAL: Final = SECOND
_QUIET: Final = frozenset({Uack, Fragment})
"""The frames that give readers nothing new."""
_log = logging.getLogger("roamcast.mh_agent.agent")


class Driver:
    """The lowest base class of `Agent`. It owns the core, the state, the lock and the thread."""

    def __init__(
        self,
        credential: Credential,
        state: Path | StateStore | None,
        settings: AgentSettings,
        on_status: Callable[[dict[str, Any]], object] | None,
        journal: Path | None,
        deferred: bool,
    ) -> None:
        # These load pyzmq and the codecs, which a program needs only once it creates an agent.
        from roamcast.mh_agent.linger import Linger
        from roamcast.mh_agent.link import Link
        from roamcast.mh_agent.pending import PendingEffects

        self.name = credential.name
        self.watchers: list[Callable[[], None]] = []  # documented in `Agent`
        self._ephemeral = state is None
        self._deferred = deferred
        self._syncs_unlocked = isinstance(state, Path)
        self._receipts = Receipts()
        self._mutex = threading.RLock()
        self._changed = threading.Condition(self._mutex)  # never in a `with`: an interrupt in its code leaves it locked
        self._stream_changed = threading.Condition(self._mutex)
        """Like `_changed`, but not notified of confirmations of sent messages. Readers wait for it."""
        self._pid = os.getpid()
        self._closed = False
        self._woken = False
        self._ticking = False
        self._running = True
        self._failure: Exception | None = None
        self._todo = PendingEffects()
        self._sleep_until = NEVER
        self._repair_at = NEVER
        self._callback: StatusCallback | None = None
        with contextlib.ExitStack() as undo:
            self._resources = undo.enter_context(contextlib.ExitStack())
            self._state = self._open_state(state)
            self._resources.callback(self._state.close)
            self._core = self._make_core(credential, settings, journal, _boot_of(state))
            self._linger = Linger(self._core)
            self._link = Link(credential.keys, credential.routes)
            undo.callback(self._link.close)
            self._tick(AgentCore.start)
            self._require_saved()
            if on_status is not None:
                self._callback = StatusCallback(self.name, on_status)
                undo.callback(self._callback.stop)
            self._thread = threading.Thread(target=self._run, name=f"roamcast {self.name}", daemon=True)
            self._thread.start()
            undo.pop_all()

    def _open_state(self, state: Path | StateStore | None) -> StateLog:
        if isinstance(state, Path):
            log = StateLog(
                StateFile(state, self._deferred), encode, cbor2.loads, zlib.crc32, f"the agent's state in {state}"
            )
        else:
            log = StateLog(state, encode, cbor2.loads, zlib.crc32)
        if log.truncated_bytes:
            _log.warning(
                "%s: %d bytes of an unfinished record of the state were cut off", self.name, log.truncated_bytes
            )
        return log

    def _make_core(self, credential: Credential, settings: AgentSettings, journal: Path | None, boot: str) -> AgentCore:
        make: Callable[..., AgentCore] = AgentCore
        if journal is not None:
            from roamcast.mh_agent.journal import JournalingCore

            make = functools.partial(JournalingCore, journal, credential.group, self._resources)
        return make(
            name=self.name,
            stations=tuple((known.id, known.slot, known.endpoint, known.key.encode()) for known in credential.stations),
            enrolled_at=credential.last,
            image=self._state.initial_image,
            settings=settings,
            rng=random.SystemRandom(),
            ephemeral=self._ephemeral,
            boot=boot,
            version=VERSION_1_7,
        )

    # ---- ticks ----

    @property
    def _lock(self) -> threading.RLock:
        if self._pid != os.getpid():  # in a forked child the lock may be held forever
            self._require_own_process()
        return self._mutex

    def _require_own_process(self) -> None:
        if self._pid != os.getpid():
            raise AgentClosed("forked: this agent belongs to the parent process; a child needs one of its own")

    @property
    def _stopped(self) -> bool:
        return self._closed or self._failure is not None

    def _require_open(self) -> None:
        if self._stopped:
            raise AgentClosed(str(self._failure or "the agent is closed")) from self._failure

    def _tick(self, call: Callable[[AgentCore], T], submits: bool = False) -> T:
        """Run one call of the application and save what it changed.

        If the call `submits` messages, they are synced, or written if syncing is deferred. If that fails they are
        withdrawn, and StateWriteError is raised.
        """
        with self._lock:
            if self._closed or self._failure is not None:  # tested here, because calls are slow
                self._require_open()
            is_nested = self._ticking  # a signal handler has interrupted a call, which may be using the link
            try:
                self._ticking = True
                self._core.begin(now := clock.now())
                if submits:
                    self._repair()
                    self._require_saved()
                has_unconfirmed = submits and bool(self._core.session.outbox)
                result = call(self._core)
                if effects := self._core.flush():
                    waiting = len(self._todo)
                    self._perform(effects, submits)
                    may_leave = len(self._todo) > waiting and not (self._todo.needs_thread or self._todo.syncing)
                    if is_nested:
                        self._wake()
                    elif may_leave and not (submits and self._todo.hold(now, has_unconfirmed)):
                        self._send_for_caller()
            except (KeyboardInterrupt, SystemExit):  # the core may now be ahead of the saved state
                self._fail(AgentClosed("a call was interrupted"))
                raise
            finally:
                self._ticking = is_nested
            if not self._woken and (self._todo.needs_thread or self._next_wakeup() < self._sleep_until):
                self._wake()
            return result

    def _perform(self, effects: list[do.AgentEffect], submits: bool = False, sync: bool = False) -> None:
        """Save a tick's facts, apply its receipts and reports, and add its network effects to `_todo`."""
        defer = submits and self._deferred
        error = self._save(effects, sync or submits, defer)
        is_saved = self._state.error is None
        self._todo.sync_due |= defer and is_saved
        for effect in effects:
            if type(effect) is do.Save:
                continue
            if isinstance(effect, (do.SendUp, do.Connect, do.Disconnect)):
                if is_saved or isinstance(effect, do.Disconnect):
                    self._todo.add(effect)
            elif isinstance(effect, do.Receipt):
                self._settle(effect)
            elif isinstance(effect, do.Report):
                self._report(effect)
        if error is None:
            return
        facts = [fact for effect in effects if isinstance(effect, do.Save) for fact in effect.facts]
        withdrawn = [fact.number for fact in facts if submits and isinstance(fact, Queued)]
        if withdrawn:
            self._core.withdraw(withdrawn[0])
            self._state.withdraw(withdrawn[0])
        self._go_offline(error)
        if submits:
            self._repair()  # the store may hold the withdrawn messages
            raise StateWriteError(f"the message was not sent: {_write_problem(error)}") from error

    def _send(self, count: int | None = None) -> None:
        """Pass `_todo`, or its first `count` effects, to the link. Report the live messages that it has dropped."""
        effects = self._todo.take(len(self._todo) if count is None else count)
        queue = self._link.queue
        if self._state.error is not None:  # a deferred sync may have been outstanding
            for effect in effects:
                if isinstance(effect, do.SendLive):
                    queue.drop(effect, "not-attached")
            effects = [effect for effect in effects if not isinstance(effect, do.SendUp)]
        self._link.perform(effects)
        if queue.dropped:
            while queue.dropped:
                self._settle(self._core.drop_live(*queue.dropped.pop()))
            self._notify(stream=False)

    def _send_for_caller(self) -> None:
        """Send in the application's thread. A failure stops the agent but not the call, whose messages are saved."""
        try:
            self._send()
        except Exception as error:
            _log.exception("%s: the agent has stopped", self.name)
            self._fail(error)

    def _send_held(self) -> None:
        """End the wait for further messages, because the application now waits for an answer."""
        self._todo.held_until = clock.now()
        self._wake()

    def _settle(self, effect: do.Receipt) -> None:
        """Apply a message's new state or number to the application's `Receipt`, if that still exists."""
        if (receipt := self._receipts.get(effect.number)) is not None:
            if effect.state != "renumbered":
                receipt.id = effect.id or receipt.id
                receipt.reason = effect.reason
                receipt.state = effect.state
            else:
                self._receipts.renumber(receipt, effect.became)
                receipt.key = self._key_of(effect.became)

    def _key_of(self, number: int) -> MessageKey:
        """Return the key of this incarnation's message `number`, as its receivers see it."""
        return self.name, self._core.session.outcomes.incarnation32, number

    def _report(self, report: do.Report) -> None:
        level = logging.WARNING if report.event in ("bad-frame", "replaced", "state-lost", "ended") else logging.INFO
        fields = "".join(f" {name}={value}" for name, value in report.fields.items())
        _log.log(level, "%s: %s%s", self.name, report.event, printable(fields))

    def wait_for(self, condition: Callable[[], bool], timeout: float | None = None) -> bool:
        """Wait until `condition` is true, the timeout passes or the agent closes.

        Args:
            condition: A function of the agent's status or receipts. It runs under the agent's lock and must not block.
            timeout: Seconds to wait; None waits indefinitely.

        Returns:
            The last result of `condition`.
        """
        with self._lock:
            self._changed.wait_for(lambda: condition() or self._stopped, finite(timeout))
            return condition()

    def _has_ended(self) -> bool:
        return self._core.phase is Phase.ENDED

    def _status(self) -> dict[str, Any]:
        status = self._core.status() | {"name": self.name}
        if self._state.error is not None:
            status["problem"] = _write_problem(self._state.error)
        return status

    # ---- the state ----

    def _save(self, effects: list[do.AgentEffect], sync: bool, defer: bool) -> Exception | None:
        """Write a tick's facts, and sync if frames or deliveries need that. Return the error of a repairable write."""
        past = self._state.past
        try:
            for effect in effects:
                if isinstance(effect, do.Save):
                    self._state.save(effect.facts)
                elif sync or not isinstance(effect, (do.Receipt, do.Report, do.SendLive)):
                    sync = True
                    break  # a Save comes first
            if (sync and not defer) or self._state.past != past or self._state.boot_is_unsynced:
                self._state.sync()
        except Exception as error:  # an application's store may raise anything
            if self._state.repairable:
                return error
            self._fail(error)
            raise AgentClosed(f"the state cannot be kept: {error}; close the agent and open it again") from error
        return None

    def _require_saved(self) -> None:
        if self._state.error is not None:
            raise StateWriteError(_write_problem(self._state.error)) from self._state.error

    def _go_offline(self, error: Exception) -> None:
        _log.error("%s: %s", self.name, _write_problem(error))
        self._repair_at = clock.now() + REPAIR_INTERVAL
        self._core.unsaved = True
        self._core.network_changed()
        self._perform([*self._core.flush(), do.Disconnect()])
        self._wake()

    def _repair(self) -> None:
        """After a failed write, try to rewrite the state and reconnect."""
        if self._state.error is None:
            return
        if not self._state.repair():
            self._repair_at = clock.now() + REPAIR_INTERVAL
            return
        _log.info("%s: the state can be written again", self.name)
        self._repair_at = NEVER
        self._core.unsaved = False
        self._core.network_changed()
        self._perform(self._core.flush())
        self._wake()

    # ---- the thread ----

    def _wake(self) -> None:
        if not self._woken:
            self._woken = True
            self._link.wake()

    def _notify(self, stream: bool = True) -> None:
        self._changed.notify_all()
        if stream:
            self._stream_changed.notify_all()
        for watcher in self.watchers:
            watcher()

    def _fail(self, error: Exception) -> None:
        self._failure = self._failure or error
        self._todo.take(len(self._todo))
        self._wake()
        self._notify()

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
                self._changed.notify_all()
                self._stream_changed.notify_all()
            if self._callback is not None:
                self._callback.stop()
            self._link.close()

    def _run_once(self) -> bool:
        """Wait, read, run one tick of the core and perform its effects. Return whether to continue."""
        todo = self._todo
        left_ms = (self._sleep_until - clock.now() + 999) // 1_000
        self._link.wait(None if self._sleep_until == NEVER else min(SLEEP_MS_MAX, max(0, left_ms)))
        with self._mutex:
            self._woken = False
            events, frames, lost = self._link.read()
            now = clock.now()
            waiting = len(todo)
            if keep_running := not self._stopped:
                self._run_core(now, events, frames, lost)
            todo.syncing, todo.sync_due = todo.sync_due, False
            ready = len(todo)
            changes = todo.changes_requested
            is_held = keep_running and not frames and ready == waiting and now < (todo.held_until or 0)
            if not (todo.syncing or is_held):
                self._send()
            self._plan_sleep(now)
            self._observe(now)
            is_offline = self._is_offline
            self._notify(stream=not frames or lost is not None or not _QUIET.issuperset(map(type, frames)))
        if todo.syncing:
            self._sync_and_send(ready)
        if is_offline:
            self._link.release_sockets()
        if changes != todo.changes_done:
            with self._mutex:
                todo.changes_done = changes
                self._notify()
        return keep_running

    def _run_core(self, now: int, events: list[do.ConnectionEvent], frames: list[DownFrame], lost: str | None) -> None:
        self._core.begin(now)
        if now >= self._repair_at:
            self._repair()
        for event in events:
            self._core.connection_changed(event)
            self._linger.connection_changed(event)
        if not self._todo.is_changing_connection:  # otherwise the input belongs to an abandoned connection
            for frame in frames:
                self._core.receive(frame)
            if lost is not None:
                self._core.link_lost(lost)
        self._core.expire()
        self._perform(self._core.flush())

    def _sync_and_send(self, count: int) -> None:
        """Sync the messages whose sync was deferred, and then send the first `count` effects of `_todo` at least."""
        with contextlib.nullcontext() if self._syncs_unlocked else self._mutex:
            is_synced = self._state.try_sync()
        with self._mutex:
            if not is_synced and not self._stopped:
                self._perform([], sync=True)  # raises the same error again, and handles it
            self._todo.syncing = False
            self._send(count if self._todo.needs_thread else None)
            self._plan_sleep(clock.now())
            self._notify(stream=not is_synced)

    @property
    def _is_offline(self) -> bool:
        return self._core.phase in (Phase.OFF, Phase.ENDED)

    def _next_wakeup(self) -> int:
        core, link = self._core.next_wakeup(), self._link.next_wakeup()
        repair_at = NEVER if self._repair_at == NEVER or self._is_offline else self._repair_at
        return min(core or NEVER, link or NEVER, self._todo.held_until or NEVER, repair_at)

    def _plan_sleep(self, now: int) -> None:
        """Set the end of the thread's next wait.

        An earlier end is kept. Every message starts a timeout, and would otherwise have to wake the thread for it. A
        suspended agent has no timers, and its thread sleeps until the application calls.
        """
        is_kept = self._sleep_until > now and not self._is_offline
        self._sleep_until = min(self._next_wakeup(), self._sleep_until if is_kept else NEVER)

    def _observe(self, now: int) -> None:
        """Pass the result of the thread's tick to those that follow the agent's progress."""
        self._linger.observe(now)
        if self._callback is not None:
            self._callback.offer(self._status())

    # ---- stopping ----

    def _stop(self) -> None:
        """Detach, release the state and end the threads. Raises StateWriteError if detaching cannot be saved."""
        with contextlib.ExitStack() as ending, self._mutex:
            ending.callback(self._join)
            if self._closed:
                return
            with self._resources:
                try:
                    if self._failure is None:
                        self._detach()
                finally:
                    self._closed = True
                    self._wake()
                    self._log_unsent()
                    if self._ephemeral:
                        self._discard_outbox()

    def _detach(self) -> None:
        """Detach from the station. Raise StateWriteError only for a new failure; an earlier one is already logged."""
        had_failed = self._state.error is not None
        self._tick(AgentCore.detach)
        if self._state.error is not None and self._state.repair():
            self._core.unsaved = False
            self._core.begin(clock.now())  # lets the journal count the last tick
        if not had_failed:
            self._require_saved()

    def _log_unsent(self) -> None:
        count = len(self._core.session.outbox)
        if count and self._ephemeral:
            _log.error("%s: %d unconfirmed message(s) discarded, because the agent keeps no state", self.name, count)
        elif count:
            _log.warning("%s: %d message(s) stay queued until the agent is opened again", self.name, count)

    def _discard_outbox(self) -> None:
        outbox = self._core.session.outbox
        for number in outbox.entries:
            self._settle(do.Receipt(number, "unknown" if number <= outbox.highest_sent else "dropped", reason="closed"))

    def _join(self) -> None:
        with self._mutex:  # waiting releases the lock even if the caller holds it, as a signal handler may
            self._changed.wait_for(lambda: not self._running)
        self._thread.join()
        if self._callback is not None:
            self._callback.join()


def finite(timeout: float | None) -> float | None:
    """Return None for a timeout too long for a lock, such as infinity."""
    return None if timeout is None or timeout >= threading.TIMEOUT_MAX else timeout


def _boot_of(state: Path | StateStore | None) -> str:
    """Return a name that changes whenever a write to `state` may have been lost, because it was not synced."""
    if isinstance(state, Path):
        return clock.boot_id() or UNKNOWN_BOOT
    return UNKNOWN_BOOT if hasattr(state, "sync") else "every write is durable"


def _write_problem(error: Exception) -> str:
    return f"the agent's state cannot be written: {error}; free some space or repair the storage"
