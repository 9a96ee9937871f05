"""A client process with a Roamcast agent. It uses the public API and default settings, with a state file on disk."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Sequence
from pathlib import Path

from benchmarks.clients.roamcast import RoamcastClient, body_of
from benchmarks.peers.load import LIVE_DEADLINE_S, TIMEOUT_S, TOPIC, ClientLoad, Setup, main, paced
from roamcast.mh_agent import Agent, Event, Receipt, Subscription


class RoamcastLoad(ClientLoad):
    """A `RoamcastClient`. The system `batched` uses the batch calls, and `deferred` uses deferred syncing."""

    def __init__(self, setup: Setup) -> None:
        self._setup = setup
        self._batched = setup.system == "batched"
        options = {"sync": "deferred"} if setup.system == "deferred" else {}
        self._client = client = RoamcastClient(Path(setup.workdir, f"{setup.name}.toml"), **options)
        self._agent = agent = client.agent
        self._wait_open()
        if agent.status["station"] != setup.server:
            agent.move(setup.server)
            self._wait_open(setup.server)
        if setup.subscribes:
            agent.subscribe(TOPIC)
            event = agent.receive(TIMEOUT_S)
            if not isinstance(event, Subscription) or event.state != "subscribed":
                raise ConnectionError(f"{setup.name} could not subscribe: {event}")
            event.ack()

    def _wait_open(self, station: str | None = None) -> None:
        agent = self._agent

        def is_open() -> bool:
            return self._client.is_attached() and station in (None, agent.status["station"])

        if not agent.wait_for(is_open, TIMEOUT_S):
            raise TimeoutError(f"{agent.name} did not attach: {agent.status}")

    def send(self, to: str, bodies: Sequence[bytes]) -> None:
        agent = self._agent
        size = self._setup.batch if self._batched else 1
        window: deque[Receipt] = deque(maxlen=self._setup.window // size)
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
            bodies += map(body_of, events)
            if reply_to is not None:
                for event in events:
                    agent.send(reply_to, body_of(event))
            agent.ack(events)
            if bodies[-1] == last:
                break
        return bodies

    def _next_events(self, agent: Agent) -> Sequence[Event]:
        if self._batched:
            return agent.receive_many(self._setup.batch, self._setup.timeout_s)
        event = agent.receive(self._setup.timeout_s)
        return () if event is None else (event,)

    def ping(self, to: str, bodies: Sequence[bytes]) -> list[tuple[bytes, float]]:
        replies = []
        for body in bodies:
            began = time.monotonic()
            self._client.send(to, body)
            if (reply := self._client.receive(TIMEOUT_S)) is None:
                break
            replies.append((reply, time.monotonic() - began))
        return replies


def _wait_answered(receipt: Receipt) -> None:
    """Wait for the station's answer. A refused message needs no error here, because the receiver misses it."""
    if receipt.wait(TIMEOUT_S) == "pending":
        raise TimeoutError("the station has stopped confirming messages")


if __name__ == "__main__":
    main(RoamcastLoad)
