"""`StationState`: the state that the parts of a station core share, and the effects of the current tick.

It holds the message table and the backlog, the hosts' replicated states, the custody records and the view. All durable
changes are emitted through it. The protocol rules are in the parts, which call this object `station`.

A host name can have several *incarnations*: an agent that loses its state starts a new one. Each incarnation has a
*join order*, its rank among the incarnations of the name. The first has order 0, and the highest order wins.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from roamcast.middleware.causal_broadcast import CausalDelivery
from roamcast.middleware.errors import ensure
from roamcast.middleware.fifo_broadcast.core import FifoEntity
from roamcast.middleware.fifo_broadcast.layout import Layout
from roamcast.middleware.model.catch_up import CatchUpState
from roamcast.middleware.model.clock_state import TRUSTED
from roamcast.middleware.model.delivery_log import Logged
from roamcast.middleware.model.effects import Channel, CloseChannel, Effect, Notice, Persist, Reject, SendHost, SendPeer
from roamcast.middleware.model.host_frames import DownFrame, Refused
from roamcast.middleware.model.host_state import HostProgress, pack_progress
from roamcast.middleware.model.message_table import MessageTable
from roamcast.middleware.model.reports import REPORTER
from roamcast.middleware.model.rows import (
    CONTROL_KINDS,
    FAMILIES_FROM,
    MESSAGE_KINDS,
    PRESENCE,
    HostId,
    Item,
    Kind,
    MessageId,
    Row,
    Vector,
    covers,
    enrolling_slot,
    owner_of,
)
from roamcast.middleware.model.settings import Settings
from roamcast.middleware.model.station_frames import BodyFrame, CustodyFrame, GroupFrame
from roamcast.middleware.model.topics import Topics
from roamcast.middleware.model.view import View
from roamcast.middleware.model.writes import (
    DropHeld,
    DropRecord,
    DurableState,
    HostEntry,
    PutClock,
    PutRecord,
    PutRow,
    PutView,
    RecordKey,
    Write,
)
from roamcast.middleware.state.duplicates import Duplicates
from roamcast.middleware.state.queues import Queues
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.registry import Registry
from roamcast.middleware.state.retained import RetainedMessages
from roamcast.middleware.state.session import HostSession
from roamcast.middleware.state.spools import Spools
from roamcast.middleware.state.unreported import Unreported

HLC_LIMIT = 1 << 53
"""The exclusive upper bound of a hybrid clock, in microseconds. Larger values are corrupt and would overflow stores."""

PROGRESS_BYTES_MAX = 64 << 10
"""The payload size beyond which the progress of several hosts is split into two entries."""
REKEYS_RANKED = 400
"""The most rekeys of a host that raise its join order. More would overflow the order."""
REPLACED_KEPT = 16
"""The number of replaced incarnations that are remembered for each host name."""


def not_a_member(name: str) -> str:
    """Return the reason for refusing a direct message to `name`, for which `StationState.is_member` is false."""
    if name.startswith("@"):
        return f"a host group such as {name!r} cannot be a recipient; send to each of its hosts, or publish on a topic"
    return f"host {name!r} is not enrolled, has left or was revoked"


class StationState:
    """The shared state of one station core. Times are in microseconds.

    Args:
        own: This station's slot.
        founders: The slots of the members, used if `image` has no membership view.
        settings: The initial settings.
        image: The contents of the store. Its custody records are taken out of it.
        encode_item: The encoder of a message into the payload that hosts receive.
        on_own_row: Called with each log entry that this station originates.
        layout: The initial cluster layout.
    """

    def __init__(
        self,
        own: int,
        founders: Sequence[int],
        settings: Settings,
        image: DurableState,
        encode_item: Callable[[Item], bytes],
        on_own_row: Callable[[Row], None],
        layout: Layout,
    ) -> None:
        self.own = own
        self.settings = settings
        self.encode_item = encode_item
        self._on_own_row = on_own_row
        self.now = 0
        """The monotonic time of the current tick."""
        self.wall = 0
        """The UTC time of the current tick; 0 before the first tick."""
        self.clock = TRUSTED
        """The verdict on the system clock. `wall` is already corrected by its `lead`."""
        self.clock_jumped_at = 0
        """The monotonic time of the last wall clock jump of more than 5 minutes, or of the first tick."""
        self.thawed_at: int | None = None
        """The monotonic time at which the process last continued after a freeze. A lone station detects none."""
        self.out: list[Effect] = []
        """The effects of the current tick, in order."""
        self.hlc = image.hlc if image.hlc < HLC_LIMIT else 0
        """The hybrid clock."""
        self.clock_lag = image.clock_lag
        """The stored lag of the wall clock behind the fastest peer's. `live.skew` maintains it."""
        self.hosts = {number: image.hosts[number] for number in sorted(image.hosts)}
        """The membership of each host, by host number, as derived from delivered log entries."""
        self.names: dict[int, str] = {}
        """The host names by number, from the configuration. `numbers` is the inverse."""
        self.numbers: dict[str, int] = {}
        self.rekeys: dict[int, int] = {}
        """The number of times that each host has been given a new key, from the configuration; absent for none."""
        self.revoked: set[int] = set()
        """The numbers of the hosts that an operator has revoked."""
        self.erased: set[int] = set()
        """The numbers of the revoked hosts of which no presence and no retained message is kept."""
        self.retained_of_nameless = 0
        """The number of messages retained since the start whose sender's number had no name, or had lost it."""
        self.records: dict[HostId, tuple[Record, ...]] = {}
        """The custody records, by host incarnation. Each has another arrival epoch."""
        self._incarnations: dict[int, tuple[int, ...]] = {}
        """The incarnations that have records, by host number."""
        self.channels: dict[Channel, HostSession] = {}
        """The session on each channel that has one."""
        self.detached: list[int] = []
        """The numbers of the hosts that have lost a session since `Presence.run_timers` last ran."""
        self.moved: dict[int, None] = {}
        """The hosts whose whereabouts or membership may have changed in this tick, for `AbsenceWatch`."""
        self.touched: dict[Record, None] = {}
        """The records that have changed since they were last saved and published."""
        self.next_tick: list[Callable[[], None]] = []
        """Steps that must wait until the writes of this tick are committed."""
        self.linked = False
        """True once a configured peer has answered LINK since the start, which rules out a rolled-back store."""
        self.topics = Topics()
        self.configured = False
        """True once the topics have been configured. Until then no subscription counts as denied."""
        self.catch_up = CatchUpState()
        self.superseded: dict[str, tuple[int, ...]] = {}
        """By host name, the numbers that have lost it to another enrolment while messages waited for them, and
        the runs in which the host has claimed a history that this station lacks."""
        self.spools = Spools()
        for key in sorted(image.records):
            self.add(Record.of(image.records.pop(key)))  # the next record can reuse the image's memory
        self.stations: tuple[tuple[str, int, str, bytes], ...] = ()
        """(id, slot, endpoint, key) of the stations that serve hosts, for WELCOME and MOVE."""
        self.replacements: Mapping[int, int] = {}
        """By the slot of a lost station, the newest station that hosts reach with the same key."""
        self.held: dict[RecordKey, tuple[int, Record]] = {}
        """(retiring station, record) for each record that becomes this station's when that retirement is final."""
        self.stored_as_held: set[RecordKey] = set()
        """The keys of the records that this station has inherited, and that the store still has as held (`inherit`)."""
        for key, (origin, held_image) in sorted(image.held.items()):
            self.held[key] = (origin, Record.of(held_image))
        for record in [*self.all_records(), *(record for _, record in self.held.values())]:
            self.spools.load(record, image)
        self.view = image.view or View(tuple(sorted(founders)))
        """The membership view."""
        joining = bool(self.view.sponsor)  # the entries of an incomplete snapshot are not usable yet
        usable = DurableState() if joining else image
        self.table = MessageTable(self.view.members, usable)
        self.committed_position = self.table.last_position
        """The end of the log when the current tick began, and so in the store."""
        self.queues = Queues(image.backlog)
        self.registry = Registry(own, usable, self.table)
        self.duplicates = Duplicates(usable.duplicates.values(), self.registry.states)
        self.unreported = Unreported(self.table, image.backlog, self.registry, self.duplicates)
        self.retained = RetainedMessages(self.table, self.spools, usable)
        self.fifo = FifoEntity(own, self.view, settings, self.table, layout)
        self.expired_spans: dict[tuple[int, bool, bool], tuple[object, int, int]] = {}
        """A cache of `Absence`, by host and kind of search: (stream, after, upto). The stream's messages between these
        log positions have expired."""
        self.lost_bodies: set[MessageId] = set()
        """The direct messages in the log whose body no remaining station has. Streams skip them."""
        self.causal = CausalDelivery(own, self.view, self.table)

    # ---- effects ----

    def persist(self, *writes: Write) -> None:
        """Emit `writes` as one atomic, durable step."""
        if self.stored_as_held:
            writes += self._drop_held_copies(writes)
        self.out.append(Persist(writes))

    def _drop_held_copies(self, writes: Iterable[Write]) -> tuple[DropHeld, ...]:
        """Return the deletions of the held copies whose records `writes` save or delete."""
        # They must be one step. Suppose that a host returns, that its record is saved with the new session, and that
        # the station then crashes. The next start would put the held copy in that record's place.
        drops = []
        for write in writes:
            key = write.image.key if type(write) is PutRecord else write.key if type(write) is DropRecord else None
            if key is not None and key in self.stored_as_held:
                self.stored_as_held.remove(key)
                drops.append(DropHeld(key, spool=True))
        return tuple(drops)

    def log(self, event: str, *values: Any) -> None:
        """Emit a delivery log event. It becomes durable with the next `Persist`."""
        self.out.append(Logged(event, values))

    def send_to_host(self, channel: Channel, frame: DownFrame) -> None:
        """Send `frame` to the host on `channel`."""
        self.out.append(SendHost(channel, frame))

    def send_to_peer(self, slot: int, frame: CustodyFrame | GroupFrame | BodyFrame) -> None:
        """Send `frame` to the station `slot` unless it has been removed."""
        if slot in self.fifo.peers:
            self.out.append(SendPeer(slot, frame))

    def notice(self, level: str, event: str, **fields: object) -> None:
        """Emit an event for the operator's log."""
        self.out.append(Notice(level, event, fields))

    def refuse(self, channel: Channel, code: str, text: str) -> None:
        """Reject a host's frame: send REFUSED and report the rejection to the driver. No state changes."""
        self.send_to_host(channel, Refused(code, text))
        self.out.append(Reject(channel, code, text))

    # ---- membership view ----

    def set_view(self, view: View) -> list[int]:
        """Persist and adopt a new view. Return the origins whose next entries may have become deliverable."""
        self.persist(PutView(view))
        self.view = view
        self.table.widen(max(view.members) + 1)
        self.fifo.follow(view)
        return self.causal.follow(view)

    # ---- records ----

    def all_records(self) -> Iterable[Record]:
        """Return all custody records, grouped by incarnation in order of creation."""
        return [record for stays in self.records.values() for record in stays]

    def stays(self, host_id: HostId) -> tuple[Record, ...]:
        """Return the records of one incarnation, in order of creation."""
        return self.records.get(host_id, ())

    def records_of(self, number: int) -> list[Record]:
        """Return the records of all incarnations of the host `number`."""
        return [r for i in self._incarnations.get(number, ()) for r in self.records[HostId(number, i)]]

    def add(self, record: Record) -> None:
        """Register `record` in memory, in place of any with the same key."""
        stays = self.stays(record.host_id)
        if record in stays:
            return
        if not stays:
            number, incarnation = record.host_id
            self._incarnations[number] = (*self._incarnations.get(number, ()), incarnation)
        self.records[record.host_id] = tuple({stay.arrival_epoch: stay for stay in (*stays, record)}.values())

    def inherit(self, record: Record) -> None:
        """Register a record that was held for a station whose removal is final, without a write.

        Rewriting all records of a station would take seconds. The store therefore keeps the held copy until the record
        is first saved or deleted, at the latest when a collection saves the `touched` records, a few per tick. A start
        before that inherits the record again.
        """
        record.resume_absence(self.now, self.wall)
        self.add(record)
        self.touched[record] = None
        self.stored_as_held.add(record.key)

    def remove(self, record: Record) -> None:
        """Unregister `record` in memory."""
        self.touched.pop(record, None)
        if stays := tuple(stay for stay in self.records[record.host_id] if stay.arrival_epoch != record.arrival_epoch):
            self.records[record.host_id] = stays
        else:
            del self.records[record.host_id]
            number, incarnation = record.host_id
            if others := tuple(other for other in self._incarnations.pop(number) if other != incarnation):
                self._incarnations[number] = others

    def get(self, host_id: HostId, arrival_epoch: int) -> Record | None:
        """Return the record of the stay that began with `arrival_epoch`, or None."""
        return next((stay for stay in self.stays(host_id) if stay.arrival_epoch == arrival_epoch), None)

    def find(self, host_id: HostId, last_epoch: int) -> Record | None:
        """Return the record whose current or previous session is `last_epoch`, or None.

        An unconfirmed record has merely copied its `last_epoch` from a HELLO, so it does not match by that field.
        """
        stays = sorted(self.stays(host_id), key=lambda record: -record.arrival_epoch)
        current = (record for record in stays if record.session_epoch == last_epoch)
        previous = (record for record in stays if record.last_epoch == last_epoch and record.confirmed)
        return next(current, None) or next(previous, None)

    def highest_epoch(self, host_id: HostId) -> int:
        """Return the highest attach epoch of `host_id` that this station knows of, or 0."""
        published = self.registry.state(host_id.number).epoch if self.is_current(host_id) else 0
        return max([published, *(record.highest_epoch for record in self.stays(host_id))])

    def save(self, record: Record, *more: Write) -> None:
        """Register `record` and persist it atomically with `more`."""
        self.add(record)
        self.moved[record.host_id.number] = None
        self.persist(PutRecord(record.image()), *more)

    def bind(self, enrolment: Record, host_id: HostId) -> None:
        """Give an enrolment's record the host's first incarnation, in memory. This changes its key."""
        self.remove(enrolment)
        enrolment.host_id = host_id
        self.add(enrolment)

    def drop(self, record: Record, *more: Write) -> None:
        """Delete the record of an absent host and its spool, atomically with `more`."""
        ensure(record.channel is None, "a record is deleted while it has a session")
        self.remove(record)
        freed = self.spools.clear(record)
        self.persist(DropRecord(record.key), *freed, *more)

    def session_of(self, record: Record) -> HostSession | None:
        """Return the record's session, or None if the host is away."""
        return None if record.channel is None else self.channels[record.channel]

    def is_open(self, session: HostSession) -> bool:
        """Return whether `session` has not ended yet."""
        return self.channels.get(session.channel) is session

    def close_channel(self, channel: Channel, reason: str) -> None:
        """Close `channel` after the frames that have already been emitted for it."""
        self.out.append(CloseChannel(channel, reason))

    # ---- hosts ----

    def name_of(self, number: int) -> str:
        """Return the host's name, or its number as text if the configuration does not name it yet."""
        return self.names.get(number, str(number))

    def is_nameless(self, number: int) -> bool:
        """Return whether the number's name has not arrived yet, or belongs to the number of another enrolment."""
        return self.numbers.get(self.names.get(number, "")) != number

    def topic_name(self, number: int) -> str:
        """Return the display name of the topic `number`, which may be a member or a wildcard of a family."""
        return self.topics.name(number, self.name_of)

    def has_left(self, number: int) -> bool:
        """Return whether the host is known to have left or to have been revoked."""
        entry = self.hosts.get(number)
        return entry is not None and entry.gone

    def is_forgotten(self, number: int) -> bool:
        """Return whether this station has neither a state nor a name for the host."""
        return number not in self.registry.states and number not in self.names

    def is_abandoned(self, topic: int) -> bool:
        """Return whether `topic` keeps no retained message any more: it was removed, or its owner has left."""
        return self.topics.was_removed(topic) or (FAMILIES_FROM < topic < PRESENCE and self.has_left(owner_of(topic)))

    def is_member(self, number: int) -> bool:
        """Return whether `number` is a current member, and so a valid addressee."""
        return number in self.names and number not in self.revoked and not self.has_left(number)

    def is_replaced(self, host_id: HostId) -> bool:
        """Return whether `host_id` is listed as replaced by a newer incarnation of its name."""
        entry = self.hosts.get(host_id.number)
        return entry is not None and host_id.incarnation in entry.replaced

    def is_contender(self, host_id: HostId) -> bool:
        """Return whether `host_id` may be the newest device of its name, whatever its join order."""
        return any(one.incarnation == host_id.incarnation for one in self.registry.state(host_id.number).contenders)

    def is_current(self, host_id: HostId) -> bool:
        """Return whether `host_id` is the newest incarnation of its name, according to the delivered entries."""
        entry = self.hosts.get(host_id.number)
        return (0 if entry is None else entry.incarnation) == host_id.incarnation

    def bound_order(self, host_id: HostId) -> int | None:
        """Return the join order of `host_id`, or None if no stored BIND or JOIN entry binds that incarnation.

        Entries that await delivery count. For a replaced incarnation the order is not kept, and the result is 0.
        """
        entry = self.hosts.get(host_id.number)
        if entry is not None and entry.incarnation == host_id.incarnation:
            return entry.join_order
        binding = (row for row in self.table.waiting() if row.kind is Kind.BIND or row.kind is Kind.JOIN)
        orders = (row.number for row in binding if (row.host, row.incarnation) == host_id)
        return next(orders, 0 if self.is_replaced(host_id) else None)

    def bind_row(self, row: Row) -> tuple[HostEntry, int]:
        """Return the host's membership after a BIND or JOIN entry, and the displaced incarnation (0 if none)."""
        old = self.hosts.get(row.host) or HostEntry(row.host, 0, (0, 0, 0), False)
        stamp = (row.number, row.slot, row.n)
        if row.incarnation == old.incarnation:
            return replace(old, stamp=max(stamp, old.stamp)), 0
        newer = stamp > old.stamp
        loser = old.incarnation if newer else row.incarnation
        kept = tuple(i for i in old.replaced if i != row.incarnation or not newer)
        if loser:
            kept = (*(i for i in kept if i != loser), loser)[-REPLACED_KEPT:]
        if newer:
            collected = old.collected if not old.incarnation else ()
            return HostEntry(row.host, row.incarnation, stamp, old.gone, kept, collected), loser
        return replace(old, replaced=kept), loser

    # ---- join orders and this station's stream ----

    def next_join_order(self) -> int:
        """Assign the next join order. A host's enrolling station assigns them, unless it is down or lost.

        An order is a hybrid clock value within a *generation*, the number of final removals. A station that stands in
        for a removed one does not know how far that station's clock had advanced; the new generation places its orders
        above all earlier ones.
        """
        self.hlc = max(self.wall, self.hlc) + 1
        self.persist(PutClock(self.hlc))
        # Suppose that the enrolling station, whose clock is an hour ahead, assigns an order and is then lost. The JOIN
        # with that order has not arrived here when a newer device joins. By the clock alone, the older device would
        # displace the newer one as soon as its JOIN arrived.
        generation = len(self.view.final)
        return generation * HLC_LIMIT + min(self.hlc, HLC_LIMIT - 1)

    def rank(self, host: int, order: int) -> int:
        """Return the join order with which an incarnation is admitted, given the one that was assigned to it.

        Stations that cannot reach each other may assign orders at the same time. An incarnation with a newer key then
        wins, because each rekey counts as a generation, and so does one that has joined after the other was delivered.
        """
        entry = self.hosts.get(host)
        rekeys = min(self.rekeys.get(host, 0), REKEYS_RANKED)
        return max(order + rekeys * HLC_LIMIT, 0 if entry is None else entry.join_order + 1)

    def can_order_joins(self, host: int) -> bool:
        """Return whether this station may assign a join order for `host` now.

        The enrolling station (the upper 32 bits of the host number) always may. A substitute needs a settled
        generation, so it must wait until all removals are final.
        """
        return enrolling_slot(host) == self.own or self.view.closed.keys() == self.view.final.keys()

    def raise_join_order(self, order: int) -> None:
        """Make future join orders exceed `order`, which another station, possibly a removed one, has assigned."""
        clock = order % HLC_LIMIT
        if self.hlc < clock:
            self.hlc = clock
            self.persist(PutClock(clock))

    def merge_clock(self, hlc: int) -> None:
        """Advance the hybrid clock to the received value `hlc`, unless that value is out of range."""
        if hlc < HLC_LIMIT:
            self.hlc = max(self.hlc, hlc)

    def write_row(
        self,
        kind: Kind,
        host: int,
        incarnation: int,
        *more: Write,
        number: int = 0,
        sender_cursor: tuple[int, int] = (0, 0),
        addressee: int = 0,
        body: bytes = b"",
        topic: str = "",
        timestamp: int = 0,
        expires: int = 0,
        count: int = 1,
    ) -> Row:
        """Append a log entry to this station's stream and persist it atomically with `more`.

        The entry is delivered later (`station.delivery`). `topic` is the topic's name, for the payload. The `body` of a
        control entry is its whole payload. The other arguments are fields of `Row`.
        """
        stamp = self.causal.stamp()
        n = self.causal.sent[self.own]
        self.hlc = max(self.wall, self.hlc + count, timestamp)  # each message of a pack has a timestamp of its own
        item = body
        if not host and kind is Kind.REPORT:  # the entry's id makes the key of this direct message unique
            item = self.encode_item(Item(self.own, n, REPORTER, self.own, n, Kind.MAIL, body, time=self.wall))
        elif kind not in CONTROL_KINDS:
            name = self.names[host]
            on_topic = (topic, timestamp or self.hlc) if topic else ("", 0)
            times = (self.wall, expires) if kind in MESSAGE_KINDS else (0, 0)
            # Positional, because keywords would add about 1 us to every message.
            item = self.encode_item(
                Item(self.own, n, name, incarnation & 0xFFFFFFFF, number, kind, body, *on_topic, *times, False, count)
            )
        row = Row(
            self.own,
            n,
            stamp,
            self.hlc,
            kind,
            host,
            incarnation,
            number,
            sender_cursor,
            addressee,
            item,
            len(item),
            timestamp=timestamp,
            expires=expires,
            count=count,
        )
        self.persist(PutRow(row), *more)
        self.fifo.accept_own(row, self.now)
        self._on_own_row(row)
        return row

    @property
    def may_write(self) -> bool:
        """Whether the station may create log entries of its own. A full disk does not prevent these."""
        return self.linked and not self.view.sponsor and not self.view.handing_over

    def publish(self, updates: Sequence[HostProgress], *more: Write) -> None:
        """Append a PROGRESS entry, atomically with `more`. The hosts' states change when it is delivered."""
        body = pack_progress(updates)
        if len(body) > PROGRESS_BYTES_MAX and len(updates) > 1:
            self.publish(updates[: len(updates) // 2], *more)
            self.publish(updates[len(updates) // 2 :])
        else:
            self.write_row(Kind.PROGRESS, 0, 0, *more, body=body)

    def has_delivered(self, vector: Vector) -> bool:
        """Return whether DELIV covers `vector`, apart from entries that disappeared with a lost station."""
        return covers(self.vector(), self.view.void(vector))

    def was_frozen_since(self, time: int) -> bool:
        """Return whether a freeze may have outdated what the station knew at `time`. Queued frames also look recent."""
        return self.thawed_at is not None and time < self.thawed_at + self.settings.down_after

    def delay_of_frame(self, session: HostSession, arrival: int) -> int:
        """Return how long a host's frame was held up, given its `arrival`. A step of the clock never adds to that."""
        return max(0, min(self.wall, self.now + session.clock_offset) - arrival) if arrival else 0

    def past(self) -> Vector:
        """Return DELIV and this station's stored entries: everything that its hosts may have received or sent."""
        return tuple(self.causal.sent)

    def vector(self) -> Vector:
        """Return this station's DELIV vector: the last delivered entry of each stream."""
        return self.table.vector_at(self.table.last_position)
