"""Helpers that delay frames between stations, and show what became of the delayed live messages."""

from __future__ import annotations

from typing import Any


def hold(net: Any, kind: type, source: int = 0, target: int = 0) -> None:
    """Hold back frames of type `kind` from `source` to `target`; 0 matches any station."""
    before = net.hold
    net.hold = lambda s, t, frame: (
        before(s, t, frame) or (isinstance(frame, kind) and source in (0, s) and target in (0, t))
    )


def counts(net: Any, slot: int) -> dict[str, int]:
    """Return a station's live counters."""
    return net.cores[slot].status()["live"]
