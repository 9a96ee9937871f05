"""Crash points inside ``mss-station join`` and ``recover``: the process kills itself with SIGKILL at a stage."""

from __future__ import annotations

import os
import signal
import sys
from typing import Any

from roamcast.mss_station.cli import main
from roamcast.mss_station.setup import init, join, join_files

FILE_EVENTS = ("os.link", "os.mkdir", "os.remove", "os.rename", "os.rmdir", "sqlite3.connect")


def _die(*_: Any, **__: Any) -> None:
    os.kill(os.getpid(), signal.SIGKILL)


def _die_after_request(client: Any, dealer: Any) -> None:
    """Die after the Join frame is sent, without reading the answer."""
    if client._up and client._due > 0:
        dealer.poll(500)
        _die()


def die_at(stage: str) -> None:
    """Replace the function that follows `stage` by one that kills the process."""
    owner, function = {
        "keys": (join_files, join_files._generation),
        "generation": (join, join._JoinClient),
        "asked": (join._JoinClient, join._JoinClient._receive_answer),
        "answered": (join, join.complete),
        "store": (init, init._put),
        "filled": (join_files, join_files.write_station),
        "station.toml": (join_files, join_files._forget),
    }[stage]
    setattr(owner, function.__name__, _die_after_request if stage == "asked" else _die)


def run_until_step(name: str, count: int, arguments: list[str]) -> int:
    """Run a command, and die before the `count`-th operation on a file whose path contains `name`."""
    steps = iter(range(count - 1))

    def watch(event: str, values: tuple[Any, ...]) -> None:
        if event in FILE_EVENTS and name in f"{event} {values}" and next(steps, None) is None:
            _die()

    sys.addaudithook(watch)
    return main(arguments)


def interrupt_at(event: str, name: str, arguments: list[str]) -> int:
    """Run a command, and send it SIGINT at the first audit event `event` whose arguments contain `name`."""
    pending = [signal.SIGINT]

    def watch(found: str, values: tuple[Any, ...]) -> None:
        if pending and found == event and name in str(values):
            signal.raise_signal(pending.pop())

    signal.signal(signal.SIGINT, signal.default_int_handler)
    sys.addaudithook(watch)
    return main(arguments)
