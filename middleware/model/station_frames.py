"""Frames of the station link, between two stations.

docs/internals/station-link.md describes the link, and transport/wire.cddl the encoding, which follows the order of the
fields. The frames of station mail, the configuration, joining and health are in `mail_frames`, `config_records`,
`join_frames` and `health_frames`.

Every frame can be lost, duplicated or overtaken. Vectors are indexed by slot, and times are in microseconds.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from roamcast.middleware.model.backlog import Duplicate
from roamcast.middleware.model.config_records import LanFrame
from roamcast.middleware.model.fitness import FIT, Fitness
from roamcast.middleware.model.fragments import Fragment
from roamcast.middleware.model.health_frames import HealthReport
from roamcast.middleware.model.host_state import HostState
from roamcast.middleware.model.live_past import Past
from roamcast.middleware.model.mail_frames import MailLinkFrame
from roamcast.middleware.model.rows import HostId, Kind, Row, SpoolItem, Vector
from roamcast.middleware.model.timeline import Run, RunStarts
from roamcast.middleware.model.view import GroupView, View
from roamcast.middleware.model.writes import HostEntry, LastValue, RecordImage

LiveTags = tuple[tuple[int, Past], ...]
"""(entry number, live past) pairs in ascending order. A past applies to that entry and the later ones in the frame;
entries before the first pair have an empty past."""


@dataclass(slots=True, frozen=True)
class LiveClock:
    """A clock sample, sent periodically to each peer to bound the clock skew (see `peer_link.clocks`)."""

    wall: int
    """The sender's UTC clock."""
    now: int
    """The sender's monotonic clock."""
    yours: int | None
    """The receiver's monotonic clock minus the sender's, measured on the fastest of the receiver's recent samples; None
    if none has arrived."""
    last_reading: int
    """`now` of the newest sample from the receiver; 0 if none has arrived."""


@dataclass(slots=True, frozen=True)
class LiveCast:
    """A host's live message, sent once by its origin station to all peers. It is never stored or retransmitted."""

    stamp: int
    """The origin's hybrid clock when it accepted the message, in UTC microseconds."""
    delta: int
    """The origin's `Settings.live_delta`. The receiver drops the message if its own value differs."""
    past: Past
    """The live messages that precede this one."""
    floor: tuple[tuple[int, int], ...]
    """(slot, n) of the log entries that precede this message. Slots without a dependency are omitted."""
    deadline: int
    """The message's lifetime, counted from `stamp`; at most `delta`."""
    host: int
    """The sender's host number."""
    incarnation32: int
    """The low 32 bits of the sender's incarnation."""
    kind: Kind
    """BROADCAST, MAIL or TOPIC."""
    addressee: int
    """The host number for MAIL, the topic number for TOPIC, otherwise 0."""
    body: bytes


LINK_VERSION = (3, 0)
"""Version of the station link. Stations link only if their major numbers agree, and are upgraded all together."""


@dataclass(slots=True, frozen=True)
class Link:
    """The handshake: sent on every new connection, as the answer to a `Link`, and periodically as a probe.

    The counters let each side detect a store that has rolled back (see `peer_link.core`).
    """

    version: tuple[int, int]
    """The sender's `LINK_VERSION`."""
    group: str
    """The name of the sender's group."""
    id: str
    """The sender's station id."""
    slot: int
    """The sender's slot."""
    generation: int
    """The random id of the sender's data directory; not a counter."""
    boot: int
    """64 random bits that identify the sender's process."""
    starts: int
    """The number of times that the sender has started; 0 if it only asks whether the versions match."""
    highest_own: int
    """The highest number in the sender's own stream."""
    highest_yours: int
    """The highest number that the sender knows of in the receiver's stream."""
    your_starts: int
    """The highest `starts` that the sender has seen from the receiver."""
    wall: int
    """The sender's UTC clock."""
    mail_own: int = 0
    """The number of the sender's newest station mail, to any station."""
    mail_yours: int = 0
    """The highest number of the receiver's station mail that the sender knows of."""
    stored: tuple[tuple[int, int], ...] = ()
    """(slot, n) of each open stream that the sender stores."""


