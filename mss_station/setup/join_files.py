"""The files of a joining station, written so that the join can resume after a crash at any point.

Before asking the sponsor, the station creates its keys and joining.toml, which holds its generation. Both survive an
unfinished join, so a retry presents the same identity and gets the same slot. After the answer it creates the store,
then station.toml, and finally removes joining.toml.

With `--rejoin`, the directory belongs to a station that was declared lost. Ids, slots and link keys are never reused,
so it gets a new id, generation and keys; the keys are created in the subdirectory `joining`. The key for hosts and the
rest of station.toml are kept. Only after the answer is the old store moved to the subdirectory that joining.toml names.
Then the new keys are moved into place, and station.toml gets the new id, slot and generation last. Until then the
directory starts neither as the old station (its store is missing or has another generation) nor as the new one.
"""

from __future__ import annotations

import itertools
import json
import os
import re
import stat
import tomllib
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.config.keys import NEXT_FILE, keep_host_keys, read_host_keys
from roamcast.mss_station.config.replacements import next_id
from roamcast.mss_station.errors import StoreUnusable
from roamcast.mss_station.log.files import FOLDER
from roamcast.mss_station.log.former import SET_ASIDE
from roamcast.mss_station.store import STORE_NAME
from roamcast.mss_station.system.files import (
    CURVE_FILE,
    SIGNING_FILE,
    STATION_FILE,
    StationConfig,
    StationInfo,
    check_station,
    dump_toml,
    make_keys,
    new_generation,
    read_signing_key,
    read_station,
    replace_file,
    write_new,
    write_station,
)
from roamcast.mss_station.system.markers import JOINING_FILE, STORE_MARKERS, command_for
from roamcast.transport.durable_files import sync_folder
from roamcast.transport.errors import KeyFileError
from roamcast.transport.identity.credential import read_keys
from roamcast.transport.identity.toml_files import read_table
from roamcast.transport.limits import INT64_MAX
from roamcast.transport.text_files import decode_text

KEYS_FOLDER: Final = "joining"
STORE_FILES: Final = (f"{STORE_NAME}-wal", f"{STORE_NAME}-shm", STORE_NAME)

ASIDE_FORMAT: Final = f"{SET_ASIDE}%Y%m%dT%H%M%SZ"
ASIDE: Final = re.compile(r"store\.old-\d{8}T\d{6}Z")
REPLACED_BY: Final = "replaced-by"
"""The file in such a subdirectory with the generation of the new station. The time in the name may be wrong."""
OWN_LINE: Final = r"(?m)^{}[ \t]*=.*$"


@dataclass(frozen=True, slots=True)
class PendingStation:
    """The identity of a station that has not been admitted yet."""

    id: str
    hosts: str
    stations: str
    generation: int
    """The random id of the station's data directory; not a counter."""
    key: str
    """CURVE public key for the links between stations, Z85."""
    host_key: str
    """CURVE public key for hosts, Z85."""
    signing_key: str
    """Ed25519 public key, hexadecimal."""
    aside: str = ""
    """Name of the subdirectory for the old store, or "" if this is not a rejoin."""
    group: str = ""
    """The group of the old station, or "" if this is not a rejoin."""


def has_begun(directory: Path) -> bool:
    """Return whether the directory has an unfinished join."""
    return (directory / JOINING_FILE).exists()


def begun_generation(directory: Path) -> int | None:
    """Return the generation of the directory's unfinished join, if there is one. Raises KeyFileError."""
    return _generation(directory, "")[0] if has_begun(directory) else None


def old_store_folder(directory: Path) -> Path:
    """Return the folder for the old store: `directory`, unless an unfinished rejoin has begun to move it aside."""
    aside = directory / (_generation(directory, "")[1] if has_begun(directory) else "")
    return aside if aside.exists() else directory


def predecessor_folder(directory: Path, own: StationInfo) -> Path | None:
    """Return the folder with the store that the station `own` has replaced, if it still exists."""
    for file in directory.glob(f"{SET_ASIDE}*/{REPLACED_BY}"):
        with suppress(OSError, ValueError):
            if int(file.read_bytes()) == own.generation:
                return file.parent
    return None


