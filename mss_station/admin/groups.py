"""`Admin.groups`: named sets of hosts, for use in permission lists."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from roamcast.mss_station.admin.client import batches, look_up, session
from roamcast.mss_station.admin.entries import Change, as_names, case_warnings, read_write
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.group_updates import no_group
from roamcast.mss_station.config.groups import GroupRegistry
from roamcast.mss_station.config.settings import LOGIN_EXEMPT
from roamcast.mss_station.config.stored import read_part
from roamcast.mss_station.config.topic_schema import (
    GROUP_PREFIX,
    GROUPS,
    LIST_BYTES_MAX,
    check_group,
    check_members,
    group_key,
    list_bytes,
    member_key,
    some_names,
    value_in,
)
from roamcast.mss_station.store import read_entries
from roamcast.mss_station.system.control import Json
from roamcast.mss_station.system.markers import quoted


@dataclass(frozen=True, slots=True)
class Group:
    """A host group."""

    name: str
    hosts: tuple[str, ...]
    """The sorted names of its members, which need not be enrolled yet."""


class Groups:
    """The host groups. A name may be given with or without its `@`.

    A host group can have any size. A change of many members is made in steps: after an error, repeat the call.
    """

    def __init__(self, path: Path) -> None:
        self._path = path

    def list(self) -> tuple[Group, ...]:
        """Return all host groups, sorted by name."""
        groups = read_part(self._path, [GROUPS]).topic_registry.groups()
        return tuple(Group(name, hosts) for name, hosts in groups.items())

    def get(self, name: str) -> Group:
        """Return a host group. Raises `NotFound`."""
        return look_up(self._path, lambda: self._get(name))

    def _get(self, name: str) -> Group:
        name = _bare(name)
        groups = _read(self._path, name)
        if name not in groups:
            raise no_group(name)
        return Group(name, groups.members(name))

    def set(self, name: str, hosts: Iterable[str]) -> Change:
        """Make `hosts` the only members of a host group, and create it if necessary."""
        name = _bare(name)
        names = check_members(name, as_names(hosts))
        if list_bytes(names) <= LIST_BYTES_MAX:
            requests = [*drop_requests(self._path, name, keep=names), _request("set", name, names)]
        else:
            present = {*_read(self._path, name).members(name)}
            requests = _batched("drop", name, sorted(present - {*names}))
            requests += _batched("add", name, sorted({*names} - present))
        return self._change(name, requests, names)

    def add(self, name: str, hosts: Iterable[str]) -> Change:
        """Add hosts to a host group, and create it if necessary. Concurrent additions at other stations are kept."""
        name = _bare(name)
        names = check_members(name, as_names(hosts))
        return self._change(name, _batched("add", name, names) or [_request("add", name, ())], names)

    def drop(self, name: str, hosts: Iterable[str]) -> Change:
        """Remove hosts from a host group. They lose the permissions that only it gave them. Raises `NotFound`."""
        name = _bare(name)
        names = check_members(name, as_names(hosts))
        return self._change(name, _batched("drop", name, names) or [_request("drop", name, ())], ())

    def delete(self, name: str) -> Change:
        """Delete a host group. In permission lists that name it, it then matches no host. Raises `NotFound`."""
        name = _bare(name)
        return self._change(name, [*drop_requests(self._path, name), {"command": "groups delete", "name": name}], ())

    def _change(self, name: str, requests: Iterable[Json], added: Sequence[str]) -> Change:
        path, key = self._path, group_key(name)
        is_new = value_in(read_entries(path, [key]).get(key)) is None
        versions: Json = {}
        if_unanswered = (
            f"the change may or may not have been made; check with mss-station host-groups list {quoted(path)}"
        )
        with session(path, if_unanswered) as station:
            for request in requests:
                versions |= station.request(request)["versions"]
        if not versions:
            return Change(warnings=station.warnings, single_copy=station.single_copy)
        unknown = unknown_names(path, added)
        others = read_part(path, [GROUPS]).topic_registry.host_groups.names() if is_new else ()
        writes = (read_write(path, key, versions[key]),) if key in versions else ()
        warnings = (*case_warnings("group", name, others), *_login_warnings(path, name), *station.warnings)
        return Change((key,), writes, {key: unknown} if unknown else {}, warnings, station.single_copy)


def _login_warnings(path: Path, name: str) -> tuple[str, ...]:
    if GROUP_PREFIX + name not in read_part(path, [schema.setting_key(LOGIN_EXEMPT)]).host_lists[LOGIN_EXEMPT]:
        return ()
    return (
        f"settings/{LOGIN_EXEMPT} has {GROUP_PREFIX}{name}, so the login of a host that joins it no longer expires, "
        "and one that leaves it may need valid_until",
    )


def drop_requests(path: Path, name: str, keep: Iterable[str] = ()) -> list[Json]:
    """Return the requests that delete a group's member entries in short ticks, except those of the hosts `keep`."""
    added = read_part(path, [member_key(name, "")]).topic_registry.host_groups.added(name)
    return _batched("drop", name, sorted({*added} - {*keep}))


def unknown_names(path: Path, names: Sequence[str]) -> tuple[str, ...]:
    """Return the names of a list that match no group and no current or revoked host."""
    keys = [group_key(name[1:]) if name.startswith(GROUP_PREFIX) else schema.host_key(name) for name in names]
    return tuple(filter(read_part(path, keys).topic_registry.is_unknown, names))


def membership_warnings(path: Path, groups_by_host: Mapping[str, Iterable[str]]) -> tuple[str, ...]:
    """Return a warning for each group that a repeated enrolment names for hosts that are not in it."""
    wanted: dict[str, set[str]] = {}
    for host, groups in groups_by_host.items():
        for group in groups:
            wanted.setdefault(group, set()).add(host)
    return tuple(
        f"already enrolled, and so not added to group {group}: {some_names(missing)}; use `mss-station host-groups add`"
        for group, hosts in sorted(wanted.items())
        if (missing := sorted(hosts.difference(_read(path, group, hosts).members(group))))
    )


def _read(path: Path, name: str, hosts: Iterable[str] = ("",)) -> GroupRegistry:
    """Read a group. With `hosts`, other members may be missing, and the cost does not depend on the group's size."""
    return read_part(path, [group_key(name), *(member_key(name, host) for host in hosts)]).topic_registry.host_groups


def _bare(name: str) -> str:
    name = name.removeprefix(GROUP_PREFIX)
    check_group(name)
    return name


def _request(verb: str, name: str, hosts: Sequence[str]) -> Json:
    return {"command": f"groups {verb}", "name": name, "hosts": hosts}


def _batched(verb: str, name: str, hosts: Sequence[str]) -> list[Json]:
    return [_request(verb, name, batch) for batch in batches(hosts)]
