"""The files that show the state of a stopped station, and the advice for each. They need none of the station's code."""

from __future__ import annotations

import fcntl
import shlex
from contextlib import suppress
from pathlib import Path
from typing import Final

STATION_FILE: Final = "station.toml"
STORE_FILE: Final = "station.db"
LOCK_NAME: Final = "lock"
PEERS_FILE: Final = "peers.json"
PEERS_SEEN_FILE: Final = "peers-seen.json"
JOINING_FILE: Final = "joining.toml"
ROLLBACK_MARKER: Final = "went-back"
DAMAGE_MARKER: Final = "damaged"
DOUBT_MARKER: Final = "in-doubt"
END_MARKER: Final = "membership-ended"
"""Says why the station is no longer a member. It serves only for advice: the store decides whether it may run."""
DEVELOPMENT_MARKER: Final = "development"
"""Marks the directory of `mss-station dev`, which locks the file until its backend is up."""
HOLDS_BACKUP: Final = "it holds the backup"
"""The start of the rollback marker that a restore writes. Any other shows that the old copy has been running."""
STORE_MARKERS: Final = (ROLLBACK_MARKER, DAMAGE_MARKER, DOUBT_MARKER, END_MARKER)
"""The markers that describe a store, and are set aside with it."""


def is_locked(file: Path) -> bool:
    """Return whether a process holds a lock on `file`. The check itself holds one for a moment."""
    with suppress(OSError), file.open("rb") as opened:
        try:
            fcntl.flock(opened, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False


def rollback_reason(path: Path) -> str | None:
    """Return the text of the rollback marker, or None if there is no marker."""
    return _read(path / ROLLBACK_MARKER)


def damage_advice(path: Path) -> str | None:
    """Return cause and remedy if the station's store is missing or is marked as damaged, and otherwise None."""
    if (path / STATION_FILE).exists() and not (path / STORE_FILE).exists():
        return with_remedy(f"{path / STORE_FILE}: there is no store. Put it back, or", path)
    cause = _read(path / DAMAGE_MARKER)
    return None if cause is None else with_remedy(cause, path)


def with_remedy(diagnosis: str, path: Path) -> str:
    """Complete `diagnosis` with the remedy. Once a replacement has begun, its advice on the old store is obsolete."""
    if (path / JOINING_FILE).exists():
        diagnosis = f"{path / STORE_FILE} is damaged or missing, and its repair has begun;"
    return f"{diagnosis} {repair_remedy(path)}"


def repair_remedy(path: Path) -> str:
    """Return the end of a sentence with the command that replaces the unusable store in the directory `path`."""
    recover = f"rebuild the station from its peers: {command_for('recover', path)}"
    restore = f"restore the station's backup: {command_for('restore FILE', path)}"
    peers = _read(path / PEERS_FILE)
    if (path / JOINING_FILE).exists():
        return f"finish the station's replacement: {command_for('recover', path)}"
    if peers is not None:
        return restore if peers == "[]" else recover
    # The directory has never run, or only under a release that did not list the peers.
    return recover if (path / PEERS_SEEN_FILE).exists() else f"{restore} (in a group, {recover})"


def command_for(command: str, path: Path) -> str:
    """Return a command on the directory `path` that can be pasted into a shell with any working directory."""
    return f"mss-station {command} {quoted(path.absolute())}"


def quoted(path: Path) -> str:
    """Return `path` as one word of a suggested shell command."""
    return shlex.quote(str(path))


def how_to_start(path: Path) -> str:
    """Return the advice for a stopped station: the command that starts it, or the reason why that would fail."""
    if (reason := rollback_reason(path)) is not None:
        return f"it is marked as rolled back: {reason}"
    if (reason := _read(path / END_MARKER)) is not None:
        return f"it cannot be started again: {reason}"
    return damage_advice(path) or f"start it with: mss-station run {quoted(path)}"


def _read(file: Path) -> str | None:
    try:
        return file.read_text("utf-8").strip()
    except OSError, ValueError:
        return None
