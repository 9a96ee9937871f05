"""`Admin.topics`: topics and their permissions."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Literal

from roamcast.middleware.model.topics import WILDCARD
from roamcast.mss_station.admin.client import look_up, session
from roamcast.mss_station.admin.entries import Change, as_names, case_warnings, read_write
from roamcast.mss_station.admin.groups import unknown_names
from roamcast.mss_station.config.schema import setting_key
from roamcast.mss_station.config.stored import read_part
from roamcast.mss_station.config.topic_schema import (
    RECEIVE,
    SEND,
    TOPICS,
    check_names,
    check_topic,
    member_name,
    permission_key,
    some_names,
    topic_key,
)
from roamcast.mss_station.config.topic_updates import no_topic
from roamcast.mss_station.config.topics import TopicRegistry
from roamcast.mss_station.requests.answers import check_answer
from roamcast.mss_station.system.control import Json, NotRunning, ask
from roamcast.mss_station.system.markers import quoted

Permission = Literal["send", "receive"]
DEFAULT_KEY: Final = setting_key("topic-default")
DRAFT: Final = (
    "this station has not run since it joined, so it knows neither the group's topics nor its topic-default. The "
    "change takes effect after the first start, unless the group already has this topic"
)


@dataclass(frozen=True, slots=True)
class Topic:
    """A topic or a topic family, and its permissions."""

    name: str
    send: tuple[str, ...] | None
    """The hosts and `@groups` that may publish, in a family each on its own topic; None if every host may."""
    receive: tuple[str, ...] | None
    """The hosts and `@groups` that may subscribe; None if every host may."""


@dataclass(frozen=True, slots=True)
class TopicActivity:
    """The use of a topic, as a running station sees it."""

    retained_at: str | None
    """The UTC time of the retained message, as `YYYY-MM-DD HH:MM:SS`; None if there is none."""
    subscribers: int
    """The number of subscribers that are attached to this station."""


class Topics:
    """The topics. A permission list contains host names, `@group` names, or `*` for every host."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def list(self) -> tuple[Topic, ...]:
        """Return all topics, sorted by name."""
        topics = read_part(self._path, [TOPICS, DEFAULT_KEY]).topic_registry
        return tuple(_topic(topics, name) for name in topics.names())

    def get(self, name: str) -> Topic:
        """Return a topic. Raises `NotFound`."""
        return look_up(self._path, lambda: self._get(name))

    def _get(self, name: str) -> Topic:
        check_topic(name)
        topics = read_part(self._path, [topic_key(name), permission_key(name, ""), DEFAULT_KEY]).topic_registry
        if topics.record(name) is None:
            raise no_topic(name)
        return _topic(topics, name)

    def activity(self) -> dict[str, TopicActivity] | None:
        """Return the use of each topic by name, or None if the station is stopped."""
        try:
            topics = check_answer(ask(self._path, {"command": "topics"}))["topics"]
        except NotRunning:
            return None
        return {name: TopicActivity(use["last_value"], use["subscribers"]) for name, use in topics.items()}

    def add(self, name: str, *, send: Iterable[str] | None = None, receive: Iterable[str] | None = None) -> Change:
        """Create a topic. Without a list, `topic-default` applies; an empty one allows none.

        A name such as `pos.<host>` creates a family: a topic `pos.NAME` for every present and future host, on which
        only that host can publish. Hosts subscribe to one of them, or to all with `pos.*`.

        Raises:
            NameTaken: The topic exists.
        """
        given = {SEND: send, RECEIVE: receive}
        lists = {key: None if names is None else _checked(name, key, names) for key, names in given.items()}
        return self._change({"command": "topics add", "name": name, **lists})

    def grant(self, name: str, permission: Permission, who: Iterable[str], *, only: bool = False) -> Change:
        """Add names to a permission list, or with `only` replace the list.

        While every host has the permission, a grant without `only` would change nothing and is refused.
        """
        names = _checked(name, permission, who)
        return self._change({"command": "topics grant", "name": name, "right": permission, "who": names, "only": only})

    def revoke(self, name: str, permission: Permission, who: Iterable[str]) -> Change:
        """Remove names from a permission list. The subscriptions that it no longer allows end."""
        names = _checked(name, permission, who)
        return self._change({"command": "topics revoke", "name": name, "right": permission, "who": names})

    def remove(self, name: str) -> Change:
        """Delete a topic with its permissions, subscriptions and retained message. Raises `NotFound`."""
        return self._change({"command": "topics remove", "name": name})

    def _change(self, request: Json) -> Change:
        path = self._path
        if_unanswered = f"the change may or may not have been made; check with mss-station topics list {quoted(path)}"
        with session(path, if_unanswered) as station:
            answer = station.request(request)
        name, versions = request["name"], answer["versions"]
        writes = tuple(read_write(path, key, version) for key, version in versions.items())
        lists = {write.entry.key: write.entry.value for write in writes if isinstance(write.entry.value, list)}
        unknown = {key: found for key, names in sorted(lists.items()) if (found := unknown_names(path, names))}
        similar = case_warnings("topic", name, answer.get("similar", ()))
        warnings = (*similar, *_overlap_warnings(name, answer.get("overlapping", ())), *station.warnings)
        if station.has_only_joined:
            warnings += (DRAFT,)
        return Change(tuple(versions), writes, unknown, warnings, station.single_copy)


def _checked(topic: str, permission: str, names: Iterable[str]) -> tuple[str, ...]:
    """Validate a permission list here, because one that is far too long would not fit into a request."""
    check_topic(topic)
    return check_names(permission_key(topic, permission), as_names(names))


def _overlap_warnings(name: str, others: Sequence[str]) -> tuple[str, ...]:
    """Return a warning if the wildcard of the family `name` seems to match the ordinary topics `others`."""
    prefix = member_name(name, "")
    text = f"existing topics keep their own permissions and are not part of {prefix}{WILDCARD}: {some_names(others)}"
    return (text,) if others else ()


def _topic(topics: TopicRegistry, name: str) -> Topic:
    return Topic(name, topics.permitted(name, SEND), topics.permitted(name, RECEIVE))
