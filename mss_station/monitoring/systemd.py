"""Notifications to the service manager that started the process, as described in sd_notify(3)."""

from __future__ import annotations

import os
import socket
from collections.abc import MutableMapping
from contextlib import suppress

from roamcast.mss_station.monitoring.health import Health


class Notifier:
    """The sender of notifications to the socket that NOTIFY_SOCKET in `environment` names, if any.

    The variable is removed from `environment`, so that child processes do not notify in the station's name.
    """

    def __init__(self, environment: MutableMapping[str, str]) -> None:
        address = environment.pop("NOTIFY_SOCKET", "")
        self._address = "\0" + address[1:] if address.startswith("@") else address
        self._has_reported_ready = False

    @property
    def is_wanted(self) -> bool:
        """Whether a service manager expects notifications."""
        return bool(self._address)

    def report(self, health: Health | str) -> None:
        """Report that the loop runs, with `health` as the unit's status line.

        The start is complete even if the station accepts no messages yet. It may wait for a peer for any length of
        time, and a restart would not shorten that.
        """
        ready = [] if self._has_reported_ready else ["READY=1"]
        self._has_reported_ready |= self._send(*ready, "WATCHDOG=1", f"STATUS={health}")

    def stopping(self) -> None:
        """Report that the station has begun to stop. Safe in a signal handler."""
        self._send("STOPPING=1")

    def _send(self, *lines: str) -> bool:
        """Send one datagram without blocking, and return whether it was sent."""
        if self._address:
            with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
                sender.setblocking(False)
                sender.sendto(os.fsencode("\n".join(lines)), self._address)
                return True
        return False
