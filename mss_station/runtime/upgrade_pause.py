"""The state of a running station that has found a peer of an older release, and therefore serves no host.

Such a peer may run without failover. It then binds devices and expires hosts on the assumption that no other station
admits them alone, as this one would, because the two cannot link.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable

from roamcast.mss_station.net.version_probe import older_peers_text
from roamcast.transport.plain_text import printable

_log = logging.getLogger("roamcast.station")


class UpgradePause:
    """The reason for the pause, and its lines in the log."""

    def __init__(self) -> None:
        self.reason: str | None = None
        """The cause and remedy, for hosts and operators; None while hosts are served."""
        self.since = 0
        """The beginning of the pause, in UTC microseconds."""
        self._ids: list[str] = []

    def update(self, older: Iterable[str], wall: int) -> None:
        """Record the ids of the peers that run an older release at the time `wall`."""
        if (ids := sorted(older)) == self._ids:
            return
        if not self._ids:
            self.since = wall
        self._ids = ids
        self.reason = older_peers_text(ids) if ids else None
        if self.reason is None:
            _log.info("upgrade_complete: no peer runs an older release, so hosts are served again")
        else:
            _log.warning("awaiting_upgrade: %s. Hosts wait meanwhile", printable(self.reason))
