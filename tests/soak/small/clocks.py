"""Step the wall clock of one station's process. The machine's clock stays as it is."""

from __future__ import annotations

import mmap
import struct
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import IO

from roamcast.mss_station.cli import main
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.testing.fork_server import Forked
from roamcast.mss_station.testing.local_station import fork_command

OFFSET = struct.Struct("q")


def set_offset(directory: Path, seconds: float) -> None:
    """Make the clock of the station in `directory` lead by `seconds`, now and after a restart."""
    file = _offset_file(directory)
    file.touch()
    with file.open("r+b") as shared:
        shared.write(OFFSET.pack(round(seconds * 1e6)))


def launch(arguments: Sequence[str], output: IO[bytes], environment: Mapping[str, str]) -> Forked:
    """Start `mss-station`. With the command `run`, its clock follows `set_offset`."""
    if arguments[0] != "run":
        return fork_command(arguments, output, environment)
    if not _offset_file(directory := Path(arguments[1])).exists():
        set_offset(directory, 0)
    return fork_command(arguments, output, environment, _run_with_offset)


def _offset_file(directory: Path) -> Path:
    return directory.with_name(f"{directory.name}.clock")


def _run_with_offset(arguments: list[str]) -> int:
    with _offset_file(Path(arguments[1])).open("rb") as file:
        shared = mmap.mmap(file.fileno(), OFFSET.size, access=mmap.ACCESS_READ)
    true_wall = Clock.wall
    Clock.wall = lambda clock: true_wall(clock) + OFFSET.unpack_from(shared)[0]
    return main(arguments)
