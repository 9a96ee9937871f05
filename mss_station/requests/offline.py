"""Changes to a stopped station, made under the directory's lock and committed in one transaction.

Nothing is sent. Peers fetch the changes when the station runs again.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from roamcast.middleware.lan_update.effects import Changed, LanPersist
from roamcast.middleware.model.catch_up import CatchUpState
from roamcast.middleware.model.config_records import PutAlive, Version
from roamcast.middleware.model.effects import Persist
from roamcast.middleware.station.core import StationCore
from roamcast.mss_station.config import schema, withdrawals
from roamcast.mss_station.config.logins import PassIssuer
from roamcast.mss_station.config.own_record import check_membership
from roamcast.mss_station.config.replicator import assumes_absence, make_node
from roamcast.mss_station.config.signing import Signer
from roamcast.mss_station.config.topic_schema import GROUPS, TOPICS
from roamcast.mss_station.config.topic_updates import past_topics
from roamcast.mss_station.config.updates import Updates
from roamcast.mss_station.errors import NotNow, StartNeeded
from roamcast.mss_station.requests.changes import change_commands
from roamcast.mss_station.runtime.bootstrap import (
    OpenedStore,
    begin_log_in_pages,
    make_core,
    make_log,
    open_store,
    prime_core,
)
from roamcast.mss_station.runtime.upgrade import check_may_migrate
from roamcast.mss_station.store import StoreWrite
from roamcast.mss_station.system import datadir
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.control import Json
from roamcast.mss_station.system.datadir import DirectoryLock
from roamcast.mss_station.system.files import StationConfig, read_signing_key, read_station
from roamcast.mss_station.system.metrics import Metrics

BLIND_WRITES: Final = (schema.SETTINGS, schema.REVOKED)
"""The entries whose values do not depend on any other."""
FIRST_WRITES: Final = (*BLIND_WRITES, TOPICS, GROUPS)
"""The entries that can be written between `join` and the first start. For topics, see `services.topic_drafts`."""


class StoppedStation:
    """A stopped station that a command can change. Nothing is durable before `commit`."""

    def __init__(self, path: Path, config: StationConfig, opened: OpenedStore) -> None:
        self._path = path
        self._config = config
        self._opened = opened
        self._clock = Clock()
        self._writes: list[StoreWrite] = []
        signer = Signer(read_signing_key(path), config.info.group)
        self._log = make_log(path, config.info, signer, opened, self._clock, Metrics())
        self._node = make_node(config.info, opened.image.lan, signer)
        self._node.begin(self._clock.now(), self._clock.wall())
        self._node.start()
        has_peers = bool(self._node.peers())
        opened.registry.catch_up = CatchUpState(has_peers=has_peers, is_behind=has_peers)  # so no subscription ends
        self._core: StationCore | None = None
        updates = Updates(opened.registry, lambda: self._node.entries, self._put, lambda: past_topics(path))
        slot = config.info.slot
        passes = PassIssuer(slot, opened.registry, signer, self._clock.wall)
        self._commands = change_commands(slot, opened.registry, updates, passes, self._started_core, self._has_left)

    def perform(self, request: Json) -> Json:
        """Carry out a request of `change_commands`, and return its answer."""
        answer = self._commands[request["command"]](request)
        self._flush_configuration()
        return answer

    @property
    def has_only_joined(self) -> bool:
        """Whether the station has never run since it joined, so that its topics are drafts."""
        return self._opened.has_only_joined

    @property
    def wants_second_copy(self) -> bool:
        """Whether the group keeps two copies, and this station has a peer."""
        registry = self._opened.registry
        return bool(registry.stations()) and registry.settings().copies != 1

    def _put(self, key: str, value: bytes | None) -> Version:
        """Write an entry. A new one may have low priority, because another station may have made it meanwhile."""
        allowed = FIRST_WRITES if self._opened.has_only_joined else BLIND_WRITES
        if self._node.catch_up.completeness.is_new and self._node.peers() and not key.startswith(allowed):
            raise NotNow(
                "this station has not finished catching up since it joined, so the change could replace a topic, "
                "list or host that it lacks; start it, or use another station"
            )
        is_doubtful = assumes_absence(key, value) and bool(self._node.peers())
        return self._node.put(key, value, yields=is_doubtful or schema.always_yields(key, value))

    def _check_may_enrol(self) -> None:
        """Raise StartNeeded if a peer may have given out the same names."""
        opened = self._opened
        # A station that has peers without having run or joined is a founder of a `LocalGroup` that is being set up.
        if (peers := opened.registry.stations()) and (opened.image.starts or opened.has_only_joined):
            raise StartNeeded(
                f"no host can be enrolled now: this station is stopped, so it cannot ask "
                f"{', '.join(peer.id for peer in peers)} whether a name is free; start it and try again, or use a "
                "running station"
            )

    def _started_core(self) -> StationCore:
        self._check_may_enrol()
        if self._core is None:
            opened, log, slot = self._opened, self._log, self._config.info.slot
            begin_log_in_pages(log, opened, slot)
            if log.begun_to:
                log.close_segment()
            core = self._core = make_core(opened.registry, slot, opened.image)
            if log.begun_to is not None:  # as after a restore: the events of this command must not be the log's first
                core.begin_log(log.begun_to)
            core.begin(self._clock.now(), self._clock.wall())
            prime_core(opened.registry, core)
            core.set_linked()
        return self._core

    def _has_left(self, number: int) -> bool:
        entry = self._opened.image.hosts.get(number)
        return entry is not None and entry.gone

    def _flush_configuration(self) -> None:
        """Collect the writes of the configuration, and apply them to the registry.

        The time at which the configuration was last up to date (`PutAlive`) is not advanced, because the station has
        not synchronised with any peer.
        """
        for effect in self._node.flush():
            if isinstance(effect, LanPersist):
                self._writes += [write for write in effect.writes if not isinstance(write, PutAlive)]
            elif isinstance(effect, Changed):
                self._opened.registry.apply(effect.entry)

    def commit(self) -> None:
        """Make the changes durable."""
        if self._core is not None:
            effects = self._core.flush()
            self._writes += [write for effect in effects if isinstance(effect, Persist) for write in effect.writes]
            self._writes += self._log.stage(effects, commits=True, name_of=self._core.host_name)
        self._flush_configuration()
        self._opened.store.commit(self._writes)
        withdrawals.record_writes(self._path, self._writes)


@contextmanager
def stopped_station(path: Path) -> Iterator[StoppedStation]:
    """Yield the stopped station in `path`, and commit its changes when the block ends without an error.

    Raises:
        KeyFileError, StoreError, StationRetired: The station cannot be opened, or another process has locked it.
        StoreWentBack: The directory is marked as rolled back.
        NotNow: The store needs a migration, and a peer runs an older release.
    """
    datadir.check_not_starting(path)
    with DirectoryLock(path):
        datadir.check_not_rolled_back(path)
        config = read_station(path)
        check_may_migrate(path, config)
        with open_store(path, config) as opened:
            check_membership(config.info, opened.registry.own_record(), opened.image.view)
            station = StoppedStation(path, config, opened)
            yield station
            station.commit()
