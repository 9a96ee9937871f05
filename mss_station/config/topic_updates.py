"""Validated changes to topics and their permissions, at a running or stopped station."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any, Final

from roamcast.middleware.model.config_records import Entry, Version
from roamcast.mss_station.config import text as config_text
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.topic_schema import (
    EVERYBODY,
    GROUP_PREFIX,
    PERMISSIONS,
    RECEIVE,
    SEND,
    TOPICS,
    TopicRecord,
    check_names,
    check_topic,
    names_value,
    parse_names,
    permission_key,
    read_names,
    read_topic,
    split_topic,
    topic_key,
    topic_numbers,
    topic_value,
    value_in,
)
from roamcast.mss_station.errors import NameTaken, NotFound, SchemaError
from roamcast.mss_station.store import read_past

TOPICS_MAX: Final = 10_000
"""The most topics in a group. Any change to a topic or a listed host makes every station scan all topics."""

NewVersions = dict[str, Version]
"""The version of each written entry, by key. Empty if nothing had to change."""


def past_topics(path: Path) -> dict[int, str]:
    """Return the topic names by number in the configuration history of the station in `path`. Raises StoreError."""
    found = {}
    for line in read_past(path, TOPICS):
        try:
            number = read_topic(line.entry.key, line.entry.value or b"").number
        except SchemaError:
            continue
        found[number] = line.entry.key.removeprefix(TOPICS)
    return found


class TopicUpdates:
    """The changes that an operator can make to topics.

    A method that raises SchemaError or LanRefused has changed nothing. This also holds for a change of several entries:
    LanRefused does not depend on the entry, so either the first write is refused or none is.

    Args:
        registry: The current configuration.
        entries: Returns the stored entries by key.
        put: Writes an entry, or deletes it if the value is None.
        past: Returns the topic numbers in the history. It is called at most once.
    """

    def __init__(
        self,
        registry: ConfigRegistry,
        entries: Callable[[], Mapping[str, Entry]],
        put: Callable[[str, bytes | None], Version],
        past: Callable[[], Iterable[int]],
    ) -> None:
        self._topics = registry.topic_registry
        self._topic_names = registry.topic_names
        self._entries = entries
        self._put = put
        self._past = past
        self._numbers: set[int] | None = None
        self.commands: dict[str, Callable[[Mapping[str, Any]], NewVersions]] = {
            "topics add": lambda request: self.add(request["name"], request["send"], request["receive"]),
            "topics grant": lambda request: self.grant(
                request["name"], request["right"], request["who"], request["only"]
            ),
            "topics revoke": lambda request: self.revoke(request["name"], request["right"], request["who"]),
            "topics remove": lambda request: self.remove(request["name"]),
        }

    # ---- topics ----

    def add(self, name: str, send: Iterable[str] | None, receive: Iterable[str] | None, number: int = 0) -> NewVersions:
        """Create a topic or a family. A list of None leaves that permission to the setting `topic-default`.

        The topic gets `number` if that is given and free.
        """
        check_topic(name)
        if self._value(topic_key(name)) is not None:
            raise NameTaken(f"topic {name!r} already exists; `mss-station topics list` shows all")
        if (family := self._topics.family_with(name)) is not None:
            raise NameTaken(f"topic {name!r} already exists, as a host's topic in the family {family!r}")
        if len(self._topic_names) >= TOPICS_MAX:
            raise SchemaError(f"there are {TOPICS_MAX} topics, which is the limit: remove topics, or use a family")
        arguments = dict(zip(PERMISSIONS, (send, receive), strict=True))
        lists = {
            permission: check_names(permission_key(name, permission), members)
            for permission, members in arguments.items()
            if members is not None
        }
        record = TopicRecord(name, self._new_number(name, number), tuple(lists))
        written = {topic_key(name): self._put(topic_key(name), topic_value(record))}
        for permission in PERMISSIONS:
            key = permission_key(name, permission)
            if permission in lists:
                written[key] = self._put(key, names_value(lists[permission]))
            elif self._value(key) is not None:  # left over from a topic of this name that was removed concurrently
                written[key] = self._put(key, None)
        return written

    def add_draft(self, name: str, drafts: Mapping[str, bytes]) -> NewVersions:
        """Create the topic `name` with the number and the lists that it has in the entries `drafts`."""
        record = read_topic(topic_key(name), drafts[topic_key(name)])
        lists: dict[str, tuple[str, ...]] = dict.fromkeys(record.lists, ())
        for permission in PERMISSIONS:
            if (key := permission_key(name, permission)) in drafts:
                lists[permission] = read_names(key, drafts[key])
        return self.add(name, lists.get(SEND), lists.get(RECEIVE), record.number)

    def _new_number(self, name: str, number: int) -> int:
        """Return a number for `name` that no current or former topic has: `number` if possible, or a random one."""
        if self._numbers is None:
            self._numbers = set(self._past())
        numbers = topic_numbers(name)
        while not number or number in self._numbers or number in self._topics.numbers:
            number = numbers[secrets.randbelow(len(numbers))]
        self._numbers.add(number)
        return number

    def grant(self, name: str, permission: str, members: Iterable[str], only: bool) -> NewVersions:
        """Add names to a permission list, or replace the list if `only` is true."""
        record = self._record(name)
        current = self._permitted(name, permission)
        requested = check_names(permission_key(name, permission), members)
        if current is None and requested == (EVERYBODY,):
            return {}
        if only or requested == (EVERYBODY,):
            return self._put_list(record, permission, requested)
        if current is None:
            raise SchemaError(
                f"every host may already {permission} on {name!r}; use --only to allow only {', '.join(requested)}"
            )
        return self._put_list(record, permission, {*current, *requested})

    def revoke(self, name: str, permission: str, members: Iterable[str]) -> NewVersions:
        """Remove names from a permission list."""
        record = self._record(name)
        current = self._permitted(name, permission)
        requested = check_names(permission_key(name, permission), members)
        if requested == (EVERYBODY,):
            return self._put_list(record, permission, ())
        if current is None:
            raise SchemaError(
                f"every host may {permission} on {name!r}, so there is no list to revoke from: first create one with "
                f"`mss-station topics grant DIR {name} {permission} --only WHO...`"
            )
        for member in requested:
            if member not in current and (group := self._group_with(member, current)) is not None:
                raise SchemaError(
                    f"{member} may {permission} on {name!r} as a member of {GROUP_PREFIX}{group}: remove it with "
                    f"`mss-station host-groups drop DIR {group} {member}`, or revoke the group's permission"
                )
        return self._put_list(record, permission, {*current} - {*requested})

    def _group_with(self, host: str, members: Iterable[str]) -> str | None:
        groups = self._topics.host_groups.groups_of(host)
        return min((name for name in groups if GROUP_PREFIX + name in members), default=None)

    def remove(self, name: str) -> NewVersions:
        """Delete a topic and its permission lists."""
        check_topic(name)
        keys = [topic_key(name), *(permission_key(name, permission) for permission in PERMISSIONS)]
        existing = [key for key in keys if self._value(key) is not None]
        if not existing:
            raise no_topic(name)
        return {key: self._put(key, None) for key in existing}

    def _put_list(self, record: TopicRecord, permission: str, members: Iterable[str]) -> NewVersions:
        """Write a permission list, and add the permission to the topic's `lists` if it is missing there.

        A station that gets `lists` first allows nobody until the list arrives, which ends subscriptions. That
        precaution is omitted for a list that includes all of the default.
        """
        key = permission_key(record.name, permission)
        names = check_names(key, members)
        value = names_value(names)
        written = {}
        if permission not in record.lists and not (EVERYBODY in names or {*self._topics.default} <= {*names}):
            updated = TopicRecord(record.name, record.number, (*record.lists, permission))
            own = topic_key(record.name)
            written[own] = self._put(own, topic_value(updated, self._value(own)))
        if value != self._value(key):
            written[key] = self._put(key, value)
        return written

    # ---- `config set` and `config delete` ----

    def set(self, key: str, text: str) -> Version:
        """Parse `text` and write it as the value of a topic or a permission list."""
        name, permission = split_topic(key)
        record = self._record(name)
        if not permission:
            return self._put(key, config_text.read_topic_map(key, text, self._value(key)))
        written = self._put_list(record, permission, parse_names(key, text))
        return written.get(key) or self._put(key, self._value(key))

    def delete(self, key: str) -> Version:
        """Delete the entry of a topic or a permission list."""
        name, permission = split_topic(key)
        if permission:
            self._forget_list(name, permission)
        elif any(self._value(permission_key(name, other)) is not None for other in PERMISSIONS):
            raise SchemaError(f"{key} has permission lists; use `mss-station topics remove DIR {name}`")
        return self._put(key, None)

    def _forget_list(self, name: str, permission: str) -> None:
        own = topic_key(name)
        before = self._value(own)
        if before is not None and permission in (record := read_topic(own, before)).lists:
            remaining = tuple(other for other in record.lists if other != permission)
            self._put(own, topic_value(TopicRecord(name, record.number, remaining), before))

    # ---- current values ----

    def _value(self, key: str) -> bytes | None:
        return value_in(self._entries().get(key))

    def _record(self, name: str) -> TopicRecord:
        check_topic(name)
        value = self._value(topic_key(name))
        if value is None:
            raise no_topic(name)
        return read_topic(topic_key(name), value)

    def _permitted(self, name: str, permission: str) -> tuple[str, ...] | None:
        """Return the names that have a permission, or None if every host has it."""
        if permission not in PERMISSIONS:
            raise SchemaError(f"the permission must be {' or '.join(PERMISSIONS)}, not {permission!r}")
        value = self._value(permission_key(name, permission))
        if value is None:
            members = () if permission in self._record(name).lists else self._topics.default
        else:
            members = read_names(permission_key(name, permission), value)
        return None if EVERYBODY in members else members


def no_topic(name: str) -> SchemaError:
    """Return the error for a topic that does not exist."""
    return NotFound(f"there is no topic {name!r}; `mss-station topics add` creates one")
