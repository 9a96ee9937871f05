"""Profiles: named sets of settings. A group stores only the settings, so each can be changed afterwards."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from roamcast.mss_station.config.topic_schema import GROUP_PREFIX

BACKEND: Final = "backend"
"""The host group that a profile trusts. It starts with a member of the same name, which reserves that name."""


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


_BACKENDS: Final = GROUP_PREFIX + BACKEND

OPEN_SIGNUP: Final = Profile(
    "open-signup",
    f"With open-signup, hosts reach only the host group {BACKEND} and the topics granted to them, under quotas, "
    "and no host expires by the size of its backlog.",
    {
        "copies": "auto",
        "spool-bytes-max": "0",
        "open-recipients": _BACKENDS,
        "may-send-direct": _BACKENDS,
        "may-broadcast": _BACKENDS,
        "may-see-presence": _BACKENDS,
        "topic-default": _BACKENDS,
        "quota-exempt": _BACKENDS,
        "sender-rate": "20",
        "sender-byte-rate": "64KiB",
        "sender-backlog-max": "8MiB",
        "retained-bytes-max": "256MiB",
    },
    {"recipient-backlog-max": "32MiB", "forget-after": "30d"},
)

PROFILES: Final = {profile.name: profile for profile in (OPEN_SIGNUP,)}
