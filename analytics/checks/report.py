"""The result of one run of the checks."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

import pyarrow as pa
import pyarrow.compute as pc

from roamcast.analytics.checks.findings import Finding
from roamcast.analytics.derived.roster import Roster
from roamcast.analytics.engines.interface import Row
from roamcast.analytics.engines.workspace import Workspace
from roamcast.analytics.ingest.loading import LoadedFiles
from roamcast.analytics.model import tables, verdict
from roamcast.analytics.model.doubts import Doubt
from roamcast.analytics.model.options import Options

SCHEMAS = {
    **tables.TABLES,
    "ranges": tables.RANGES,
    "pending": tables.PENDING,
    "unchecked": tables.UNCHECKED,
    "latencies": tables.LATENCIES,
    "gaps": tables.GAPS,
    "deliveries": tables.DELIVERIES,
}
"""The tables that `Report.batches` can stream."""

_SORT_KEYS = (
    "kind",
    "host",
    "station",
    "slot",
    "n",
    "other_slot",
    "other_n",
    "place",
    "other_place",
    "witness",
    "wall",
)


@dataclass(frozen=True, eq=False)
class Report:
    """The findings of a run. Everything else is computed on demand, until the workspace is closed."""

    findings: pa.Table
    """`tables.FINDINGS`, sorted."""
    workspace: Workspace
    loaded: LoadedFiles
    roster: Roster
    options: Options
    doubts: Sequence[Doubt]
    """The doubts, including those of earlier days."""
    folded: Sequence[Finding] = ()
    """The findings of the receivers that also have unlisted ones, each with its `FINGERPRINT`."""
    listed_names: Mapping[int, str] = field(default_factory=dict)
    """The id of each station that the key files list."""

    @cached_property
    def verdict(self) -> str:
        """The verdict of the run."""
        return verdict.overall(self.findings)

    @cached_property
    def hosts(self) -> pa.Table:
        """The verdict of each host, as `verdict.VERDICTS`."""
        pending = {row["client"]: row["count"] for row in self.workspace.fetch("pending_counts")}
        return verdict.per_host(self.roster.names, self.findings, pending)

    @cached_property
    def histograms(self) -> pa.Table:
        """The latencies with and without the time offline, as `tables.HISTOGRAMS`."""
        return pa.Table.from_batches(self.workspace.stream("latency_counts", tables.HISTOGRAMS), tables.HISTOGRAMS)

    @cached_property
    def latencies(self) -> pa.Table:
        """The histograms that include the time offline, as `tables.LATENCIES`, sorted."""
        whole = self.histograms.filter(pc.invert(self.histograms.column("is_online"))).select(tables.LATENCIES.names)
        return whole.sort_by([(name, "ascending") for name in ("of", "id", "bucket")])

    @cached_property
    def discards(self) -> list[Row]:
        """The numbers of discarded messages, by absence (see derived/discards.sql)."""
        return self.workspace.fetch("discard_counts")

    @cached_property
    def segments(self) -> pa.Table:
        """The files, as `tables.SEGMENTS`."""
        return self.loaded.table()

    @cached_property
    def station_names(self) -> dict[int, str]:
        """The id of each station, as its newest segment has it."""
        files = sorted((file for file in self.loaded.segments if file.station), key=lambda file: file.header["seq"])
        return {file.station: str(file.header["id"]) for file in sorted(files, key=lambda file: file.log)}

    @cached_property
    def known_names(self) -> dict[int, str]:
        """`station_names`, and the ids of the stations that only the key files name."""
        return {**self.listed_names, **self.station_names}

    def batches(self, name: str) -> Iterator[pa.RecordBatch]:
        """Stream one of the tables in `SCHEMAS`."""
        if name in ("segments", "latencies"):
            batches: list[pa.RecordBatch] = (self.segments if name == "segments" else self.latencies).to_batches()
            return iter(batches)
        return self.workspace.stream(f"published_{name}", SCHEMAS[name])

    def table(self, name: str) -> pa.Table:
        """Return one of the tables in `SCHEMAS`, which must fit into memory."""
        return pa.Table.from_batches(self.batches(name), SCHEMAS[name])


def sorted_findings(findings: pa.Table) -> pa.Table:
    """Sort findings in an order that does not depend on the engine."""
    return findings.sort_by([(name, "ascending") for name in _SORT_KEYS])
