"""A Roamcast agent with a state file on disk, driven through the public API."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from roamcast.mh_agent import Agent, Event, Live, Message


class RoamcastClient:
    """An `Agent`, created with `options`. Batch calls, topics and receipts are available through `agent`."""

    def __init__(self, credential: Path, **options: Any) -> None:
        self.agent = Agent(credential, **options)

    def is_attached(self) -> bool:
        return bool(self.agent.status["state"] == "open")

    def is_settled(self) -> bool:
        return not self.agent.status["outbox"]

    def send(self, to: str, body: bytes) -> None:
        self.agent.send(to, body)

    def receive(self, timeout_s: float) -> bytes | None:
        if (event := self.agent.receive(timeout_s)) is None:
            return None
        event.ack()
        return body_of(event)

    def suspend(self) -> None:
        self.agent.suspend()

    def resume(self) -> None:
        self.agent.resume()

    def close(self) -> None:
        self.agent.close()


def body_of(event: Event) -> bytes:
    """Return the body of a message. Any other event is unexpected, and its description fails the check of bodies."""
    return event.body if isinstance(event, (Message, Live)) else repr(event).encode()
