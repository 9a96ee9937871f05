"""The registry of host groups. Adding or removing a member takes constant time, whatever the size of its group."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

from roamcast.mss_station.config.hosts import HostRegistry
from roamcast.mss_station.config.schema import HostRecord
from roamcast.mss_station.config.topic_schema import EVERYBODY, GROUP_PREFIX


@dataclass(slots=True)
class _Group:
    alone: frozenset[str]
    """The group's own name. All hosts that are in no other group share this set."""
    listed: frozenset[str] | None = None
    """The names in the group's list; None if it has none."""
    added: dict[str, None] = field(default_factory=dict)
    """The names that have a member entry. A large set would take up to five times the memory."""
    numbers: set[int] | None = None
    """The host numbers of all members; None until they are asked for."""

    def __contains__(self, host: str) -> bool:
        return host in self.added or host in (self.listed or ())

    def names(self) -> set[str]:
        return {*self.added, *(self.listed or ())}


class GroupRegistry:
    """Groups by name. A group exists if it has a list or a member entry.

    The set that `numbers` has returned for a group follows its members, and `take_departed` tells who has left. An
    update returns the group's name if it has no such set, as when it is new or was deleted.

    Args:
        hosts: The registry that resolves host names. Call `host_changed` after changing it.
    """

    def __init__(self, hosts: HostRegistry) -> None:
        self._hosts = hosts
        self._groups: dict[str, _Group] = {}
        self.by_host: dict[str, set[str] | frozenset[str]] = {}
        """The groups of each host name."""
        self._departed: set[int] = set()
        self._unknown: set[str] = set()
        """The members that were no current or revoked host when they were added, and have not become one since."""

    # ---- updates ----

    def put_list(self, name: str, members: Iterable[str] | None) -> list[str]:
        """Set the list of a group, or remove it if `members` is None."""
        group = self._group(name)
        before, group.listed = group.listed, None if members is None else frozenset(members)
        return self._update(name, group, frozenset(before or ()) ^ frozenset(group.listed or ()))

    def put_member(self, name: str, host: str, is_present: bool) -> list[str]:
        """Add or remove the member entry of `host` in the group `name`."""
        group = self._group(name)
        if is_present:
            group.added[host] = None
        else:
            group.added.pop(host, None)
        return self._update(name, group, (host,))

    def _group(self, name: str) -> _Group:
        if name not in self._groups:
            self._groups[name] = _Group(frozenset({name}))
        return self._groups[name]

    def _join(self, group: _Group, host: str) -> None:
        groups = self.by_host.setdefault(host, group.alone)
        if isinstance(groups, set):
            groups |= group.alone
        elif groups is not group.alone:
            self.by_host[host] = {*groups, *group.alone}
        if host not in self._hosts.live and host not in self._hosts.out:
            self._unknown.add(host)
        self._add_number(group, host)

    def _leave(self, group: _Group, host: str) -> None:
        groups = self.by_host.pop(host, group.alone)
        groups -= group.alone
        if groups:
            self.by_host[host] = groups
        else:
            self._unknown.discard(host)
            self._hosts.unlisted.discard(host)
        if (record := self._hosts.live.get(host)) is not None:
            self._departed.add(record.number)
            if group.numbers is not None:
                group.numbers.discard(record.number)

    def _update(self, name: str, group: _Group, hosts: Iterable[str]) -> list[str]:
        for host in hosts:
            (self._join if host in group else self._leave)(group, host)
        if group.listed is None and not group.added:
            del self._groups[name]
            group.numbers = None
        return [name] if group.numbers is None else []

    def _add_number(self, group: _Group, host: str) -> None:
        if group.numbers is not None and (record := self._hosts.live.get(host)) is not None:
            group.numbers.add(record.number)

    def host_changed(self, record: HostRecord) -> None:
        """Note that a host's record has become valid or invalid. Its number may have passed to another host."""
        self._unknown.discard(record.name)
        owner = self._hosts.by_number.get(record.number)
        if owner != record:
            self._departed.add(record.number)
        for name in self.by_host.get(record.name, ()):
            group = self._groups[name]
            if group.numbers is not None:
                is_member = owner is not None and owner.name in group
                (group.numbers.add if is_member else group.numbers.discard)(record.number)

    def take_departed(self) -> set[int]:
        """Return the host numbers that may have left a group or a `HostSet` since the last call."""
        departed, self._departed = self._departed, set()
        return departed

    # ---- queries ----

    def __contains__(self, name: str) -> bool:
        return name in self._groups

    def names(self) -> list[str]:
        """Return the sorted names of all groups."""
        return sorted(self._groups)

    def members(self, name: str) -> tuple[str, ...]:
        """Return the sorted host names of a group; none if it does not exist."""
        return tuple(sorted(self._groups[name].names())) if name in self._groups else ()

    def added(self, name: str) -> list[str]:
        """Return the sorted names that have a member entry in the group."""
        return sorted(self._groups[name].added) if name in self._groups else []

    def groups_of(self, host: str) -> frozenset[str]:
        """Return the names of the groups that contain the host name."""
        return frozenset(self.by_host.get(host, ()))

    def unknown_members(self) -> dict[str, tuple[str, ...]]:
        """Return, by group, the sorted members that are no current or revoked host. The others are not visited."""
        found: dict[str, list[str]] = {}
        for host in sorted(self._unknown | self._hosts.unlisted):
            for name in self.by_host.get(host, ()):
                found.setdefault(name, []).append(host)
        return {name: tuple(hosts) for name, hosts in found.items()}

    def numbers(self, name: str) -> set[int] | None:
        """Return the numbers of a group's enrolled hosts, or None if there is no such group."""
        group = self._groups.get(name)
        if group is not None and group.numbers is None:
            live = self._hosts.live
            group.numbers = {live[host].number for host in group.names() if host in live}
        return None if group is None else group.numbers


class HostSet:
    """The host numbers that a list of host names, @groups or '*' stands for. It follows changes of hosts and groups."""

    def __init__(self, names: Iterable[str], hosts: HostRegistry, groups: GroupRegistry) -> None:
        self._names = frozenset(names)
        self._group_names = frozenset(name[1:] for name in self._names if name.startswith(GROUP_PREFIX))
        self._hosts = hosts
        self._groups_of = groups.by_host

    def __eq__(self, other: object) -> bool:
        return isinstance(other, HostSet) and self._names == other._names and self._hosts is other._hosts

    def __hash__(self) -> int:
        return hash(self._names)

    def __contains__(self, number: object) -> bool:
        # The core asks up to three times for each message, so this makes no copy and calls no method.
        if number not in self._hosts.by_number:
            return False
        name = self._hosts.by_number[number].name
        if name in self._names or EVERYBODY in self._names:
            return True
        return name in self._groups_of and not self._group_names.isdisjoint(self._groups_of[name])
