"""A client process with a Roamcast agent. It uses the public API and default settings, with a state file on disk."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Sequence
from pathlib import Path

from benchmarks.peers.client import BATCH, LIVE_DEADLINE_S, PATIENCE_S, TOPIC, WINDOW, Client, Setup, main, paced
from roamcast.mh_agent import Agent, Event, Live, Message, Receipt, Subscription


class RoamcastClient(Client):
    """An `Agent`. The system `batched` uses the batch calls, and `deferred` uses deferred syncing."""

    def __init__(self, setup: Setup) -> None:
        self._setup = setup
        self._batched = setup.system == "batched"
        self._agent = self._attach(setup.name)

    def _attach(self, name: str) -> Agent:
        file = Path(self._setup.workdir, f"{name}.toml")
        agent = Agent(file, sync="deferred") if self._setup.system == "deferred" else Agent(file)
        self._wait_open(agent)
        if agent.status["station"] != self._setup.server:
            agent.move(self._setup.server)
            self._wait_open(agent, self._setup.server)
        if self._setup.subscribes:
            agent.subscribe(TOPIC)
            event = agent.receive(PATIENCE_S)
            if not isinstance(event, Subscription) or event.state != "subscribed":
                raise ConnectionError(f"{name} could not subscribe: {event}")
            event.ack()
        return agent

    @staticmethod
    def _wait_open(agent: Agent, station: str | None = None) -> None:
        def is_open() -> bool:
            status = agent.status
            return status["state"] == "open" and station in (None, status["station"])

        if not agent.wait_for(is_open, PATIENCE_S):
            raise TimeoutError(f"{agent.name} did not attach: {agent.status}")

    def send(self, to: str, bodies: Sequence[bytes]) -> None:
        agent = self._agent
        size = BATCH if self._batched else 1
        window: deque[Receipt] = deque(maxlen=WINDOW // size)
        for start in range(0, len(bodies), size):
            if len(window) == window.maxlen and window[0].state == "pending":
                _wait_answered(window[0])
            if self._batched:
                batch = bodies[start : start + size]
                window.append((agent.broadcast_many(batch, to) if to == TOPIC else agent.send_many(to, batch))[-1])
            else:
                window.append(agent.broadcast(bodies[start], to) if to == TOPIC else agent.send(to, bodies[start]))
        _wait_answered(window[-1])

    def offer(self, to: str, bodies: Sequence[bytes], rate: float) -> None:
        deadline = LIVE_DEADLINE_S if self._setup.live else None
        for body in paced(bodies, rate):
            self._agent.send(to, body, deadline)

    def receive(self, last: bytes, reply_to: str | None) -> list[bytes]:
        agent = self._agent
        bodies: list[bytes] = []
        while events := self._next_events(agent):
            bodies += map(_body, events)
            if reply_to is not None:
                for event in events:
                    agent.send(reply_to, _body(event))
            if bodies[-1] == last:
                events[-1].ack()
                break
        return bodies

    def _next_events(self, agent: Agent) -> Sequence[Event]:
        if self._batched:
            return agent.receive_many(BATCH, self._setup.patience_s)
        event = agent.receive(self._setup.patience_s)
        return () if event is None else (event,)

    def ping(self, to: str, bodies: Sequence[bytes]) -> list[tuple[bytes, float]]:
        agent = self._agent
        replies = []
        for body in bodies:
            began = time.monotonic()
            agent.send(to, body)
            if (event := agent.receive(PATIENCE_S)) is None:
                break
            replies.append((_body(event), time.monotonic() - began))
        return replies

    def suspend(self) -> None:
        self._agent.suspend()

    def resume(self) -> None:
        self._agent.resume()

    def close(self) -> None:
        self._agent.close()


def _wait_answered(receipt: Receipt) -> None:
    """Wait for the station's answer. A refused message needs no error here, because the receiver misses it."""
    if receipt.wait(PATIENCE_S) == "pending":
        raise TimeoutError("the station has stopped confirming messages")


def _body(event: Event) -> bytes:
    """Return the body of a message. Any other event is unexpected, and fails the check as a foreign body."""
    return event.body if isinstance(event, (Message, Live)) else b""


if __name__ == "__main__":
    main(RoamcastClient)
