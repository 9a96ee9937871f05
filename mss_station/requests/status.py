"""The answers to the control requests `status`, `hosts status`, `health` and `topics`: no secrets and no bodies."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from roamcast.middleware.model.settings import RELEASES
from roamcast.middleware.station.core import StationCore
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.topics import TopicRegistry
from roamcast.mss_station.monitoring.host_scan import HOST_SECTIONS, HostScan
from roamcast.mss_station.monitoring.sampler import Sampler, or_none
from roamcast.mss_station.net.listeners import Listeners
from roamcast.mss_station.requests.host_status import HostStatusRequests
from roamcast.mss_station.runtime.commit import CLOSED
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.store import Store
from roamcast.mss_station.system.clock import utc_text
from roamcast.mss_station.system.control import Json
from roamcast.mss_station.system.control_server import Client
from roamcast.mss_station.system.files import StationInfo
from roamcast.mss_station.system.metrics import Metrics
from roamcast.mss_station.system.scans import Scans
from roamcast.transport.container_limits import memory_limit
from roamcast.transport.sockets.accepted import can_measure_connections
from roamcast.transport.sockets.file_limit import file_limit

KNOWN_WITHOUT_STORE: Final = frozenset(
    {
        *("station", "slot", "links", "health", "uplinks", "store", "log", "wakeup", "invitations", "counters"),
        *("refused_keys", "connections_ended", "handshakes_failed", "channels_dropped"),
    }
)
"""The sections that stay true while the store is closed. The others would describe an empty core, and are null."""


class StatusReport:
    """The collector of everything that `mss-station status` and `mss-station health` show.

    A `status` request covers all hosts, unless it has `summary` (the totals and the hosts with problems), `host` (the
    name of one host) or `group_only` (no hosts).

    Args:
        group: Returns the section `group`.
        sections: Functions that return the other services' sections, by status key.
    """

    def __init__(
        self,
        *,
        own: StationInfo,
        sampler: Sampler,
        registry: ConfigRegistry,
        engine: Engine,
        store: Store,
        listeners: Listeners,
        metrics: Metrics,
        group: Callable[[], object],
        sections: Mapping[str, Callable[[], object]],
    ) -> None:
        self._own = own
        self._sampler = sampler
        self._registry = registry
        self._engine = engine
        self._store = store
        self._listeners = listeners
        self._metrics = metrics
        self._group = group
        self._sections = sections
        self._scans = Scans(engine.loop)
        self._hosts = HostStatusRequests(own, registry, engine)
        self.commands: dict[str, Callable[[Client, Json], None]] = {
            "status": self._report,
            "hosts status": self._report_host,
            "health": self._report_health,
        }
        """The control requests that this class answers."""

    def _report_health(self, client: Client, request: Json) -> None:
        client.answer({"ok": True, "health": self._sampler.health().to_json()})

    def _report(self, client: Client, request: Json) -> None:
        if request.get("group_only"):
            client.answer({"ok": True, "status": self._known(self.collect_group())})
        elif request.get("host") is not None:
            self._hosts.start(client, request, self._host_answer)
        else:
            scan = HostScan(self._engine.core.inspect().host_numbers(), is_summary=bool(request.get("summary")))
            self._scans.add(client, self._scan(client, scan))

    def _scan(self, client: Client, scan: HostScan) -> Iterator[None]:
        while not self._is_closed and not scan.step(self._engine.core.inspect()):
            yield
        if self._is_closed:
            client.answer({"ok": True, "status": self._known(self._collect() | dict.fromkeys(HOST_SECTIONS))})
        else:
            status = scan.encode(self._collect(), self._registry.host_count())
            client.answer_encoded(f'{{"ok": true, "status": {status}}}')

    @property
    def _is_closed(self) -> bool:
        return self._engine.committer.state == CLOSED

    def _known(self, status: Json) -> Json:
        """Return `status`, with None for each section that is unknown because the store is closed."""
        if not self._is_closed:
            return status
        return {key: section if key in KNOWN_WITHOUT_STORE else None for key, section in status.items()}

    def _host_answer(self, number: int, host: Json) -> Json:
        core = self._engine.core.inspect()
        return {"status": {"host": {**host, "home": core.home_of(number)}, **core.hosts([number]), **self._collect()}}

    def _report_host(self, client: Client, request: Json) -> None:
        self._hosts.start(client, request, lambda _, host: {"host": host})

    def collect_group(self) -> Json:
        """Return the sections about stations, whose size does not depend on the number of hosts."""
        own = self._own
        return {
            "station": {
                "id": own.id,
                "slot": own.slot,
                "group": own.group,
                "starts": self._sampler.identity.starts,
                "version": self._sampler.identity.version,
                "process": os.getpid(),
                "hosts": own.hosts,
                "stations": own.stations,
                "open_files_max": file_limit(),
                "memory_max": memory_limit(),
                "measures_connections": can_measure_connections(),
            },
            "links": self._sampler.links(),
            "group": self._group(),
        }

    def _collect(self) -> Json:
        """Return the status without its lists of hosts."""
        engine, handshakes = self._engine, self._listeners.handshakes
        totals = engine.core.inspect().totals(engine.wall())
        return {
            **self.collect_group(),
            **totals,
            "uplinks": engine.committer.reason or totals["uplinks"],  # the core of a closed store is told nothing
            "health": self._sampler.health().to_json(),
            "lowest_agent_version": RELEASES[self._registry.settings().lowest_version],
            "limited_senders": engine.core.limited_senders(),
            "topics": engine.core.topic_totals(),
            "configuration": {**engine.replicator.status(), "found": or_none(self._store.found_count)},
            "store": self._store_status(),
            "refused_keys": dict(self._listeners.zap.refused),
            "connections_ended": {domain: monitor.ended for domain, monitor in handshakes.items()},
            "handshakes_failed": {domain: dict(monitor.failed) for domain, monitor in handshakes.items()},
            "channels_dropped": len(engine.hosts.dropped),
            "counters": dict(sorted(self._metrics.counters.items())),
            **{key: section() for key, section in self._sections.items()},
        }

    def _store_status(self) -> Json:
        store, committer = self._store, self._engine.committer
        return {
            "state": committer.state,
            "reason": committer.reason,
            "since": committer.since,
            "commit_p99_ms": self._metrics.commit_p99_ms(),
            "log_bytes": or_none(store.log_bytes),
            "wal_bytes": or_none(store.wal_bytes),
            "unused_bytes": or_none(store.unused_bytes),
            "free_bytes": or_none(store.free_space),
            "reserve_held": or_none(store.has_reserve),
        }


def topic_status(topics: TopicRegistry, core: StationCore) -> Json:
    """Return, by topic name, the time of the retained message and the number of subscribers at this station."""
    status = {}
    for name in topics.names():
        if (record := topics.record(name)) is not None:
            retained_at = core.retained_at(record.number)
            status[name] = {
                "last_value": None if retained_at is None else utc_text(retained_at),
                "subscribers": core.subscriber_count(record.number),
            }
    return status
