"""Durable writes: the contents of a `Persist` effect, and the stored state that they produce.

`DurableState.apply` defines the meaning of every write. The simulator uses `DurableState` as its disk, and tests check
that the SQLite store holds the same after the same writes.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Final

from roamcast.middleware.model.backlog import Backlog, Duplicate, MemoryBacklog, PutBacklog, PutBody, TrimBacklog
from roamcast.middleware.model.config_records import LanImage, LanWrite
from roamcast.middleware.model.host_state import HostState
from roamcast.middleware.model.invitations import DropInvitation, InvitationImage, InvitationWrite, PutInvitation
from roamcast.middleware.model.rows import HostId, MessageId, Row, SpoolItem, Vector
from roamcast.middleware.model.timeline import Run
from roamcast.middleware.model.view import View

RecordKey = tuple[int, int, int]
"""(host number, incarnation, arrival epoch): the key of a custody record."""

SpoolLine = tuple[int, int, int, int, MessageId]
"""(position, slot, n, topic, sub): a spool entry. The last two are as in `SpoolItem`."""


@dataclass(slots=True, frozen=True)
class SpoolAdd:
    """Append entries to the spool of the record `key`."""

    key: RecordKey
    entries: tuple[SpoolLine, ...]
    """The new entries, in ascending order of position."""
    items: tuple[SpoolItem, ...]
    """The payloads that are not stored yet. All spools share one copy of each payload; see `PutItems`."""


@dataclass(slots=True, frozen=True)
class SpoolTrim:
    """Delete the spool entries of the record `key` up to and including position `upto`."""

    key: RecordKey
    upto: int


@dataclass(slots=True, frozen=True)
class SpoolDrop:
    """Delete the spool entries of the record `key` at `positions`."""

    key: RecordKey
    positions: tuple[int, ...]


@dataclass(slots=True, frozen=True)
class SpoolRenumber:
    """Renumber the spool of the record `key` in order, so that its last entry has position -1."""

    key: RecordKey


@dataclass(slots=True, frozen=True)
class SpoolMove:
    """Move the spool of the record `source` to the record `target`, whose spool is empty."""

    source: RecordKey
    target: RecordKey


@dataclass(slots=True, frozen=True)
class DropSpoolItems:
    """Delete payloads that no spool entry or retained message refers to."""

    ids: tuple[MessageId, ...]


@dataclass(slots=True, frozen=True)
class PutItems:
    """Store the payloads of retained messages, so that they outlive their log entries."""

    items: tuple[SpoolItem, ...]
    """The messages. If `item` is None, the store copies the payload from the log or the backlog."""


SpoolWrite = SpoolAdd | SpoolTrim | SpoolDrop | SpoolRenumber | SpoolMove | DropSpoolItems | PutItems


def apply_spool(write: SpoolWrite, spools: dict[RecordKey, list[SpoolLine]], items: dict[MessageId, SpoolItem]) -> None:
    """Apply `write` to the spools and their shared payloads, in place."""
    match write:
        case SpoolAdd(key, entries, fresh):
            spools.setdefault(key, []).extend(entries)
            items.update(((item.slot, item.n), item) for item in fresh)
        case SpoolTrim(key, upto):
            spools[key] = [entry for entry in spools.get(key, []) if entry[0] > upto]
        case SpoolDrop(key, positions):
            spools[key] = [entry for entry in spools.get(key, []) if entry[0] not in positions]
        case SpoolRenumber(key):
            spool = spools.get(key, [])
            spools[key] = [(i - len(spool), *line[1:]) for i, line in enumerate(spool)]
        case SpoolMove(source, target):
            spools[target] = spools.pop(source, [])
        case DropSpoolItems(ids):
            for message_id in ids:
                items.pop(message_id, None)
        case PutItems(kept):
            items.update(((item.slot, item.n), item) for item in kept)


@dataclass(slots=True, frozen=True)
class Legacy:
    """The part of a custody record from store format 4 that its station must still publish (`custody.migration`)."""

    sole: bool
    """True if no other record of the host can be named in a HELLO: no handoff or claim was unfinished."""
    expired: bool
    """True if the record was a tombstone or an unconfirmed join, so that the host's next session starts with a gap."""
    last_number: int
    """The host's highest durable sequence number."""
    extensions: tuple[tuple[str, bytes], ...]
    """The packed subscriptions and their ends, by name."""