def gather_old_store(directory: Path) -> Path:
    """Return `old_store_folder`, after completing an interrupted move into it. Raises KeyFileError."""
    if (folder := old_store_folder(directory)) != directory:
        _set_aside(directory, folder)
    return folder


def check_not_half_replaced(directory: Path, own: StationInfo) -> None:
    """Raise StoreUnusable if a rejoin has begun to move the files of the station `own`."""
    if old_store_folder(directory) != directory and begun_generation(directory) != own.generation:
        raise StoreUnusable(
            f"the replacement of {own.id} was interrupted; finish it with: {command_for('recover', directory)}"
        )


def finish(directory: Path) -> StationConfig | None:
    """Complete a join that only has joining.toml left to remove. Return its station, or None. Raises KeyFileError."""
    if not has_begun(directory) or not (directory / STATION_FILE).exists():
        return None
    config = read_station(directory)
    if config.info.generation != _generation(directory, "")[0]:
        return None
    _forget(directory)
    return config


def prepare(directory: Path, *, id: str, hosts: str, stations: str) -> PendingStation:
    """Create the keys and generation of a new station, or reuse those of an unfinished join.

    The caller holds the directory's lock.

    Raises:
        KeyFileError: A value is invalid, or the directory already contains a station.
    """
    check_station(id=id, group=id, hosts=hosts, stations=stations)
    if (directory / STATION_FILE).exists():
        raise KeyFileError(f"{directory} already contains a station; if that station was declared lost, use --rejoin")
    key, signing_key = make_keys(directory)
    generation, _ = _generation(directory, "")
    return PendingStation(
        id=id,
        hosts=hosts,
        stations=stations,
        generation=generation,
        key=key.public,
        host_key=read_host_keys(directory).public,
        signing_key=signing_key,
    )


