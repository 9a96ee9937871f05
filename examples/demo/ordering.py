"""Check causal order at one host: every predecessor of a message that is ever delivered there must come first."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence

from examples.demo.verdict import Message


class Order:
    """A cursor over one host's deliveries, with the next expected message of each sender.

    Args:
        sent_by: the messages of each host, in order.
        delivered: all messages that this host ever received as a recipient, including repeats.
    """

    def __init__(self, sent_by: Sequence[Sequence[Message]], delivered: Sequence[Message]) -> None:
        self._sent_by = sent_by
        self._left = Counter(message.uid for message in delivered)
        """uid -> the number of its deliveries that are still to come."""
        self._due: list[list[int]] = [[] for _ in sent_by]
        """Per sender, the ascending indices of its messages that this host ever receives."""
        for message in {message.uid: message for message in delivered}.values():
            self._due[message.sender].append(message.index)
        for due in self._due:
            due.sort()
        self._next = [0] * len(sent_by)
        self._here: set[tuple[int, int]] = set()

    def deliver(self, message: Message) -> Message | None:
        """Record the delivery of `message`. Return a causal predecessor that is delivered later, if there is one."""
        self._left[message.uid] -= 1
        self._here.add((message.sender, message.index))
        return self.missing_before(message)

    def missing_before(self, message: Message, but_on: str | None = None) -> Message | None:
        """Return a causal predecessor of `message` that is delivered later and is not on the topic `but_on`, if any."""
        for sender, due in enumerate(self._due):
            place = self._next[sender]
            while place < len(due) and (sender, due[place]) in self._here:
                place += 1
            self._next[sender] = place
            while place < len(due) and due[place] <= message.clock[sender]:
                earlier = self._sent_by[sender][due[place] - 1]
                if (sender, due[place]) not in self._here and (but_on is None or earlier.topic != but_on):
                    return earlier
                place += 1
        return None

    def forget(self, messages: Iterable[Message]) -> None:
        """Undo deliveries that did not count. They come again, unless their subscription has ended meanwhile."""
        for message in messages:
            self._here.discard((message.sender, message.index))
            if not self._left[message.uid]:
                self._due[message.sender].remove(message.index)
            self._next[message.sender] = 0
