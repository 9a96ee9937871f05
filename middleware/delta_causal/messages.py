"""Live messages and the effects of `LiveStation`. Nothing here is ever stored or acknowledged."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum

from roamcast.middleware.model.effects import Reject
from roamcast.middleware.model.live_past import Id, Lists

STAMP_MAX = (1 << 63) - 1


@dataclass(frozen=True, slots=True)
class LiveMessage:
    """A live message between stations. All destinations receive the same one."""

    src: int
    """The slot of the sending station."""
    stamp: int
    """The sender's hybrid clock in microseconds. It exceeds every timestamp in the message's causal past."""
    delta: int
    """The sender's `LiveSettings.delta`."""
    destinations: tuple[int, ...] | None
    """The receivers' slots, ascending; None for all stations but the sender."""
    past: Lists
    """The *tag*: the predecessors to wait for at each destination."""
    body: bytes

    @property
    def id(self) -> Id:
        """The unique id, (timestamp, sender)."""
        return self.stamp, self.src

    @property
    def size(self) -> int:
        """The length of the body in bytes."""
        return len(self.body)

    def is_to(self, slot: int) -> bool:
        """Return whether `slot` is a destination."""
        return slot != self.src and (self.destinations is None or slot in self.destinations)


class DropReason(Enum):
    """The reason for dropping a valid message. None of these is the sender's fault."""

    LATE = "late"
    """The message arrived after its deadline."""
    DUPLICATE = "duplicate"
    """The message has already been accepted."""
    QUIET = "quiet"
    """This station is in the quiet period after a start or a change of delta."""
    AHEAD = "ahead"
    """The timestamp is further ahead than `skew` allows, so one of the two clocks is wrong."""
    DELTA = "delta"
    """The sender uses a different delta."""
    OVERTAKEN = "overtaken"
    """A possible successor of the message has already been delivered; see `LiveStation.settle`."""
    FULL = "full"
    """The limit on the sender's messages, or on the bytes that wait, has been reached."""


@dataclass(frozen=True, slots=True)
class Deliver:
    """Deliver `message`, the next one in delta-causal order."""

    message: LiveMessage


@dataclass(frozen=True, slots=True)
class Drop:
    """Count a message that was dropped on arrival. `src` and `stamp` identify it."""

    src: int
    stamp: int
    why: DropReason


LiveEffect = Deliver | Drop | Reject
