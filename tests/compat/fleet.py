"""A running group of the latest release, whose applications send and receive while its stations are upgraded."""

from __future__ import annotations

from collections.abc import Mapping

from tests.compat.deployment import Deployment, wait
from tests.compat.traffic import EVERYBODY, TOPIC, History

STATIONS = ("north", "south", "east")
SENDERS = ("ada", "bob", "cyd")
SLEEPERS = ("eve", "fay")
"""Hosts that are absent from before the upgrade until after it. Both were last at north."""
ROUND = len(SENDERS) + len(SLEEPERS) + 1
"""The messages in which a sender addresses each of its audiences once."""


class Fleet:
    """The group and its applications. Their agents run the released code throughout."""

    def __init__(self, released: Deployment, settings: Mapping[str, str]) -> None:
        self._released = released
        self._open: list[str] = []
        self.histories = {host: History() for host in (*SENDERS, *SLEEPERS)}
        released.create_group(*self.histories, stations=STATIONS, settings=settings)
        released.admin(f"topics add north {TOPIC}")
        released.admin("config sync north")
        for host in self.histories:
            released.attach(host, "north")
            released.call("submit", host, "subscribe", TOPIC)
            assert released.call("receive", host) == ("subscribed", TOPIC)
            released.call("invoke", host, "close")
        for host, station in zip(SENDERS, STATIONS, strict=True):
            self.open(host, station)

    def open(self, host: str, station: str) -> None:
        """Start a host's application. Its agent tries `station` first."""
        others = [other for other in self.histories if other != host]
        self._released.open_at(host, station, acknowledge="manual")
        audiences = [*others, TOPIC, EVERYBODY] if host in SENDERS else []
        self._released.call("start_traffic", host, audiences, self.histories[host])
        self._open.append(host)

    def expect_progress(self) -> None:
        """Wait until every running application has received a round of new messages from every sender."""
        self._expect_arrival({host: self._released.call("traffic_sent", host) + ROUND for host in SENDERS})

    def _expect_arrival(self, numbers: dict[str, int]) -> None:
        def has_all(host: str) -> bool:
            newest = self._released.call("traffic_newest", host)
            return all(newest.get(sender, 0) >= number for sender, number in numbers.items())

        for host in self._open:
            wait(lambda host=host: has_all(host), f"{host} has received {numbers}")

    def gather_at(self, station: str) -> None:
        for host in SENDERS:
            self._released.move(host, station)

    def roam(self) -> None:
        """Let every sender visit every station. At any time, the senders are spread over all of them."""
        for step in range(len(STATIONS)):
            for place, host in enumerate(SENDERS):
                self._released.move(host, STATIONS[(place + step) % len(STATIONS)])
            self.expect_progress()

    def finish(self) -> None:
        """Stop sending, and close the agents when they have all that was sent to them."""
        self._expect_arrival({host: self._released.call("stop_sending", host) for host in SENDERS})
        for host in self._open:
            self.histories[host] = self._released.call("close_traffic", host)