UNKNOWN_POSITION: Final = 1 << 62
"""The value of `RecordImage.sent` while the host is attached: any entry may have been sent before a crash."""


@dataclass(unsafe_hash=True, slots=True)  # never changed, but freezing slows its construction
class RecordImage:
    """The in-memory form (*image*) of a stored custody record, without its spool (docs/internals/custody.md).

    A record covers one *stay* of a host: its consecutive sessions at this station. It translates the position that a
    HELLO names into a vector.
    """

    host_id: HostId
    arrival_epoch: int
    """The epoch of the stay's first session; 0 for the record created by enrolment."""
    last_epoch: int
    """The epoch of the last session whose WELCOME the host is known to have received."""
    session_epoch: int
    """The epoch of the newest session that this station has opened for the record."""
    highest_epoch: int
    """The highest epoch of any attempt that has named this record."""
    base: Vector
    """The entries that the host had passed when the session began, or that are in its spool."""
    base_cursor: int
    """A position that the host has acknowledged in session `session_epoch`."""
    sent: int
    """An upper bound of the log positions sent during the stay, or `UNKNOWN_POSITION`."""
    past: Vector = ()
    """The entries that the host may have received or sent before it arrived."""
    moved_to: tuple[int, int] | None = None
    """(slot, epoch) of the last attempt that has asked for the host's position since the session, or None."""
    join: int = 0
    """The join order of a new incarnation that the host has not confirmed yet; otherwise 0."""
    gap: bool = False
    """True if the session's WELCOME reported a gap and the host has not confirmed it."""
    tokens: bool = False
    """True if the session's frames carry the resume token, so that `base` may cover unacknowledged messages."""
    ephemeral: bool = False
    """True if the agent keeps no state; see `Hello.ephemeral`."""
    away_since: int = 0
    """The time at which the connection was lost, in UTC microseconds; 0 if attached or never attached."""
    shift: int = 0
    """The offset to subtract from positions of session `session_epoch`, if a retired station assigned them."""
    legacy: Legacy | None = None
    """Set if the record was migrated from store format 4 and has had no session since."""

    @property
    def key(self) -> RecordKey:
        """The record's key in the store."""
        return (*self.host_id, self.arrival_epoch)


@dataclass(unsafe_hash=True, slots=True)  # never changed, but freezing slows its construction
class HostEntry:
    """A host's membership, as derived from the log entries delivered at this station."""

    number: int
    """The host number."""
    incarnation: int
    """The newest incarnation; 0 if none is bound yet."""
    stamp: tuple[int, int, int]
    """(join order, slot, n) of the log entry that made this incarnation the newest. The first one has order 0."""
    gone: bool
    """True if the host has left or was revoked."""
    replaced: tuple[int, ...] = ()
    """The last few incarnations that a newer one has replaced."""
    collected: tuple[tuple[int, int], ...] = ()
    """Only from store format 4: (first, last) ranges of the sequence numbers of `incarnation` whose log entries were
    garbage-collected. They are the start of `HostState.numbers`."""

    @property
    def join_order(self) -> int:
        """The join order of the newest incarnation."""
        order, _slot, _n = self.stamp
        return order


@dataclass(slots=True, frozen=True)
class LastValue:
    """A reference to a topic's retained message: the newest delivered here. On a presence topic, the host's state."""

    topic: int
    """The topic number."""
    order: tuple[int, int, int]
    """The sort key; the largest wins. (hybrid clock, slot, 0), or for presence (incarnation rank, epoch, 1 if away)."""
    slot: int
    """The slot of the message's origin."""
    n: int
    """The message's number in that station's stream."""
    position: int
    """The message's position in this station's log."""
    cleared: bool
    """True if the retained message was cleared. The record stays, so that an older message cannot replace it."""

    @property
    def is_offline(self) -> bool:
        """On a presence topic, whether the host is offline."""
        _rank, _epoch, is_away = self.order
        return bool(is_away)


@dataclass(slots=True, unsafe_hash=True)  # never changed, but freezing slows its construction
class PutRow:
    """Insert a log entry, and advance its stream's counters and the hybrid clock."""

    row: Row
    position: int | None = None
    """The entry's position if it is already delivered. `row.position` may change before the commit."""


