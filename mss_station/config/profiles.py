"""Profiles: the sets of settings with which a group starts. It stores only the settings, so each can be changed."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from roamcast.mss_station.config.agent_versions import LOWEST_AGENT_VERSION, NEWEST
from roamcast.mss_station.config.topic_schema import GROUP_PREFIX

BACKEND: Final = "backend"
"""The host group of an application's backends, which has all rights and no quotas under every profile."""
TRUSTED: Final = "trusted"
"""The host group that has the same rights under `STANDARD`."""
AUTO_TRUST: Final = "auto-trust"
"""The setting that lets commands put hosts into `TRUSTED`. An older group may use that name for something else."""
RIGHTS: Final = ("may-send-direct", "may-broadcast", "may-see-presence", "topic-default")
"""The settings that give a right to every host while they have no entry."""


@dataclass(frozen=True, slots=True)
class Profile:
    """The settings for one kind of deployment."""

    name: str
    about: str
    """Description for operators, in complete sentences."""
    settings: Mapping[str, str]
    """The values as `config set` takes them. They are written in this order, which never shuts the backend out."""
    for_new_groups: Mapping[str, str] = field(default_factory=dict)
    """Further values, which `config apply` leaves alone because an existing application may not expect them."""
    host_groups: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """The host groups of a new group, with their members."""


def _closed(*host_groups: str) -> dict[str, str]:
    """Return the permissions and quotas that apply to all hosts outside `host_groups`."""
    privileged = " ".join(GROUP_PREFIX + name for name in host_groups)
    return {
        **dict.fromkeys(("open-recipients", *RIGHTS, "quota-exempt"), privileged),
        "sender-rate": "20",
        "sender-byte-rate": "1MiB",
        "sender-burst": "40s",
        "sender-backlog-max": "64MiB",
        "retained-bytes-max": "256MiB",
    }


_EVERY_NEW_GROUP: Final = {"recipient-backlog-max": "128MiB", LOWEST_AGENT_VERSION: NEWEST}

STANDARD: Final = Profile(
    "standard",
    f"By default, hosts outside the host groups {TRUSTED} and {BACKEND} reach only the members of those and the topics "
    f"granted to them, under quotas, and `hosts enrol` puts a host into {TRUSTED}.",
    {AUTO_TRUST: "on", **_closed(BACKEND, TRUSTED)},
    _EVERY_NEW_GROUP,
    {BACKEND: (), TRUSTED: ()},  # a member's name would give its rights to whoever signs up under it
)
"""The profile of a new group for which none is chosen."""

OPEN_SIGNUP: Final = Profile(
    "open-signup",
    f"With open-signup, only the host group {BACKEND} has all rights, and no command trusts a host unasked.",
    {"copies": "auto", AUTO_TRUST: "off", **_closed(BACKEND)},
    {**_EVERY_NEW_GROUP, "forget-after": "30d"},
    {BACKEND: (BACKEND,)},  # no enrol token can take the name of another host group's member
)

PROFILES: Final = {profile.name: profile for profile in (OPEN_SIGNUP,)}
"""The profiles that an operator can choose."""
