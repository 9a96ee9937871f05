"""The statistics of one day: totals, and breakdowns by hour, station and host.

They are made from the aggregates of figures.sql. Times are microseconds, and None means that there is no data.

If a host has more violations of one kind than are listed, they are reported again whenever that set changes.

Handoffs, relay latencies, live messages and the reasons of optional deliveries are assigned to days by their time. If a
station's clock steps across midnight and back, these figures may lack some or count them twice.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from functools import cached_property
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from roamcast.analytics.checks.report import Report
from roamcast.analytics.engines.interface import Row
from roamcast.analytics.model import tables
from roamcast.analytics.model.evidence import OK, OPEN
from roamcast.analytics.model.tables import UNDECIDED, Ints
from roamcast.analytics.model.verdict import CLEAN, VIOLATED
from roamcast.analytics.report.percentiles import Percentiles, bars, percentiles_of, rounded
from roamcast.middleware.model.rows import PRESENCE_KINDS, SUBSCRIPTION_KINDS, TOPIC_KINDS, Kind

HOURS = 24

FEW = 10
"""The number of deliveries below which a host's percentile says nothing."""

HOSTS = pa.schema(
    [
        *((name, pa.string()) for name in ("host", "verdict")),
        *((name, pa.int64()) for name in ("violations", "undecided", "pending", "deliveries", "p50_us", "p99_us")),
        *((name, pa.int64()) for name in ("handoffs", "gap_max_us")),
        ("why", pa.string()),
        *((name, pa.int64()) for name in ("online_p50_us", "online_p99_us")),
    ]
)
"""One row per host, the worst first. `why` is the first finding that decided its verdict."""

KINDS = {
    "broadcast": {Kind.BROADCAST},
    "mail": {Kind.MAIL},
    "refused": {Kind.REFUSED},
    "topic": TOPIC_KINDS,
    "subscription": SUBSCRIPTION_KINDS,
    "presence": PRESENCE_KINDS,
    "report": {Kind.REPORT},
}
"""The kinds of messages as the report names them."""


