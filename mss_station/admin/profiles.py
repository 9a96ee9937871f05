"""Compare an existing group with wanted settings, and apply a profile to it."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from roamcast.middleware.errors import Error
from roamcast.mss_station.admin.api import Admin
from roamcast.mss_station.admin.client import AdminSession, session
from roamcast.mss_station.admin.settings import Settings
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.profiles import BACKEND, Profile
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.settings import SETTINGS
from roamcast.mss_station.config.stored import host_keys, read_part
from roamcast.mss_station.config.topic_schema import (
    PERMISSIONS,
    RECEIVE,
    SEND,
    TOPICS,
    format_names,
    group_key,
    member_key,
    permission_key,
)
from roamcast.mss_station.config.topics import TopicRegistry
from roamcast.mss_station.config.updates import check_settings
from roamcast.mss_station.errors import NotNow
from roamcast.mss_station.system.control import Json

SYNC_S: Final = 10.0


@dataclass(frozen=True, slots=True)
class Difference:
    """A setting whose value in force is not the wanted one. Both are text, as `config set` takes it."""

    name: str
    present: str
    wanted: str


@dataclass(frozen=True, slots=True)
class Applied:
    """The result of applying a profile."""

    changed: tuple[Difference, ...]
    backends: tuple[str, ...]
    """The members of the host group backend, which need not be enrolled yet."""
    warnings: tuple[str, ...]
    single_copy: bool = False


def differences(path: Path, wanted: Mapping[str, str]) -> tuple[Difference, ...]:
    """Return the `wanted` settings that have another value at the station in `path`, be it set or a default."""
    present = {setting.name: setting for setting in Settings(path).list()}
    values = {name: SETTINGS[name].read(text) for name, text in wanted.items()}
    texts = {name: SETTINGS[name].show(value) for name, value in values.items()}
    return tuple(
        Difference(name, present[name].text, text) for name, text in texts.items() if text != present[name].text
    )


def apply_profile(path: Path, profile: Profile, *, dry_run: bool = False) -> Applied:
    """Give the group of the station in `path` the settings of `profile`. The call can be repeated.

    Existing topics keep their receivers, because ending a subscription discards the messages that wait for it.

    Raises:
        SchemaError: Another setting contradicts the profile. Nothing has changed.
        NotNow: The group has topics, and a station is down. No setting has changed.
    """
    backend_keys = [group_key(BACKEND), member_key(BACKEND, ""), *host_keys([BACKEND])]
    registry = read_part(path, [schema.STATIONS, schema.SETTINGS, TOPICS, *backend_keys])
    changed = differences(path, profile.settings)
    check_settings(registry, {each.name: SETTINGS[each.name].read(each.wanted) for each in changed})
    topics = registry.topic_registry
    requests: list[Json] = []
    backends = topics.host_groups.members(BACKEND)
    if not backends:
        backends = (BACKEND,) if topics.is_unknown(BACKEND) else ()  # any user may have signed up under that name
        requests.append({"command": "groups add", "name": BACKEND, "hosts": backends})
    changes_default = any(each.name == "topic-default" for each in changed)
    for name in topics.names():
        if changes_default and not topics.has_list(name, RECEIVE):
            receivers = ",".join(topics.default)
            requests.append({"command": "config set", "key": permission_key(name, RECEIVE), "text": receivers})
    warnings = (*_backend_warnings(path, registry, backends), *_topic_warnings(path, topics, changes_default))
    if dry_run:
        return Applied(changed, backends, warnings)
    _perform(path, requests)
    if changes_default and topics.names() and registry.stations():
        _await_lists(path)
    values = {schema.setting_key(each.name): each.wanted for each in changed}
    done = _perform(path, [{"command": "config set", "key": key, "text": text} for key, text in values.items()])
    return Applied(changed, backends, (*warnings, *done.warnings), done.single_copy)


def _perform(path: Path, requests: list[Json]) -> AdminSession:
    with session(path, "a part of the profile may have been applied; run the same command again") as station:
        for request in requests:
            station.request(request)
    return station


def _await_lists(path: Path) -> None:
    """Wait for all stations. One that got the new default before a topic's list would end its subscriptions."""
    try:
        Admin(path).sync(SYNC_S)
    except Error as error:
        raise NotNow(
            f"no setting was changed, because all stations must first know the receivers of the topics ({error}); "
            "run the command again when all are running"
        ) from None


def _backend_warnings(path: Path, registry: ConfigRegistry, backends: tuple[str, ...]) -> Iterator[str]:
    command = f"mss-station host-groups add {shlex.quote(str(path))} {BACKEND}"
    if registry.named(BACKEND) is not None and BACKEND not in backends:
        yield f"the host {BACKEND} is not in the host group {BACKEND}; if it is yours, add it: {command} {BACKEND}"
    elif not read_part(path, host_keys(backends)).hosts():
        yield f"direct messages are refused until a member of the host group {BACKEND} is enrolled"


def _topic_warnings(path: Path, topics: TopicRegistry, changes_default: bool) -> Iterator[str]:
    for name in topics.names():
        for permission in PERMISSIONS:
            before = topics.permitted(name, permission)
            grant = shlex.join(["mss-station", "topics", "grant", str(path), name, permission, "WHO"])
            if changes_default and permission == SEND and not topics.has_list(name, permission):
                yield f"only backends may send on {name}, instead of {format_names(before)}; to add hosts: {grant}"
            elif before is None:
                yield f"every host may still {permission} on {name}; to restrict that: {grant} --only"
