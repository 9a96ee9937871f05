"""`mss-station status`: one dict of plain data, and the table that a person reads. No key and no body is in it.

What a running station knows of topics beyond the configuration: last values, and who is subscribed here.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from typing import Any

from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.station.core import StationCore
from roamcast.mss_station.config.text import utc_text
from roamcast.mss_station.config.topics import TopicRegistry
from roamcast.mss_station.errors import StoreError
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.store import Store
from roamcast.mss_station.system.control import Json
from roamcast.mss_station.system.files import StationInfo
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.sockets.station import HandshakeMonitor
from roamcast.transport.sockets.zap import ZapResponder


def totals(core: StationCore) -> Json:
    """For `mss-station status`. `topics`: those that this station goes by now."""
    ledger = core.ledger
    return {
        "topics": len(ledger.topics),
        "last_values": len(ledger.last.topics()),
        "subscriptions": sum(map(core.subscriptions.count, ledger.channels)),
        "presence": ledger.topics.presence,
    }


def seen(book: TopicRegistry, core: StationCore) -> Json:
    """By topic, for `mss-station topics list`."""
    return {name: _one(core, card.number) for name in book.names() if (card := book.record(name)) is not None}


def _one(core: StationCore, number: int) -> Json:
    value = core.ledger.last.get(number)
    held = None if value is None or value.cleared else utc_text(value.order[0])
    return {"last_value": held, "subscribers": len(core.subscriptions.subscribers(number))}


def build(
    card: StationInfo,
    starts: int,
    server: Engine,
    store: Store,
    metrics: Metrics,
    zap: ZapResponder,
    handshakes: Sequence[tuple[str, HandshakeMonitor]],
) -> Json:
    """Everything that a running station tells of itself."""
    now = server.clock.now()
    links = server.peers.links.status(now)
    port, to, heard = server.peers.published.status()
    for link in links:
        slot = int(str(link["slot"]))
        link["reason"] = server.peers.reasons.get(slot, "")
        round_trip = server.peers.round_trips.get(slot)
        link["round_trip_s"] = None if round_trip is None else round_trip / SECOND
        link["published_to"], link["published_from"] = slot in to, slot in heard
    return {
        "station": {
            "id": card.id,
            "slot": card.slot,
            "group": card.group,
            "starts": starts,
            "process": os.getpid(),
            "hosts": card.hosts,
            "stations": card.stations,
            "publishes_at": port,
        },
        **server.core.status(),
        "topics": totals(server.core),
        "links": links,
        "configuration": {**server.lan.status(), "found": _read(store.found_count)},
        "store": _store(server, store, metrics),
        "refused_keys": dict(zap.refused),
        "connections_ended": {domain: monitor.ended for domain, monitor in handshakes},
        "handshakes_failed": {domain: dict(monitor.failed) for domain, monitor in handshakes},
        "channels_dropped": len(server.hosts.dropped),
        "counters": dict(sorted(metrics.counters.items())),
    }


def _store(server: Engine, store: Store, metrics: Metrics) -> Json:
    sizes: dict[str, Callable[[], Any]] = {
        "log_bytes": store.log_bytes,
        "wal_bytes": store.wal_bytes,
        "unused_bytes": store.unused_bytes,
        "free_bytes": store.free_space,
        "reserve_held": store.has_reserve,
    }
    told: Json = {
        "state": server.guard.state,
        "reason": server.guard.reason,
        "since": server.guard.since,
        "commit_p99_ms": metrics.commit_p99_ms(),
    }
    return told | {name: _read(read) for name, read in sizes.items()}


def _read(read: Callable[[], Any]) -> Any:
    """What `read` returns; None if the disk does not give it now."""
    try:
        return read()
    except (OSError, StoreError):
        return None


# ---- the table ----
