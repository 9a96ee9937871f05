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

OVERDUE: Final = 10 * SECOND
"""The time after which a call that has not returned shows in the status."""
HANGS: Final = "the renew callback has not returned; give its requests a timeout"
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
        self._is_calling = False
        self._overdue_at = NEVER
        self._is_overdue = False
        if login := driver.core.login:
            terms = terms_of(login)
            self._schedule.saved_pass(terms.issued, terms.until, clock.now(), clock.wall())

    @property
    def is_sign_in_required(self) -> bool:
        """Whether the callback has asked for a sign-in since the last renewal."""
        return self._schedule.is_sign_in_required

    @property
    def problem(self) -> str | None:
        """What keeps the agent from getting a pass."""
        if self.is_sign_in_required:
            return SIGN_IN
        return HANGS if self._is_overdue else self._failure or (RENEWING if self._driver.core.is_lapsed else None)

    @property
    def next_wakeup(self) -> int:
        """The time at which `check` is due."""
        if self._driver.is_offline:
            return NEVER
        return self._overdue_at if self._is_calling else self._schedule.next_call(self._driver.core.is_lapsed)

    def check(self, now: int) -> None:
        """Start a call if one is due, or notice that the current one hangs."""
        core = self._driver.core
        self._schedule.observe(core.phase is Phase.OPEN, core.is_lapsed)
        if now < self._schedule.due_at(core.is_lapsed):  # another station has accepted the pass after all
            self._failure = None
        if now < self.next_wakeup:
            return
        if self._is_calling:
            self._is_overdue, self._overdue_at = True, NEVER
            return
        self._schedule.call_started(core.is_lapsed)
        self._is_calling, self._overdue_at = True, now + OVERDUE
        name = f"roamcast {self._driver.name} renew"
        try:
            threading.Thread(target=self._call, args=(core.login,), name=name, daemon=True).start()
        except RuntimeError as error:  # the process has too many threads, or is exiting
            self._finish(core.login, error)

    def renewed(self, login: bytes) -> None:
        """Plan the next call for a new pass, from the callback or from the application."""
        terms = terms_of(login)
        self._schedule.new_pass(terms.issued, terms.until, clock.now())
        self._failure = None

    def end_pause(self) -> None:
        """Allow a call that is due at once."""
        self._schedule.end_pause()

    def _call(self, previous: bytes) -> None:
        driver = self._driver
        with driver.lock:
            if driver.stopped or driver.is_offline:  # since this thread was started
                self._is_calling = False
                return
        result: bytes | BaseException
        try:
            result = load_pass(self._fetch(), driver.credential)
        except BaseException as error:  # after SystemExit or a cancellation, too, another call must follow
            result = error
        with driver.lock, contextlib.suppress(AgentClosed):
            driver.require_open()
            self._finish(previous, result)
            driver.reconsider()

    def _finish(self, previous: bytes, result: bytes | BaseException) -> None:
        """Apply the result of a call that began while the agent had the pass `previous`."""
        core = self._driver.core
        self._is_calling = self._is_overdue = False
        # The user signs in while a call with the old token is under way. Its failure must not ask for another sign-in.
        is_current = core.login == previous
        self._schedule.call_ended(clock.now(), needs_sign_in=is_current and isinstance(result, SignInRequired))
        if isinstance(result, BaseException):
            if is_current:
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
