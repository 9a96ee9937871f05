"""The configured topics: their names, numbers and permissions.

The configuration is outside the causal order, and each station applies its own copy. A permission is therefore checked
once, when a request enters the group. When one is revoked, `delivery.subscriptions` ends the affected subscriptions.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from roamcast.middleware.model.rows import PRESENCE
from roamcast.middleware.model.senders import Hosts as Hosts
from roamcast.middleware.model.senders import Senders

PRESENCE_PREFIX = "$presence/"
"""The prefix of a presence topic's name. The host's name follows it."""


@dataclass(frozen=True, slots=True)
class Topic:
    """A configured topic."""

    number: int
    """The topic's id, above 0 and below `PRESENCE`. It is never reused."""
    name: str
    send: Hosts = None
    """The hosts that may publish."""
    receive: Hosts = None
    """The hosts that may subscribe."""


class Topics:
    """An immutable snapshot of all topics.

    Args:
        topics: the configured topics.
        presence: whether hosts may subscribe to presence topics.
        senders: the permissions that concern no topic.
        before: the previous snapshot, from which the names of removed topics are kept.
        former: further names of current or removed topics, by number, that predate `before`.
    """

    def __init__(
        self,
        topics: Iterable[Topic] = (),
        *,
        presence: bool = False,
        senders: Senders | None = None,
        before: Topics | None = None,
        former: Mapping[int, str] | None = None,
    ) -> None:
        self.presence = presence
        self.senders = senders or Senders()
        self._by_name = {topic.name: topic for topic in topics}
        self._by_number = {topic.number: topic for topic in self._by_name.values()}
        names: dict[int, str] = {} if before is None else before._names
        self._names: dict[int, str] = {**(former or {}), **names} | {
            topic.number: topic.name for topic in self._by_name.values()
        }

    def __len__(self) -> int:
        return len(self._by_number)

    def number(self, name: str, hosts: Mapping[str, int]) -> int:
        """Return the number of the topic `name`, or 0 if there is none. `hosts` maps host names to numbers."""
        if name.startswith(PRESENCE_PREFIX):
            host = hosts.get(name.removeprefix(PRESENCE_PREFIX), 0)
            return host and PRESENCE | host
        topic = self._by_name.get(name)
        return 0 if topic is None else topic.number

    def name(self, number: int) -> str:
        """Return the name of a current or removed topic; '#' and the number if the name is unknown."""
        return self._names.get(number, f"#{number}")

    def exists(self, number: int) -> bool:
        """Return whether the topic currently exists."""
        return self.presence if number >= PRESENCE else number in self._by_number

    def was_removed(self, number: int) -> bool:
        """Return whether the topic existed and has been removed."""
        return number in self._names and number not in self._by_number

    def changed(self, before: Topics) -> set[int] | None:
        """Return the numbers of the topics added, changed or removed since `before`; None if `presence` changed."""
        if self.presence != before.presence:
            return None
        old_topics, new_topics = before._by_number, self._by_number
        different = {
            number
            for number, topic in new_topics.items()
            if (old := old_topics.get(number)) is not topic and old != topic
        }
        return different | (old_topics.keys() - new_topics.keys())

    def may_send(self, number: int, host: int) -> bool:
        """Return whether `host` may publish on the topic. Only stations publish presence."""
        topic = self._by_number.get(number)
        return topic is not None and (topic.send is None or host in topic.send)

    def may_receive(self, number: int, host: int) -> bool:
        """Return whether `host` may receive messages on the topic."""
        if number >= PRESENCE:
            return self.presence
        topic = self._by_number.get(number)
        return topic is not None and (topic.receive is None or host in topic.receive)
