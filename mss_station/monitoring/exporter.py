"""The Prometheus metrics of a snapshot. docs/reference/metrics.md lists them, and a test compares the two.

No label names a host. Every name in `Metrics.counters` is exported: under a metric of its own if it is in `COUNTERS`,
under the label of its family if it has a prefix in `COUNTER_FAMILIES`, and otherwise in `roamcast_operations_total`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import accumulate
from typing import Final

from prometheus_client import CollectorRegistry, ProcessCollector, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily, Metric
from prometheus_client.registry import Collector
from prometheus_client.utils import floatToGoString

from roamcast.middleware.custody.latency import BOUNDS
from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.monitoring.health import Health, ProblemKind, Reason
from roamcast.mss_station.monitoring.snapshot import Snapshot
from roamcast.mss_station.system.histogram import Histogram
from roamcast.mss_station.system.metrics import COMMIT_BOUNDS_S

CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"
PREFIX: Final = "roamcast_"

COUNTERS: Final = {
    "messages_accepted": "Durable messages accepted from this station's hosts.",
    "accepted_bytes": "Encoded size of the accepted messages.",
    "messages_refused": "Durable messages that this station has refused for good.",
    "messages_discarded": "Waiting messages that this station has discarded, counted for each recipient.",
    "messages_replicated": "Durable messages of other stations' hosts that this station has stored.",
    "deliveries": "Messages and other events sent to hosts, counted for each recipient and including retransmissions.",
    "commits_failed": "Transactions that were rolled back, and failed reads of the store.",
    "uploads_failed": "Failed uploads of the delivery log.",
    "wakeups": "Reports about absent hosts that the wake-up webhook has accepted.",
    "wakeup_requests_failed": "Failed requests to the wake-up webhook.",
}
"""The counters that are exported from the start, so that a query sees their first increase."""

LOSS_EVENTS: Final = ("notice.backlog-discarded", "notice.body-lost", "notice.mail-lost")
"""The events that are exported from the start too, because a single one deserves an alert."""

COUNTER_FAMILIES: Final = {
    "notice.": ("events", "event", "Protocol events, by their name in the process log."),
    "reject.": ("frames_rejected", "code", "Frames from hosts and peers that were rejected."),
    "refused.": ("connections_refused", "reason", "Connections of enrolled hosts that were told to try later."),
    "live_": ("live_messages", "outcome", "Live messages: accepted (taken), delivered (given), or dropped by cause."),
    "": ("operations", "kind", "All other counters that `mss-station status` shows."),
}
"""By prefix of the counter's name: the metric, its label and its help."""


def exposition(snapshot: Snapshot | None, health: Health) -> bytes:
    """Return the metrics in Prometheus's text format. Without a snapshot, they cover health and the process."""
    registry = CollectorRegistry()
    registry.register(_StationCollector(snapshot, health))
    ProcessCollector(registry=registry)
    return generate_latest(registry)


class _StationCollector(Collector):
    def __init__(self, snapshot: Snapshot | None, health: Health) -> None:
        self._snapshot = snapshot
        self._health = health

    def collect(self) -> Iterator[Metric]:
        yield from _health(self._health)
        if self._snapshot is not None:
            for part in (_station, _peers, _storage, _delivery, _counters):
                yield from part(self._snapshot)


def _gauge(name: str, help: str, value: float | None) -> Metric:
    """Return a gauge without labels. It has no sample if `value` is None."""
    return GaugeMetricFamily(PREFIX + name, help, value)


def _labelled(
    kind: type[GaugeMetricFamily | CounterMetricFamily],
    name: str,
    help: str,
    label: str,
    values: Iterable[tuple[str, float | None]],
) -> Metric:
    """Return a metric with one label, and a sample for each value that is not None."""
    family = kind(PREFIX + name, help, labels=[label])
    for key, value in values:
        if value is not None:
            family.add_metric([key], value)
    return family


def _health(health: Health) -> Iterator[Metric]:
    yield _gauge("ready", "1 if the station accepts messages from hosts.", health.ready)
    reasons = ((reason.value, reason is health.reason) for reason in Reason if reason is not Reason.STOPPED)
    yield _labelled(GaugeMetricFamily, "not_ready", "1 for the reason why it accepts none.", "reason", reasons)
    found = Counter(problem.kind for problem in health.problems)
    problems = ((kind.value, found[kind]) for kind in ProblemKind)
    yield _labelled(GaugeMetricFamily, "problems", "Current problems that do not stop messages.", "kind", problems)