class Figures:
    """The statistics of a report."""

    def __init__(self, report: Report) -> None:
        self._report = report
        self._messages = report.workspace.fetch("message_counts")
        moves = report.workspace.fetch("move_counts")
        self._moves = [row for row in moves if row["is_handoff"]]
        self._reconnections = [row for row in moves if not row["is_handoff"]]
        self._gaps = report.workspace.fetch("gap_counts")

    # ---- totals ----

    def messages(self) -> dict[str, int]:
        """Return the number of new messages of each kind."""
        return {
            name: sum(row["count"] for row in self._messages if row["kind"] in kinds) for name, kinds in KINDS.items()
        }

    def expired(self) -> int:
        """Return how often a host has skipped a message because it had expired."""
        return sum(int(row["count"]) for row in self._report.workspace.fetch("expired_count"))

    def handoffs(self) -> int:
        """Return the number of sessions that continued one at another station."""
        return _totals(self._moves, "hour").total()

    def reconnections(self) -> int:
        """Return the number of sessions that continued one at the same station."""
        return _totals(self._reconnections, "hour").total()

    def discards(self) -> list[dict[str, Any]]:
        """Return the host, cause, number and time of each backlog that was discarded, the largest first."""
        names = self._report.roster.names
        rows = [
            {"host": names[row["client"]], "cause": row["cause"], "count": row["of_day"], "wall": row["wall"]}
            for row in self._report.discards
            if row["of_day"]
        ]
        return sorted(rows, key=lambda row: (-row["count"], row["host"], row["wall"]))

    def latency(self) -> dict[str, Any]:
        """Return the latencies of all deliveries."""
        found = self._percentiles("hour", np.zeros_like, 1)
        return {
            **_delivery_columns(found, 0),
            "negative": int(found[0].negative[0]),
            "histogram": bars(*self._latencies("hour")[1:]),
            "online_histogram": bars(*self._latencies("hour", is_online=True)[1:]),
        }

    def gaps(self) -> dict[str, Any]:
        """Return the gaps of all handoffs."""
        _, bucket, count = self._gap_histograms()
        found = percentiles_of(np.zeros_like(bucket), bucket, count, 1)
        longest = max((row["longest"] for row in self._gaps), default=None)
        return {
            "count": int(found.count[0]),
            "p50_us": rounded(found.p50[0], longest),
            "p99_us": rounded(found.p99[0], longest),
            "max_us": longest,
            "histogram": bars(bucket, count),
        }

    def by_hour(self) -> list[dict[str, Any]]:
        """Return the 24 hours of the day. A run over several days adds them up."""
        latency = self._percentiles("hour", lambda hour: hour % HOURS, HOURS)
        gaps = percentiles_of(*self._gap_histograms(), HOURS)
        sent, moved, longest = _totals(self._messages, "hour"), _totals(self._moves, "hour"), self._longest("hour")
        return [
            {
                "hour": index,
                "messages": sent[index],
                **_delivery_columns(latency, index),
                "handoffs": moved[index],
                "gap_p50_us": rounded(gaps.p50[index], longest.get(index)),
                "gap_max_us": longest.get(index),
            }
            for index in range(HOURS)
        ]

    # ---- stations ----

    @cached_property
    def files(self) -> list[Row]:
        """The stations' segments that reach into the day, and the files without a header."""
        since = self._report.options.since
        return [
            row
            for row in self._report.segments.to_pylist()
            if row["writer"] != "journal"
            and (not row["slot"] or row["closed"] > since or max(row["wall_last"], row["opened"]) >= since)
        ]

    def by_station(self, more: Iterable[int]) -> list[dict[str, Any]]:
        """Return one row per station of that day, also for those in `more`, of which nothing may be known."""
        names = self._report.station_names
        roster, since = self._report.roster, self._report.options.since
        gone = set(roster.cuts) - {row["slot"] for row in roster.station_ends if row["wall"] >= since}
        gone -= {*(file["slot"] for file in self.files), *self._latencies("home")[0].tolist()}
        slots = sorted(({*names, *roster.slots} - gone | set(more)) - {0})
        home = self._percentiles("home", lambda slot: np.searchsorted(slots, slot), len(slots))
        relay, _ = self._percentiles("station", lambda slot: np.searchsorted(slots, slot), len(slots))
        arrived, left, longest = (
            _totals(self._moves, "station"),
            _totals(self._moves, "former"),
            self._longest("station"),
        )
        rows = []
        for index, slot in enumerate(slots):
            files = [file for file in self.files if file["slot"] == slot]
            statuses = Counter(file["status"] for file in files)
            rows.append(
                {
                    "station": slot,
                    "id": self._report.known_names.get(slot, ""),
                    **_delivery_columns(home, index),
                    "relayed": int(relay.count[index]),
                    "relay_p50_us": rounded(relay.p50[index]),
                    "relay_p99_us": rounded(relay.p99[index]),
                    "handoffs_in": arrived[slot],
                    "handoffs_out": left[slot],
                    "gap_max_us": longest.get(slot),
                    "segments_closed": statuses[OK],
                    "segments_open": statuses[OPEN],
                    "segments_bad": len(files) - statuses[OK] - statuses[OPEN],
                    "events": sum(file["events"] for file in files),
                }
            )
        return rows

    # ---- hosts ----

    @cached_property
    def host_table(self) -> pa.Table:
        """The table `HOSTS`."""
        rows = self._report.hosts.to_pylist()
        index = {row["host"]: number for number, row in enumerate(rows)}
        host_of = np.array([index[name] for name in self._report.roster.names], np.int64)
        latency = self._percentiles("client", lambda client: host_of[client], len(rows))
        for number, row in enumerate(rows):
            row |= _delivery_columns(latency, number) | {"handoffs": 0, "gap_max_us": None}
        for mover, moves in _totals(self._moves, "client").items():
            rows[host_of[mover]]["handoffs"] += moves
        for mover, gap in self._longest("client").items():
            rows[host_of[mover]]["gap_max_us"] = max(gap, rows[host_of[mover]]["gap_max_us"] or 0)
        rows.sort(key=lambda row: (-row["violations"], -row["undecided"], -(row["online_p99_us"] or 0)))
        return pa.Table.from_pylist(rows, HOSTS)

    def hosts(self, worst: int, slowest: int) -> dict[str, Any]:
        """Return the number of hosts with each verdict, and so many of the worst and the slowest ones."""
        rows = self.host_table.to_pylist()
        verdicts = Counter(row["verdict"] for row in rows)
        active = [row for row in rows if row["deliveries"]]
        busy = [row for row in active if row["deliveries"] >= FEW] or active
        p99, slowest_hosts = _ranking(busy, "", slowest)
        online_p99, slowest_online = _ranking(busy, "online_", slowest)
        return {
            **{verdict: verdicts[verdict] for verdict in (CLEAN, VIOLATED, UNDECIDED)},
            "pending": sum(row["pending"] for row in rows),
            "active": len(active),
            "p99_us": p99,
            "online_p99_us": online_p99,
            "worst": rows[:worst],
            "slowest": slowest_hosts,
            "slowest_online": slowest_online,
        }

    # ---- aggregates ----

    def _latencies(self, subject: str, *, is_online: bool = False) -> tuple[Ints, Ints, Ints]:
        """Return the columns id, bucket and count of one kind of histogram."""
        rows = self._report.histograms
        chosen = rows.filter(
            pc.and_(pc.equal(rows.column("of"), subject), pc.equal(rows.column("is_online"), is_online))
        )
        return tables.column(chosen, "id"), tables.column(chosen, "bucket"), tables.column(chosen, "count")

    def _percentiles(
        self, subject: str, group_of: Callable[[Ints], Ints], groups: int
    ) -> tuple[Percentiles, Percentiles]:
        """Return the latencies with and without the time offline. `group_of` maps the histograms' ids to groups."""
        whole, online = (self._latencies(subject, is_online=is_online) for is_online in (False, True))
        return percentiles_of(group_of(whole[0]), *whole[1:], groups), percentiles_of(
            group_of(online[0]), *online[1:], groups
        )

    def _gap_histograms(self) -> tuple[Ints, Ints, Ints]:
        rows = [row for row in self._gaps if row["hour"] is not None]
        hour, bucket, count = (np.array([row[name] for row in rows], np.int64) for name in ("hour", "bucket", "count"))
        return hour, bucket, count

    def _longest(self, key: str) -> dict[int, int]:
        rows = sorted(self._gaps, key=lambda row: row["longest"])
        return {row[key]: row["longest"] for row in rows if row[key] is not None}


