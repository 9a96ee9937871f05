"""One call of `subscriptions`, which `Agent` and `AsyncAgent` wait for in their own ways."""

from __future__ import annotations

from typing import Final

from roamcast.mh_agent.driver import Driver
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.errors import AgentEnded

UNANSWERED: Final = "no station has listed the subscriptions in time; that needs a connection to one of 0.7.0 or later"


class SubscriptionQuery:
    """A query, which starts when it is created. Raises AgentEnded, AgentClosed."""

    def __init__(self, driver: Driver) -> None:
        self._driver = driver
        self._number = driver.tick(AgentCore.list_subscriptions)

    def is_over(self) -> bool:
        """Return whether a station has answered, or none ever will. The caller holds the lock."""
        return self._driver.core.session.listing.answer(self._number) is not None or self._driver.has_ended

    def result(self) -> list[str]:
        """Return the answer. Raises AgentClosed, AgentEnded or TimeoutError if there is none."""
        driver = self._driver
        with driver.lock:
            if (topics := driver.core.session.listing.answer(self._number)) is not None:
                return topics
            driver.require_open()
            if driver.has_ended:
                raise AgentEnded(str(driver.status()["problem"]))
            raise TimeoutError(UNANSWERED)
