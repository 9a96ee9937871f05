"""Find the hosts that a change of the setting `login-exempt` would shut out."""

from __future__ import annotations

from pathlib import Path

from roamcast.mss_station.admin.client import await_catch_up
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.host_lists import covering_item, read_hosts
from roamcast.mss_station.config.settings import LOGIN_EXEMPT
from roamcast.mss_station.config.stored import read_part
from roamcast.mss_station.config.topic_schema import GROUP_PREFIX, GROUPS, some_names
from roamcast.mss_station.errors import HostsShutOut
from roamcast.transport.plurals import counted


def check_nobody_shut_out(path: Path, text: str) -> None:
    """Raise HostsShutOut if the value `text` of `login-exempt` would end the exemption of an enrolled host."""
    after = frozenset(read_hosts(LOGIN_EXEMPT, text))
    await_catch_up(path)
    registry = read_part(path, [schema.setting_key(LOGIN_EXEMPT), schema.HOSTS, schema.REVOKED, GROUPS])
    before = frozenset(registry.host_lists[LOGIN_EXEMPT])
    by_groups: dict[frozenset[str], list[str]] = {}
    for name in sorted(host.name for host in registry.hosts()):
        groups = registry.topic_registry.host_groups.groups_of(name)
        if covering_item(before, name, groups) and not covering_item(after, name, groups):
            by_groups.setdefault(groups, []).append(name)
    if not by_groups:
        return
    # A backend that the operator has forgotten must not be hidden behind thousands of phones.
    sets = sorted(by_groups.items(), key=lambda item: len(item[1]))
    names = [name for _, hosts in sets for name in hosts]
    listing = "; ".join(f"in {_described(groups)}: {some_names(hosts)}" for groups, hosts in sets[:20])
    raise HostsShutOut(
        f"nothing has changed, because this would shut out {counted(len(names), 'host')} without a login that expires. "
        "Add those that never sign in to the value. The others attach again once they have renewed; to accept that, "
        f"repeat the change with --confirm (confirm in a program). They are {listing}",
        names,
    )


def _described(groups: frozenset[str]) -> str:
    return " ".join(GROUP_PREFIX + group for group in sorted(groups)) or "no host group"
