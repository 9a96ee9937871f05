"""Import path of release 0.1.0 for the names in `mss_station.config.registry`."""

from roamcast.mss_station.config.hosts import Fault, HostKnown, HostRevoked, HostShut
from roamcast.mss_station.config.registry import (
    Change,
    ConfigRegistry,
    Directory,
    LayoutChanged,
    MembersChanged,
    OwnChanged,
    SettingsChanged,
    StationsChanged,
    TopicsChanged,
)
from roamcast.mss_station.config.schema import HostRecord

HostCard = HostRecord  # released name
LanDirectory = ConfigRegistry  # released name

__all__ = [
    "Change",
    "Directory",
    "Fault",
    "HostCard",
    "HostKnown",
    "HostRevoked",
    "HostShut",
    "LanDirectory",
    "LayoutChanged",
    "MembersChanged",
    "OwnChanged",
    "SettingsChanged",
    "StationsChanged",
    "TopicsChanged",
]
