"""The monitoring port of a bridge: `/metrics`, `/healthz` and `/readyz`. docs/reference/bridge.md lists the metrics."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from http import HTTPStatus
from typing import Final

import psycopg
from prometheus_client import CollectorRegistry, ProcessCollector, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from roamcast.mss_station.backend.bridge.database import Database
from roamcast.mss_station.backend.bridge.progress import Progress
from roamcast.mss_station.monitoring.exporter import CONTENT_TYPE
from roamcast.mss_station.monitoring.server import Response, text_response

PREFIX: Final = "roamcast_bridge_"
STUCK_S: Final = 30.0
COUNT_MAX: Final = 100_000
FINAL_STATES: Final = ("stored", "refused", "expired", "lost", "unknown")
OUTCOMES: Final = ("delivered", "expired", "discarded", "gone", "refused", "lost", "unknown")


def _count(table: str, state: str) -> str:
    return f"(SELECT count(*) FROM (SELECT FROM roamcast.{table} WHERE state = '{state}' LIMIT {COUNT_MAX}) AS rows)"


def _age(*times: str) -> str:
    oldest = ", ".join(f"({time})" for time in times)
    return f"greatest(0, date_part('epoch', now()) - date_part('epoch', least({oldest})))"


TABLE_GAUGES: Final = {
    "inbox_waiting": (f"Inbox rows that wait for a worker, up to {COUNT_MAX}.", _count("inbox", "waiting")),
    "inbox_failed": (f"Inbox rows that were set aside, up to {COUNT_MAX}.", _count("inbox", "failed")),
    "inbox_expired": (
        f"Inbox rows that have expired unhandled in the last 5 minutes, among the last {COUNT_MAX} finished ones.",
        "(SELECT count(*) FROM (SELECT state FROM roamcast.inbox WHERE state IN ('done', 'expired') "
        f"AND done_at > now() - interval '5 minutes' ORDER BY done_at DESC LIMIT {COUNT_MAX}) AS rows "
        "WHERE state = 'expired')",
    ),
    "inbox_oldest_seconds": (
        "Age of the oldest inbox row that waits for a worker; 0 if there is none.",
        _age(
            "SELECT received_at FROM roamcast.heads JOIN roamcast.inbox USING (id) "
            "WHERE state || '' = 'waiting' ORDER BY id LIMIT 1"
        ),
    ),
    "outbox_waiting": (
        f"Outbox rows that no station has stored yet, up to about {COUNT_MAX}.",
        f"{_count('outbox', 'new')} + {_count('outbox', 'pending')}",
    ),
    "outbox_oldest_seconds": (
        "Age of the oldest outbox row that no station has stored yet; 0 if there is none.",
        _age(
            "SELECT created_at FROM roamcast.outbox WHERE state = 'new' ORDER BY id + 0 LIMIT 1",
            "SELECT created_at FROM roamcast.outbox WHERE state = 'pending' ORDER BY id + 0 LIMIT 1",
        ),
    ),
    "outcomes_open": (f"Sent outbox rows that wait for their outcome, up to {COUNT_MAX}.", _count("outcomes", "open")),
    "outcomes_waiting": (f"Outcomes that wait for a worker, up to {COUNT_MAX}.", _count("outcomes", "waiting")),
    "outcomes_failed": (f"Outcomes that were set aside, up to {COUNT_MAX}.", _count("outcomes", "failed")),
}


class Exporter(Collector):
    """The resources of the port. A scrape reads the tables by a connection of its own, also at a standby."""

    def __init__(self, database: Database, progress: Progress) -> None:
        self._database = database
        self._progress = progress
        self._reading = threading.Lock()
        self._registry = CollectorRegistry()
        self._registry.register(self)
        ProcessCollector(registry=self._registry)

    def get(self, path: str) -> Response:
        """Return the resource at `path`."""
        progress = self._progress
        if path == "/metrics":
            return Response(HTTPStatus.OK, CONTENT_TYPE, generate_latest(self._registry))
        if path not in ("/healthz", "/readyz"):
            return text_response(HTTPStatus.NOT_FOUND, "not found; a bridge has /metrics, /healthz and /readyz")
        if (silent_s := time.monotonic() - progress.alive_at) > STUCK_S:
            return text_response(HTTPStatus.SERVICE_UNAVAILABLE, f"stuck: no answer for {silent_s:.0f} s")
        if path == "/readyz" and (problem := progress.problem) is not None:
            return text_response(HTTPStatus.SERVICE_UNAVAILABLE, problem)
        return text_response(HTTPStatus.OK, progress.role)

    def collect(self) -> Iterator[Metric]:
        """Yield the bridge's metrics. Those of the tables are absent while they cannot be read."""
        progress = self._progress
        tables = self._read_tables()
        for name, about, value in (
            ("active", "1 if this bridge owns the schema.", progress.role == "active"),
            ("attached", "1 if this bridge has a session with a station.", progress.is_attached),
            ("inbox_paused", "1 if the inbox is full, so that messages wait at the stations.", progress.is_paused),
            ("senders_over_share", "Senders that this bridge wants held back.", progress.senders_over_share),
            ("holds_failing", "1 if this bridge cannot set or renew holds.", progress.are_holds_failing),
            ("database_up", "1 if this scrape could read the tables.", bool(tables)),
            ("subscriptions_missing", "Topics of --subscribe that are not confirmed.", progress.subscriptions_missing),
        ):
            yield GaugeMetricFamily(PREFIX + name, about, value)
        for (name, (about, _)), sample in zip(TABLE_GAUGES.items(), tables, strict=False):
            yield GaugeMetricFamily(PREFIX + name, about, sample)
        for name, about, value in (
            ("takeovers", "Times that this bridge has become active.", progress.takeovers),
            ("yields", "Times that this bridge has made way for a standby that reaches a station.", progress.yields),
            ("rollbacks", "Times that the database had an older state than the stations knew.", progress.rollbacks),
            ("discontinuities", "Times that the stations have reported missing messages.", progress.discontinuities),
            ("database_errors", "Connections to the database that have failed.", progress.database_errors),
            ("received", "Rows that this bridge has added to the inbox.", progress.received),
        ):
            yield CounterMetricFamily(PREFIX + name, about, value)
        sent = CounterMetricFamily(f"{PREFIX}sent", "Outbox rows that this bridge has finished.", labels=["state"])
        for state in FINAL_STATES:
            sent.add_metric([state], progress.finished[state])
        yield sent
        outcomes = CounterMetricFamily(f"{PREFIX}outcomes", "Outcomes that this bridge has set.", labels=["outcome"])
        for outcome in OUTCOMES:
            outcomes.add_metric([outcome], progress.outcomes[outcome])
        yield outcomes
        live = CounterMetricFamily(f"{PREFIX}live", "Live rows that this bridge has taken.", labels=["result"])
        for result, count in sorted(progress.live_results.copy().items()):
            live.add_metric([result], count)
        yield live

    def _read_tables(self) -> tuple[float, ...]:
        """Return the first values of `TABLE_GAUGES`. A standby of an earlier release's bridge finds no `outcomes`."""
        sql, columns = self._database.sql, [column for _, column in TABLE_GAUGES.values()]
        try:
            with self._reading, self._database.connect("bridge metrics") as connection, connection.transaction():
                connection.execute("SET LOCAL statement_timeout = '3s'; SET LOCAL jit = off")
                connection.execute("SET LOCAL enable_seqscan = off; SET LOCAL enable_mergejoin = off")
                if connection.execute(sql("SELECT to_regclass('roamcast.outcomes')")).fetchone() == (None,):
                    columns = [column for column in columns if "roamcast.outcomes" not in column]
                return connection.execute(sql(f"SELECT {', '.join(columns)}")).fetchone() or ()
        except psycopg.Error:  # the bridge's own connection logs the cause
            return ()
