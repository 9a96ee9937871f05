"""The frames between the elements of a cluster, and the effects that an element returns to its driver.

An element has one stream in each of its clusters, numbered from 1. A station's stream holds its own entries, and a
gateway's holds its relays. Every entry carries its origin (`slot`, the paper's LSRC) and its number there (`n`, LSEQ).
All counters are inclusive.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol

Counts = tuple[tuple[int, int], ...]
"""(element, number) pairs in ascending order. An omitted element carries no information."""


class Item(Protocol):
    """The part of a log entry that the protocol reads."""

    @property
    def slot(self) -> int:
        """The station at which the entry originated."""

    @property
    def n(self) -> int:
        """The entry's number at that station."""


@dataclass(frozen=True, slots=True)
class Data:
    """Consecutive entries of one stream, broadcast or retransmitted on request. It carries no claims."""

    stream: int
    first: int
    items: tuple[Item, ...]


@dataclass(frozen=True, slots=True)
class Nack:
    """A request to retransmit the entries `first` to `last` of a stream."""

    stream: int
    first: int
    last: int


@dataclass(frozen=True, slots=True)
class Added:
    """The announcement of an added element, whose claims start at `base`."""

    element: int
    is_gateway: bool
    base: Counts


@dataclass(frozen=True, slots=True)
class Claims:
    """The sender's acknowledgement vectors. Claims stay true and merge by maximum, so any may be omitted."""

    full: bool
    stored: Counts
    """ACK: the prefix of each stream that the sender has; for a gateway, that all stations behind it have too."""
    stable: Counts
    """PACK: the prefix that the sender knows to be stable; for a gateway, that all stations behind it know so too."""
    room: Counts
    """The prefixes that a gateway has passed on to all reachable stations. They serve only for flow control."""
    sent: int
    """The highest number that the sender has sent on its own stream."""
    want: tuple[int, ...]
    """The elements whose full claims the sender requests."""
    closed: Counts
    """The closed elements, and how much of their streams the sender itself has."""
    elements: tuple[int, ...]
    """All added elements that the sender knows."""
    added: tuple[Added, ...]
    """Those of them that some element has not confirmed."""


Frame = Data | Nack | Claims


@dataclass(frozen=True, slots=True)
class ToAll:
    """Effect: send a frame to every other element of the cluster, reachable or not."""

    cluster: int
    frame: Frame


@dataclass(frozen=True, slots=True)
class ToOne:
    """Effect: send a frame to one element."""

    cluster: int
    element: int
    frame: Frame


@dataclass(frozen=True, slots=True)
class Ended:
    """Effect: this element has been removed and must stop in all its clusters."""

    cluster: int


@dataclass(frozen=True, slots=True)
class Refused:
    """Effect: an invalid frame was ignored."""

    cluster: int
    element: int
    why: str


Effect = ToAll | ToOne | Ended | Refused
