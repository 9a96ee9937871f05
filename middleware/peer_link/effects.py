"""The inputs and effects of `peer_link.core.Links`."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Protocol

from roamcast.middleware.model.effects import Channel, Notice, Reject
from roamcast.middleware.model.station_frames import Link, LinkFrame


@dataclass(slots=True, frozen=True)
class Identity:
    """The values with which this process introduces itself in `Link`."""

    group: str
    id: str
    slot: int
    generation: int
    """The random id of the station's data directory; not a counter."""
    boot: int
    """64 random bits that identify this process."""
    starts: int
    """The number of starts, this one included. It must be durable before the first `Link`."""


@dataclass(slots=True, frozen=True)
class Member:
    """A configured peer station."""

    slot: int
    id: str
    generation: int
    """The random id of the station's data directory; not a counter."""


@dataclass(slots=True, frozen=True)
class Seen:
    """The start count and boot id of the newest process of a peer that has linked here."""

    starts: int
    boot: int


class MailCounters(Protocol):
    """The durable counters of station mail that the rollback check compares. They never decrease."""

    @property
    def sent_number(self) -> int:
        """The number of this station's newest mail."""

    def known_of(self, peer: int) -> int:
        """Return the highest number of mail from `peer` that this station knows of."""

    def acknowledged_by(self, peer: int) -> int:
        """Return the highest number of this station's mail that `peer` has acknowledged."""


class StreamCounters(Protocol):
    """The counters of log entries that a handshake compares."""

    def stored_of_open_streams(self) -> tuple[tuple[int, int], ...]:
        """Return (slot, n) of the last stored entry of each stream that is not being ended."""

    def acknowledged_by(self, peer: int) -> Mapping[int, int]:
        """Return, by slot, the last entry of each stream that `peer` has reported as stored in this run."""


class NoStreams:
    """The `StreamCounters` of a station without entries."""

    def stored_of_open_streams(self) -> tuple[tuple[int, int], ...]:
        """Return no stream."""
        return ()

    def acknowledged_by(self, peer: int) -> Mapping[int, int]:
        """Return no stream."""
        return {}


class NoMail:
    """The `MailCounters` of a station without station mail."""

    sent_number = 0

    def known_of(self, peer: int) -> int:
        """Return 0."""
        return 0

    def acknowledged_by(self, peer: int) -> int:
        """Return 0."""
        return 0


@dataclass(slots=True)
class SendLink:
    """Send `frame` on the DEALER to `slot`. If the socket cannot accept it, call `Links.unsent`."""

    slot: int
    frame: Link


@dataclass(slots=True)
class Answer:
    """Send `frame` on the ROUTER to `channel`. If the socket cannot accept it, drop it."""

    channel: Channel
    frame: LinkFrame


@dataclass(slots=True)
class StorePeerBoot:
    """Store `seen` for `slot` across restarts. Losing it only weakens the rollback check."""

    slot: int
    seen: Seen


@dataclass(slots=True)
class Linked:
    """Notify the cores that the connection to `slot` is linked: earlier frames to that peer may have been lost."""

    slot: int


@dataclass(slots=True)
class Stop:
    """End the process and show `text` to the operator, because this station's store has rolled back."""

    text: str


LinkEffect = SendLink | Answer | StorePeerBoot | Linked | Stop | Notice | Reject
