"""The station: `from roamcast.mss_station import Station, Admin`, and the command `mss-station`.

The public names are imported on first use, so that the command can report a missing `station` extra in one line.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

from roamcast.middleware.causal_unicast.errors import MailRefused
from roamcast.middleware.errors import Error
from roamcast.mss_station.errors import (
    HostRevoked,
    HostsShutOut,
    InvalidHosts,
    MailReaderBusy,
    MailUnknown,
    NameTaken,
    NotFound,
    NotNow,
    NotReplicated,
    OutcomeUnknown,
    StationStopped,
    StoreError,
    UnknownHosts,
    UsageError,
)
from roamcast.mss_station.system.supported import check_posix
from roamcast.transport.errors import KeyFileError

if TYPE_CHECKING:
    from roamcast.mss_station.admin.agent_versions import AgentVersion
    from roamcast.mss_station.admin.api import Admin, Status
    from roamcast.mss_station.admin.batch import BatchResult, NewHost
    from roamcast.mss_station.admin.configuration import PastWrite
    from roamcast.mss_station.admin.entries import Change, ConfigEntry, Write
    from roamcast.mss_station.admin.groups import Group
    from roamcast.mss_station.admin.host_list import read_host_list
    from roamcast.mss_station.admin.host_status import HostStatus, WaitingMessage
    from roamcast.mss_station.admin.hosts import Enrolment, ErasedHosts, Host, Refreshed, Removal, Waiting
    from roamcast.mss_station.admin.settings import Setting
    from roamcast.mss_station.admin.topics import Topic, TopicActivity
    from roamcast.mss_station.mail.api import MailLoss, StationMessage
    from roamcast.mss_station.monitoring.health import Health
    from roamcast.mss_station.station import Station
    from roamcast.mss_station.system.control import ControlError, NotRunning
else:
    _NAMES = {
        "admin.agent_versions": ("AgentVersion",),
        "admin.api": ("Admin", "Status"),
        "admin.batch": ("BatchResult", "NewHost"),
        "admin.configuration": ("PastWrite",),
        "admin.entries": ("Change", "ConfigEntry", "Write"),
        "admin.groups": ("Group",),
        "admin.host_list": ("read_host_list",),
        "admin.host_status": ("HostStatus", "WaitingMessage"),
        "admin.hosts": ("Enrolment", "ErasedHosts", "Host", "Refreshed", "Removal", "Waiting"),
        "admin.settings": ("Setting",),
        "admin.topics": ("Topic", "TopicActivity"),
        "mail.api": ("MailLoss", "StationMessage"),
        "monitoring.health": ("Health",),
        "station": ("Station",),
        "system.control": ("ControlError", "NotRunning"),
    }
    _MODULES = {name: module for module, names in _NAMES.items() for name in names}

    def __getattr__(name: str) -> object:
        if name not in _MODULES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        try:
            return getattr(import_module(f"{__name__}.{_MODULES[name]}"), name)
        except ModuleNotFoundError:
            check_posix()
            raise

    def __dir__() -> list[str]:
        return sorted({*globals(), *__all__})


__all__ = [
    "Admin",
    "AgentVersion",
    "BatchResult",
    "Change",
    "ConfigEntry",
    "ControlError",
    "Enrolment",
    "Waiting",
    "ErasedHosts",
    "Error",
    "Group",
    "Health",
    "Host",
    "HostRevoked",
    "HostStatus",
    "HostsShutOut",
    "InvalidHosts",
    "KeyFileError",
    "MailLoss",
    "MailReaderBusy",
    "MailRefused",
    "MailUnknown",
    "NameTaken",
    "NewHost",
    "NotFound",
    "NotNow",
    "NotReplicated",
    "NotRunning",
    "OutcomeUnknown",
    "PastWrite",
    "Refreshed",
    "Removal",
    "Setting",
    "Station",
    "StationMessage",
    "StationStopped",
    "Status",
    "StoreError",
    "Topic",
    "TopicActivity",
    "UnknownHosts",
    "UsageError",
    "WaitingMessage",
    "Write",
    "read_host_list",
]
