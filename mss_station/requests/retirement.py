"""The checks and the configuration write of `mss-station stations retire`.

The command only changes the station's record. The protocol that follows is described in docs/internals/membership.md.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final, NamedTuple

from roamcast.mss_station.config import schema
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.schema import ACTIVE, LOST, RETIRED, RETIRING, HostRecord, StationRecord
from roamcast.mss_station.config.updates import Put
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.store import read_past
from roamcast.mss_station.system.control import Json

EXAMPLES_MAX: Final = 5


KNOWN_STATIONS_MIN: Final = 2
"""With this many known stations, a host outlasts the failure of one."""


class Contact(NamedTuple):
    """The evidence of how recent a host's list of stations is."""

    name: str
    at: int
    """The UTC microseconds of the last known contact, or of the credential."""
    slot: int
    """The highest slot of a station that has served or enrolled the host. Lower slots were given out earlier."""


class Retirement:
    """The handler of `stations retire` at a running station.

    Args:
        path: The station directory.
        slot: This station's slot.
        registry: The current configuration.
        engine: The station's engine.
        put: Writes a configuration entry, or raises an Error if that is refused.
    """

    def __init__(self, path: Path, slot: int, registry: ConfigRegistry, engine: Engine, put: Put) -> None:
        self._path = path
        self._slot = slot
        self._registry = registry
        self._engine = engine
        self._put = put

    def retire(self, id: str, successor: str | None) -> Json:
        """Start the orderly retirement of station `id`, and return the command's answer. Raises UsageError.

        If `successor` is None, it is the first serving station that is linked.
        """
        record = self._record(id)
        if record.state != ACTIVE:
            raise UsageError(f"{id} is already {record.state}" + (f", successor {record.heir}" if record.heir else ""))
        candidates = [other.id for other in self._registry.members() if other.state == ACTIVE and other.id != id]
        if not candidates:
            raise UsageError(f"{id} is the last station of the group, so it would have no successor")
        if successor is None:
            successor = self._default_successor(id)
        elif successor not in candidates:
            raise UsageError(f"{successor!r} cannot be the successor of {id}; choose one of: {', '.join(candidates)}")
        effects = self._copies(record) | self._count_hosts_with_few_stations(id)
        self._write(replace(record, state=RETIRING, heir=successor))
        linked = self._engine.is_reachable(record.slot)
        parts = self._is_last_gateway(record.slot)
        return {"id": id, "state": RETIRING, "heir": successor, "linked": linked, "parts": parts, **effects}

    def _default_successor(self, id: str) -> str:
        for name, slot, _, _ in self._engine.core.advertised_stations:
            if name != id and (slot == self._slot or self._engine.peers.links.is_linked(slot)):
                return name
        raise UsageError(f"no linked station can be the successor of {id}; name one with --heir")

    def declare_lost(self, id: str, release: bool, force: bool) -> Json:
        """Declare station `id` lost, and return the command's answer. Raises UsageError.

        `release` expires its hosts that have not attached elsewhere. `force` skips the checks that the station is
        unreachable, and that this one has had a complete configuration.
        """
        record = self._record(id)
        if record.slot == self._slot:
            raise UsageError(f"{id} is this station; declare it lost at another station, or retire it without --lost")
        if record.state == RETIRED or (record.state == LOST and (record.released or not release)):
            more = ""
            if record.released:
                more = "; its absent hosts have been released"
            elif record.state == LOST:
                more = "; to discard the backlog of its absent hosts before settings/away-max, add --release"
            raise UsageError(f"{id} is already {record.state}{more}")
        if record.state != LOST and self._engine.is_reachable(record.slot) and not force:
            raise UsageError(
                f"{id} is still running and linked: retire it without --lost, which loses nothing. If it has only just "
                "failed, try again in some seconds"
            )
        if self._registry.catch_up.is_new and record.state != LOST and not force:
            raise UsageError(
                f"this station has not caught up since it joined, so {id} may have the only complete configuration. "
                f"Start {id} or restore its backup, or run this command at another station. --force gives up the "
                "missing hosts, and makes keys valid again whose revocation has not arrived"
            )
        effects = self._copies(record) | self._count_hosts_with_few_stations(id)
        self._write(replace(record, state=LOST, heir=None, released=release or None))
        parts = self._is_last_gateway(record.slot)
        return {"id": id, "state": LOST, "slot": record.slot, "released": release, "parts": parts, **effects}

    def _copies(self, leaving: StationRecord) -> Json:
        """Return the copies that the group keeps before and after a removal. The first is None for a lost station."""
        living, wanted = self._engine.core.view.living, 1 if self._registry.settings().copies == 1 else 2
        remaining = [slot for slot in living if slot != leaving.slot]
        before = None if leaving.state == LOST else min(wanted, len(living))
        return {"copies_before": before, "copies_after": min(wanted, len(remaining))}

    def _count_hosts_with_few_stations(self, leaving: str) -> Json:
        """Return the number of hosts that may know too few of the other stations, and some of their names."""
        entries, members = self._engine.replicator.entries, self._registry.members()
        seen = {record.id: entries[schema.station_key(record.id)].version.time for record in members}
        for line in read_past(self._path, schema.STATIONS):
            id, time = line.entry.key.removeprefix(schema.STATIONS), line.entry.version.time
            seen[id] = min(seen.get(id, time), time)
        # A session only adds to what the credential lists, and looking it up costs several times as much.
        candidates = hosts_with_few_stations(map(self._credential, self._registry.hosts()), members, seen, leaving)
        names = sorted(hosts_with_few_stations(self._contacts(candidates), members, seen, leaving))
        return {"stranded": len(names), "stranded_examples": names[:EXAMPLES_MAX]}

    def _credential(self, host: HostRecord) -> Contact:
        issued = self._engine.replicator.entries[schema.host_key(host.name)].version.written_at
        return Contact(host.name, issued, host.slot)

    def _contacts(self, names: Iterable[str]) -> Iterator[Contact]:
        absences, wall = self._engine.core.absences(), self._engine.wall()
        for host in filter(None, map(self._registry.named, names)):
            if (last := absences.last_contact(host.number, wall)) is not None:
                yield Contact(host.name, max(last[0], self._credential(host).at), max(last[1], host.slot))

    def _is_last_gateway(self, slot: int) -> bool:
        """Return whether removing the station in `slot` leaves two clusters without a gateway."""
        return self._engine.core.topology(self._engine.clock.now()).is_split_without(slot)

    def _record(self, id: str) -> StationRecord:
        record = self._registry.record(id)
        if record is None:
            raise UsageError(f"there is no station {id!r}; `mss-station stations list` shows all")
        return record

    def _write(self, record: StationRecord) -> None:
        key = schema.station_key(record.id)
        self._put(key, schema.station_value(record, self._engine.replicator.entries[key].value))


def hosts_with_few_stations(
    hosts: Iterable[Contact], members: Iterable[StationRecord], first_seen: Mapping[str, int], leaving: str
) -> Iterator[str]:
    """Yield the hosts that seem to know fewer than two of the remaining stations, or not the only one.

    A host has the station list of its credential or of its last session. No station records that list, so it is
    inferred from the time of the host's last contact and the times at which the stations joined. Changed addresses
    are not noticed.

    Args:
        hosts: The hosts that may return.
        members: The current and former stations.
        first_seen: By station id, the UTC microseconds of the oldest known version of its record.
        leaving: The id of the station that is being removed.
    """
    records = list(members)
    remaining = []
    for record in records:
        if record.state == ACTIVE and record.id != leaving:
            # To a host, a station that has taken another's address and key is that station.
            slot = min(r.slot for r in records if (r.hosts, r.key_for_hosts) == (record.hosts, record.key_for_hosts))
            remaining.append((slot, min(first_seen[r.id] for r in records if r.slot >= slot)))
    if not remaining:
        return
    slot, joined = sorted(remaining)[:KNOWN_STATIONS_MIN][-1]
    yield from (host.name for host in hosts if host.slot < slot and host.at < joined)
