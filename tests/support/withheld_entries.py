"""Stall the configuration that a station sends, while its message log and its heartbeats pass."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO

from roamcast.mss_station.cli import main
from roamcast.mss_station.net.peers import PeerPort
from roamcast.mss_station.testing import LocalStation
from roamcast.mss_station.testing.fork_server import Forked
from roamcast.mss_station.testing.local_station import fork_command


@contextmanager
def withheld(station: LocalStation, key: str) -> Iterator[None]:
    """Lose a station's configuration frames, from the first with `key` to the block's end. It must use `launch`."""
    _marker(station.directory).write_text(key)
    try:
        yield
    finally:
        _marker(station.directory).unlink()


def launch(arguments: Sequence[str], output: IO[bytes], environment: Mapping[str, str]) -> Forked:
    """Start `mss-station` in a process that obeys `withheld`."""
    return fork_command(arguments, output, environment, run_withholding)


def run_withholding(arguments: list[str]) -> int:
    send, seen = PeerPort.send_lan, set()

    def send_or_lose(port: PeerPort, slot: int, data: bytes) -> bool | None:
        with suppress(FileNotFoundError):
            key = _marker(Path(arguments[1])).read_bytes()
            if key and (key in seen or key in data):
                seen.add(key)
                return True
        return send(port, slot, data)

    PeerPort.send_lan = send_or_lose
    return main(arguments)


def _marker(directory: Path) -> Path:
    return directory.with_name(f"{directory.name}.withheld")
