"""The configured topics: their names, numbers and permissions.

The configuration is outside the causal order, and each station applies its own copy. A permission is therefore checked
once, when a request enters the group. When one is revoked, `delivery.subscriptions` ends the affected subscriptions.

A *family* such as `pos.<host>` is one configured topic that stands for a *member* per host, such as `pos.ada`, and for
the *wildcard* `pos.*`. Their names and numbers are derived from the family's, and they share its permissions.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Container, Iterable, Iterator, Mapping
from dataclasses import dataclass

from roamcast.middleware.model.rows import FAMILIES_FROM, PRESENCE, owner_of, wildcard_of
from roamcast.middleware.model.rows import PRESENCE_PREFIX as PRESENCE_PREFIX
from roamcast.middleware.model.rows import WILDCARD as WILDCARD
from roamcast.middleware.model.senders import Hosts as Hosts
from roamcast.middleware.model.senders import Senders

HOST_PLACEHOLDER = "<host>"
"""The end of a family's name. The text before it, which ends with a dot, is the prefix of all its members."""


@dataclass(frozen=True, slots=True)
class Topic:
    """A configured topic or family."""

    number: int
    """The topic's id, above 0 and below `PRESENCE`. It is never reused. For a family, see `FAMILIES_FROM`."""
    name: str
    send: Hosts = None
    """The hosts that may publish. In a family, each may do so only on its own member."""
    receive: Hosts = None
    """The hosts that may subscribe."""


class Topics:
    """A snapshot of all topics. Only its sets of hosts may change, because snapshots share the large ones.

    Args:
        topics: the configured topics.
        presence: whether hosts may subscribe to presence topics.
        watchers: the hosts that may do so then.
        trusted: the hosts that may learn from a refusal whether a topic, and so the owner of a member, exists.
        senders: the permissions that concern no topic.
        before: the previous snapshot, from which the names of removed topics are kept.
        departed: the hosts that may have left any of the shared sets since `before`.
        former: further names of current or removed topics, by number, that predate `before`.
        closed: the revoked hosts that are about to be forgotten, and whose own topics no longer exist.
    """

    def __init__(
        self,
        topics: Iterable[Topic] = (),
        *,
        presence: bool = False,
        watchers: Hosts = None,
        trusted: Hosts = None,
        senders: Senders | None = None,
        before: Topics | None = None,
        departed: Collection[int] = (),
        former: Mapping[int, str] | None = None,
        closed: Container[int] = (),
    ) -> None:
        self.presence = presence
        self.watchers = watchers
        self.closed = closed
        self._trusted = trusted
        self._departed = departed
        self._departures: int = len(departed) + (0 if before is None else before._departures)
        """The total length of `departed` in this snapshot and all its predecessors."""
        self.senders = senders or Senders()
        self._by_number = {topic.number: topic for topic in topics}
        self._by_name = {topic.name: number for number, topic in self._by_number.items() if number < FAMILIES_FROM}
        self._by_prefix = {
            topic.name.removesuffix(HOST_PLACEHOLDER): number
            for number, topic in self._by_number.items()
            if number >= FAMILIES_FROM
        }
        names: dict[int, str] = {} if before is None else before._names
        self._names: dict[int, str] = {**(former or {}), **names} | {
            topic.number: topic.name for topic in self._by_number.values()
        }

    def __len__(self) -> int:
        return len(self._by_number)

    def __iter__(self) -> Iterator[Topic]:
        return iter(self._by_number.values())

    def number(self, name: str, hosts: Mapping[str, int]) -> int:
        """Return the number of the topic, member or wildcard `name`, or 0. `hosts` maps host names to numbers.

        An ordinary topic takes precedence over a member of the same name, and a longer prefix over a shorter one.
        """
        if name in self._by_name:
            return self._by_name[name]
        if name.startswith(PRESENCE_PREFIX):
            return _member(PRESENCE, name.removeprefix(PRESENCE_PREFIX), hosts)
        dot = len(name)
        while (dot := name.rfind(".", 0, dot)) > 0:
            family = self._by_prefix.get(name[: dot + 1])
            if family and (number := _member(family, name[dot + 1 :], hosts)):
                return number
        return 0

    def name(self, number: int, host_name: Callable[[int], str] = str) -> str:
        """Return the name of a current or removed topic, member or wildcard; '#' and the number if it is unknown."""
        family = wildcard_of(number) if number > 0 else 0
        name = PRESENCE_PREFIX if family == PRESENCE else self._names.get(family or number)
        if name is None:
            return f"#{number}"
        if not family:
            return name
        owner = owner_of(number)
        return name.removesuffix(HOST_PLACEHOLDER) + (host_name(owner) if owner else WILDCARD)

    def names(self) -> dict[int, str]:
        """Return the names of the current and removed topics and families, by number."""
        return dict(self._names)

    def exists(self, number: int) -> bool:
        """Return whether the topic currently exists."""
        if number >= FAMILIES_FROM and owner_of(number) in self.closed:
            return False
        return self.presence if number >= PRESENCE else (wildcard_of(number) or number) in self._by_number

    def was_removed(self, number: int) -> bool:
        """Return whether the topic existed and has been removed."""
        number = wildcard_of(number) or number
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
        if self.watchers != before.watchers:
            different.add(PRESENCE)
        return different | (old_topics.keys() - new_topics.keys())

    def departed_since(self, before: Topics) -> Collection[int] | None:
        """Return the hosts that may have lost a permission on a topic that has not `changed`; None if any may have."""
        count = self._departures - before._departures
        return () if not count else self._departed if count == len(self._departed) else None

    def hides_names_from(self, host: int) -> bool:
        """Return whether `host` must get the same refusal for a forbidden topic as for an unknown one."""
        return self._trusted is not None and host not in self._trusted

    def may_send(self, number: int, host: int) -> bool:
        """Return whether `host` may publish on the topic. Only stations publish presence."""
        topic = self._by_number.get(number) if number < FAMILIES_FROM else self._own_family(number, host)
        return topic is not None and (topic.send is None or host in topic.send)

    def denied_by(self, number: int, host: int, *, is_sending: bool) -> str | None:
        """Return the setting or list that keeps `host` from a topic, or None if no grant is needed or could help."""
        if not self.exists(number) or (self.may_send if is_sending else self.may_receive)(number, host):
            return None
        if number >= PRESENCE:
            return None if is_sending else "may-see-presence"
        if is_sending and number >= FAMILIES_FROM and owner_of(number) != host:
            return None
        return f"topics/{self._names[wildcard_of(number) or number]}/{'send' if is_sending else 'receive'}"

    def _own_family(self, member: int, host: int) -> Topic | None:
        return self._by_number.get(wildcard_of(member)) if owner_of(member) == host else None

    def may_watch(self, host: int) -> bool:
        """Return whether `host` may learn when others are online, whether or not presence is published."""
        return self.watchers is None or host in self.watchers

    def may_receive(self, number: int, host: int) -> bool:
        """Return whether `host` may receive messages on the topic."""
        if number >= PRESENCE:
            return self.presence and self.may_watch(host)
        topic = self._by_number.get(wildcard_of(number) or number)
        return topic is not None and (topic.receive is None or host in topic.receive)


def _member(family: int, host: str, hosts: Mapping[str, int]) -> int:
    """Return the number of the member or wildcard that `host` names in a family; 0 for an unknown host."""
    if host == WILDCARD:
        return family
    return family | hosts[host] if host in hosts else 0
