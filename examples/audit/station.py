"""The example's station process: `mss-station` with the shared clock, and with a bug that can be switched on."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from unittest.mock import patch

from examples.audit.clock import following
from roamcast.middleware.delivery.downlink import Downlink, Entries
from roamcast.middleware.model.effects import Channel
from roamcast.middleware.peer_link.group_clock import GroupClock
from roamcast.mss_station.cli import main

CLOCK = "clock"
FAULT = "planted-fault"
"""If this file exists, the next frame with a message leaves out its first one, and the station deletes the file."""


def run(home: Path, arguments: list[str]) -> int:
    """Run `mss-station` with the files `CLOCK` and `FAULT` in `home`, and return its exit code."""
    emit = Downlink._emit

    def emit_with_fault(
        downlink: Downlink, channels: Sequence[Channel], prev: int, last: int, entries: Entries
    ) -> None:
        if entries and (home / FAULT).exists():
            (home / FAULT).unlink()
            entries = entries[1:]
        emit(downlink, channels, prev, last, entries)

    # A station keeps its old time after a jump until a peer confirms the new one. That would date messages hours early.
    trusting_jumps = patch.object(GroupClock, "set_peers", lambda _clock, _slots: None)
    with following(home / CLOCK), trusting_jumps, patch.object(Downlink, "_emit", emit_with_fault):
        return main(arguments)
