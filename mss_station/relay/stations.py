"""The stations that a relay reaches: those that a station's store lists, and those that the operator names."""

from __future__ import annotations

import ipaddress
import logging
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from roamcast.middleware.errors import Error
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.replacements import id_stem, named_as, replaced_in_place
from roamcast.mss_station.errors import SchemaError
from roamcast.mss_station.store import read_entries
from roamcast.mss_station.system.files import STATION_FILE
from roamcast.transport.identity.endpoints import host_of, is_wildcard, normalise
from roamcast.transport.identity.toml_files import read_table
from roamcast.transport.plain_text import printable

_log = logging.getLogger("roamcast.relay")


class Stations:
    """The endpoints for hosts by station id.

    Args:
        directory: The directory of a station, which may be stopped, or None. No key file in it is read.
        named: Endpoints that add to those of the directory, or replace them.

    Raises:
        Error: The directory cannot be read.
    """

    def __init__(self, directory: Path | None, named: Mapping[str, str]) -> None:
        self._directory = directory
        self._named = named
        self._is_failing = False
        self.endpoints = self._read()

    def find(self, path: str) -> str | None:
        """Return the endpoint of the station whose id is the last segment of a URL's path.

        A station that the operator has named also stands for its replacements. Without their records, only the id
        shows those, such as s2.2 for s2.
        """
        id = path.rpartition("/")[2]
        return self.endpoints.get(id) or self._named.get(id_stem(id))

    def describe(self) -> str:
        """Return the list as one line."""
        return printable(", ".join(f"{id} at {endpoint}" for id, endpoint in sorted(self.endpoints.items())) or "none")

    def refresh(self) -> None:
        """Read the directory again, which blocks. If that fails, the last list stays."""
        try:
            endpoints = self._read()
        except (Error, OSError) as error:
            if not self._is_failing:
                _log.warning("stations_unread: %s; the last list stays in use", printable(str(error)))
            self._is_failing = True
            return
        self._is_failing = False
        if endpoints != self.endpoints:
            self.endpoints = endpoints
            _log.info("stations: %s", self.describe())

    def _read(self) -> dict[str, str]:
        if self._directory is None:
            return dict(self._named)
        own = read_table(self._directory / STATION_FILE)
        records = []
        for key, entry in read_entries(self._directory, [schema.STATIONS]).items():
            with suppress(SchemaError):  # stations ignore such a record too
                if entry.value is not None:
                    records.append(schema.read_station(key, entry.value))
        endpoints = endpoints_of(records, own.name("id"), str(own.values.get("bind-hosts", "")))
        records.sort(key=lambda record: record.slot)
        for record in records:
            replaced = replaced_in_place(record, records, lambda each: each.hosts)
            if (name := named_as(record.id, replaced, self._named)) is not None:
                endpoints[record.id] = self._named[name]
        return endpoints | dict(self._named)


def endpoints_of(records: Iterable[schema.StationRecord], own: str, bound: str) -> dict[str, str]:
    """Return where to reach each station, for a relay beside the station `own`, whose `bind-hosts` is `bound`.

    A former station is listed if a member has taken over its address, because its hosts still ask for the old id.
    """
    records = list(records)
    members = {record.hosts: record.hosts for record in records if record.state not in schema.ENDED}
    if (local := _local(bound)) is not None:
        members |= {record.hosts: local for record in records if record.id == own and record.hosts in members}
    return {record.id: members[record.hosts] for record in records if record.hosts in members}


def _local(bound: str) -> str | None:
    """Return the address of a bound port on this machine. The advertised one may lead to a NAT in front of it."""
    try:
        endpoint = normalise(bound, bind=True)
        if is_wildcard(endpoint):
            return f"tcp://127.0.0.1:{endpoint.rpartition(':')[2]}"
        ipaddress.ip_address(host_of(endpoint))
    except ValueError:  # there is none, or it is a name, perhaps that of a network interface
        return None
    return endpoint