def _totals(rows: Iterable[Row], key: str) -> Counter[int]:
    """Add up `count` by a column. Rows of other grouping sets have null there."""
    totals: Counter[int] = Counter()
    for row in rows:
        if row[key] is not None:
            totals[row[key]] += row["count"]
    return totals


def _ranking(rows: Sequence[Row], prefix: str, length: int) -> tuple[dict[str, int | None], list[Row]]:
    """Return the median and the highest p99 of some hosts, and the slowest ones. `prefix` selects the percentiles."""
    p50, p99 = f"{prefix}p50_us", f"{prefix}p99_us"
    timed = sorted((row for row in rows if row[p99] is not None), key=lambda row: (-row[p99], row["host"]))
    values = [row[p99] for row in timed]
    return (
        {"median": values[len(values) // 2] if values else None, "max": max(values, default=None)},
        [{key: row[key] for key in ("host", "deliveries", p50, p99)} for row in timed[:length]],
    )


def _delivery_columns(percentiles: tuple[Percentiles, Percentiles], index: int) -> dict[str, Any]:
    latency, online = percentiles
    return {
        "deliveries": int(latency.count[index]),
        "p50_us": rounded(latency.p50[index]),
        "p99_us": rounded(latency.p99[index]),
        "online_p50_us": rounded(online.p50[index]),
        "online_p99_us": rounded(online.p99[index]),
    }
