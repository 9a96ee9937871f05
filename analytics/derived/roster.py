"""The stations, hosts and files of a run, which the driver numbers and hands to the SQL steps."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import pyarrow as pa

from roamcast.analytics.derived.phases import Stations
from roamcast.analytics.derived.restatements import Restatement, Restatements, complete_restatements
from roamcast.analytics.engines.interface import Row
from roamcast.analytics.engines.workspace import Workspace
from roamcast.analytics.ingest.loading import LoadedFiles
from roamcast.analytics.model.backlog import Backlog, PackedTable
from roamcast.analytics.model.evidence import JOURNAL_STATUSES, OPEN, TORN, SegmentFile
from roamcast.analytics.model.options import Options
from roamcast.analytics.model.requests import REQUESTS

Client = tuple[int, int]
"""(host number, incarnation)"""

_WORD = 1 << 64


def _schema(*numbers: str, **others: pa.DataType) -> pa.Schema:
    return pa.schema([*((name, pa.int64()) for name in numbers), *others.items()])


CLIENTS = _schema("client", "host", "incarnation", "settled_number", "settled_at", name=pa.string())
FILES = _schema("file", "log", "client", path=pa.string(), is_usable=pa.bool_(), is_cut_short=pa.bool_())
"""`log` + the index of an event orders the events of each writer. The other columns are about journals."""
SUCCESSION = _schema("slot", "station", "depth", "since")
"""Each station with itself at depth 0, and with each of its successors in turn, `since` the time of that takeover."""
CARRIED_STAMPS = _schema("slot", "entry", "n", "value")
CARRIED_LAST_ACKS = _schema("client", "slot", "n", "epoch")
FORGOTTEN_CLIENTS = _schema("client")


@dataclass(frozen=True, slots=True)
class Roster:
    """The stations and clients of a run. A client's number is its index in `clients` and `names`."""

    slots: list[int]
    clients: list[Client]
    names: list[str]
    station_ends: list[Row]
    """The `closed` events."""
    retired: frozenset[int]
    """The stations that have handed their hosts over, including those whose removal is not final."""
    broken_journals: set[int]
    """The clients whose journals lack segments, or have damaged or duplicate ones."""
    restatements: list[Restatement]
    """The complete ones, in the order of each log."""
    adopted: set[Client]
    """The clients that the carried state or a restatement vouches for, although no event may name them."""

    @property
    def cuts(self) -> dict[int, int]:
        """The last entry of each station that has ended."""
        return {row["slot"]: row["cut"] for row in sorted(self.station_ends, key=lambda row: -row["cut"])}

    @property
    def lost(self) -> set[int]:
        """The stations that ended without a successor."""
        return {row["slot"] for row in self.station_ends if not row["heir"]}


def build_roster(
    workspace: Workspace, loaded: LoadedFiles, options: Options, repairs: Sequence[Restatement] = ()
) -> Roster:
    """Create the relations `clients`, `files`, `succession` and those that are carried, and define the slots."""
    backlog = options.backlog or Backlog.empty()
    _offer(workspace, "carried_entries", backlog.entries)
    _offer(workspace, "carried_pending", backlog.pending)
    _offer(workspace, "carried_requests", options.requests or PackedTable.of([], REQUESTS))
    logged_slots = (slot for row in workspace.fetch("logged_slots") for slot in row.values())
    # A station that is down and whose hosts are forgotten may be in no event. The night must still wait for it.
    slots = sorted({*options.floor, *backlog.slots, *logged_slots})
    host_names = {row["host"]: row["name"] for row in workspace.fetch("logged_names")}
    journals = [file for file in loaded.segments if not file.is_station]
    restated = workspace.fetch("forgotten_incarnations") + (workspace.fetch("repaired_incarnations") if repairs else [])
    adopted = {*options.sessionless, *map(_client_of, restated)}
    clients = _clients(workspace, host_names, journals, adopted)
    names = [host_names.get(host, f"#{host}") for host, _ in clients]

    numbers = {(name, client[1]): number for number, (name, client) in enumerate(zip(names, clients, strict=True))}
    owners = {file.file: numbers[_author(file)] for file in journals if _author(file) in numbers}
    restatements = list(complete_restatements(loaded.segments))
    station_ends = workspace.fetch("logged_station_ends")
    retirements = [*workspace.fetch("logged_retirements"), *(row for row in station_ends if row["heir"])]
    retired = frozenset(row["slot"] for row in retirements)
    roster = Roster(slots, clients, names, station_ends, retired, _broken(journals, owners), restatements, adopted)

    # A vector needs at least one column, and no station has slot 0.
    workspace.enter(Stations(slots or [0], backlog.slots, backlog.has_counts, roster.cuts, roster.lost))
    workspace.enter(Restatements(restatements, repairs))
    workspace.put("clients", _client_rows(roster, options), CLIENTS)
    workspace.put("files", _file_rows(loaded, owners, roster.broken_journals), FILES)
    workspace.put("succession", _succession_rows(roster), SUCCESSION)
    workspace.put("carried_stamps", _stamp_rows(options), CARRIED_STAMPS)
    workspace.put("carried_last_acks", _last_ack_rows(roster, options), CARRIED_LAST_ACKS)
    return roster


