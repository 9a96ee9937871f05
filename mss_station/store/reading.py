"""Read-only access to a store, for commands. The station may be running."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from pathlib import Path

from roamcast.middleware.model.config_records import Entry, LanImage, PutFound, PutHistory
from roamcast.mss_station.store import opening
from roamcast.mss_station.store.failures import (
    translate_errors,
)
from roamcast.mss_station.store.lan import (
    load_entries,
    load_found,
    load_history,
    load_incomplete,
    load_keys,
    load_past,
)
from roamcast.mss_station.store.lan_loading import load_lan
from roamcast.mss_station.store.locks import Connection
from roamcast.mss_station.store.opening import STORE_NAME
from roamcast.mss_station.store.replicated import load_expired, load_minor_versions
from roamcast.mss_station.store.schema import SCHEMA_VERSION
from roamcast.mss_station.store.tail import PutTail, load_tail
from roamcast.mss_station.store.verification import verify


def read_lan(directory: Path) -> LanImage:
    """Read the replicated configuration from a station's store, without the lock and without changing anything.

    At a running station, the result is the state of the last commit. `read_history` and `read_found` read the rest.

    Raises:
        StoreMissing, StoreForeign, StoreVersion, StoreDamaged: There is no usable store.
        StoreUnwritable, StoreBusy: The store cannot be read at present.
    """
    return _read_only(directory, load_lan)


def read_incomplete(directory: Path) -> frozenset[str]:
    """Read the ids of the stations whose configuration has partly arrived. Raises as `read_lan`."""
    return _read_only(directory, load_incomplete)


def read_entries(directory: Path, keys: Iterable[str]) -> dict[str, Entry]:
    """Read some entries. A key that ends with a slash selects all keys below it. Raises as `read_lan`."""
    return _read_only(directory, lambda connection: load_entries(connection, keys))


def read_keys_after(directory: Path, prefix: str, after: str, limit: int) -> list[str]:
    """Read one page of the keys below `prefix`, which ends with a slash. Raises as `read_lan`."""
    return _read_only(directory, lambda connection: load_keys(connection, prefix, after, limit))


def read_tail(directory: Path) -> list[PutTail]:
    """Read the delivery log events that may not be in a synced segment yet. Raises as `read_lan`."""
    return _read_only(directory, load_tail)


def read_history(directory: Path, key: str) -> list[PutHistory]:
    """Read the recorded writes of one key, oldest version first. Raises as `read_lan`."""
    return _read_only(directory, lambda connection: load_history(connection, key))


def read_past(directory: Path, prefix: str) -> list[PutHistory]:
    """Read the history of the keys directly under `prefix`, which ends with a slash. Raises as `read_lan`."""
    return _read_only(directory, lambda connection: load_past(connection, prefix))


def read_expired(directory: Path) -> set[int]:
    """Read the numbers of the expired hosts. Raises as `read_lan`."""
    return _read_only(directory, load_expired)


def read_minor_versions(directory: Path) -> tuple[dict[int, int], set[int]]:
    """Read the hosts' minor versions of the host link, and the hosts that have left. Raises as `read_lan`."""
    return _read_only(directory, load_minor_versions)


def read_found(directory: Path) -> list[PutFound]:
    """Read the entries in lost+found, oldest first. Raises as `read_lan`."""
    return _read_only(directory, load_found)


def needs_migration(directory: Path) -> bool:
    """Return whether the store has an older format, which opening it would convert. Raises as `read_lan`."""
    return _read_only(directory, opening.format_of) < SCHEMA_VERSION


def verify_store(directory: Path) -> None:
    """Check the whole store, including the backlog. Raises as `read_lan`."""
    _read_only(directory, lambda connection: verify(connection, directory / STORE_NAME))


def _read_only[T](directory: Path, read: Callable[[Connection], T]) -> T:
    path = directory / STORE_NAME

    def attempt() -> T:
        with opening.reading(path) as connection:
            return read(connection)

    return translate_errors(path, attempt)
