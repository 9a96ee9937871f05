"""The stations of a run: their clocks, their uploads, and the fault that can be planted in them."""

from __future__ import annotations

import time
from collections.abc import Iterable
from dataclasses import replace
from functools import partial
from pathlib import Path

from examples.support.cluster import Cluster, Station
from examples.support.commands import station_command
from roamcast.middleware.custody.sessions import Sessions
from roamcast.mss_station import Error
from roamcast.mss_station.cli import main
from roamcast.mss_station.log.files import segment_path, segments
from roamcast.mss_station.testing import wait_for
from roamcast.transport.segment.files import end_of
from tests.soak.small import clocks

TOPICS = ("news", "road")
SETTINGS = {"attach-interval": "100ms"}
SKIP_FILE = "skip"


class Stations(Cluster):
    """Three stations and a spare."""

    def __init__(self, home: Path) -> None:
        launch = partial(clocks.launch, program=_able_to_skip)
        super().__init__(home, 3, later=1, launch=launch, topics=TOPICS, settings=SETTINGS)
        self._offset = 0.0
        self._uploaded: dict[str, bytes] = {}

    def set_clocks(self, moment: float) -> None:
        """Set all clocks to a time in seconds since 1970."""
        self._offset = moment - time.time_ns() / 1e9
        for station in (*self.stations, *self.spares):
            self.step_clock(station, 0)

    def step_clock(self, station: Station, seconds: float) -> None:
        """Let one clock lead the others."""
        clocks.set_offset(station.directory, self._offset + seconds)

    def wait_in_step(self) -> None:
        """Wait until the stations have compared their clocks again. Until then, they refuse the operator's changes."""
        for station in self.members:
            wait_for(partial(self._accepts_change, station), f"{station.id} to trust its clock")

    def _accepts_change(self, station: Station) -> bool:
        try:
            station.admin.topics.add(f"unused-{len(station.admin.topics.list())}-{station.id}")
        except Error as error:
            assert "clock" in str(error), error
            return False
        return True

    def close_segments_at(self, moment: float) -> None:
        """Set all clocks to a time at which the open segments are due, and wait until those are closed."""
        wait_for(lambda: all(segments(each.directory) for each in self.members), "a new station's first segment")
        wait_for(lambda: not any(each.status()["log"]["waiting"] for each in self.members), "the events to be written")
        newest = [segment_path(each.directory, segments(each.directory)[-1]) for each in self.members]
        self.set_clocks(moment)
        wait_for(lambda: all(end_of(path.read_bytes())[2] for path in newest), "the segments to be closed")

    def upload(self, stations: Iterable[Station]) -> dict[str, bytes]:
        """Upload these stations' closed segments. Return the new and changed files by path."""
        folder = self.directory / "uploads"
        for station in stations:
            station_command("logs", "upload", station.directory, folder)
        before = self._uploaded
        self._uploaded = {str(path.relative_to(folder)): path.read_bytes() for path in folder.glob("*/*/*")}
        return dict(self._uploaded.items() - before.items())

    def plant_skip(self, host: str, slot: int, n: int) -> None:
        """Let the host's next session begin behind this message."""
        (self.directory / SKIP_FILE).write_text(f"{self.admin.hosts.get(host).number} {slot} {n}")


def _able_to_skip(arguments: list[str]) -> int:
    order, open_session = Path(arguments[1]).with_name(SKIP_FILE), Sessions.open

    def open_too_late(sessions, record, opening, writes):
        host, slot, n = map(int, order.read_text().split()) if order.exists() else (0, 0, 0)
        if host == record.host_id.number:
            base = tuple(max(had, n) if index == slot else had for index, had in enumerate(opening.base))
            opening = replace(opening, base=base)
        open_session(sessions, record, opening, writes)

    Sessions.open = open_too_late
    return main(arguments)