@dataclass(slots=True, unsafe_hash=True)  # never changed, but freezing slows its construction
class PlaceRow:
    """Record that the stored entry (slot, n) is delivered at `position`.

    This advances the stream's `delivered` counter, the end of the log and the hybrid clock.
    """

    slot: int
    n: int
    position: int
    hlc: int


@dataclass(slots=True, frozen=True)
class DropRows:
    """Delete the log entries of the stream `slot` up to and including `floor`. Copies in the backlog stay."""

    slot: int
    floor: int


@dataclass(slots=True, frozen=True)
class PutRecord:
    """Insert or replace a custody record. Its spool is unchanged."""

    image: RecordImage


@dataclass(slots=True, frozen=True)
class DropRecord:
    """Delete a custody record and its spool entries."""

    key: RecordKey


@dataclass(slots=True, frozen=True)
class PutHostState:
    """Insert or replace a host's replicated state."""

    state: HostState


@dataclass(slots=True, frozen=True)
class PutSettled:
    """Raise `Stream.settled` of each stream to its component of `vector`. Components of 0 are ignored."""

    vector: Vector


@dataclass(slots=True, frozen=True)
class PutDuplicate:
    """Record that a log entry is a duplicate."""

    duplicate: Duplicate


@dataclass(slots=True, frozen=True)
class DropDuplicates:
    """Forget the duplicates with these ids."""

    ids: tuple[MessageId, ...]


@dataclass(slots=True, frozen=True)
class PutLast:
    """Insert or replace the reference to a topic's retained message."""

    value: LastValue


@dataclass(slots=True, frozen=True)
class DropLast:
    """Delete the references to the retained messages of removed topics."""

    topics: tuple[int, ...]


@dataclass(slots=True, frozen=True)
class PutHeld:
    """Store a record of the retiring station `origin`, inactive until that station's removal is final.

    Its spool is stored like any other.
    """

    origin: int
    """The slot of the retiring station."""
    image: RecordImage


@dataclass(slots=True, frozen=True)
class DropHeld:
    """Delete a record stored by `PutHeld`."""

    key: RecordKey
    spool: bool
    """True to keep its spool, because the record becomes active here; False to delete the spool too."""


@dataclass(slots=True, frozen=True)
class PutHost:
    """Insert or replace a host's membership entry."""

    entry: HostEntry


@dataclass(slots=True, frozen=True)
class DropHost:
    """Delete the membership entry and the replicated state of a forgotten host."""

    number: int


@dataclass(slots=True, frozen=True)
class PutHighestForgotten:
    """Replace `DurableState.highest_forgotten`."""

    number: int


UnexplainedKey = tuple[int, int, int]
"""(host number, topic, slot of the source) of an unexplained subscription; see `delivery.unexplained`."""

UNREVIEWED: Final[UnexplainedKey] = (0, 0, 0)
"""The key for all subscriptions that came with a snapshot or an older store, any of which may be unexplained."""


@dataclass(slots=True, frozen=True)
class PutUnexplained:
    """Record an unexplained subscription."""

    key: UnexplainedKey


@dataclass(slots=True, frozen=True)
class DropUnexplained:
    """Delete the record of an unexplained subscription."""

    key: UnexplainedKey


@dataclass(slots=True, frozen=True)
class PutTopicDrafts:
    """Replace `DurableState.topic_drafts`."""

    entries: tuple[tuple[str, bytes], ...]


@dataclass(slots=True, frozen=True)
class PutStart:
    """Store the station's start count. It must be durable before the process sends its first `Link`."""

    starts: int


@dataclass(slots=True, frozen=True)
class PutClock:
    """Advance the stored hybrid clock to a value that no log entry here records, as after a join or a handoff."""

    hlc: int


@dataclass(slots=True, frozen=True)
class PutClockLag:
    """Replace `DurableState.clock_lag`."""

    lag: int


@dataclass(slots=True, frozen=True)
class PutView:
    """Replace the station's view of the group."""

    view: View


@dataclass(slots=True, frozen=True)
class PutReservation:
    """Reserve `slot` permanently for the joining station with this `generation`."""

    slot: int
    generation: int
    """The random id of the joining station's data directory; not a counter."""


