"""What keeps a station from working, as it reports that to its peers. `custody.duties` draws the consequences."""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum
from typing import Final


class Ailment(IntEnum):
    """The conditions of a running station, from the best for its hosts to the worst."""

    NONE = 0
    SLOW_DISK = 1
    WRONG_CLOCK = 2
    """It uses its peers' time, but refuses live messages and expires nothing."""
    NO_INTAKE = 3
    """It delivers, but accepts no messages from hosts."""
    CANNOT_STORE = 4
    """It may also lack the entries of its peers, because its disk is full or commits fail."""
    CUT_OFF = 5
    """It hears no peer, or no peer stores its entries."""
    NOT_SERVING = 6
    """It admits no hosts, because it is joining, retiring or stopping."""

    @property
    def stops_intake(self) -> bool:
        """Whether the station accepts no messages and no enrolments, even if it has no fitter peer."""
        return self >= Ailment.NO_INTAKE

    @property
    def stops_replication(self) -> bool:
        """Whether the station may lack the entries of its peers, and its own may not reach them."""
        return self >= Ailment.CANNOT_STORE


@dataclass(frozen=True, slots=True)
class Fitness:
    """A station's report about itself."""

    ailment: Ailment = Ailment.NONE
    """The worst one that applies."""
    sync: int = 0
    """The microseconds that its commits have recently taken; 0 if that is negligible."""
    is_aside: bool = False
    """Whether it leaves its duties to its peers."""


FIT: Final = Fitness()


@dataclass(slots=True)
class Standing:
    """A station's recent decisions about its duties. They outlast a failed commit. Times are monotonic microseconds."""

    cause: Ailment = Ailment.NONE
    """The last ailment for which it has stood aside, until it takes its duties back."""
    patience: int = 0
    """The time for which a change must last before the station acts on it. It grows with each relapse."""
    returned_at: int | None = None
    """The last time at which it took its duties back."""
