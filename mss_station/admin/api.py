"""`Admin`, the Python interface to everything that `mss-station` does with hosts, host groups, topics and settings."""

from __future__ import annotations

import os
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from roamcast.mss_station.admin.client import confirmations
from roamcast.mss_station.admin.configuration import Config
from roamcast.mss_station.admin.entries import as_names
from roamcast.mss_station.admin.groups import Groups
from roamcast.mss_station.admin.hosts import Hosts
from roamcast.mss_station.admin.settings import Settings
from roamcast.mss_station.admin.topics import Topics
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.stored import read_part
from roamcast.mss_station.errors import NotReplicated, UsageError
from roamcast.mss_station.monitoring.health import ANSWER_TIMEOUT_S, Health, ask_health
from roamcast.mss_station.requests.answers import ask_status
from roamcast.mss_station.system.files import STATION_FILE


@dataclass(frozen=True, slots=True)
class Status:
    """The state of a station at one moment."""

    running: bool
    accepts_messages: bool = False
    """Whether the station takes messages from hosts."""
    reason: str | None = None
    """The reason why it takes none."""
    details: dict[str, Any] = field(default_factory=dict, repr=False)
    """The sections that `mss-station status --json` prints; empty if the station is stopped."""


class Admin:
    """Administer the group of a station on this machine. The station may be running or stopped.

    A change is durable at this station when the call returns. If the group keeps two copies, the call also waits up
    to 5 seconds for a second station to store it; otherwise its result has `single_copy` set, and a warning. `sync`
    waits for all stations. A change waits up to 15 seconds for a station that is restarting. Each 2 MiB of its store
    add a second, up to two minutes in all.

    An `Admin` holds no connection and no cache, so it need not be closed and threads may share it. The process needs
    the permissions of the station's user.

    Example:
        ```python
        admin = Admin("north")
        admin.hosts.enrol("ann", out="ann.toml", groups=["crew"])
        admin.topics.add("orders", receive=["@crew"])
        admin.settings.set("away-max", "14d")
        ```

    Args:
        path: The station directory, created by `mss-station init` or `mss-station join`.

    Raises:
        UsageError: `path` is not a station directory.
    """

    def __init__(self, path: str | os.PathLike[str]) -> None:
        self.path: Path = Path(path)
        """The station directory."""
        if not (self.path / STATION_FILE).exists():
            raise UsageError(f"{self.path} is not a station directory: it has no {STATION_FILE}")
        self.hosts: Hosts = Hosts(self.path)
        """Enrolment, keys and revocation."""
        self.groups: Groups = Groups(self.path)
        """Host groups."""
        self.topics: Topics = Topics(self.path)
        """Topics and their permissions."""
        self.settings: Settings = Settings(self.path)
        """The group's settings."""
        self.config: Config = Config(self.path)
        """The underlying configuration entries and their history."""

    def sync(self, timeout: float = 10.0, *, stations: Iterable[str] | None = None) -> None:
        """Wait until the other stations have stored and applied every change made at this station so far.

        Call this before you tell a host to use a new topic or permission, because it may be at another station.

        Args:
            timeout: The seconds to wait.
            stations: The ids of the stations to wait for. By default these are all, including those that are down.

        Raises:
            NotReplicated: The time has passed. The error's `stations` lists those that have not confirmed.
            NotFound: One of `stations` is not an active station.
        """
        wanted = None if stations is None else as_names(stations)
        missing = None
        for answer in confirmations(self.path, {"stations": wanted}, timeout):
            if answer is not None:
                missing = answer["missing"]
            elif missing is None and not self._peers(wanted):
                return
            if missing == []:
                return
        cause = "check the links with `mss-station stations list`"
        if missing is None:
            missing, cause = self._peers(wanted), "this station is stopped or does not answer"
        text = f"{', '.join(missing)} did not confirm this station's changes within {timeout:g} s; {cause}"
        raise NotReplicated(text, missing)

    def _peers(self, wanted: list[str] | None) -> list[str]:
        peers = read_part(self.path, [schema.STATIONS]).stations()
        return [peer.id for peer in peers if wanted is None or peer.id in wanted]

    def health(self, timeout: float = ANSWER_TIMEOUT_S) -> Health:
        """Return whether the station accepts messages, and if not, why. The cost does not depend on the fleet.

        A station that is stopped, or silent for `timeout` seconds, is a result and not an error.
        """
        return ask_health(self.path, timeout)

    def status(self, *, summary: bool = False, host: str | None = None) -> Status:
        """Return the state of the station.

        Args:
            summary: Leave out the hosts that need no attention, so that the result is small for any fleet.
            host: Report only this host.

        Raises:
            ControlError: The station runs but does not answer.
        """
        if (details := ask_status(self.path, summary=summary, host=host)) is None:
            return Status(running=False, reason="the station is stopped")
        health = details["health"]
        return Status(True, health["ready"], None if health["ready"] else health["text"], details)
