"""Call the application's `renew` callback when a new pass is due. Only an agent with that option imports this module.

The driver's thread keeps the time, because its clock counts system sleep and it rests while the agent is suspended.
Each call has a thread of its own, which nothing waits for. The agent's lock guards everything else.
"""

from __future__ import annotations

import contextlib
import logging
import random
import threading
from collections.abc import Callable
from typing import Final

from roamcast.mh_agent import clock
from roamcast.mh_agent.driver import NEVER, Driver
from roamcast.mh_agent.errors import AgentClosed, SignInRequired
from roamcast.middleware.mobile_host.attachment import Phase
from roamcast.middleware.mobile_host.renewal import RenewalSchedule
from roamcast.middleware.model.settings import SECOND
from roamcast.transport.identity.credential import CredentialSource, load_pass
from roamcast.transport.identity.passes import terms_of
from roamcast.transport.plain_text import printable

OVERDUE: Final = 30 * SECOND
"""The time after which a call is given up. Its thread cannot be stopped, but its result is ignored."""
THREADS_MAX: Final = 10
HANGS: Final = "it has not returned; give its requests a timeout"
SIGN_IN: Final = "the user must sign in again; then pass the new credential to renew()"
NO_PASS: Final = "the renew callback returned a credential without a pass; the backend must enrol with valid_until"
SAME_PASS: Final = "the renew callback returned the current pass; it must fetch a new credential on each call"
RENEWING: Final = "the agent is renewing it; if this lasts, check the backend's valid_until and the stations' clocks"
_log = logging.getLogger("roamcast.mh_agent.agent")


class Renewal:
    """The calls of one agent's callback. See `Renewer` in `driver.py` for the methods that the driver uses."""

    def __init__(self, driver: Driver, fetch: Callable[[], CredentialSource]) -> None:
        self._driver = driver
        self._fetch = fetch
        self._schedule = RenewalSchedule(random.SystemRandom())
        self._failure: str | None = None
        self._refusal = ""
        """The text of the last `SignInRequired`, in brackets."""
        self._caller: threading.Thread | None = None
        """The thread of the current call, which began while the agent had the pass `_previous`."""
        self._previous = b""
        self._overdue_at = NEVER
        self._threads: list[threading.Thread] = []
        if login := driver.core.login:
            terms = terms_of(login)
            self._schedule.saved_pass(terms.issued, terms.until, clock.now(), clock.wall())

    @property
    def is_sign_in_required(self) -> bool:
        """Whether the callback has asked for a sign-in since the last renewal."""
        return self._schedule.is_sign_in_required

    @property
    def problem(self) -> str | None:
        """The reason why the agent gets no pass, if there is one."""
        if self.is_sign_in_required:
            return SIGN_IN + self._refusal
        return self._failure or (RENEWING if self._driver.core.is_lapsed else None)

    @property
    def next_wakeup(self) -> int:
        """The time at which `check` is due."""
        if self._driver.is_offline:
            return NEVER
        return self._overdue_at if self._caller else self._schedule.next_call(self._driver.core.is_lapsed)

    def check(self, now: int) -> None:
        """Start a call if one is due, or give up the current one."""
        core = self._driver.core
        self._schedule.observe(core.phase is Phase.OPEN, core.is_lapsed)
        if now < self._schedule.due_at(core.is_lapsed):  # another station has accepted the pass after all
            self._failure = None
        if now < self.next_wakeup:
            return
        if self._caller is not None:
            self._finish(TimeoutError(HANGS))
            return
        self._schedule.call_started(core.is_lapsed)
        self._previous, self._overdue_at = core.login, now + OVERDUE
        self._threads = [thread for thread in self._threads if thread.is_alive()]
        if len(self._threads) >= THREADS_MAX:
            self._finish(TimeoutError(HANGS))
            return
        self._caller = threading.Thread(target=self._call, name=f"roamcast {self._driver.name} renew", daemon=True)
        self._threads.append(self._caller)
        try:
            self._caller.start()
        except RuntimeError as error:  # the process has too many threads, or is exiting
            self._finish(error)

    def renewed(self, login: bytes) -> None:
        """Plan the next call for a new pass, from the callback or from the application."""
        terms = terms_of(login)
        self._schedule.new_pass(terms.issued, terms.until, clock.now())
        self._failure = None

    def end_pause(self) -> None:
        """Allow a call that is due at once."""
        self._schedule.end_pause()

    def _call(self) -> None:
        driver, thread = self._driver, threading.current_thread()
        with driver.lock:
            if self._caller is thread and (driver.stopped or driver.is_offline):  # since this thread was started
                self._caller = None
                return
        result: bytes | BaseException
        try:
            result = load_pass(self._fetch(), driver.credential)
        except BaseException as error:  # after SystemExit or a cancellation, too, another call must follow
            result = error
        with driver.lock, contextlib.suppress(AgentClosed):
            driver.require_open()
            if self._caller is thread:
                self._finish(result)
                driver.reconsider()

    def _finish(self, result: bytes | BaseException) -> None:
        """Apply the result of the current call."""
        core = self._driver.core
        self._caller = None
        # The user signs in while a call with the old token is under way. Its failure must not ask for another sign-in.
        is_current = core.login == self._previous
        self._schedule.call_ended(clock.now(), needs_sign_in=is_current and isinstance(result, SignInRequired))
        if isinstance(result, BaseException):
            if is_current:
                if isinstance(result, SignInRequired):
                    self._refusal = printable(f" ({result})") if result.args else ""
                cause = printable(f"{type(result).__name__}: {result}".removesuffix(": "))
                self._failed(f"the renew callback failed, and will be called again: {cause}")
        elif result and result != core.login:
            self._driver.renew(result)
        elif is_current:
            self._schedule.is_sign_in_required = False
            if result or core.is_lapsed:
                self._failed(SAME_PASS if result else NO_PASS)
            else:
                self._failure = None
                self._schedule.no_pass()

    def _failed(self, failure: str) -> None:
        if failure != self._failure:
            self._failure = failure
            _log.warning("%s: %s", self._driver.name, self.problem)
