"""Keeping peers.json equal to the station records in the configuration."""

from __future__ import annotations

import logging
from pathlib import Path

from roamcast.mss_station.config.known_peers import contacts_of, read_peers, write_peers
from roamcast.mss_station.config.registry import Change, ConfigRegistry, MembersChanged
from roamcast.mss_station.runtime.engine import Engine
from roamcast.transport.errors import KeyFileError

_log = logging.getLogger("roamcast.station")


class PeerList:
    """The service that writes the file before a change is committed. A failed write is repeated every second."""

    def __init__(self, *, path: Path, registry: ConfigRegistry, engine: Engine) -> None:
        self._path = path
        self._registry = registry
        self._has_failed = False
        self._write()
        engine.replicator.subscribe(self._apply)
        engine.loop.every_second(self._retry)

    def _apply(self, changes: list[Change], _rolled_back: bool) -> None:
        if MembersChanged() in changes:
            self._write()

    def _retry(self) -> None:
        if self._has_failed:
            self._write()

    def _write(self) -> None:
        try:
            if (peers := contacts_of(self._registry)) != read_peers(self._path):
                write_peers(self._path, peers)
        except KeyFileError as error:
            if not self._has_failed:
                _log.warning("peers_unwritten: %s", error)
            self._has_failed = True
        else:
            self._has_failed = False
