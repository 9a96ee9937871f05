"""Finding damage in a store, and remembering it across restarts in the file `damaged`.

A start does not read the backlog. Without the marker, a supervisor would restart a station that has stopped at a
damaged row, and the station would seem healthy to its peers and its operator until it met that row again.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from roamcast.mss_station.errors import StoreError, StoreMissing
from roamcast.mss_station.store import STORE_NAME, StationIdentity, verify_store
from roamcast.mss_station.store.failures import translate_errors
from roamcast.mss_station.store.opening import examine
from roamcast.mss_station.store.wal import examine_log
from roamcast.mss_station.system.files import StationInfo, replace_file
from roamcast.mss_station.system.markers import DAMAGE_MARKER
from roamcast.transport.errors import KeyFileError
from roamcast.transport.plain_text import printable


def find_damage(directory: Path, own: StationInfo) -> StoreError | None:
    """Read the whole store, and return the error that shows it to be damaged or gone, or None if it is intact.

    Raises:
        StoreIdentity, StoreVersion, StoreForeign: It belongs to another station than `own`, release or program.
        StoreBusy, StoreFull, StoreUnwritable: It cannot be judged at present, or by this user.
    """
    path = directory / STORE_NAME
    try:
        check_owner(directory, own)
        translate_errors(path, lambda: examine_log(path))
        verify_store(directory)
    except StoreError as error:
        if error.diagnosis is None:
            raise
        return error
    return None


def check_owner(directory: Path, own: StationInfo) -> None:
    """Raise StoreError if the station `own` would refuse to open the store."""
    path = directory / STORE_NAME
    translate_errors(path, lambda: examine(path, StationIdentity(own.id, own.slot, own.generation)))


def is_marked(directory: Path) -> bool:
    """Return whether the store in `directory` has been found damaged, and no station has started on it since."""
    return (directory / DAMAGE_MARKER).exists()


def mark(directory: Path, error: StoreError) -> None:
    """Record `error` without its remedy, which depends on where the directory is mounted. Raises KeyFileError."""
    replace_file(directory / DAMAGE_MARKER, printable(error.diagnosis or "its store was given up;") + "\n")


def remember(directory: Path, error: StoreError) -> None:
    """Try to mark the directory if `error` shows damage. A missing store needs no marker."""
    if error.diagnosis is not None and not isinstance(error, StoreMissing):
        with suppress(KeyFileError):  # a failing disk must not hide the first error
            mark(directory, error)


def unmark(directory: Path) -> None:
    """Remove the marker, if there is one."""
    (directory / DAMAGE_MARKER).unlink(missing_ok=True)


@contextmanager
def remembering(directory: Path, own: StationInfo) -> Iterator[None]:
    """Mark the directory if the block raises an error that shows damage.

    Raises:
        StoreError: The directory is marked already, and its store is still unusable. The block has not run.
    """
    try:
        if is_marked(directory) and (damage := find_damage(directory, own)) is not None:
            raise damage
        yield
    except StoreError as error:
        remember(directory, error)
        raise
