"""The check that precedes a store's migration: no peer may run an older release.

A migration cannot be undone. Until it has happened, an operator who has upgraded only one station can still start the
older release on its store.
"""

from __future__ import annotations

import time
from contextlib import closing
from pathlib import Path
from typing import Final

from roamcast.middleware.model.settings import MS, SECOND
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.known_peers import contacts_of
from roamcast.mss_station.config.stored import read_part
from roamcast.mss_station.errors import NotNow, StoreError
from roamcast.mss_station.net.version_probe import VersionProbe, older_peers_text
from roamcast.mss_station.store import needs_migration
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.files import StationConfig, StationInfo
from roamcast.transport.sockets.context import new_context

POLL: Final = 20 * MS
UNCHANGED: Final = "This station's store has not been migrated, so the older release can still run on it"


def peers_to_ask(path: Path) -> list[StationInfo]:
    """Return the peers of the station in `path` if its store needs a migration, and otherwise none."""
    try:
        return contacts_of(read_part(path, [schema.STATIONS])) if needs_migration(path) else []
    except StoreError:  # opening the store reports it
        return []


def obstacle_of(probe: VersionProbe, *, alone: bool = False) -> str | None:
    """Return why the answers so far forbid the migration, or None. With `alone`, silent peers count as stopped."""
    if older := probe.older:
        return f"{older_peers_text(older)}. {UNCHANGED}"
    if not alone and (silent := probe.silent):
        return (
            f"no answer comes from {', '.join(silent)}, where a frozen station of an older release may be running; "
            f"stop or resume it, or use `run --alone` if none runs there. {UNCHANGED}"
        )
    return None


def check_may_migrate(path: Path, config: StationConfig) -> None:
    """Raise NotNow if opening the store in `path` would migrate it while a peer runs an older release."""
    if not (peers := peers_to_ask(path)):
        return
    clock = Clock()
    with new_context() as context, closing(VersionProbe(context, config, peers, clock.now())) as probe:
        while not probe.is_answered():
            time.sleep(POLL / SECOND)
            probe.poll(clock.now())
            if (obstacle := obstacle_of(probe)) is not None:
                raise NotNow(obstacle)
