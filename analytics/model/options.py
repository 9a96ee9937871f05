"""The parameters of one run of the checks."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from roamcast.analytics.model.backlog import Backlog, PackedTable
from roamcast.analytics.model.counted import CountedPositions
from roamcast.analytics.model.days import DAY
from roamcast.analytics.model.discards import Discards
from roamcast.analytics.model.doubts import Doubt
from roamcast.analytics.model.forgotten import ForgottenHosts

MARGIN = 600_000_000
"""The microseconds by which the stations' clocks may differ."""

GRACE = DAY
"""The microseconds for which a log must continue before the absence of an event from it counts."""

Head = tuple[int, str]
"""(seq, chain end in hex) of a segment."""

LastSend = tuple[int, int]
"""(sequence number, the time at which it was sent or 0 if that is unknown)"""

LastAck = tuple[int, int]
"""(n, epoch): the last entry of some origin that a client has acknowledged, and the session that delivered it."""

ContinuedSegment = tuple[int, int, int, str]
"""(slot, generation, seq, chain end in hex) of a segment that one of a later day continues."""


@dataclass(frozen=True, slots=True)
class LogContext:
    """The facts about the logs that come from earlier nights and from the headers of later segments."""

    heads: Mapping[tuple[int, int], Head] = field(default_factory=dict)
    """(slot, generation) -> the last segment that earlier nights have verified."""
    ended: frozenset[int] = frozenset()
    """The stations from which no log is expected."""
    retired: frozenset[int] = frozenset()
    """The stations that were retired. Their logs must be complete, but need not reach the end of the day."""
    followed: frozenset[ContinuedSegment] = frozenset()
    """The segments that one of a later day continues, so that their logs reach the end of the day."""
    read_from: Mapping[tuple[int, int], int] = field(default_factory=dict)
    """(slot, generation) -> the first segment that the run needs. It may precede the head."""
    lost_at: Mapping[int, int] = field(default_factory=dict)
    """The time at which the last station logged the loss of each lost one."""


@dataclass(frozen=True, slots=True)
class Sizes:
    """The sizes that divide and limit the work. Only the last two can change a finding."""

    block_bits: int = 16
    """A window function sees at most 2 ** block_bits positions or numbers."""
    bucket_bits: int = 10
    """Range joins match positions in buckets of 2 ** bucket_bits."""
    live_part: int = 30_000_000
    """The microseconds of live messages that one task checks, unless their delta requires more."""
    suspects_max: int = 10_000
    """The number of late messages whose effects are followed."""
    search_max: int = 20_000_000
    """The number of entries that are searched for those effects."""


@dataclass(frozen=True, slots=True)
class Options:
    """The period that a run covers and what earlier nights have settled. Times are microseconds."""

    since: int = 0
    """Earlier nights have counted the handoffs and live messages before this time."""
    until: int = 0
    """The end of the period, or 0 for none."""
    audited_until: int = 0
    """The end of the day whose state is carried, or 0 for none."""
    settled_until: int = 0
    """The time before which earlier nights have settled everything. A night that waits for logs does not advance it."""
    margin: int = MARGIN
    """The time before `until` in which an entry need not be in its origin's log yet."""
    grace: int = GRACE
    """The time after which an entry that is absent from its origin's continuing log counts as invented."""
    before: LogContext = field(default_factory=LogContext)
    floor: Mapping[int, int] = field(default_factory=dict)
    """Slot -> the first n that is not settled."""
    stamps: Mapping[int, Mapping[int, int]] = field(default_factory=dict)
    """Slot -> the vector timestamp of its last settled entry."""
    numbers: Mapping[tuple[int, int], LastSend] = field(default_factory=dict)
    """(host, incarnation) -> its last settled message."""
    acknowledged: Mapping[tuple[int, int], Mapping[int, LastAck]] = field(default_factory=dict)
    """(host, incarnation) -> slot -> the last settled entry that it has acknowledged."""
    sessionless: frozenset[tuple[int, int]] = frozenset()
    """The (host, incarnation) of each device that has taken its host's name, but has had no session."""
    backlog: Backlog | None = None
    """The settled entries that hosts still await."""
    requests: PackedTable | None = None
    """The requests for arrival reports that earlier nights have carried, as `requests.REQUESTS`."""
    doubts: Sequence[Doubt] = ()
    """The doubts that the previous night has listed."""
    has_subscriptions: bool = True
    """Whether the carried state includes subscriptions."""
    ignored_later_subs: bool = False
    """Whether the carried state is from a version that ignored the SUBs which follow the notice of a gap."""
    counted: CountedPositions = field(default_factory=CountedPositions)
    """What earlier nights have counted."""
    discards: Discards = field(default_factory=Discards)
    """The discarded messages that earlier nights have counted."""
    sizes: Sizes = field(default_factory=Sizes)
    forgotten: ForgottenHosts = field(default_factory=ForgottenHosts)
    """The hosts that all stations have forgotten, and of which only the numbers are carried."""

    @property
    def unaudited_from(self) -> int:
        """The start of the time that the verdict covers. It precedes `since` if nights were skipped."""
        return min(self.audited_until or self.since, self.since)
