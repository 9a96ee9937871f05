"""The applications of a run. They exchange messages in rounds, and record what they sent and received."""

from __future__ import annotations

import random

from roamcast.mh_agent import Agent, AgentSettings, Message, Receipt
from roamcast.mss_station.testing.group import wait_attached
from tests.soak.weeks.history import History, Received, Sent
from tests.soak.weeks.stations import TOPICS, Stations
from tests.support.waiting import TIMEOUT_S

ABSENT = "zed"
"""A host that is enrolled and never attaches."""
SETTINGS = AgentSettings(ack_delay=1, backoff_max=1_000_000)


class Applications:
    """All hosts. None has a journal, so the audit has only the stations' logs."""

    def __init__(self, stations: Stations, history: History, rng: random.Random) -> None:
        self._stations, self._history, self._rng = stations, history, rng
        self._installations: dict[str, int] = {}
        self._sent: dict[tuple[str, int, int], Sent] = {}
        self.awake: dict[str, Agent] = {}
        self.days: tuple[int, ...] = (0,)
        """The days that the stations' clocks show."""
        self.station_to_lose = ""
        """The station whose open segment will be lost."""
        stations.enrol(ABSENT)

    def install(self, host: str, station: str) -> None:
        """Start a host without any state, and subscribe it to the first topic."""
        self.sleep(host)
        self._installations[host] = self._installations.get(host, 0) + 1
        self.attach(host, station)
        assert self.awake[host].subscribe(TOPICS[0]).wait(TIMEOUT_S) == "stored"

    def attach(self, host: str, station: str) -> None:
        """Wake or move a host."""
        if host not in self.awake:
            state = self._stations.directory / "hosts" / f"{host}-{self._installations[host]}.state"
            self.awake[host] = self._stations.agent(host, station, state=state, acknowledge="manual", settings=SETTINGS)
        wait_attached(self.awake[host], station)

    def sleep(self, host: str) -> None:
        if host in self.awake:
            self.awake.pop(host).close()

    def exchange_messages(self) -> None:
        """Let the hosts that are awake send, and receive and acknowledge all that is pending for them."""
        rng, agents = self._rng, list(self.awake.values())
        for agent in agents:
            if rng.random() < 0.2:
                rng.choice((agent.subscribe, agent.unsubscribe))(TOPICS[1])
            self.stored(agent.send(rng.choice(list(self._installations)), "direct"))
            topic = rng.choice(TOPICS)
            for receipt in agent.broadcast_many(["on a topic"] * (1 + len(self._sent) % 3), topic):
                self.stored(receipt)
        last = [self.stored(agent.broadcast("last")).key for agent in agents]
        for agent in agents:
            self._receive(agent, set(last))
        for agent in agents:  # the station logs the acknowledgements with this message at the latest
            self.stored(agent.send(ABSENT, "after the acknowledgements"))

    def stored(self, receipt: Receipt) -> Receipt:
        """Wait until a message is stored, and record it."""
        assert receipt.wait(TIMEOUT_S) == "stored"
        sender, _, number = receipt.key
        self._sent[receipt.key] = Sent(sender, number, self.days)
        self._history.sent.append(self._sent[receipt.key])
        return receipt

    def _receive(self, agent: Agent, awaited: set[tuple[str, int, int]]) -> None:
        while awaited:
            event = agent.receive(TIMEOUT_S)
            assert event is not None, f"{agent.name} lacks {awaited}: {agent.status}"
            if isinstance(event, Message):
                awaited.discard(event.key)
                message, station = "{}:{}".format(*event.id), agent.status["station"]
                sent, installation = self._sent[event.key], self._installations[agent.name]
                self._history.received.append(
                    Received(
                        message, sent, agent.name, station, self.days, station == self.station_to_lose, installation
                    )
                )
            event.ack()
