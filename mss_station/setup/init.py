"""The initial content of a station's store: its own record for a first station, all records for a joining one."""

from __future__ import annotations

import secrets
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from roamcast.middleware.model.config_records import Entry, PutEntry, PutHistory, PutIncomplete, Version
from roamcast.middleware.model.view import View
from roamcast.middleware.model.writes import PutView, Write
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.agent_versions import LOWEST_AGENT_VERSION, OLDEST
from roamcast.mss_station.config.known_peers import contacts_of, write_peers
from roamcast.mss_station.config.own_record import wanted_record
from roamcast.mss_station.config.profiles import STANDARD, Profile
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.settings import SETTINGS
from roamcast.mss_station.config.signing import Signer
from roamcast.mss_station.config.topic_schema import group_key, names_value
from roamcast.mss_station.errors import StoreExists
from roamcast.mss_station.store import StationIdentity, Store
from roamcast.mss_station.system.datadir import DirectoryLock
from roamcast.mss_station.system.files import StationInfo, read_signing_key, read_station


def own_entry(path: Path, wall: int) -> Entry:
    """Return the self-signed record of the station in `path`, dated `wall` (UTC microseconds). Raises KeyFileError."""
    info = read_station(path).info
    value = schema.station_value(wanted_record(path, info, None))
    return signed_entry(path, info, schema.station_key(info.id), value, wall)


def signed_entry(path: Path, info: StationInfo, key: str, value: bytes, wall: int) -> Entry:
    """Return a configuration entry by the station `info`, signed with the key in its directory `path`."""
    entry = Entry(key, Version(wall, 0, info.id, secrets.randbits(64)), value)
    return replace(entry, signature=Signer(read_signing_key(path), info.group).sign(entry))


def create_first_store(
    path: Path, wall: int, *, profile: Profile | None = None, lowest_agent_version: str | None = None
) -> None:
    """Create the store of a group's first station in `path`, at the time `wall` (UTC microseconds).

    The group starts with the settings and host groups of `profile`, which is `STANDARD` by default.
    `lowest_agent_version` overrides the setting of that name, which cannot be lowered afterwards.

    Raises:
        SchemaError: `lowest_agent_version` is invalid.
        KeyFileError: `path` is not a station directory.
        StoreError: The store already exists or cannot be created.
    """
    info = read_station(path).info
    profile = profile or STANDARD
    values = {group_key(name): names_value(members) for name, members in profile.host_groups.items()}
    settings = {**profile.settings, **profile.for_new_groups}
    if lowest_agent_version is not None and SETTINGS[LOWEST_AGENT_VERSION].read(lowest_agent_version) == OLDEST:
        settings.pop(LOWEST_AGENT_VERSION, None)  # an entry would need low priority
    for name, text in settings.items():
        values[schema.setting_key(name)] = schema.setting_value(SETTINGS[name].read(text))
    entries = [own_entry(path, wall), *(signed_entry(path, info, key, value, wall) for key, value in values.items())]
    with DirectoryLock(path):
        Store.create(path, _identity(info))
        _put(path, info, entry_writes(tuple(entries), wall))


def fill(path: Path, info: StationInfo, sponsor_slot: int, entries: tuple[Entry, ...], wall: int) -> None:
    """Create the store of a joining station, or reuse that of an interrupted join. The caller holds the lock.

    Args:
        path: The station's directory.
        info: The joining station.
        sponsor_slot: The slot of the station that invited it.
        entries: The records of all stations, and any entry of `lowest-agent-version`.
        wall: The current time in UTC microseconds.

    Raises:
        StoreError: The store cannot be created, or belongs to another station.
    """
    with suppress(StoreExists):  # opening it below checks that it has this station's generation
        Store.create(path, _identity(info))
    view = View(members=tuple(sorted((sponsor_slot, info.slot))), serving=False, sponsor=sponsor_slot)
    _put(path, info, [*entry_writes(entries, wall), PutView(view), PutIncomplete(frozenset({info.id}))])
    write_peers(path, contacts_of(ConfigRegistry(info, {entry.key: entry for entry in entries})))


def _identity(info: StationInfo) -> StationIdentity:
    return StationIdentity(info.id, info.slot, info.generation)


def entry_writes(entries: tuple[Entry, ...], wall: int) -> list[Write]:
    """Return the writes that store configuration entries, with their history."""
    return [write for entry in entries for write in (PutEntry(entry), PutHistory(entry, wall))]


def _put(path: Path, info: StationInfo, writes: list[Write]) -> None:
    with Store.open(path, _identity(info)) as store:
        store.commit(writes)