def recall_forgotten(workspace: Workspace, roster: Roster, options: Options) -> None:
    """Create the relation `forgotten_clients`, and add the departures of their hosts to the events."""
    rows = ({"client": number} for number, (host, _) in enumerate(roster.clients) if host in options.forgotten)
    workspace.put("forgotten_clients", rows, FORGOTTEN_CLIENTS)
    if workspace.any("forgotten_clients"):
        workspace.extend({"member_events": "recalled_departures"})


def _offer(workspace: Workspace, name: str, table: PackedTable) -> None:
    file = table.file
    workspace.offer(
        name,
        file.metadata.num_rows,
        lambda stored: workspace.engine.generate(stored, file.num_row_groups, table.row_group, file.schema_arrow),
    )


def _author(journal: SegmentFile) -> tuple[str, int]:
    return str(journal.header.get("id")), int(journal.header.get("incarnation") or 0)


def _client_of(row: Row) -> Client:
    return row["host"], row["incarnation"] % _WORD


def _clients(
    workspace: Workspace, names: Mapping[int, str], journals: Sequence[SegmentFile], adopted: set[Client]
) -> list[Client]:
    clients = adopted | set(map(_client_of, workspace.fetch("logged_clients")))
    # The name of a forgotten host can be used again, so a journal belongs to the host that has its incarnation.
    logged = {(names.get(host), incarnation) for host, incarnation in clients}
    authors = {_author(journal) for journal in journals if journal.readable} - logged
    hosts = {name: host for host, name in sorted(names.items())}
    return sorted(clients | {(hosts[name], incarnation) for name, incarnation in authors if name in hosts})


def _broken(journals: Sequence[SegmentFile], owners: Mapping[int, int]) -> set[int]:
    by_client: dict[int, list[SegmentFile]] = defaultdict(list)
    for journal in journals:
        if journal.file in owners:
            by_client[owners[journal.file]].append(journal)
    return {
        client
        for client, files in by_client.items()
        for expected, file in enumerate(files, files[0].header["seq"])
        if file.header["seq"] != expected or file.status not in JOURNAL_STATUSES
    }


def _client_rows(roster: Roster, options: Options) -> Iterator[dict[str, Any]]:
    for number, (host, incarnation) in enumerate(roster.clients):
        settled_number, settled_at = options.numbers.get((host, incarnation), (None, None))
        yield {
            "client": number,
            "host": host,
            "incarnation": incarnation - _WORD if incarnation >= _WORD // 2 else incarnation,
            "settled_number": settled_number,
            "settled_at": settled_at,
            "name": roster.names[number],
        }


def _file_rows(loaded: LoadedFiles, owners: Mapping[int, int], broken: set[int]) -> Iterator[dict[str, Any]]:
    for index in range(loaded.carried):
        yield {"file": -1 - index, "log": index << 32}
    for index, file in enumerate(loaded.segments, loaded.carried):
        client = owners.get(file.file)
        yield {
            "file": file.file,
            "log": index << 32,
            "client": client,
            "path": file.path,
            "is_usable": client is not None and client not in broken,
            "is_cut_short": client is not None and file.status in (OPEN, TORN),
        }


def _succession_rows(roster: Roster) -> Iterator[dict[str, int]]:
    successors = {row["slot"]: row["heir"] for row in roster.station_ends if row["heir"]}
    for slot in roster.slots:
        chain = [slot]
        while chain[-1] in successors and successors[chain[-1]] not in chain:
            chain.append(successors[chain[-1]])
        for depth, station in enumerate(chain):
            ends = (row["wall"] for row in roster.station_ends if depth and row["slot"] == chain[depth - 1])
            yield {"slot": slot, "station": station, "depth": depth, "since": min(ends, default=0)}


def _stamp_rows(options: Options) -> Iterator[dict[str, int]]:
    for slot, stamp in options.stamps.items():
        for entry, value in stamp.items():
            yield {"slot": slot, "entry": entry, "n": options.floor[slot] - 1, "value": value}


def _last_ack_rows(roster: Roster, options: Options) -> Iterator[dict[str, int]]:
    for number, client in enumerate(roster.clients):
        for slot, (n, epoch) in options.acknowledged.get(client, {}).items():
            yield {"client": number, "slot": slot, "n": n, "epoch": epoch}
