"""The chat's backend: three stations, a relay, and a Python host that answers."""

from __future__ import annotations

import secrets
import threading
import time
from contextlib import suppress
from typing import Final

from roamcast.mh_agent import Agent, Error, Message
from roamcast.mss_station import NameTaken, NotFound
from roamcast.mss_station.testing import LocalGroup

DOWN_S: Final = 10
ECHO_CHARS_MAX: Final = 200


class Stations:
    """The operations on a running group with a relay. Any thread may call them."""

    def __init__(self, group: LocalGroup) -> None:
        self.id = secrets.token_hex(8)
        """Tells a page that its session is from an earlier run."""
        self.relay = group.relay.url
        self._group = group
        self._lock = threading.Lock()
        self._killed_at: dict[str, float] = {}
        threading.Thread(target=echo, args=[group.agent("echo", via="direct")], daemon=True).start()

    def enrol(self, name: str, public_key: str) -> str:
        """Return the credential for a key that a browser has made. It replaces any earlier key of the host."""
        with self._lock:
            hosts = self._group.admin.hosts
            try:
                credential = hosts.enrol(name, public_key=public_key).credential
            except NameTaken:
                credential = hosts.rekey(name, public_key=public_key).credential
            self._group.sync()
            return self._group.route(credential)

    def erase(self, names: list[str]) -> None:
        """End hosts for good and delete their data, whether or not their devices have said goodbye."""
        with self._lock:
            for name in names:
                with suppress(NotFound):  # its enrolment has failed
                    self._group.admin.hosts.erase(name)

    def kill(self, station: str) -> str:
        """End a station with SIGKILL, and return a notice for the page."""
        with self._lock:
            self._group.station(station).kill()
            self._killed_at.setdefault(station, time.monotonic())
        print(notice := f"Station {station} was killed. It restarts in {DOWN_S} s.", flush=True)
        return notice

    def restart_killed(self) -> None:
        """Start the stations that have been down for `DOWN_S`."""
        with self._lock:
            for station in [id for id, at in self._killed_at.items() if time.monotonic() >= at + DOWN_S]:
                del self._killed_at[station]
                self._group.station(station).start()


def echo(agent: Agent) -> None:
    """Answer each message to its sender, until the agent is closed."""
    with suppress(Error):
        for event in agent:
            if isinstance(event, Message):
                text = event.body.decode(errors="replace")[:ECHO_CHARS_MAX]
                agent.reply(event, f"You said: {text}", idempotency_key=event.key_text)
            event.ack()