@dataclass(slots=True, frozen=True)
class PutStreams:
    """Store the counters of a completed snapshot at a joining station."""

    streams: tuple[tuple[int, int, int, int], ...]
    """(slot, stored, delivered, floor) of each stream. `PutSettled` follows."""
    last_position: int
    hlc: int


@dataclass(slots=True, frozen=True)
class DropSnapshot:
    """Delete the contents of an unfinished snapshot. Its positions would not match those of another sponsor."""


Write = (
    PutRow
    | PutBody
    | PlaceRow
    | DropRows
    | PutRecord
    | DropRecord
    | PutBacklog
    | TrimBacklog
    | PutSettled
    | PutHostState
    | PutDuplicate
    | DropDuplicates
    | PutLast
    | DropLast
    | SpoolWrite
    | PutHeld
    | DropHeld
    | PutHost
    | DropHost
    | PutHighestForgotten
    | PutUnexplained
    | DropUnexplained
    | PutTopicDrafts
    | PutStart
    | Run
    | PutClock
    | PutClockLag
    | PutView
    | PutReservation
    | PutStreams
    | DropSnapshot
    | InvitationWrite
    | LanWrite
)


@dataclass(slots=True)
class Stream:
    """The counters of one station's stream. They outlive the log entries."""

    stored: int = 0
    """The highest number stored here."""
    delivered: int = 0
    """The highest number that has a position in this station's log."""
    floor: int = 0
    """The highest number that has left the log, by deletion or into the backlog."""
    settled: int = 0
    """The highest number that every station is known to have delivered; see `custody.watermark`."""