@dataclass(slots=True, frozen=True)
class WentBack:
    """The answer to a `Link` with lower counters than the sender has already seen: the receiver has rolled back."""

    starts: int
    """The highest start count seen from the receiver."""
    highest: int
    """The highest number seen in the receiver's stream."""
    mail_sent: int = 0
    """The highest number of the receiver's station mail that the sender knows of."""
    mail_acked: int = 0
    """The highest number of the sender's station mail that the receiver has acknowledged."""
    entries_acked: tuple[tuple[int, int], ...] = ()
    """(slot, n) of the streams in which the receiver's `Link` has less than it has acknowledged."""


@dataclass(slots=True, frozen=True)
class NoLink:
    """The answer to a frame on a connection without a handshake, as after a reconnect. The receiver resends `Link`."""


@dataclass(slots=True, frozen=True)
class Refusal:
    """The answer to a `Link` that cannot be accepted, such as one of another group, version, slot or generation."""

    code: str
    """The reason code."""
    text: str
    """The explanation, for people."""


@dataclass(slots=True, frozen=True)
class Mark:
    """A request for a `MarkEcho` once everything before it on this connection has been processed."""

    time: int
    """The sender's monotonic clock, microseconds."""


@dataclass(slots=True, frozen=True)
class MarkEcho:
    """The answer to the newest `Mark`."""

    time: int
    """The `time` of that mark."""


@dataclass(slots=True, frozen=True)
class DataBatch:
    """DATA: log entries of one stream, sent after their commit.

    The origin sends them, or a gateway forwards them. Any station that has them sends them in answer to a NACK.
    """

    origin: int
    """The slot of the stream's station."""
    rows: tuple[Row, ...]
    """The entries, in ascending order of number."""
    live: LiveTags = ()
    """The live messages that precede the entries."""
    runs: RunStarts = ()
    """The runs in which the entries, and the one before the first, were written."""


@dataclass(slots=True, frozen=True)
class Beyond:
    """The part of CLAIMS in which a gateway reports for all stations of its clusters, itself included.

    `stored`, `stable` and `reduce` are the minima of the vectors that those stations have reported for themselves.
    """

    mark: int
    """A digest of the layout and the members. The minima count only at a receiver with the same digest."""
    stored: tuple[tuple[int, int], ...] = ()
    stable: tuple[tuple[int, int], ...] = ()
    reduce: tuple[tuple[int, int], ...] = ()
    down: tuple[int, ...] = ()
    """The silent stations in the sender's clusters."""


@dataclass(slots=True, frozen=True)
class Claims:
    """CLAIMS: a station's acknowledgement vectors, GC watermark and view.

    A station sends it at most once per `Settings.claims_tick` when something has changed, and in full at every
    heartbeat. The vectors never decrease, so the receiver merges them by maximum, in any order.
    """

    full: bool
    """True if the vectors are complete; otherwise they hold only the changes since the previous CLAIMS."""
    stored: tuple[tuple[int, int], ...]
    """(slot, n) pairs: that stream is durable at the sender up to n (level 1)."""
    stable: tuple[tuple[int, int], ...]
    """(slot, n) pairs: the sender knows that every station has stored that stream up to n (level 2)."""
    reduce: tuple[tuple[int, int], ...]
    """(slot, n) pairs: the GC watermark (REDUCE in Ohori et al.). The sender has delivered that stream up to n, and
    all stations have stored the entries that the sender had created by then."""
    sent: int
    """The highest number of its own stream that the sender has transmitted."""
    hlc: int
    """The sender's hybrid clock."""
    want: tuple[int, ...] = ()
    """The slots that should answer with full CLAIMS."""
    view: GroupView | None = None
    """The sender's view of the group; None only in a frame that a driver passes to its own core."""
    beyond: Beyond | None = None
    """A gateway's report for its clusters, or another station's list of silent stations."""
    lossy: tuple[int, ...] = ()
    """The sender's `View.lossy`."""
    settled: tuple[tuple[int, int], ...] = ()
    """(slot, n) pairs: every station has delivered that stream up to n, yet one has asked for such an entry. Either
    that NACK was delayed, or its sender has less than n and has therefore rolled back."""
    can_store: bool = True
    """False while the sender discards the entries of its peers, because its disk is full."""
    is_uncopied: bool = False
    """True while the sender is in its own `View.uncopied`."""
    runs: tuple[tuple[int, int], ...] = ()
    """In a full frame, (slot, id) pairs: the run in which the last stored entry of that stream was written."""
    fitness: Fitness = FIT
    """What ails the sender, and whether it stands aside."""


