"""The per-host part of the status, collected in slices so that a large fleet does not stall the loop."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Sequence
from heapq import nsmallest
from typing import Final

from roamcast.middleware.station.status import CoreStatus
from roamcast.mss_station.system.control import Json

SLICE_HOSTS: Final = 200
"""The hosts examined in one iteration of the loop. The status of a fleet of at most this size is of one instant."""
SUMMARY_HOSTS: Final = 20
"""The longest list of hosts in a summary."""

TOTALS: Final = ("attached", "absent", "attaching", "with_backlog", "with_token", "with_problems", "expired")
HOST_SECTIONS: Final = ("host_totals", "attached", "expired_hosts", "pending", "records")
"""The keys that a scan adds to the status."""


class HostScan:
    """One pass over the hosts `numbers`.

    Args:
        is_summary: Keep only `SUMMARY_HOSTS` hosts per list. If there are more records, keep those with problems.
    """

    def __init__(self, numbers: Sequence[int], *, is_summary: bool) -> None:
        self._numbers = numbers
        self._is_summary = is_summary
        self._done = 0
        self._totals = Counter(dict.fromkeys(TOTALS, 0))
        self._record_count = 0
        self._worst: list[Json] = []
        self._encoded_records: list[str] = []
        """The slices' records as JSON, without brackets. Encoding all of them at the end would be a stall too."""
        self._attached: list[str] = []
        self._expired: list[str] = []
        self._pending: list[Json] = []

    def step(self, core: CoreStatus) -> bool:
        """Examine the next slice, and return whether the scan is complete. Raises StoreNotCommitted."""
        found = core.hosts(self._numbers[self._done : self._done + SLICE_HOSTS])
        self._done += SLICE_HOSTS
        records = found["records"]
        self._attached += found["attached"]
        self._expired += found["expired_hosts"]
        self._pending += found["pending"]
        self._record_count += len(records)
        current = [record for record in records if record["state"] == "open"]
        self._totals.update(
            absent=sum(not record["attached"] for record in current),
            with_backlog=sum(record["spooled"] > 0 for record in current),
            with_token=sum(record["token"] for record in current),
            with_problems=sum(map(self._has_problem, records)),
        )
        if self._is_summary:
            self._worst = nsmallest(SUMMARY_HOSTS, [*self._worst, *records], key=self._rank)
        elif records:
            self._encoded_records.append(json.dumps(records)[1:-1])
        return self._done >= len(self._numbers)

    def _has_problem(self, record: Json) -> bool:
        lacks_token = record["attached"] and not record["token"]
        return record["state"] == "open" and bool(record["spooled"] or lacks_token)

    def _rank(self, record: Json) -> tuple[bool, int, int]:
        return not self._has_problem(record), -record["spool_bytes"], record["number"]

    def encode(self, status: Json, enrolled: int) -> str:
        """Return the JSON text of `status` extended by the keys about hosts."""
        attached, expired, pending = self._attached, sorted(self._expired), self._pending
        lengths = {"attached": len(attached), "attaching": len(pending), "expired": len(expired)}
        totals = {"enrolled": enrolled, **self._totals, **lengths}
        records = ", ".join(self._encoded_records)
        if self._is_summary:
            kept = list(filter(self._has_problem, self._worst))
            if self._record_count <= SUMMARY_HOSTS:
                kept = sorted(self._worst, key=lambda record: record["number"])
            records = json.dumps(kept)[1:-1]
            attached = [record["host"] for record in kept if record["attached"]]
            expired, pending = expired[:SUMMARY_HOSTS], pending[:SUMMARY_HOSTS]
        lists = {"attached": attached, "expired_hosts": expired, "pending": pending}
        head = json.dumps({**status, "host_totals": totals, **lists})
        return f'{head[:-1]}, "records": [{records}]}}'
