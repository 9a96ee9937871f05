"""The frame in which stations tell each other their health. It serves operators only, and no protocol core reads it."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(slots=True, frozen=True)
class Waiting:
    """The messages that wait for some absent hosts."""

    hosts: int = 0
    messages: int = 0
    """Counted once for each recipient."""
    oldest: int = 0
    """The UTC time of the oldest one in microseconds; 0 if there is none."""
    is_partial: bool = False
    """Whether some of the hosts have yet to be counted."""

    def __add__(self, other: Waiting) -> Waiting:
        oldest = min(filter(None, (self.oldest, other.oldest)), default=0)
        return Waiting(
            self.hosts + other.hosts, self.messages + other.messages, oldest, self.is_partial or other.is_partial
        )


@dataclass(slots=True, frozen=True)
class HealthReport:
    """HEALTH: a station's verdict on itself, sent to every peer once a second. It names no host."""

    reason: str
    """The reason why the sender accepts no messages; empty if it is ready. The receiver need not know the word."""
    text: str
    """The cause and its remedy; empty if the sender is ready."""
    problems: tuple[tuple[str, str], ...]
    """(kind, text) of each kind of problem that the sender has, except for its links."""
    unreached: tuple[int, ...]
    """The slots of the peers to which the sender has no working link, in ascending order."""
    delay: int
    """The microseconds by which a slow disk may delay the next report."""
    attached: int
    """The hosts that have a session at the sender."""
    refused: int
    discarded: int
    """The messages that the sender has refused, and the waiting ones that it has discarded, since its start."""
    has_just_discarded: bool
    wants_waiting: bool
    """Whether somebody watches the sender's page, so that its peers should fill in `waiting`."""
    waiting: Waiting | None
    """What waits for the hosts whose last session was at the sender; None if it has not counted."""
