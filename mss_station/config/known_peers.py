"""peers.json: the peers' addresses and public keys, kept outside the store so that `recover` can do without it."""

from __future__ import annotations

import json
from collections.abc import Iterable
from dataclasses import asdict, replace
from pathlib import Path

from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.system.files import StationInfo, replace_file
from roamcast.mss_station.system.markers import PEERS_FILE


def contacts_of(registry: ConfigRegistry) -> list[StationInfo]:
    """Return the active peers. One that is rotating its keys may listen with either, and so appears with each."""
    return [replace(peer, key=key) for peer in registry.stations() for key in registry.keys(peer.id)]


def write_peers(directory: Path, peers: Iterable[StationInfo]) -> None:
    """Replace the list of peers. Raises KeyFileError."""
    replace_file(directory / PEERS_FILE, json.dumps([asdict(peer) for peer in peers], indent=1) + "\n")


def read_peers(directory: Path) -> list[StationInfo] | None:
    """Return the list of peers, or None if it is missing or unreadable."""
    try:
        peers = [StationInfo(**peer) for peer in json.loads((directory / PEERS_FILE).read_bytes())]
        return [replace(peer, replaces=tuple(peer.replaces)) for peer in peers]
    except OSError, ValueError, TypeError:
        return None
