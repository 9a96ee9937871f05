"""The names of the checks, their findings, and the group that they examine."""

from __future__ import annotations

import shlex
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

from roamcast.mss_station.config import schema
from roamcast.mss_station.config.settings import SETTINGS, host_lists
from roamcast.mss_station.config.stored import read_configuration


class Check(StrEnum):
    """A check, by the name that the output and `--accept` use."""

    OPEN_PERMISSIONS = "open-permissions"
    BACKEND = "backend"
    OPEN_TOPIC = "open-topic"
    QUOTAS = "quotas"
    STATIONS = "stations"
    COPIES = "copies"
    DURABILITY = "durability"
    PLAIN_RELAY = "plain-relay"
    OPEN_FILES = "open-files"
    TOKEN_PREFIX = "token-prefix"
    TOKEN_GROUPS = "token-groups"
    CERTIFICATE = "certificate"
    SUPERUSER = "superuser"
    ASYNCHRONOUS_REPLICA = "asynchronous-replica"
    ASYNCHRONOUS_COMMIT = "asynchronous-commit"
    SENDER_HOLDS = "sender-holds"
    RECIPIENT_BACKLOG = "recipient-backlog"
    FORGETTING = "forgetting"
    UNMEASURED_CONNECTIONS = "unmeasured-connections"
    CONNECTION_MEMORY = "connection-memory"
    AGENT_VERSION = "agent-version"


@dataclass(frozen=True, slots=True)
class Finding:
    """Something that stands between a group and production."""

    check: Check
    text: str
    """The cause and its consequence, in complete sentences."""
    fix: tuple[str, ...]
    """Shell commands, in order."""
    subject: str = ""
    """The topic, token or file, for a check that can have several findings."""
    is_advice: bool = False
    """True if it is only printed. Scripts rely on the exit code, so a new check of an existing setup is advice."""

    @property
    def name(self) -> str:
        """The name by which `--accept` selects only this subject."""
        return f"{self.check}:{self.subject}" if self.subject else self.check


class Group:
    """The committed configuration of the station in `path`, which may be running or stopped."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.station, _, self.registry = read_configuration(path)
        self.values = {
            name: self.registry.default(name) if (value := self.registry.value(name)) is None else value
            for name in SETTINGS
        }
        """The value in force of every setting."""
        self.lists = host_lists(self.values)
        """The names in each setting that lists hosts."""

    def command(self, name: str, *arguments: str) -> str:
        """Return the shell command `mss-station NAME DIR ARGUMENTS`."""
        return f"mss-station {name} {shlex.join([str(self.path), *arguments])}"

    def set_command(self, setting: str, text: str) -> str:
        """Return the shell command that changes a setting."""
        return self.command("config set", schema.setting_key(setting), text)
