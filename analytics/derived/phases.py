"""The variables of the SQL templates, by the phase of a run from which they are known. Times are microseconds."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import asdict, dataclass
from typing import Any

from roamcast.analytics.derived.constants import CONSTANTS
from roamcast.analytics.engines.workspace import Phase
from roamcast.analytics.model.options import Sizes


@dataclass(frozen=True)
class Period(Phase):
    """What is known once the segments are decoded. `Options` describes the fields of the same names."""

    since: int
    unaudited_from: int
    settled_until: int
    until: int
    margin: int
    grace: int
    floor: Mapping[int, int]
    has_subscriptions: bool
    ignored_later_subs: bool
    sizes: Sizes
    margin_start: int
    """The time from which disagreements between logs are left to the next night."""
    bucket_count: int
    """The number at which the buckets of range joins wrap around."""
    hash_function: str
    salt: int
    """Random, so that no log can be written to make two sums of hashes equal."""

    def variables(self) -> dict[str, Any]:
        """Return the fields, those of `sizes`, and the constants."""
        return CONSTANTS | asdict(self.sizes) | super().variables()


@dataclass(frozen=True)
class Stations(Phase):
    """The stations that the events mention."""

    slots: Sequence[int]
    """Each has a column in every vector."""
    backlog_slots: Sequence[int]
    """The slots that have columns in the carried backlog."""
    backlog_has_counts: bool
    cuts: Mapping[int, int]
    """The last entry of each station that has ended."""
    lost: Collection[int]
    """The stations that ended without a successor."""


@dataclass(frozen=True)
class Evidence(Phase):
    """How complete the stations' logs are, as a summary of the gaps in `doubts`."""

    gaps_of_day: Collection[int]
    """The stations with a gap that affects the day."""
    gap_ends: Mapping[int, int]
    """The time from which a station's log is complete, by any clock. It is `NEVER` for `gaps_of_day`."""
    last_unknown: Mapping[int, int]
    """The highest entry of an origin that the gaps have removed from all logs."""
    ended: Collection[int]
    """The stations that were retired or lost."""
    retired: Collection[int]
    """The stations that have handed their hosts over, including those whose removal is not final."""
    reach: Mapping[int, int]
    """The time up to which each station's log extends."""


@dataclass(frozen=True)
class Settling(Phase):
    """What the night has settled."""

    settled: Mapping[int, int]
    """The first unsettled entry of each origin."""
    settled_before: int
    """The cutoff, in microseconds."""
    session_retention: int
    """The time for which a session is carried although no pending message needs it."""


@dataclass(frozen=True)
class Forgetting(Phase):
    """The evidence by which a settled night finds the hosts that it can forget."""

    recent_from: Mapping[int, int]
    """The first segment of each station that the next night reads, or that of its last restatement if it is earlier."""
    all_have_restated: bool
    """Whether each running station has a restatement. One without it may still have any host."""
    has_departures: bool
    """Whether some host has left or was revoked."""


@dataclass(frozen=True)
class Timeline(Phase):
    """The subject of a timeline: the message (`slot`, `n`), the `clients` of one host, or their message number `n`."""

    limit: int
    """The number of rows in each list."""
    slot: int = 0
    n: int = 0
    clients: Collection[int] = ()

    def variables(self) -> dict[str, Any]:
        """Return the fields and the constants."""
        return CONSTANTS | super().variables()
