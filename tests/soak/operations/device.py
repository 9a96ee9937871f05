"""One host's application: a real agent whose calls and events go into the history."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from roamcast.mh_agent import Agent, AgentEnded, AgentSettings, Message, OutboxFull, Receipt, Subscription
from tests.soak.operations.history import NEVER, Delivery, History, Notice, Sent, Span
from tests.soak.small.hosts import AGENT_SETTINGS

SETTINGS = AgentSettings(backoff_max=AGENT_SETTINGS["backoff_max"])


class Device:
    """The device that has the host's current key. One thread at a time may use it."""

    def __init__(self, history: History, home: Path, name: str, credential: str, secret: str) -> None:
        self.name = name
        self.has_ended = False
        self.is_asleep = False
        self._history = history
        self._number = len(history.accounts[name].former_keys)
        self._state = home / f"{name}-{self._number}.state"
        self._secret = secret
        self._receipts: dict[int, Receipt] = {}
        self._asked_at: dict[str, float] = {}
        self.agent = self._open(credential)

    def _open(self, credential: str) -> Agent:
        return Agent(
            credential,
            state=self._state,
            secret_key=self._secret,
            settings=SETTINGS,
            sync="deferred",
            suspended=self.is_asleep,
        )

    def refresh(self, credential: str) -> None:
        """Restart the agent with a newer credential."""
        self.poll()
        self.agent.close(0)
        self.agent = self._open(credential)
        self._receipts = {number: self.agent.receipt(receipt.key) for number, receipt in self._receipts.items()}

    def discard(self) -> None:
        """Close the agent for good, with whatever it has not sent."""
        self.poll()
        self.agent.close(0)
        for number in self._receipts:
            if self._history.sent[number].state == "pending":
                self._history.sent[number].state = "abandoned"

    def send(self, to: str | None = None, topic: str | None = None, ttl: float | None = None, count: int = 1) -> None:
        first, now = len(self._history.sent), self._history.now()
        numbers = range(first, first + count)
        with suppress(AgentEnded, OutboxFull):
            agent, bodies = self.agent, map(str, numbers)
            receipts = agent.send_many(to, bodies, ttl=ttl) if to else agent.broadcast_many(bodies, topic, ttl=ttl)
            self._receipts.update(zip(numbers, receipts, strict=True))
            self._history.sent += [Sent(self.name, Span(now), to, topic) for _ in numbers]

    def subscribe(self, topic: str) -> None:
        self._asked_at[topic] = self._history.now()
        with suppress(AgentEnded):
            self.agent.subscribe(topic)

    def move(self, station: str) -> None:
        """Try a station, if the agent knows it and is not there or on its way."""
        status = self.agent.status
        if station in status["stations"] and station != status["station"]:
            with suppress(AgentEnded):
                self.agent.move(station)

    def set_asleep(self, is_asleep: bool) -> None:
        self.is_asleep = is_asleep
        with suppress(AgentEnded):
            (self.agent.suspend if is_asleep else self.agent.resume)()

    def poll(self) -> None:
        """Record the new events and receipts."""
        try:
            while not self.has_ended and (event := self.agent.receive(timeout=0)) is not None:
                if isinstance(event, Message):
                    self._history.deliveries.append(
                        Delivery(self.name, int(event.text), self._number, self._history.now())
                    )
                elif isinstance(event, Subscription):
                    self._note(event.state, event.topic)
                else:
                    self._note(type(event).__name__)
                event.ack()
        except AgentEnded:
            self.has_ended = True
            self._note("AgentEnded")
        for number, receipt in self._receipts.items():
            if (sent := self._history.sent[number]).state != receipt.state:
                sent.state, sent.reason = receipt.state, receipt.reason
                sent.span.end = NEVER if sent.state == "pending" else self._history.now()

    def _note(self, kind: str, topic: str = "") -> None:
        span = self._history.since(self._asked_at.pop(topic, self._history.now()))
        self._history.notices.append(Notice(self.name, kind, span, topic, self._number))