def _station(snapshot: Snapshot) -> Iterator[Metric]:
    station, hosts = snapshot.station, snapshot.hosts
    info = GaugeMetricFamily(PREFIX + "station_info", "Always 1.", labels=["station", "group", "version"])
    info.add_metric([station.id, station.group, station.version], 1)
    yield info
    yield _gauge("stations", "Stations in the group, including this one.", 1 + len(snapshot.peers))
    yield _gauge("copies", "Stations that store a message before it is acknowledged.", snapshot.intake.copies)
    yield _gauge("hosts_enrolled", "Hosts of the group that are not revoked.", hosts.enrolled)
    yield _gauge("hosts_attached", "Hosts with a session at this station.", hosts.attached)
    yield _gauge("hosts_attaching", "Hosts that wait for a session, usually in a handoff.", hosts.attaching)


def _peers(snapshot: Snapshot) -> Iterator[Metric]:
    for name, help, field in (
        ("peer_up", "1 if the peer is linked and has been heard recently.", "is_up"),
        ("peer_round_trip_seconds", "Round trip to the peer.", "round_trip_s"),
        ("peer_clock_offset_seconds", "Lead of the peer's clock over this station's.", "clock_offset_s"),
        ("peer_missing_entries", "Log entries of the peer that are known but not stored here.", "missing"),
        ("peer_waiting_entries", "Log entries of the peer that wait for a causal predecessor.", "waiting"),
        ("peer_pending_mails", "Station mail that the peer has not acknowledged.", "mail_pending"),
    ):
        values = ((peer.id, getattr(peer, field)) for peer in snapshot.peers)
        yield _labelled(GaugeMetricFamily, name, help, "peer", values)


def _storage(snapshot: Snapshot) -> Iterator[Metric]:
    storage, commits = snapshot.storage, snapshot.commits
    yield _gauge("log_entries", "Entries in the message log.", storage.log_entries)
    yield _gauge("log_bytes", "Size of the entries in the message log.", storage.log_bytes)
    yield _gauge("unreplicated_entries", "Own log entries that some peer has not stored.", storage.unreplicated)
    yield _gauge(
        "backlog_entries",
        "Messages and other entries kept on disk for absent hosts and stations.",
        storage.backlog_entries,
    )
    yield _gauge("backlog_bytes", "Size of the backlog's entries.", storage.backlog_bytes)
    yield _gauge("unread_mails", "Station mail in this station's inbox.", storage.mail_unread)
    yield _gauge("database_bytes", "Size of station.db.", storage.database_bytes)
    yield _gauge("wal_bytes", "Size of the database's write-ahead log.", storage.wal_bytes)
    yield _gauge("disk_free_bytes", "Free space on the volume of the station's directory.", storage.disk_free_bytes)
    yield _gauge("disk_size_bytes", "Size of that volume.", storage.disk_bytes)
    buckets = _buckets(COMMIT_BOUNDS_S, commits)
    yield HistogramMetricFamily(PREFIX + "commit_duration_seconds", "Duration of commits.", buckets, commits.total_s)


def _buckets(bounds_s: Iterable[float], histogram: Histogram) -> list[tuple[str, float]]:
    return list(zip(map(floatToGoString, (*bounds_s, float("inf"))), accumulate(histogram.counts), strict=True))


def _delivery(snapshot: Snapshot) -> Iterator[Metric]:
    delivery = snapshot.delivery
    help = "Age of the oldest message that any host of the group has yet to acknowledge, even a sleeping one."
    yield _gauge("oldest_waiting_seconds", help, delivery.oldest_waiting_s)
    help = "Longest time for which a host has been attached here without acknowledging a waiting message."
    yield _gauge("oldest_unacknowledged_seconds", help, delivery.oldest_attached_s)
    help = "Time until an attached host acknowledges: from acceptance (fresh), or from the session's start (backlog)."
    latency = HistogramMetricFamily(PREFIX + "delivery_latency_seconds", help, labels=["messages"])
    for label, histogram in (("fresh", delivery.fresh), ("backlog", delivery.backlog)):
        latency.add_metric([label], _buckets((bound / SECOND for bound in BOUNDS), histogram), histogram.total_s)
    yield latency


def _counters(snapshot: Snapshot) -> Iterator[Metric]:
    left = {**dict.fromkeys(LOSS_EVENTS, 0), **dict(sorted(snapshot.counters))}
    for name, help in COUNTERS.items():
        yield CounterMetricFamily(PREFIX + name, help, left.pop(name, 0))
    for prefix, (name, label, help) in COUNTER_FAMILIES.items():
        values = [(key.removeprefix(prefix), left.pop(key)) for key in list(left) if key.startswith(prefix)]
        yield _labelled(CounterMetricFamily, name, help, label, values)
    for name, help, counts in (
        ("connections_ended", "Ended connections, also those with an oversize frame.", snapshot.connections_ended),
        ("handshakes_failed", "Handshakes that did not finish or had the wrong key.", snapshot.handshakes_failed),
        ("keys_refused", "Connections with an unknown or revoked key.", snapshot.keys_refused),
    ):
        yield _labelled(CounterMetricFamily, name, help, "port", counts)
