"""The parts of `mss-station status` that describe hosts, as text."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from roamcast.mss_station.cli.output import format_bytes, format_table, format_time
from roamcast.mss_station.system.control import Json

ROWS_SHOWN: Final = 20
NAMES_SHOWN: Final = 10
"""The most names in one line."""

Names = dict[int, str]
"""Station ids by slot."""


def station_names(status: Json) -> Names:
    """Return the ids of the current and former stations that a status mentions."""
    stations = (*status["group"]["ended"], *status["links"], status["station"])
    return {station["slot"]: station["id"] for station in stations}


def host_lines(status: Json) -> Iterator[str]:
    """Count the hosts, and name some of those that have expired, wait for a session or exceed a quota."""
    totals = status["host_totals"]
    yield (
        f"hosts: {totals['enrolled']} enrolled in the group; here {totals['attached']} attached, "
        f"{totals['absent']} absent, {totals['with_backlog']} with a backlog"
    )
    if here := totals["attached"] + totals["absent"]:
        yield f"hosts of this station with a resume token: {totals['with_token']} of {here}"
    if expired := status["expired_hosts"]:
        yield f"expired hosts, whose messages are discarded until they return: {_some(expired, totals['expired'])}"
    if attaching := [attempt["host"] for attempt in status["pending"]]:
        yield f"hosts that wait for a session: {_some(attaching, totals['attaching'])}"
    if (holds := status["holds"])["count"]:
        yield f"senders held back for a backend: {_some(holds['hosts'], holds['count'])}"
    if limited := [limit_text(sender) for sender in status["limited_senders"]]:
        yield f"senders limited in the last minute: {_some(limited, len(limited))}"
    for full in status["full_queues"]:
        yield from _full_queue_lines(full)


def _full_queue_lines(full: Json) -> Iterator[str]:
    yield f"full queue: {full['queue']}, {format_bytes(full['bytes'])}; new messages for it may be refused"
    if full["station"] is not None:
        yield f"  it waits for the station {full['station']}; start that station, or declare it lost"
    if full["hosts"]:
        more = full["host_count"] - len(full["hosts"])
        names = ", ".join(full["hosts"]) + (f" and {more} more" if more else "")
        yield f"  it waits for {names}; let the messages be read, or discard them with: {full['command']}"


def limit_text(sender: Json) -> str:
    """Say how a sender is limited."""
    return f"{sender['host']} {sender['action']} by {sender['setting']}"


def _some(names: list[str], total: int) -> str:
    more = f" and {total - NAMES_SHOWN} more (see --json)" if total > NAMES_SHOWN else ""
    return ", ".join(names[:NAMES_SHOWN]) + more


def hosts_section(status: Json, *, all_hosts: bool) -> str:
    """Return the table of hosts. In a summary, a last line says which hosts it leaves out."""
    records, totals = status["records"], status["host_totals"]
    if all_hosts:
        return records_table(sorted(records, key=lambda record: record["host"]))
    if len(records) >= totals["attached"] + totals["absent"]:
        return records_table(records, ROWS_SHOWN)
    shown = "no host has a problem"
    if records:
        shown = f"{len(records)} of {totals['with_problems']} hosts with problems, the largest backlog first"
    return "\n".join(filter(None, [records_table(records), f"{shown}; see --host NAME and --all-hosts"]))


def records_table(records: list[Json], limit: int | None = None) -> str:
    """Return the table of custody records, with at most `limit` rows."""
    rows = [
        [
            record["host"],
            record["state"],
            "yes" if record["attached"] else "no",
            _position(record["acknowledged"], record),
            _position(record["sent"], record),
            f"{record['spooled']} ({format_bytes(record['spool_bytes'])})" if record["spooled"] else "",
            format_time(record["away_since"]),
            "yes" if record["token"] else "no",
        ]
        for record in records
    ]
    headings = ["host", "custody", "attached", "acknowledged", "sent", "backlog", "away since (UTC)", "token"]
    return format_table(headings, rows, limit)


def _position(position: int, record: Json) -> int | str:
    """Format a host's position. A negative one precedes the session's first log entry: replayed messages come first."""
    if position >= 0:
        return position
    return "in spool" if record["spooled"] else "none"
