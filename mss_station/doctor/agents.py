"""The check that a group does not give up speed for agents that it may no longer have."""

from __future__ import annotations

from collections.abc import Iterator

from roamcast.mss_station.admin.agent_versions import read_agent_versions, unready_hosts
from roamcast.mss_station.config.agent_versions import LOWEST_AGENT_VERSION, NEWEST
from roamcast.mss_station.doctor.findings import Check, Finding, Group
from roamcast.transport.plurals import counted


def check_agents(group: Group) -> Iterator[Finding]:
    """Yield advice if the group still admits agents that cannot read packs."""
    if (lowest := group.values[LOWEST_AGENT_VERSION]) == NEWEST:
        return
    older, unknown = unready_hosts(read_agent_versions(group.path), NEWEST)
    yield Finding(
        Check.AGENT_VERSION,
        f"The group admits agents of {lowest}, so it stores each message of a batch by itself, which is slower. It has "
        f"{counted(len(older), 'host')} with an agent below {NEWEST}, and {len(unknown):,} of unknown version. This "
        "command names them and changes nothing while there are any. Otherwise it raises the version for good.",
        (group.set_command(LOWEST_AGENT_VERSION, NEWEST),),
        is_advice=True,
    )
