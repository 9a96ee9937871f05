"""The last contact with a host, as its station tells the others. It serves operators, and no protocol rule reads it."""

from __future__ import annotations

from collections.abc import Sequence
from enum import IntEnum
from typing import Final, NamedTuple

from roamcast.middleware.model.rows import Vector


class Link(IntEnum):
    """The state of a host's session. The values are part of the store and station link formats."""

    UNKNOWN = 0
    ATTACHED = 1
    DETACHED = 2
    INTERRUPTED = 3  # the station stopped during the session, so the host may have been heard after `heard_at`


class Contact(NamedTuple):
    """What the station of a session knew at `noted_at`. Times are UTC microseconds."""

    epoch: int = 0
    link: int = Link.UNKNOWN
    noted_at: int = 0
    heard_at: int = 0
    """The time of the host's last frame; 0 if it is unknown."""
    sent: Vector = ()
    """Entries that have been sent to the host, if they were meant for it. Those below its floor may be left out."""

    def pack(self) -> tuple[int, ...]:
        """Return the fields as one list of integers, which is empty if nothing is known."""
        return (*self[:4], *self.sent) if self.link else ()

    @classmethod
    def unpack(cls, integers: Sequence[int]) -> Contact:
        """Decode the result of `pack`. Raises ValueError if it is too short."""
        if not integers:
            return NO_CONTACT
        epoch, link, noted_at, heard_at, *sent = integers
        return cls(epoch, link, noted_at, heard_at, tuple(sent))


NO_CONTACT: Final = Contact()