@dataclass(slots=True, frozen=True)
class Nack:
    """A request to retransmit the entries `first` to `last`, inclusive, of the stream `origin`."""

    origin: int
    first: int
    last: int


@dataclass(slots=True, frozen=True)
class Pull:
    """A request for the payloads of header-only entries, sent when one of the sender's hosts needs them."""

    origin: int
    """The slot of the entries' stream."""
    since: int
    """A token for the sender's current view of the group. The answer echoes it."""
    numbers: tuple[int, ...]
    """The entries' numbers in that stream."""


@dataclass(slots=True, frozen=True)
class Body:
    """The answer to PULL, with as many payloads as fit in one frame. `origin` and `since` are those of the request."""

    origin: int
    since: int
    bodies: tuple[SpoolItem, ...]
    lacking: tuple[int, ...]
    """If the origin has been removed: the requested numbers whose payloads the sender lacks and will not receive unless
    it pulls them itself."""


@dataclass(slots=True, frozen=True)
class Keep:
    """A retiring station's request that its successor fetch and store the payloads `numbers` of the stream `origin`."""

    origin: int
    numbers: tuple[int, ...]


@dataclass(slots=True, frozen=True)
class Kept:
    """The answer to KEEP: the payloads `numbers` of the stream `origin` are durable at the sender, or not needed."""

    origin: int
    numbers: tuple[int, ...]


# ---- handoff (docs/internals/custody.md) ----
#
# Each frame names a host's incarnation (`host_id`) and one attach attempt (`epoch`). The *former* station served the
# session that the attempt's HELLO names, and the *new* station has received that HELLO. Nothing is handed over or
# released, so the new station repeats its request freely until it has the whole answer.


@dataclass(slots=True, frozen=True)
class HandoffReq:
    """New to former station: close the host's session and report its position. Most fields repeat the HELLO."""

    host_id: HostId
    epoch: int
    last_epoch: int
    cursor: int
    has_token: bool
    """True if the host carries its position itself, so that the answer needs no spool."""
    parts: tuple[int, ...] = ()
    """The indices of the spool parts that have already arrived."""
    proof: bytes = b""


@dataclass(slots=True, frozen=True)
class State:
    """Former to new station: the host's position, sent once its session is closed."""

    host_id: HostId
    epoch: int
    found: bool
    """True if the former station has a record of the named session. Otherwise `base` is empty."""
    base: Vector
    """The entries that the host has passed, or that the spool parts contain."""
    past: Vector
    """The former station's DELIV vector and its own stored entries. The new station delivers them first."""
    gap: bool
    """True if messages for the host were discarded and the host has not been notified."""
    order: int
    """For a new incarnation, the join order that the enrolling station has assigned to it; otherwise 0."""
    hlc: int
    """The former station's hybrid clock."""
    parts: int
    """The number of `SpoolPart` frames. The handoff proceeds when all of them have arrived."""
    extensions: dict[str, bytes] = field(default_factory=dict)
    """Optional state by service name, such as the live messages that the host may have received."""


@dataclass(slots=True, frozen=True)
class SpoolPart:
    """Former to new station, after STATE: a part of the messages to replay first."""

    host_id: HostId
    epoch: int
    index: int
    """The index of this part, from 0."""
    count: int
    """The number of parts."""
    entries: tuple[SpoolItem, ...]
    """The messages, in delivery order."""


