"""The search for hosts that have been absent for a long time, on behalf of `hosts erase --absent`.

A host can stay attached for months without a trace in the log. So each station judges only the hosts whose last
session or enrolment was there, and names the stations at which others may be absent.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from typing import Final

from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.station.absence import LastSeen
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.profiles import BACKEND
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.schema import HostRecord
from roamcast.mss_station.config.topic_schema import GROUP_PREFIX
from roamcast.mss_station.errors import NotNow, StationStarting
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.runtime.replies import on_one_core
from roamcast.mss_station.system.clock import utc_text
from roamcast.mss_station.system.control import Json
from roamcast.mss_station.system.control_server import Client
from roamcast.mss_station.system.scans import Scans

SLICE_HOSTS: Final = 500


class AbsentHosts:
    """The service that lists these hosts, and checks them again in the tick that erases them."""

    def __init__(self, slot: int, registry: ConfigRegistry, engine: Engine) -> None:
        self._slot = slot
        self._registry = registry
        self._engine = engine
        self._scans = Scans(engine.loop)
        self.commands: dict[str, Callable[[Client, Json], None]] = {"hosts absent": self._start_scan}
        """The control requests that this class answers."""

    def still_absent(self, names: Iterable[str], duration: int) -> list[str]:
        """Return those of `names` that are enrolled, and have been absent for `duration` microseconds."""
        self._check_clock()
        since = self._start_of(duration)
        seen = {host.name: self._last_seen(host) for host in map(self._registry.named, names) if host is not None}
        return [name for name, last in seen.items() if last.known_at == self._slot and last.at <= since]

    def _check_clock(self) -> None:
        """Raise NotNow until the clock has settled after a start or a jump, which the expiry of hosts awaits too.

        A clock that is months ahead would make every host without a session look absent.
        """
        engine = self._engine
        engine.open_tick()  # only a tick notices a jump
        if (left := engine.core.clock_jumped_at + engine.settings.clock_settle - engine.clock.now()) > 0:
            raise NotNow(
                "this station has started, or its clock has jumped, less than settings/clock-settle ago; check that "
                f"it is {utc_text(engine.clock.wall())} UTC, and try again in {left // SECOND + 1} s"
            )

    def _start_of(self, duration: int) -> int:
        """Return the UTC time `duration` ago. Raises NotNow if this station could take a present host for absent."""
        engine = self._engine
        if down := [peer.id for peer in self._registry.stations() if not engine.is_reachable(peer.slot)]:
            raise StationStarting(
                f"absent hosts may have moved to {', '.join(down)}, which this station cannot reach; start it, or "
                "declare it lost"
            )
        if engine.core.is_joining or not (self._registry.catch_up.is_settled and engine.core.absences().is_informed()):
            raise StationStarting("this station is catching up, and may not know where all hosts are; try again")
        return engine.wall() - duration

    def _last_seen(self, host: HostRecord) -> LastSeen:
        """Return the last evidence of a host's presence.

        A new key counts as evidence. A host whose station was lost is assumed to have stayed until the latest loss of a
        station.
        """
        last = self._engine.core.absences().last_seen(host.number, self._engine.wall())
        keys = [schema.host_key(host.name)]
        if last.is_orphan:
            keys += [schema.station_key(each.id) for each in self._registry.ended() if each.state == schema.LOST]
        entries = self._engine.replicator.entries
        return replace(last, at=max([last.at, *(entries[key].version.written_at for key in keys if key in entries)]))

    def _start_scan(self, client: Client, request: Json) -> None:
        self._scans.add(client, on_one_core(self._engine, self._scan(client, self._start_of(int(request["absent"])))))

    def _scan(self, client: Client, since: int) -> Iterator[None]:
        names: dict[int, list[str]] = {}
        backends = self._registry.host_set([GROUP_PREFIX + BACKEND])  # all users' messages may be waiting for one
        for count, number in enumerate(list(self._engine.core.absences().hosts()), 1):
            host = None if number in backends else self._registry.numbered(number)
            if host is not None and (last := self._last_seen(host)).at <= since:
                names.setdefault(last.known_at, []).append(host.name)
            if not count % SLICE_HOSTS:
                yield
        elsewhere = [peer.id for peer in self._registry.stations() if peer.slot in names]
        client.answer({"ok": True, "names": sorted(names.get(self._slot, ())), "elsewhere": elsewhere})
