"""The last known version of each host's agent, and the hosts that a rise of the lowest admitted one would shut out."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from roamcast.mss_station.admin.client import await_catch_up
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.agent_versions import LINK_VERSIONS, LOWEST_AGENT_VERSION, release_of
from roamcast.mss_station.config.settings import SETTINGS
from roamcast.mss_station.config.stored import read_part
from roamcast.mss_station.config.topic_schema import some_names
from roamcast.mss_station.errors import HostsShutOut
from roamcast.mss_station.store import read_minor_versions
from roamcast.transport.plurals import counted


@dataclass(frozen=True, slots=True)
class AgentVersion:
    """The version of a host's agent in its last known session."""

    name: str
    """The host's name."""
    version: str | None
    """The highest value of `lowest-agent-version` that admits the agent, such as `0.6.0`. It is None if the host has
    never attached, or only to stations of 0.6.0 or earlier."""


def read_agent_versions(path: Path) -> tuple[AgentVersion, ...]:
    """Return the version of each host that is not revoked and has not left, sorted by name."""
    hosts = read_part(path, [schema.HOSTS, schema.REVOKED, schema.REPLACED, schema.ERASED]).hosts()
    minors, left = read_minor_versions(path)
    members = sorted((host.name, host.number) for host in hosts if host.number not in left)
    return tuple(AgentVersion(name, release_of(minors.get(number, 0))) for name, number in members)


def unready_hosts(versions: Iterable[AgentVersion], lowest: str) -> tuple[list[str], list[str]]:
    """Return the names of the hosts whose agents are below the release `lowest`, and of those of unknown version."""
    older: list[str] = []
    unknown: list[str] = []
    for each in versions:
        if each.version is None:
            unknown.append(each.name)
        elif LINK_VERSIONS[each.version] < LINK_VERSIONS[lowest]:
            older.append(each.name)
    return older, unknown


def check_no_agent_shut_out(path: Path, text: str) -> None:
    """Raise HostsShutOut if the value `text` raises `lowest-agent-version` above what a host is known to have."""
    wanted = str(SETTINGS[LOWEST_AGENT_VERSION].read(text))
    await_catch_up(path)
    if LINK_VERSIONS[wanted] <= read_part(path, [schema.setting_key(LOWEST_AGENT_VERSION)]).settings().lowest_version:
        return
    older, unknown = unready_hosts(read_agent_versions(path), wanted)
    if not older and not unknown:
        return
    kinds = (("with an older agent", older), ("of unknown version", unknown))
    listing = "; ".join(f"{counted(len(names), 'host')} {kind}: {some_names(names)}" for kind, names in kinds if names)
    raise HostsShutOut(
        f"nothing has changed, because this could shut out hosts, and cannot be undone. Upgrade their agents to "
        f"{wanted} or later, or repeat the change with --confirm (confirm in a program); their messages then wait "
        f"until they are upgraded, within away-max. They are {listing}",
        [*older, *unknown],
    )
