"""`Snapshot`: immutable facts about a running station, which other threads may read.

The size of a snapshot, and the cost of taking one, depend on the number of stations but not on hosts or messages.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from roamcast.mss_station.system.histogram import Histogram

if TYPE_CHECKING:  # every short command imports this module
    from roamcast.middleware.model.health_frames import HealthReport, Waiting

Counts = tuple[tuple[str, int], ...]
"""Pairs of a name and its count."""


@dataclass(frozen=True, slots=True)
class StationProcess:
    """The station and its process."""

    id: str
    slot: int
    group: str
    version: str
    starts: int


@dataclass(frozen=True, slots=True)
class Intake:
    """The conditions that decide whether the station accepts messages from hosts. The defaults are the healthy ones."""

    is_stopping: bool = False
    store_failure: str | None = None
    older_peers: str | None = None
    """The cause and remedy, while a peer runs an older release."""
    is_joining: bool = False
    awaits_configuration: bool = False
    """Whether this station admits no host, because it has not caught up since it joined."""
    catching_up: str | None = None
    """The progress of the configuration, while the station catches up after its start or join."""
    is_retiring: bool = False
    awaits_peer: bool = False
    """Whether the check for a rolled-back store still needs a peer's answer."""
    awaited_witnesses: tuple[str, ...] = ()
    """The ids of the peers that must all answer, because the store may lack its last commits."""
    is_log_stalled: bool = False
    is_disk_low: bool = False
    backpressure: str | None = None
    """The reason that waiting hosts are given."""
    is_confirmed: bool = True
    """Whether every station has confirmed this one as a member."""
    is_isolated: bool = False
    is_aside: bool = False
    """Whether the station leaves its duties to its peers."""
    is_aside_for_disk: bool = False
    """Whether it does so because of a slow disk."""
    copies: int = 1
    may_keep_one_copy: bool = False
    """Whether this is a station of a pair that goes on with one copy while its peer is down."""
    has_one_copy: bool = False
    """Whether it is doing so."""
    wrong_clock_lead: int | None = None
    """The system clock's lead over the peers' time in microseconds, if they agree against it."""


@dataclass(frozen=True, slots=True)
class Peer:
    """Another station of the group, as this one sees it. Durations are in seconds, and None until measured."""

    id: str
    slot: int
    state: str
    """`active` or `retiring`."""
    is_up: bool
    """Whether the link is established and the peer has been heard recently."""
    problem: str
    """The fault of the link; empty if the link works, although the peer may not answer on it."""
    silent_s: float | None
    round_trip_s: float | None
    clock_offset_s: float
    starts: int
    missing: int
    """The peer's log entries that are known to exist but are not stored here."""
    waiting: int
    """The peer's log entries that wait here for a causal predecessor."""
    mail_pending: int
    """Station mail that the peer has not acknowledged."""
    endpoint: str = ""
    """The address that this station dials."""
    report: HealthReport | None = None
    """What the peer says about itself; None if its last report is outdated."""
    lacking: int | None = 0
    """The log entries that are kept because the peer has not stored them; None if only its gateway knows."""

    @property
    def is_linked(self) -> bool:
        """Whether the link works. A peer whose store is closed is not up, but still reports why."""
        return self.is_up or (not self.problem and self.report is not None and bool(self.report.reason))


@dataclass(frozen=True, slots=True)
class Hosts:
    """Numbers of hosts."""

    enrolled: int
    attached: int
    attaching: int


@dataclass(frozen=True, slots=True)
class Delivery:
    """The waiting times of messages, in seconds. The ages are None while the station cannot know them."""

    oldest_waiting_s: float | None
    """The age of the oldest message that any host of the group has yet to acknowledge."""
    oldest_attached_s: float | None
    """The longest time for which a message has waited during a session at this station."""
    fresh: Histogram
    backlog: Histogram
    """As in `DeliveryLatency`."""


@dataclass(frozen=True, slots=True)
class Storage:
    """The stored messages and the disk. The size of a file or volume is None if it cannot be read."""

    log_entries: int
    log_bytes: int
    unreplicated: int
    """This station's log entries that some peer has not stored."""
    backlog_entries: int
    backlog_bytes: int
    mail_unread: int
    database_bytes: int | None
    wal_bytes: int | None
    disk_free_bytes: int | None
    disk_bytes: int | None


@dataclass(frozen=True, slots=True)
class Faults:
    """Faults that do not stop messages. The defaults are the healthy values."""

    is_config_stale: bool = False
    log: str | None = None
    upload: str | None = None
    wakeup: str | None = None
    live: str | None = None
    parted_clusters: tuple[tuple[str, ...], ...] = ()
    limited_senders: int = 0
    """The senders that a quota has slowed or refused in the last minute, counted up to 100."""
    stalled_streams: tuple[int, ...] = ()
    """The slots of the stations whose entries are known to exist, but have stopped arriving."""
    config_incomplete: str | None = None
    slow_sync_s: float | None = None
    """The seconds that a sync takes, while the disk is slow."""


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The state of a station at the monotonic time `taken_at`, in microseconds."""

    taken_at: int
    station: StationProcess
    intake: Intake
    faults: Faults
    peers: tuple[Peer, ...]
    hosts: Hosts
    storage: Storage
    counters: Counts
    """`Metrics.counters`, and the core's counts of live messages under `live_OUTCOME`."""
    connections_ended: Counts
    handshakes_failed: Counts
    keys_refused: Counts
    """This and the two previous fields count by port."""
    commits: Histogram
    delivery: Delivery
    wall: int = 0
    """The UTC time in microseconds."""
    is_watched: bool = False
    """Whether somebody has the live page open."""
    waiting: tuple[tuple[int, Waiting], ...] = ()
    """`Census.counts`, which is empty unless a page of the group is open."""
    has_just_discarded: bool = False
    """Whether waiting messages were discarded in the last half hour."""
