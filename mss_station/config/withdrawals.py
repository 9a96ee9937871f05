"""The file `withdrawals`, a second record of the revocations, rekeys and erasures that a station has committed.

It lies beside the store and is no part of a backup, so it survives the store's damage and replacement. Each line has
the time, the key and the hexadecimal value of a configuration entry, and a checksum. A host's lines are removed when it
is forgotten.
"""

from __future__ import annotations

import logging
import os
import zlib
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from roamcast.middleware.model.config_records import Entry, PutEntry
from roamcast.mss_station.config import schema
from roamcast.mss_station.errors import SchemaError
from roamcast.mss_station.system.files import replace_file
from roamcast.transport.durable_files import open_private, sync_file, sync_folder
from roamcast.transport.errors import KeyFileError

FILE: Final = "withdrawals"
MARKS: Final = (schema.REVOKED, schema.REPLACED, schema.ERASED)
PREFIXES: Final = (*MARKS, schema.HOSTS)

_log = logging.getLogger("roamcast.station")


class Withdrawal(NamedTuple):
    """The time and the value of a mark, or of the record of a host that has been given a new key."""

    time: int
    value: bytes


def record_writes(directory: Path, writes: Iterable[object]) -> None:
    """Record the withdrawals among committed writes, as `record` does."""
    if entries := [write.entry for write in writes if type(write) is PutEntry]:
        record(directory, entries)


def record(directory: Path, entries: Iterable[Entry]) -> None:
    """Append the withdrawals among `entries`, and remove those that they delete. A failure only causes a warning."""
    added: dict[str, Withdrawal] = {}
    deleted: set[str] = set()
    for entry in entries:
        if entry.value is None:
            if entry.key.startswith(PREFIXES):
                deleted.add(entry.key)
        elif _is_withdrawal(entry.key, entry.value):
            added[entry.key] = Withdrawal(entry.version.written_at, entry.value)
    try:
        if deleted and not deleted.isdisjoint(recorded := read(directory)):
            replace_file(directory / FILE, _text({k: v for k, v in recorded.items() if k not in deleted}), 0o600)
        if added:
            with open(open_private(directory / FILE, os.O_WRONLY | os.O_CREAT | os.O_APPEND), "wb") as file:
                file.write(_text(added).encode())
                file.flush()
                sync_file(file.fileno())
            sync_folder(directory)
    except (OSError, KeyFileError) as error:
        _log.warning("withdrawals_unwritten: %s lacks a change until the next start: %s", directory / FILE, error)


def catch_up(directory: Path, entries: Mapping[str, Entry]) -> None:
    """Record the withdrawals of a whole configuration, as far as the file has nothing as new."""
    recorded = read(directory)
    newer = (
        entry
        for key, entry in entries.items()
        if key.startswith(PREFIXES) and (key not in recorded or entry.version.written_at > recorded[key].time)
    )
    record(directory, newer)


def missing(directory: Path, entries: Mapping[str, Entry]) -> dict[str, bytes]:
    """Return the values that the configuration `entries` must get, by key, so that it undoes no withdrawal."""
    return {key: each.value for key, each in read(directory).items() if _is_missing(key, each, entries)}


def _is_missing(key: str, withdrawal: Withdrawal, entries: Mapping[str, Entry]) -> bool:
    present = entries.get(key)
    if key.startswith(schema.HOSTS):
        if present is None or present.value is None:
            return False
        try:
            old, new = schema.read_host(key, present.value), schema.read_host(key, withdrawal.value)
        except SchemaError:
            return False
        return old.number == new.number and old.rekeys < new.rekeys
    if present is not None:
        return present.value is None and present.version.written_at < withdrawal.time
    # An erasure applies to any key, and the name may have been forgotten and given to another host since.
    host = entries.get(schema.host_key(schema.host_of(key))) if key.startswith(schema.ERASED) else None
    return host is None or host.version.written_at <= withdrawal.time


def read(directory: Path) -> dict[str, Withdrawal]:
    """Return the last line of each key. Lines that are torn or damaged are skipped."""
    found = {}
    with suppress(OSError):
        for line in (directory / FILE).read_text("utf-8", "replace").splitlines():
            with suppress(ValueError):
                time, key, digits, _ = line.split()
                if line == _line(key, withdrawal := Withdrawal(int(time), bytes.fromhex(digits))):
                    found[key] = withdrawal
    return found


def _is_withdrawal(key: str, value: bytes) -> bool:
    if key.startswith(schema.HOSTS) and b"rekeys" in value:
        with suppress(SchemaError):
            return schema.read_host(key, value).rekeys > 0
    return key.startswith(MARKS)


def _text(withdrawals: Mapping[str, Withdrawal]) -> str:
    """Return lines that each begin with their line break, which ends a line that a crash has torn."""
    return "".join(f"\n{_line(key, withdrawal)}" for key, withdrawal in withdrawals.items())


def _line(key: str, withdrawal: Withdrawal) -> str:
    content = f"{withdrawal.time} {key} {withdrawal.value.hex()}"
    return f"{content} {zlib.crc32(content.encode()):08x}"
