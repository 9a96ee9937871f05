"""The releases of the agents, and the rule that the lowest one which a group admits can only rise.

A group may store packs once all its agents can read them, so it could never serve the older ones again. A station
therefore refuses to lower or delete the setting. A write of the default, which is possible only before the station has
heard of a rise, has low priority and loses against that rise. These rules suffice for two values. With a third one,
the later of two concurrent rises would win, so each value would then need a key of its own.
"""

from __future__ import annotations

from typing import Final

from roamcast.middleware.model.settings import RELEASES
from roamcast.mss_station.errors import SchemaError

LOWEST_AGENT_VERSION: Final = "lowest-agent-version"
LINK_VERSIONS: Final = {release: version for version, release in RELEASES.items()}
"""The version of the host link by each value of the setting."""
OLDEST, NEWEST = LINK_VERSIONS
"""The values with which an upgraded group and a new one start."""


def release_of(minor_version: int) -> str | None:
    """Return the highest value of the setting that admits an agent with this minor version of the host link, if any."""
    return next((release for (_, minor), release in reversed(RELEASES.items()) if minor <= minor_version), None)


def check_no_fall(present: str, wanted: str) -> None:
    """Raise SchemaError if `wanted` is a lower value of the setting than `present`."""
    if LINK_VERSIONS[wanted] < LINK_VERSIONS[present]:
        raise SchemaError(
            f"{LOWEST_AGENT_VERSION} is {present} and can only rise, because the group may have stored messages that "
            f"agents of {wanted} cannot read; upgrade those agents, or create a new group with "
            f"`mss-station init --{LOWEST_AGENT_VERSION} {wanted}`"
        )
