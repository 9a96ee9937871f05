"""Changes to a stopped station, made under the directory's lock and committed in one transaction.

Nothing is sent. Peers fetch the changes when the station runs again.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from roamcast.middleware.lan_update.effects import LanPersist
from roamcast.middleware.model.config_records import PutAlive
from roamcast.middleware.model.effects import Persist
from roamcast.mss_station.config.own_record import check_membership
from roamcast.mss_station.config.replicator import make_node
from roamcast.mss_station.config.schema import HostRecord
from roamcast.mss_station.config.signing import Signer
from roamcast.mss_station.config.topic_updates import past_topics
from roamcast.mss_station.config.updates import Updates, check_serving
from roamcast.mss_station.runtime.bootstrap import Opened, make_core, make_log, open_store, prime_core
from roamcast.mss_station.store import StoreWrite
from roamcast.mss_station.system import datadir
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.datadir import DirectoryLock
from roamcast.mss_station.system.files import StationConfig, read_signing_key, read_station
from roamcast.mss_station.system.metrics import Metrics


class StoppedStation:
    """A stopped station that a command can change. Nothing is durable before `commit`."""

    def __init__(self, path: Path, config: StationConfig, opened: Opened) -> None:
        self._config = config
        self._opened = opened
        self._clock = Clock()
        self._writes: list[StoreWrite] = []
        signer = Signer(read_signing_key(path), config.info.group)
        self._log = make_log(path, config.info, signer, opened, self._clock, Metrics())
        self._node = make_node(config.info, opened.image.lan, signer)
        self._node.begin(self._clock.now(), self._clock.wall())
        self._node.start()
        self.updates = Updates(opened.registry, lambda: self._node.entries, self._node.put, lambda: past_topics(path))

    def enrol(self, name: str, key: str) -> HostRecord:
        """Write a new host's record, custody record and log entry. Raises SchemaError, LanRefused."""
        opened = self._opened
        slot = self._config.info.slot
        core = make_core(opened.registry, slot, opened.image)
        check_serving(core.view)
        core.begin(self._clock.now(), self._clock.wall())
        prime_core(opened.registry, core)
        core.set_linked()
        numbers = core.host_numbers()
        record = self.updates.new_host(slot, name, key, numbers)
        self.updates.publish(record)
        core.enrol(record.number, record.name)
        effects = core.flush()
        self._writes += [write for effect in effects if isinstance(effect, Persist) for write in effect.writes]
        self._writes += self._log.stage(effects, commits=True, name_of=core.host_name)
        return record

    def commit(self) -> None:
        """Make the changes durable.

        The time at which the configuration was last up to date (`PutAlive`) is not advanced, because the station has
        not synchronised with any peer.
        """
        for effect in self._node.flush():
            if isinstance(effect, LanPersist):
                self._writes += [write for write in effect.writes if not isinstance(write, PutAlive)]
        self._opened.store.commit(self._writes)


@contextmanager
def stopped_station(path: Path) -> Iterator[StoppedStation]:
    """Yield the stopped station in `path`, and commit its changes when the block ends without an error.

    Raises:
        KeyFileError, StoreError, StationRetired: The station cannot be opened, or another process has locked it.
        StoreWentBack: The directory is marked as rolled back.
    """
    with DirectoryLock(path):
        datadir.check_not_rolled_back(path)
        config = read_station(path)
        with open_store(path, config) as opened:
            check_membership(config.info, opened.registry.own_record(), opened.image.view)
            station = StoppedStation(path, config, opened)
            yield station
            station.commit()
