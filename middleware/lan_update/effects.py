"""The effects of `LanNode`.

The rule of `model.effects` applies: nothing after a `LanPersist` may leave the process before that write is durable.
"""

from __future__ import annotations

from dataclasses import dataclass

from roamcast.middleware.model.config_records import Entry, LanPacket, LanWrite
from roamcast.middleware.model.effects import Notice, Reject


@dataclass(slots=True)
class LanPersist:
    """Apply `writes` atomically, and make them durable before performing any later effect."""

    writes: tuple[LanWrite, ...]


@dataclass(slots=True)
class SendLan:
    """Send `packet` to `peer`. Call `LanNode.acked` when its `LanAck` arrives, or `LanNode.failed` if sending fails."""

    peer: str
    packet: LanPacket


@dataclass(slots=True)
class Acknowledge:
    """Send `LanAck(number)` to `peer`. The writes that the packet caused precede this effect."""

    peer: str
    number: int


@dataclass(slots=True)
class Changed:
    """Apply the new entry of a key. This is also emitted for local updates, and for deletions (value None)."""

    entry: Entry


@dataclass(slots=True)
class Dropped:
    """Forget `key`, which has neither an entry nor a tombstone any more."""

    key: str


LanEffect = LanPersist | SendLan | Acknowledge | Changed | Dropped | Notice | Reject
