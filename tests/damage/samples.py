"""Samples: the files of a stopped group and its hosts, from which every trial starts."""

from __future__ import annotations

import shutil
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.store import STORE_NAME
from roamcast.mss_station.store.reserve import RESERVE_NAME
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.control import SOCKET_NAME
from roamcast.mss_station.system.files import read_station
from roamcast.mss_station.system.ports import LOOPBACK
from roamcast.mss_station.testing import LocalGroup
from tests.damage import stories
from tests.damage.stages import VICTIM, SteppedStage, virtual_time

AGE = 900 * SECOND
"""A sample's history begins this long ago, so that its virtual time stays behind the clocks of real processes."""
SETTINGS = {"spool-grace": "100ms", "durability": "process", "lowest-agent-version": "0.6.0"}
"""Without packs, a batch fills several pages of the store with its rows."""


class Sample:
    """A directory that `build` has filled."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self.store = home / VICTIM / STORE_NAME
        self.peers = tuple(name for name in ("s2", "s3") if (home / name).exists())
        self.wall = int((home / "wall").read_text())
        """The virtual time at which the history ended."""

    @contextmanager
    def reserving_ports(self) -> Iterator[None]:
        """Keep other tests off the stations' ports, in the way of `ReservedPort`."""
        with ExitStack() as stack:
            for station in (VICTIM, *self.peers):
                info = read_station(self.home / station).info
                for endpoint in (info.hosts, info.stations):
                    mark = stack.enter_context(socket.socket(type=socket.SOCK_DGRAM))
                    mark.bind((LOOPBACK, int(endpoint.rpartition(":")[2])))
            yield


def build(home: Path, stations: int, fill: Callable[[SteppedStage], None] = stories.fill) -> None:
    """Create a sample. `stories.fill` removes one of the stations.

    The files are copied while the victim runs, as after a crash, because a clean stop would empty `log_tail`.
    """
    with (
        virtual_time(Clock().wall() - AGE) as clock,
        closing(LocalGroup(stations, topics=stories.TOPICS, settings=SETTINGS, proxies=False)) as group,
        closing(SteppedStage(group.directory, clock)) as stage,
    ):
        group.enrol(stories.HOSTS, VICTIM)
        for station in group.stations:
            stage.start(station.id)
        stage.wait(lambda: all(each.engine.is_linked for each in stage.stations.values()), "the links")
        stage.collect()
        fill(stage)
        stage.end(*stage.agents, *stage.stations.keys() - {VICTIM})
        assert stage.stations[VICTIM].engine._store.checkpoint()
        left_out = shutil.ignore_patterns(SOCKET_NAME, RESERVE_NAME, f"{STORE_NAME}-*")
        shutil.copytree(group.directory, home, ignore=left_out)
        (home / "wall").write_text(str(clock.wall()))
