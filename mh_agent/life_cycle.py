"""The calls that turn the link on and off: `suspend`, `resume`, `leave`, and the steps of `drain`."""

from __future__ import annotations

import logging
import time
from dataclasses import dataclass
from typing import Final

from roamcast.mh_agent.acknowledgements import Request
from roamcast.mh_agent.driver import Driver
from roamcast.mh_agent.receiving import Receiver
from roamcast.middleware.mobile_host.core import AgentCore

LEAVE_UNCONFIRMED: Final = "no station has confirmed yet that this host leaves"
DRAIN_UNFINISHED: Final = "messages may still be waiting; a partly transferred one restarts, so allow more time for it"
DRAIN_UNACKNOWLEDGED: Final = "events were received and not acknowledged; call ack() on them"
_log = logging.getLogger("roamcast.mh_agent.agent")


@dataclass(slots=True, eq=False)
class Draining:
    """One `drain` that is under way."""

    end: float
    """Its time limit, by `time.monotonic`."""


class LifeCycle:
    """Whether the application wants the agent attached. Every method may raise AgentClosed."""

    def __init__(self, driver: Driver, receiver: Receiver) -> None:
        self._driver = driver
        self._receiver = receiver

    def suspend(self) -> None:
        """Detach, and close the sockets."""
        self._driver.disconnect()

    def resume(self) -> None:
        """Attach, unless that is under way."""
        self._driver.tick(AgentCore.resume)

    def begin_leave(self) -> None:
        """Ask a station to end the membership."""
        self._driver.tick(AgentCore.leave)
        self.resume()

    def begin_drain(self, timeout: float) -> Draining:
        """Attach for a drain of at most `timeout` seconds."""
        self.resume()
        return Draining(time.monotonic() + timeout)

    def continues(self, drain: Draining) -> bool:
        """Return whether the drain should wait for another event."""
        return time.monotonic() < drain.end and not self._driver.tick(lambda core: core.drained)

    def probe(self) -> None:
        """Ask the station whether more is waiting, because a drain has found no event."""
        self._driver.tick(AgentCore.probe)

    def end_drain(self, drain: Draining, request: Request) -> bool:
        """Acknowledge the drain's last event, and suspend. Return whether the drain is complete."""
        driver = self._driver
        with driver.lock:
            self._receiver.finish_previous(request)
            complete = driver.core.drained
            if not complete:
                self._log_timeout()
        driver.disconnect()
        return complete

    def _log_timeout(self) -> None:
        status = self._driver.status()
        held = status["state"] == "open" and status["unacknowledged"] > status["in_hand"]
        problem = status["problem"] or (DRAIN_UNACKNOWLEDGED if held else DRAIN_UNFINISHED)
        _log.warning("%s: drain timed out: %s", self._driver.name, problem)
