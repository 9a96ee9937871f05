"""Validated changes to host groups, at a running or stopped station."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any

from roamcast.middleware.model.config_records import Entry, Version
from roamcast.mss_station.config.groups import GroupRegistry
from roamcast.mss_station.config.topic_schema import (
    GROUPS,
    check_group,
    check_members,
    check_names,
    group_key,
    member_key,
    member_value,
    names_value,
    parse_names,
    read_names,
    value_in,
)
from roamcast.mss_station.config.topic_updates import NewVersions
from roamcast.mss_station.errors import NotFound, SchemaError


class GroupUpdates:
    """The changes that an operator can make to groups. Errors and arguments are those of `TopicUpdates`."""

    def __init__(
        self,
        groups: GroupRegistry,
        entries: Callable[[], Mapping[str, Entry]],
        put: Callable[[str, bytes | None], Version],
    ) -> None:
        self._groups = groups
        self._entries = entries
        self._put = put
        self.commands: dict[str, Callable[[Mapping[str, Any]], NewVersions]] = {
            "groups set": lambda request: self.replace(request["name"], request["hosts"]),
            "groups add": lambda request: self.add(request["name"], request["hosts"]),
            "groups drop": lambda request: self.drop(request["name"], request["hosts"]),
            "groups delete": lambda request: self.remove(request["name"]),
        }

    def replace(self, name: str, hosts: Iterable[str]) -> NewVersions:
        """Make `hosts`, which must fit into one list, the only members of a group. Create it if necessary."""
        names = check_names(group_key(name), hosts)
        others = sorted({*self._groups.added(name)} - {*names})
        return self._delete_members(name, others) | self._put_list(name, names)

    def add(self, name: str, hosts: Iterable[str]) -> NewVersions:
        """Write a member entry for each host that is not in the group yet. Create the group if necessary."""
        names = check_members(name, hosts)
        listed = self._listed(name)
        written = self._put_list(name, ()) if listed is None else {}
        for host in sorted({*names} - {*(listed or ())}):
            key = member_key(name, host)
            if self._value(key) is None:
                written[key] = self._put(key, member_value())
        return written

    def drop(self, name: str, hosts: Iterable[str]) -> NewVersions:
        """Remove hosts from a group."""
        names = check_members(name, hosts)
        self._check_exists(name)
        remaining = sorted({*(self._listed(name) or ())} - {*names})
        return self._delete_members(name, names) | self._put_list(name, remaining)

    def delete_entries_of(self, host: str) -> None:
        """Delete a host's member entries in all groups. This cannot undo a concurrent change for another host."""
        for name in sorted(self._groups.groups_of(host)):
            self._delete_members(name, [host])

    def remove(self, name: str) -> NewVersions:
        """Delete a group. In lists that name it, it then matches no host."""
        self._check_exists(name)
        key = group_key(name)
        return self._delete_members(name, self._groups.added(name)) | {key: self._put(key, None)}

    def set(self, key: str, text: str) -> Version:
        """Replace a group by the names in `text` (`config set`)."""
        written = self.replace(key.removeprefix(GROUPS), parse_names(key, text))
        return written.get(key) or self._put(key, self._value(key))

    def delete(self, key: str) -> Version:
        """Delete a group (`config delete`)."""
        return self.remove(key.removeprefix(GROUPS))[key]

    def _check_exists(self, name: str) -> None:
        check_group(name)
        if name not in self._groups and self._value(group_key(name)) is None:
            raise no_group(name)

    def _listed(self, name: str) -> tuple[str, ...] | None:
        value = self._value(group_key(name))
        return None if value is None else read_names(group_key(name), value)

    def _put_list(self, name: str, hosts: Iterable[str]) -> NewVersions:
        key, value = group_key(name), names_value(hosts)
        return {} if value == self._value(key) else {key: self._put(key, value)}

    def _delete_members(self, name: str, hosts: Iterable[str]) -> NewVersions:
        keys = [member_key(name, host) for host in hosts]
        return {key: self._put(key, None) for key in keys if self._value(key) is not None}

    def _value(self, key: str) -> bytes | None:
        return value_in(self._entries().get(key))


def no_group(name: str) -> SchemaError:
    """Return the error for a group that does not exist."""
    return NotFound(f"there is no group {name!r}; `mss-station host-groups list` shows all")