@dataclass(slots=True, frozen=True)
class HandoffNack:
    """Former to new station: the request is refused."""

    host_id: HostId
    epoch: int
    code: str
    """'stale' (a later attempt exists), 'reset' (the host's state has rolled back) or 'bad-claim'."""
    highest: int = 0
    """For 'stale', the highest epoch that the former station has seen."""


# ---- membership (docs/internals/membership.md) ----


@dataclass(slots=True, frozen=True)
class Adopt:
    """Retiring station to its successor: one custody record."""

    image: RecordImage
    parts: int
    """The number of `AdoptPart` frames that carry the record's spool."""
    shift: int
    """The offset to subtract from the sender's positions, so that they lie below all of the receiver's."""
    join_order: int
    """An upper bound of the incarnation ranks that the sender has assigned."""


@dataclass(slots=True, frozen=True)
class AdoptPart:
    """Retiring station to its successor, after ADOPT: a part of the record's spool."""

    key: tuple[int, int, int]
    """The record's `RecordKey`."""
    index: int
    """The index of this part, from 0."""
    count: int
    """The number of parts."""
    entries: tuple[tuple[int, SpoolItem], ...]
    """(position, message) pairs in ascending order."""


@dataclass(slots=True, frozen=True)
class Adopted:
    """Successor to the retiring station: the record `key` and its spool are durable."""

    key: tuple[int, int, int]


@dataclass(slots=True, frozen=True)
class Reserve:
    """Sponsor to all peers: the request to reserve `slot` for the joining station with this `generation`."""

    slot: int
    generation: int
    """The random id of the joining station's data directory; not a counter."""


@dataclass(slots=True, frozen=True)
class Reserved:
    """The answer to RESERVE."""

    slot: int
    generation: int
    """The random id of the joining station's data directory; not a counter."""
    granted: bool
    """True if the reservation is durable; False if the slot belongs to another station."""
    highest: int
    """The highest slot that the sender knows of."""


@dataclass(slots=True, frozen=True)
class SnapshotReq:
    """Joining station to its sponsor: the request for the next part of the snapshot.

    A snapshot contains log entries, then hosts, then retained messages, each in the order of the position at which they
    last changed. The fields give the progress in each.
    """

    after: int
    """The last log position received."""
    host: tuple[int, int] = (0, 0)
    """(position of its last change, number) of the last host received."""
    value: int = 0
    """The position of the last retained message received."""


@dataclass(slots=True, frozen=True)
class Snapshot:
    """Sponsor to the joining station: a part of the current store."""

    request: SnapshotReq
    """The request that this part answers."""
    following: SnapshotReq
    """The request for the next part."""
    rows: tuple[tuple[int, int, Vector, Row], ...]
    """(position, audience, DELIV vector at that position, log entry) at the sponsor."""
    duplicates: tuple[Duplicate, ...]
    hosts: tuple[HostEntry, ...]
    host_states: tuple[HostState, ...]
    values: tuple[tuple[LastValue, SpoolItem], ...]
    """The retained messages, each with its payload."""
    complete: bool
    """True in the last part. The remaining fields then describe the whole snapshot."""
    delivered: Vector
    """The sponsor's DELIV vector."""
    settled: Vector
    """The entries that every other station is known to have delivered."""
    last_position: int
    """The end of the sponsor's log."""
    hlc: int
    """The sponsor's hybrid clock."""
    view: View
    """The sponsor's view of the group."""
    runs: tuple[Run, ...] = ()
    """The runs in which the entries from `settled` to `delivered` were written."""


GroupFrame = Adopt | AdoptPart | Adopted | Reserve | Reserved | SnapshotReq | Snapshot
BodyFrame = Pull | Body | Keep | Kept

CustodyFrame = HandoffReq | State | SpoolPart | HandoffNack
LinkFrame = Link | WentBack | NoLink | Refusal
PeerFrame = DataBatch | Claims | Nack | BodyFrame | CustodyFrame | GroupFrame | LanFrame | LiveCast
StationFrame = LinkFrame | PeerFrame | MailLinkFrame | LiveClock | Fragment | Mark | MarkEcho | HealthReport
