"""An application that sends and receives without pause, and the judgement of what such applications saw.

It runs in the process of a `Driver`, with the released agent.
"""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import cycle
from typing import Any

TOPIC = "news"
EVERYBODY = "*"
BURST = 3
"""The messages that a sender has in flight."""
PAUSE_S = 0.1
LARGE_EVERY = 25
LARGE_BYTES = 40_000


@dataclass
class History:
    """The history of one host's application."""

    sent: list[str] = field(default_factory=list)
    """The audience of each message: a host, `TOPIC` or `EVERYBODY`. Messages are numbered from 1."""
    receipts: list[str] = field(default_factory=list)
    received: list[tuple[str, int, dict[str, int]]] = field(default_factory=list)
    """Sender, number, and the newest message that the sender had received from each host."""
    newest: dict[str, int] = field(default_factory=dict)
    surprises: list[str] = field(default_factory=list)
    """Events other than intact messages."""


def padding(number: int) -> str:
    return "x" * LARGE_BYTES if number % LARGE_EVERY == 0 else ""


class Traffic:
    """Two threads that use `agent`, which acknowledges manually. Without `audiences`, the host only receives."""

    def __init__(self, agent: Any, audiences: Sequence[str], history: History) -> None:
        self.history = history
        self._agent = agent
        self._audiences = audiences
        self._receipts: list[Any] = []
        self._sender_done = threading.Event()
        self._reader_done = threading.Event()
        self._sender = threading.Thread(target=self._send, daemon=True)
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._sender.start()
        self._reader.start()

    def stop_sending(self, timeout_s: float) -> int:
        """End with a broadcast, wait for the outcome of every message, and return the broadcast's number."""
        self._sender_done.set()
        self._sender.join()
        for receipt in self._receipts:
            assert receipt.wait(timeout_s) != "pending", self._agent.status
        return len(self.history.sent)

    def close(self, timeout_s: float) -> History:
        self.stop_sending(timeout_s)
        self._reader_done.set()
        self._reader.join()
        self.history.receipts += [receipt.state for receipt in self._receipts]
        self._agent.close()
        return self.history

    def _send(self) -> None:
        if not self._audiences:
            return
        audiences = cycle(self._audiences)
        while not self._sender_done.wait(PAUSE_S):
            if not self._receipts or self._receipts[-1].state != "pending":
                for _ in range(BURST):
                    self._receipts.append(self._send_to(next(audiences)))
        self._receipts.append(self._send_to(EVERYBODY))

    def _send_to(self, audience: str) -> Any:
        sent = self.history.sent
        sent.append(audience)
        body = json.dumps([len(sent), dict(self.history.newest), padding(len(sent))])
        if audience in (EVERYBODY, TOPIC):
            return self._agent.broadcast(body, topic=TOPIC if audience == TOPIC else None)
        return self._agent.send(audience, body)

    def _read(self) -> None:
        while not self._reader_done.is_set():
            if (event := self._agent.receive(PAUSE_S)) is not None:
                self._note(event)
                event.ack()

    def _note(self, event: Any) -> None:
        if type(event).__name__ == "Message":
            number, past, filler = json.loads(event.body)
            self.history.received.append((event.sender, number, past))
            self.history.newest[event.sender] = number
            if filler == padding(number):
                return
        if getattr(event, "state", None) != "subscribed":
            self.history.surprises.append(repr(event)[:200])


def violations(histories: Mapping[str, History]) -> Iterator[str]:
    """Yield each departure from exactly-once delivery in causal order. Every host subscribes to `TOPIC`."""
    for host, history in histories.items():
        yield from (f"{host} got {event}" for event in history.surprises)
        if failed := set(history.receipts) - {"stored"}:
            yield f"{host} has receipts that are {sorted(failed)}"
        owed = {
            sender: [number for number, to in enumerate(other.sent, 1) if to in (host, TOPIC, EVERYBODY)]
            for sender, other in histories.items()
        }
        for sender, number, past in history.received:
            if owed[sender][:1] != [number]:
                yield f"{host} got {number} from {sender} when {owed[sender][:1] or 'nothing'} was due"
            owed[sender] = [later for later in owed[sender] if later > number]
            for cause, newest in past.items():
                if owed[cause] and owed[cause][0] <= newest:
                    yield f"{host} got {number} from {sender} before its cause, {owed[cause][0]} from {cause}"
        yield from (f"{host} never got {numbers} from {sender}" for sender, numbers in owed.items() if numbers)