@dataclass(slots=True)
class DurableState:
    """The content of a station's store as plain objects. A core is constructed from it."""

    rows: dict[MessageId, Row] = field(default_factory=dict)
    """The log entries above the streams' floors."""
    streams: dict[int, Stream] = field(default_factory=dict)
    """The stream counters, by slot."""
    last_position: int = 0
    """The end of the log."""
    hlc: int = 0
    """The hybrid clock, in UTC microseconds."""
    clock_lag: int = 0
    """The last known lag of the station's wall clock behind the fastest of its peers, in microseconds."""
    starts: int = 0
    """The number of times that the station has started."""
    runs: list[Run] = field(default_factory=list)
    """The runs of this station and of its peers, in the order in which they became known."""
    records: dict[RecordKey, RecordImage] = field(default_factory=dict)
    """The active custody records."""
    spools: dict[RecordKey, list[SpoolLine]] = field(default_factory=dict)
    """Each record's spool, in ascending order of position."""
    held: dict[RecordKey, tuple[int, RecordImage]] = field(default_factory=dict)
    """(slot of the retiring station, record) of the records stored by `PutHeld`."""
    items: dict[MessageId, SpoolItem] = field(default_factory=dict)
    """The payloads of spooled and retained messages."""
    last: dict[int, LastValue] = field(default_factory=dict)
    """The retained messages, by topic number."""
    hosts: dict[int, HostEntry] = field(default_factory=dict)
    """The membership entries, by host number."""
    view: View | None = None
    """The view of the group; None while the group is unchanged since its founding."""
    reserved: dict[int, int] = field(default_factory=dict)
    """The generation (random directory id) of the joining station for which each slot is reserved."""
    invitations: InvitationImage = field(default_factory=InvitationImage)
    lan: LanImage = field(default_factory=LanImage)
    """The replicated configuration."""
    host_states: dict[int, HostState] = field(default_factory=dict)
    """The replicated state of each host, by host number."""
    duplicates: dict[MessageId, Duplicate] = field(default_factory=dict)
    """The duplicates whose first entry may still exist, by their own id."""
    backlog: Backlog = field(default_factory=MemoryBacklog)
    """The backlog. In a state that was loaded from a store, it reads that store."""
    highest_forgotten: int = 0
    """The highest number of a forgotten host that this station has enrolled. New hosts get higher ones."""
    unexplained: set[UnexplainedKey] = field(default_factory=set)
    """The subscriptions that a peer has accepted, and whose permission this station has not seen."""
    topic_drafts: dict[str, bytes] = field(default_factory=dict)
    """The entries of the topics that a joining station adds once it has caught up, by configuration key."""

    def apply(self, writes: tuple[Write, ...]) -> None:
        """Apply the writes of one `Persist`, in order. A write that does not fit the state is a bug and raises."""
        for write in writes:
            self._apply_write(write)

    def _stream(self, slot: int) -> Stream:
        return self.streams.setdefault(slot, Stream())

    def _apply_write(self, write: Write) -> None:
        match write:
            case PutRow(row, position):
                self.rows[row.id] = replace(row, position=position)
                stream = self._stream(row.slot)
                stream.stored = max(stream.stored, row.n)
                self.hlc = max(self.hlc, row.hlc)
                if position is not None:
                    self._place(row.slot, row.n, position)
            case PutBody(row, item):
                if row.id in self.rows:
                    self.rows[row.id] = replace(self.rows[row.id], item=item, lean=False)
                self.backlog.committed((write,))
            case PutBacklog(entries):
                # An entry of the write may lack its payload, which the row in the log has. That row is copied, because
                # rows are mutable.
                stored = (entry._replace(row=replace(self.rows.get(entry.row.id, entry.row))) for entry in entries)
                self.backlog.committed((PutBacklog(tuple(stored)),))
            case TrimBacklog():
                self.backlog.committed((write,))
            case PutSettled(vector):
                for slot, n in enumerate(vector):
                    if n:
                        self._stream(slot).settled = max(self._stream(slot).settled, n)
            case PutHostState(state):
                self.host_states[state.number] = state
            case PutDuplicate(duplicate):
                self.duplicates[duplicate.slot, duplicate.n] = duplicate
            case DropDuplicates(ids):
                for message_id in ids:
                    self.duplicates.pop(message_id, None)
            case PlaceRow(slot, n, position, hlc):
                self.rows[slot, n].position = position
                self.hlc = max(self.hlc, hlc)
                self._place(slot, n, position)
            case DropRows(slot, floor):
                stream = self._stream(slot)
                for n in range(stream.floor + 1, floor + 1):
                    self.rows.pop((slot, n), None)
                stream.floor = max(stream.floor, floor)
            case PutRecord(image):
                self.records[image.key] = image
            case DropRecord(key):
                self.records.pop(key, None)
                self.spools.pop(key, None)
            case PutLast(value):
                self.last[value.topic] = value
            case DropLast(topics):
                for topic in topics:
                    self.last.pop(topic, None)
            case PutHeld(origin, image):
                self.held[image.key] = (origin, image)
            case DropHeld(key, spool):
                self.held.pop(key, None)
                if not spool:
                    self.spools.pop(key, None)
            case PutHost(entry):
                self.hosts[entry.number] = entry
            case DropHost(number):
                self.hosts.pop(number, None)
                self.host_states.pop(number, None)
            case PutHighestForgotten(number):
                self.highest_forgotten = number
            case PutUnexplained(key):
                self.unexplained.add(key)
            case DropUnexplained(key):
                self.unexplained.discard(key)
            case PutTopicDrafts(drafts):
                self.topic_drafts = dict(drafts)
            case PutStart(starts):
                self.starts = starts
            case Run():
                self.runs.append(write)
            case PutClockLag(lag):
                self.clock_lag = lag
            case PutClock(hlc):
                self.hlc = max(self.hlc, hlc)
            case PutView(view):
                self.view = view
            case PutReservation(slot, generation):
                self.reserved[slot] = generation
            case DropSnapshot():
                self.rows.clear()
                self.streams.clear()
                self.hosts.clear()
                self.last.clear()
                self.items.clear()
                self.host_states.clear()
                self.duplicates.clear()
                self.backlog = MemoryBacklog()
                self.last_position = 0
            case PutStreams(streams, last_position, hlc):
                self.streams.update({slot: Stream(*counters) for slot, *counters in streams})
                self.last_position = last_position
                self.hlc = hlc
            case SpoolAdd() | SpoolTrim() | SpoolDrop() | SpoolRenumber() | SpoolMove() | DropSpoolItems() | PutItems():
                apply_spool(write, self.spools, self.items)
            case PutInvitation() | DropInvitation():
                self.invitations.apply(write)
            # Only the kinds of `LanWrite` remain.
            case _:
                self.lan.apply(write)

    def _place(self, slot: int, n: int, position: int) -> None:
        stream = self._stream(slot)
        stream.delivered = max(stream.delivered, n)
        self.last_position = max(self.last_position, position)