def prepare_rejoin(directory: Path, id: str | None, wall: int, *, keep_signing_key: bool = False) -> PendingStation:
    """Do the same as `prepare` in the directory of a lost station. Its store is not touched yet.

    Args:
        directory: The lost station's directory.
        id: The new id, or None to derive it from the old one.
        wall: The current time in UTC microseconds, which names the subdirectory for the old store.
        keep_signing_key: Whether the new station signs with the old key, because no peer can vouch for a new one.

    Raises:
        KeyFileError: There is no station, or the id is invalid.
    """
    info = read_station(directory).info
    id = id or next_id(info.id)
    check_station(id=id, group=info.group, hosts=info.hosts, stations=info.stations)
    if has_begun(directory) and not _generation(directory, "")[1]:  # left over from the first join
        _forget(directory)
    if not has_begun(directory):
        make_keys(directory / KEYS_FOLDER)
    if keep_signing_key:
        (directory / KEYS_FOLDER / SIGNING_FILE).unlink(missing_ok=True)
    names = (datetime.fromtimestamp(time, UTC).strftime(ASIDE_FORMAT) for time in itertools.count(wall // SECOND))
    generation, aside = _generation(directory, next(name for name in names if not (directory / name).exists()))
    key = read_keys(read_table(_key_directory(directory, CURVE_FILE) / CURVE_FILE, private=True)).public
    signing_key = read_signing_key(_key_directory(directory, SIGNING_FILE)).public_key().public_bytes_raw().hex()
    host_key = read_host_keys(directory).public
    return PendingStation(
        id=id,
        hosts=info.hosts,
        stations=info.stations,
        generation=generation,
        key=key,
        host_key=host_key,
        signing_key=signing_key,
        aside=aside,
        group=info.group,
    )


def _key_directory(directory: Path, name: str) -> Path:
    """Return the directory that holds the new key file `name`, which may have been moved into place already."""
    fresh = directory / KEYS_FOLDER
    return fresh if (fresh / name).exists() else directory


def complete(
    directory: Path,
    joiner: PendingStation,
    slot: int,
    group: str,
    fill: Callable[[StationInfo], None],
    binds: Mapping[str, str] | None = None,
) -> StationConfig:
    """Turn the directory of an admitted station into a station directory.

    Args:
        directory: The station's directory.
        joiner: The result of `prepare` or `prepare_rejoin`.
        slot: The slot that the sponsor assigned.
        group: The name of the group.
        fill: Creates the store with the sponsor's records. After a crash it is called again, and may then find a
            store that it has created or filled before.
        binds: The bind addresses for a new station.toml, by key.

    Raises:
        KeyFileError: A file cannot be written.
    """
    info = StationInfo(
        id=joiner.id,
        slot=slot,
        group=group,
        generation=joiner.generation,
        hosts=joiner.hosts,
        stations=joiner.stations,
        key=joiner.key,
        signing_key=joiner.signing_key,
    )
    if joiner.aside:
        _set_aside(directory, directory / joiner.aside)
        replace_file(directory / joiner.aside / REPLACED_BY, f"{joiner.generation}\n")
        _change_keys(directory)
    fill(info)
    config = _update_identity(directory, info) if joiner.aside else write_station(directory, info, binds)
    _forget(directory)
    return config


def _update_identity(directory: Path, info: StationInfo) -> StationConfig:
    """Write id, slot and generation into station.toml, preserving the rest of the text, including comments."""
    path = directory / STATION_FILE
    text = decode_text(path.read_bytes())
    wanted = {"id": info.id, "slot": info.slot, "generation": info.generation}
    for name, value in wanted.items():
        text = re.sub(OWN_LINE.format(name), f"{name} = {json.dumps(value)}", text, count=1)
    values = tomllib.loads(text)
    if {name: values[name] for name in wanted} != wanted:
        raise KeyFileError(
            f"{path}: write id = ..., slot = ... and generation = ... on lines of their own, then run the command again"
        )
    replace_file(path, text, stat.S_IMODE(path.stat().st_mode))
    return read_station(directory)


def _generation(directory: Path, aside: str) -> tuple[int, str]:
    """Return the generation and old-store subdirectory from joining.toml, creating the file if necessary."""
    path = directory / JOINING_FILE
    if not path.exists():
        values: dict[str, int | str] = {"generation": new_generation()}
        if aside:
            values["aside"] = aside
        write_new(path, dump_toml(values))
    table = read_table(path)
    found = table.text("aside", ASIDE, "store.old-<time>") if "aside" in table.values else ""
    return table.integer("generation", 1, INT64_MAX), found


def _set_aside(directory: Path, aside: Path) -> None:
    """Move the old store, delivery log and markers to `aside`, unless an earlier attempt already has."""
    try:
        aside.mkdir(exist_ok=True)
        if (directory / KEYS_FOLDER).exists():  # once the keys have changed, a store here is the new one
            for name in (*STORE_MARKERS, FOLDER, *STORE_FILES):
                if name in STORE_FILES and (aside / name).exists():  # a reader has created an empty one since
                    (directory / name).unlink(missing_ok=True)
                with suppress(FileNotFoundError):
                    os.replace(directory / name, aside / name)
        for folder in (aside, directory):
            sync_folder(folder)
    except OSError as error:
        raise KeyFileError(f"{error.filename} cannot be moved to {aside}: {error.strerror}") from error


def _change_keys(directory: Path) -> None:
    """Move the new keys into place, unless that is already done. The key for hosts stays the same."""
    fresh = directory / KEYS_FOLDER
    if not fresh.exists():
        return
    keep_host_keys(directory)
    (directory / NEXT_FILE).unlink(missing_ok=True)
    try:
        for name in (CURVE_FILE, SIGNING_FILE):
            with suppress(FileNotFoundError):
                os.replace(fresh / name, directory / name)
        sync_folder(directory)
        for leftover in fresh.iterdir():  # the temporary file of a key whose creation was killed
            leftover.unlink()
        fresh.rmdir()
    except OSError as error:
        raise KeyFileError(f"{error.filename} cannot be moved to {directory}: {error.strerror}") from error


def _forget(directory: Path) -> None:
    (directory / JOINING_FILE).unlink(missing_ok=True)
