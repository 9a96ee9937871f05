"""Roamcast's phones, with the commands of `System.phones`: `python -m ...mailboxes.roamcast_phones FILE.json`.

They are real agent cores with the default settings, but without a state file. A visit takes the steps of `Agent.drain`.
"""

from __future__ import annotations

import json
import sys
import time
from collections import deque
from contextlib import closing
from pathlib import Path

from benchmarks.deployment.mailboxes.ledger import Arrival
from benchmarks.deployment.traffic import IDLE_S, START_INTERVAL, RoamingFleet
from benchmarks.rig.agent_fleet import Host, now
from benchmarks.rig.child import Json, serve_between
from roamcast.middleware.mobile_host.backlog import BacklogMark
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.effects import Delivered, Ended
from roamcast.middleware.model.settings import SECOND


class Visit:
    """A PING finds the end of the backlog. Another follows only if the first has not carried every acknowledgement."""

    def __init__(self) -> None:
        self._backlog: BacklogMark | None = None
        self._confirmation: BacklogMark | None = None

    def advance(self, core: AgentCore) -> bool:
        """Take the next step in an open session, and return whether the phone may leave."""
        self._backlog = self._backlog or BacklogMark(core.session)
        if self._confirmation is None and self._backlog.update() and self._backlog.is_acknowledged:
            self._confirmation = BacklogMark.confirming(core.session)
        if not (self._confirmation or self._backlog).update():
            core.probe()
            return False
        return self._confirmation is not None


class Phones(RoamingFleet):
    """Hosts that sleep until they are told to attach or to visit."""

    def __init__(self, host_specs: list[Json]) -> None:
        super().__init__(host_specs)
        self._by_name = dict(zip(self.names, self.hosts, strict=True))
        self._name_of = dict(zip(self.hosts, self.names, strict=True))
        self._plan: deque[tuple[float, Host, Visit | None]] = deque()
        self._awake: dict[Host, Visit | None] = {}
        self._arrivals: list[Arrival] = []
        self._visits = 0

    def attach(self, names: list[str]) -> Json:
        began, interval_s = time.monotonic(), START_INTERVAL / SECOND
        self._plan.extend((began + index * interval_s, self._by_name[name], None) for index, name in enumerate(names))
        return {}

    def wake(self, plan: list[tuple[str, float]]) -> Json:
        self._plan.extend((due, self._by_name[name], Visit()) for name, due in plan)
        return {}

    def take(self) -> Json:
        arrivals, self._arrivals = self._arrivals, []
        attached = sum(host.is_open for host, visit in self._awake.items() if visit is None)
        return {"arrivals": arrivals, "attached": attached, "visits": self._visits, "sessions_lost": self.ends.total()}

    def step(self) -> None:
        """Drive the hosts until the next one is due, and start it."""
        self.drive(min(IDLE_S, self._plan[0][0] - time.monotonic()) if self._plan else IDLE_S)
        while self._plan and self._plan[0][0] <= time.monotonic():
            _, host, visit = self._plan.popleft()
            self._awake[host] = visit
            self._step(host)

    def _step(self, host: Host) -> None:
        if host not in self._awake:
            return
        visit = self._awake[host]
        super()._step(host)
        while host.is_open:
            host.core.begin(now())
            self._read(host)
            if visit is not None and visit.advance(host.core):
                self._leave(host)
                return
            if not host.perform():
                break
            super()._step(host)
        self._schedule(host)

    def _read(self, host: Host) -> None:
        """Note and acknowledge all deliveries. Any event other than a message becomes a foreign body."""
        while (event := host.core.take()) is not None:
            if isinstance(event, Ended):
                raise RuntimeError(f"{self._name_of[host]} has ended: {event}")
            text = event.body.decode("latin-1") if isinstance(event, Delivered) else ascii(event)
            self._arrivals.append((self._name_of[host], text, time.monotonic()))
            if isinstance(event, Delivered):
                host.core.ack(event.token)

    def _leave(self, host: Host) -> None:
        host.core.detach()
        host.perform()
        host.is_open = False
        del self._awake[host], self.stations[host]
        self._visits += 1


if __name__ == "__main__":
    with closing(Phones(json.loads(Path(sys.argv[1]).read_text()))) as phones:
        serve_between({"hello": dict, "attach": phones.attach, "wake": phones.wake, "take": phones.take}, phones.step)
