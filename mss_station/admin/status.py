"""The answers to the control requests `status` and `topics`: plain data, without keys or message bodies."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from typing import Any

from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.station.core import StationCore
from roamcast.mss_station.config.text import utc_text
from roamcast.mss_station.config.topics import TopicRegistry
from roamcast.mss_station.errors import StoreError
from roamcast.mss_station.net.listeners import Listeners
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.store import Store
from roamcast.mss_station.system.control import Client, Json
from roamcast.mss_station.system.files import StationInfo
from roamcast.mss_station.system.metrics import Metrics


class StatusReport:
    """The collector of everything that `mss-station status` shows.

    Args:
        starts: The station's start count.
        group: Returns the section `group`.
        sections: Functions that return the other services' sections, by status key.
    """

    def __init__(
        self,
        *,
        own: StationInfo,
        starts: int,
        engine: Engine,
        store: Store,
        listeners: Listeners,
        metrics: Metrics,
        group: Callable[[], object],
        sections: Mapping[str, Callable[[], object]],
    ) -> None:
        self._own = own
        self._starts = starts
        self._engine = engine
        self._store = store
        self._listeners = listeners
        self._metrics = metrics
        self._group = group
        self._sections = sections
        self.commands: dict[str, Callable[[Client, Json], None]] = {"status": self._report}
        """The control requests that this class answers."""

    def _report(self, client: Client, request: Json) -> None:
        status = self.collect_group() if request.get("group_only") else self.collect()
        client.answer({"ok": True, "status": status})

    def collect_group(self) -> Json:
        """Return the sections about stations, whose size does not depend on the number of hosts."""
        own = self._own
        publish_port, published_to, published_from = self._engine.peers.pubsub.status()
        return {
            "station": {
                "id": own.id,
                "slot": own.slot,
                "group": own.group,
                "starts": self._starts,
                "process": os.getpid(),
                "hosts": own.hosts,
                "stations": own.stations,
                "publishes_at": publish_port,
            },
            "links": self._links(published_to, published_from),
            "group": self._group(),
        }

    def collect(self) -> Json:
        """Return the whole status."""
        engine, handshakes = self._engine, self._listeners.handshakes
        return {
            **self.collect_group(),
            **engine.core.status(),
            "topics": engine.core.topic_totals(),
            "configuration": {**engine.replicator.status(), "found": _or_none(self._store.found_count)},
            "store": self._store_status(),
            "refused_keys": dict(self._listeners.zap.refused),
            "connections_ended": {domain: monitor.ended for domain, monitor in handshakes.items()},
            "handshakes_failed": {domain: dict(monitor.failed) for domain, monitor in handshakes.items()},
            "channels_dropped": len(engine.hosts.dropped),
            "counters": dict(sorted(self._metrics.counters.items())),
            **{key: section() for key, section in self._sections.items()},
        }

    def _links(self, published_to: frozenset[int], published_from: frozenset[int]) -> list[Json]:
        peers = self._engine.peers
        links: list[Json] = peers.links.status(self._engine.clock.now())
        for link in links:
            slot = link["slot"]
            round_trip = peers.round_trips.get(slot)
            link["reason"] = peers.reasons.get(slot, "")
            link["round_trip_s"] = None if round_trip is None else round_trip / SECOND
            link["published_to"] = slot in published_to
            link["published_from"] = slot in published_from
        return links

    def _store_status(self) -> Json:
        store, committer = self._store, self._engine.committer
        return {
            "state": committer.state,
            "reason": committer.reason,
            "since": committer.since,
            "commit_p99_ms": self._metrics.commit_p99_ms(),
            "log_bytes": _or_none(store.log_bytes),
            "wal_bytes": _or_none(store.wal_bytes),
            "unused_bytes": _or_none(store.unused_bytes),
            "free_bytes": _or_none(store.free_space),
            "reserve_held": _or_none(store.has_reserve),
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


def _or_none(read: Callable[[], Any]) -> Any:
    """Return the result of `read`, or None if the disk or the store fails."""
    try:
        return read()
    except (OSError, StoreError):
        return None
