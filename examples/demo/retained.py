"""Check retained messages: all final subscribers that keep the one with the largest timestamp hold the same one.

Also checked, for messages on a topic:

- A message has the same timestamp at every host, and a smaller one than any message that happened after it.
  Only its slot may differ, if the sender may have resent the message at another station.
- After a retained message, the same session delivers neither that message nor one that happened before it.

A message that a loss has discarded is nobody's retained message, and one that it has exposed may have been sent again.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Mapping, Sequence

from examples.demo.history import Event
from examples.demo.losses import Losses
from examples.demo.verdict import CheckState, Message

Stamp = tuple[int, ...]


class RetainedMessages:
    """The check: call `walk` for every host, then `compare`. `attached` is `History.attached`."""

    def __init__(self, case: CheckState, attached: Mapping[str, Iterable[tuple[int, int]]], losses: Losses) -> None:
        self._case = case
        self._losses = losses
        self._attached = {host: sorted(t for t, _ in sessions) for host, sessions in attached.items()}
        self._stamps: dict[str, Stamp] = {}
        self._held: dict[str, dict[str, tuple[Stamp, str]]] = {}
        """Topic -> host -> the newest retained message that it holds, for the hosts that are subscribed at the end."""
        self._newest = case.verdict.retained

    def walk(self, host: str, events: Sequence[Event], subscribed: Iterable[str]) -> None:
        """Record what one host received on topics. `subscribed` are its topics at the end of the run."""
        newest: dict[str, tuple[Stamp, str]] = {}
        values: dict[str, list[tuple[Message, int]]] = {}
        for event in events:
            message = self._case.messages.get(event.uid)
            if event.kind not in ("delivered", "retained") or message is None or not message.topic or not message.clock:
                continue
            self._compare_stamp(host, event, message)
            if message.retain:
                for table in (newest,) if self._losses.may_be_gone(message) else (newest, self._newest):
                    table[message.topic] = max(table.get(message.topic, ((), "")), (event.stamp, message.uid))
            if event.kind == "retained":
                values.setdefault(message.topic, []).append((message, event.t))
            else:
                self._compare_values(host, event, message, values.get(message.topic, ()))
        for topic in subscribed:
            self._held.setdefault(topic, {})[host] = newest.get(topic, ((), "nothing"))

    def compare(self) -> None:
        """Report hosts that end with an outdated retained message, and timestamps that contradict the causal order."""
        for topic, held in self._held.items():
            for host, (stamp, uid) in held.items():
                newest = self._newest.get(topic)
                if newest is not None and newest[1] != uid and stamp <= newest[0]:
                    self._report(f"{host} ends with {uid} as the retained message of {topic}, others with {newest[1]}")
        for messages in self._case.on_topic.values():
            self._compare_order([m for m in messages if m.uid in self._stamps and not self._losses.is_exposed(m)])

    def _compare_stamp(self, host: str, event: Event, message: Message) -> None:
        first = self._stamps.setdefault(event.uid, event.stamp)
        if first != event.stamp and not (first[0] == event.stamp[0] and self._may_be_resent(message)):
            self._report(f"{host} received {event.uid} with stamp {event.stamp}, others {first}")

    def _may_be_resent(self, message: Message) -> bool:
        """Return whether the sender opened a session after it sent `message`."""
        return any(t > message.t for t in self._attached.get(self._case.hosts[message.sender], ()))

    def _compare_order(self, messages: list[Message]) -> None:
        past = [0] * len(self._case.hosts)
        for message in sorted(messages, key=lambda message: self._stamps[message.uid]):
            if past[message.sender] >= message.index:
                self._report(f"{message.uid} has a larger stamp than a message on its topic that happened after it")
            past = [max(a, b) for a, b in zip(past, message.clock, strict=True)]

    def _compare_values(self, host: str, event: Event, message: Message, values: Iterable[tuple[Message, int]]) -> None:
        attached = self._attached.get(host, [])
        for value, t in values:
            one_session = bisect_right(attached, t) == bisect_right(attached, event.t)
            is_resent = self._losses.was_warned(host, message, t)
            if one_session and value.clock[message.sender] >= message.index and not is_resent:
                self._case.verdict.out_of_order += 1
                self._case.verdict.witness(
                    f"{host} received {message.uid} on {message.topic} after the retained message {value.uid}, "
                    "which is that message or happened after it"
                )
                return

    def _report(self, text: str) -> None:
        self._case.verdict.diverged += 1
        self._case.verdict.witness(text)
