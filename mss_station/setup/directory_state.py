"""The state of a directory as `mss-station up` needs to know it from its peers: whether it holds a group's station.

An empty directory proves nothing, because it may be the wrong volume. A directory counts as empty only if `up` has
looked at it and left `waiting.json`.
"""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final, Literal

from roamcast.middleware.errors import Error
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.stored import read_part
from roamcast.mss_station.monitoring.health import Reason, ask_health
from roamcast.mss_station.setup.join_files import has_begun
from roamcast.mss_station.store import STORE_NAME
from roamcast.mss_station.system.files import STATION_FILE, read_station, replace_file
from roamcast.mss_station.system.markers import ROLLBACK_MARKER

WAITING_FILE: Final = "waiting.json"
FOUNDED_FOLDER: Final = "founded"
"""Holds a complete first station until its files have been moved into the directory."""
HEALTH_TIMEOUT_S: Final = 3.0
ABSENT: Final = (
    Reason.STOPPED,
    Reason.STARTING,
    Reason.AWAITING_UPGRADE,
    Reason.STUCK,
    Reason.STOPPING,
    Reason.JOINING,
)
"""With these reasons, a station's configuration may be far behind the group's, or a change may not leave it."""

State = Literal["empty", "joining", "member", "unknown"]


@dataclass(frozen=True, slots=True)
class KnownStation:
    """A current or former station of the group."""

    id: str
    state: str
    generation: str
    """The random id of its directory; text, because it exceeds the integers of JSON."""


@dataclass(frozen=True, slots=True)
class DirectoryState:
    """The content of a station's directory."""

    state: State
    id: str = ""
    group: str = ""
    peers: tuple[str, ...] = ()
    """Before it is a member: the URLs that its `up` asks."""
    run: str = ""
    """Before it is a member: a random id of its `up` process."""
    running: bool = False
    """Whether a member's station is up."""
    stations: tuple[KnownStation, ...] = ()
    """The stations that a member knows."""


def announce(directory: Path, state: DirectoryState) -> None:
    """Record the state of a directory that has no station yet. Raises KeyFileError."""
    replace_file(directory / WAITING_FILE, json.dumps(asdict(state)) + "\n")


def has_foreign_store(directory: Path) -> bool:
    """Return whether a directory without a station has a store that is not that of an unfinished join."""
    return (directory / STORE_NAME).exists() and not has_begun(directory)


def read_state(directory: Path) -> DirectoryState:
    """Return the state of `directory`. Anything doubtful is `unknown`."""
    try:
        if (directory / STATION_FILE).exists():
            return _member(directory)
        noted = json.loads((directory / WAITING_FILE).read_bytes())
        state = DirectoryState(noted["state"], noted["id"], noted["group"], tuple(noted["peers"]), noted["run"])
        # In the order in which they appear, so that a station that is being moved into place is not missed.
        traces = (FOUNDED_FOLDER, ROLLBACK_MARKER, STATION_FILE)
        is_empty = not has_foreign_store(directory) and not any((directory / trace).exists() for trace in traces)
        if state.state == "joining" or (state.state == "empty" and is_empty):
            return state
    except Error, OSError, ValueError, LookupError, TypeError:
        pass
    return DirectoryState("unknown")


def _member(directory: Path) -> DirectoryState:
    info = read_station(directory).info
    if not (directory / STORE_NAME).exists():
        return DirectoryState("member", info.id, info.group)
    records = read_part(directory, [schema.STATIONS]).members()
    stations = tuple(KnownStation(record.id, record.state, str(record.generation)) for record in records)
    running = ask_health(directory, HEALTH_TIMEOUT_S).reason not in ABSENT
    return DirectoryState("member", info.id, info.group, running=running, stations=stations)
