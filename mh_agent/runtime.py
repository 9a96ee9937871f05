"""`Runtime`: one open agent, as its front ends `Agent` and `AsyncAgent` use it.

It puts the parts together, and closes them in order. The front ends validate arguments, identify the caller, and wait.
"""

from __future__ import annotations

import atexit
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Final

from roamcast.mh_agent import clock
from roamcast.mh_agent.delivery.acknowledgements import Acknowledgements, Request
from roamcast.mh_agent.delivery.missing_acks import MissingAcks
from roamcast.mh_agent.delivery.receiving import Receiver
from roamcast.mh_agent.delivery.sending import Sender
from roamcast.mh_agent.driver import POLL_S, Driver
from roamcast.mh_agent.life_cycle import LifeCycle
from roamcast.mh_agent.network.route_options import RouteOptions
from roamcast.mh_agent.state.log import StateStore
from roamcast.mh_agent.status import Status
from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.model.settings import SECOND
from roamcast.transport.identity.credential import Credential, CredentialSource

HANDLER_GRACE_S: Final = 1.0
"""The time that `close` waits for other threads and tasks to finish their events."""
INTERRUPTED_CLOSE_S: Final = 1.0
"""The time that `close` waits for queued messages after Ctrl-C."""
_open_runtimes: set[Runtime] = set()


class Runtime:
    """The parts of one agent. Creating it opens the state; `start` must follow."""

    def __init__(
        self,
        credential: Credential,
        state: Path | StateStore | None,
        settings: AgentSettings,
        journal: Path | None,
        *,
        auto: bool,
        deferred: bool,
        route_options: RouteOptions,
        renew: Callable[[], CredentialSource] | None = None,
    ) -> None:
        self._acks = Acknowledgements()
        self._missing = MissingAcks(credential.name, self._acks)
        self.driver = Driver(credential, state, settings, journal, deferred, route_options, self._missing)
        if renew is not None:
            from roamcast.mh_agent.renewal import Renewal

            self.driver.renewer = Renewal(self.driver, renew)
        self.sender = Sender(self.driver)
        self.receiver = Receiver(self.driver, self._acks, self._missing, auto)
        self.blocks = self.receiver.blocks
        self.life_cycle = LifeCycle(self.driver, self.sender, self.receiver, self._acks)

    def start(self, on_status: Callable[[Status], object] | None, suspended: bool) -> None:
        """Begin to attach, unless `suspended`. From here on, `on_status` may be called."""
        self.driver.start(on_status, suspended)
        _open_runtimes.add(self)

    @property
    def deliveries(self) -> int:
        """The number of durable events that the application has been given; see `Request`."""
        return self._acks.deliveries

    @property
    def ended_well(self) -> bool:
        """Whether the stream of events ends normally."""
        return self.driver.failure is None and self.receiver.end_code in ("", "left")

    def begin_close(self, request: Request, acknowledge: bool) -> bool:
        """End the delivery of events. Return whether the caller's block has finished its own."""
        with self.driver.lock:
            finished = acknowledge and not (self.receiver.closing or self._acks.is_unwinding(request))
            self.receiver.closing = True
            self.driver.notify()
            return finished

    def finish_close(self, request: Request, acknowledge: bool, timeout: float | None) -> None:
        """Wait for busy handlers and queued messages, then stop. `acknowledge` is the result of `begin_close`."""
        driver = self.driver
        started = clock.now()
        try:
            with driver.lock:
                grace_s = HANDLER_GRACE_S if timeout is None else min(timeout, HANDLER_GRACE_S)
                while not driver.stopped:
                    busy = self._acks.others_are_busy(request)
                    if acknowledge:
                        self.receiver.pass_previous(request)
                    if not busy or clock.now() >= started + grace_s * SECOND:
                        break
                    driver.changed.wait(POLL_S)
                driver.wait_for_outbox(started, _shortened(timeout, request.exception))
        finally:
            self.log_missing_acks()
            driver.stop()
        if request.exception is None:
            self.blocks.raise_remaining()

    def log_missing_acks(self) -> None:
        """Warn, once, of the events that the application leaves unacknowledged."""
        with self.driver.lock:
            if self in _open_runtimes:
                _open_runtimes.remove(self)
                self._missing.log_at_close(self.receiver.auto)


def _shortened(timeout: float | None, exception: BaseException | None) -> float | None:
    return INTERRUPTED_CLOSE_S if timeout is None and isinstance(exception, KeyboardInterrupt) else timeout


@atexit.register
def _flush_at_exit() -> None:
    """Wait for the queued messages of agents that were not closed. The agents stay open for other exit handlers."""
    started = clock.now()
    for runtime in list(_open_runtimes):
        driver = runtime.driver
        if not driver.is_inherited and not driver.closed:
            with driver.lock:
                driver.wait_for_outbox(started, _shortened(None, getattr(sys, "last_value", None)))
                driver.log_unsent()
                runtime.log_missing_acks()
