"""The writes of one tick, coalesced so that each table row is written at most once.

Nearly every message is accepted and delivered in the same tick, so its position is filled in before it is inserted.
Counters, custody records and hosts are written once, with their last value. The result equals applying the writes in
order with `DurableState.apply`.

Statements run in an order in which every copy finds its payload: log entries, backlog entries, bodies, spools and their
payloads, and only then the trimming of the backlog. Spool writes keep their relative order. This module raises floors;
collection.py deletes the rows below them. Nothing here commits: see `Store.commit`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

from roamcast.middleware.errors import InvariantError
from roamcast.middleware.model.backlog import BacklogEntry, Duplicate, PutBacklog, PutBody, TrimBacklog
from roamcast.middleware.model.config_records import (
    DropEntry,
    DropHistory,
    LanWrite,
    PutAlive,
    PutEntry,
    PutFound,
    PutHistory,
    PutIncomplete,
)
from roamcast.middleware.model.host_state import HostState
from roamcast.middleware.model.invitations import DropInvitation, PutInvitation
from roamcast.middleware.model.rows import STATION_KINDS, MessageId, SpoolItem
from roamcast.middleware.model.timeline import Run
from roamcast.middleware.model.writes import (
    DropDuplicates,
    DropHeld,
    DropHost,
    DropLast,
    DropRecord,
    DropRows,
    DropSpoolItems,
    DropUnexplained,
    HostEntry,
    LastValue,
    PlaceRow,
    PutClock,
    PutClockLag,
    PutDuplicate,
    PutHeld,
    PutHighestForgotten,
    PutHost,
    PutHostState,
    PutItems,
    PutLast,
    PutRecord,
    PutReservation,
    PutRow,
    PutSettled,
    PutStart,
    PutTopicDrafts,
    PutUnexplained,
    PutView,
    RecordImage,
    RecordKey,
    SpoolAdd,
    SpoolDrop,
    SpoolMove,
    SpoolRenumber,
    SpoolTrim,
    Write,
)
from roamcast.mss_station.store.backlog_writes import append_entries, trim_queues
from roamcast.mss_station.store.checksums import Values
from roamcast.mss_station.store.columns import (
    NUMBER_BITS,
    host_columns,
    item_columns,
    message_id,
    message_key,
    record_columns,
    record_key,
    row_columns,
)
from roamcast.mss_station.store.group import GroupWrite, write_group
from roamcast.mss_station.store.lan import write_lan
from roamcast.mss_station.store.locks import Connection
from roamcast.mss_station.store.mail import MAIL_WRITES, MailStoreWrite, write_mail
from roamcast.mss_station.store.own_row import load_own
from roamcast.mss_station.store.payloads import find_row
from roamcast.mss_station.store.postponed import PostponedWrite, write_postponed
from roamcast.mss_station.store.replicated import write_duplicates, write_host_states
from roamcast.mss_station.store.retained import write_values
from roamcast.mss_station.store.runs import write_runs
from roamcast.mss_station.store.spools import SpoolWrite, write_items, write_spool
from roamcast.mss_station.store.tables import BACKLOG, HELD, HOST, HOST_STATE, MESSAGE, RECORD, SELF, STREAM
from roamcast.mss_station.store.tail import DropTail, PutTail, TailWrite, write_tail

StoreWrite = Write | MailStoreWrite | TailWrite


class Batch:
    """The coalesced writes of one transaction."""

    __slots__ = (
        "_archived",
        "_bodies",
        "_duplicates",
        "_forgotten",
        "_held",
        "_hlc",
        "_host_states",
        "_hosts",
        "_items",
        "_last_position",
        "_lists",
        "_own",
        "_placed",
        "_records",
        "_rows",
        "_spool",
        "_streams",
        "_trims",
        "_values",
    )

    def __init__(self, writes: Sequence[StoreWrite]) -> None:
        """Coalesce `writes` in order, without touching the database."""
        self._rows: dict[int, Values] = {}
        self._placed: dict[int, int] = {}
        self._bodies: dict[int, bytes] = {}
        self._streams: dict[int, list[int]] = {}
        """[stored, delivered, floor, settled] by origin slot. 0 leaves the stored counter unchanged."""
        self._last_position = 0
        self._hlc = 0
        self._own: dict[str, Any] = {}
        """The other columns of `self` that are set."""
        self._records: dict[RecordKey, RecordImage | None] = {}
        self._archived: list[BacklogEntry] = []
        self._trims: dict[int, int] = {}
        """The last position to delete from the backlog, by audience."""
        self._host_states: dict[int, HostState] = {}
        self._duplicates: dict[MessageId, Duplicate | None] = {}
        self._held: dict[RecordKey, tuple[int, RecordImage] | None] = {}
        self._hosts: dict[int, HostEntry] = {}
        self._forgotten: list[tuple[int]] = []
        self._spool: list[SpoolWrite] = []
        self._items: dict[MessageId, SpoolItem | None] = {}
        self._values: dict[int, LastValue | None] = {}
        self._lists: dict[Callable[[Connection, Any], None], list[Any]] = {}
        """Writes that keep their relative order, by the function that executes them."""
        add = ADD_WRITE
        for write in writes:
            add[type(write)](self, write)

    def execute(self, connection: Connection) -> None:
        """Execute the writes inside the caller's transaction.

        Raises:
            sqlite3.Error: A statement failed. The caller rolls back.
            ValueError: A row that is replaced, copied or deleted is corrupt.
            InvariantError: A write refers to a row that does not exist.
        """
        if self._rows:
            MESSAGE.insert(connection, list(self._rows.values()))
        if self._placed:
            self._write_positions(connection)
        if self._archived:
            append_entries(connection, self._archived)
        if self._bodies:
            self._write_bodies(connection)
        if self._spool:
            write_spool(connection, self._spool)
        if self._items:
            write_items(connection, self._items)
        if self._trims:
            # Trimming comes after the payloads are copied. One tick may spool an entry that is only in the backlog, and
            # then trim it. With an earlier trim, the copy into `spool_item` could find no source.
            trim_queues(connection, self._trims)
        # Hosts are deleted before any is written. `_drop_host` has discarded a host's earlier writes, so those that
        # remain came after the deletion, and must survive it.
        if self._forgotten:
            HOST.delete(connection, HOST.by_key, self._forgotten)
            HOST_STATE.delete(connection, HOST_STATE.by_key, self._forgotten)
        if self._host_states:
            write_host_states(connection, self._host_states.values())
        if self._duplicates:
            write_duplicates(connection, self._duplicates)
        if self._records:
            self._write_records(connection)
        if self._held:
            self._write_held(connection)
        if self._hosts:
            HOST.put(connection, map(host_columns, self._hosts.values()))
        if self._values:
            write_values(connection, self._values)
        for write_all, writes in self._lists.items():
            write_all(connection, writes)
        self._write_counters(connection)

    def has_messages(self) -> bool:
        """Return whether the writes add a message from a host to the log."""
        return any(columns[3] not in STATION_KINDS for columns in self._rows.values())

    def deletes_payloads(self) -> bool:
        """Return whether the writes delete payloads of the backlog, of spools or of retained messages."""
        return bool(self._trims) or any(item is None for item in self._items.values())

    def floors(self) -> dict[int, int]:
        """Return the floors that the writes raise, by origin slot."""
        return {slot: counters[2] for slot, counters in self._streams.items() if counters[2]}

    def _write_counters(self, connection: Connection) -> None:
        for slot, counters in self._streams.items():
            if stored := STREAM.get(connection, slot):
                STREAM.update(connection, [(slot, *map(max, counters, stored[1:], strict=False))])
            else:
                STREAM.insert(connection, [(slot, *counters)])
        if self._last_position or self._hlc or self._own:
            own = load_own(connection)
            last_position, hlc = max(own.last_position, self._last_position), max(own.hlc, self._hlc)
            SELF.update(connection, [own._replace(last_position=last_position, hlc=hlc, **self._own)])

    def _write_positions(self, connection: Connection) -> None:
        for key, position in self._placed.items():
            row = find_row(connection, MESSAGE, key)
            if row is None:
                raise InvariantError(f"message {message_id(key)} is delivered but not in the log")
            MESSAGE.update(connection, [(key, position, *row[2:])])

    def _write_bodies(self, connection: Connection) -> None:
        """Complete header-only entries wherever they are. The body of an entry that has been deleted is ignored."""
        for key, item in self._bodies.items():
            for table in (MESSAGE, BACKLOG):  # an archived entry is in both until its `message` row is deleted
                row = find_row(connection, table, key)
                if row is None or row[-1] == item:
                    continue
                if row[-3] != -len(item):
                    raise InvariantError(f"the body of message {message_id(key)} does not match its stored entry")
                table.update(connection, [row[:-3] + item_columns(item)])

    def _write_records(self, connection: Connection) -> None:
        rows = {record_key(key): record_columns(image) if image else None for key, image in self._records.items()}
        RECORD.change(connection, rows)

    def _write_held(self, connection: Connection) -> None:
        rows = {record_key(key): held and (*record_columns(held[1]), held[0]) for key, held in self._held.items()}
        HELD.change(connection, rows)

    def _stream(self, slot: int) -> list[int]:
        return self._streams.setdefault(slot, [0, 0, 0, 0])

    def _put_row(self, write: PutRow) -> None:
        row = write.row
        position = write.position
        slot, n = row.slot, row.n
        self._rows[slot << NUMBER_BITS | n] = row_columns(row, position)
        counters = self._streams.get(slot) or self._stream(slot)
        if n > counters[0]:
            counters[0] = n
        if row.hlc > self._hlc:
            self._hlc = row.hlc
        if position is not None:
            self._note_delivery(counters, n, position)

    def _note_delivery(self, counters: list[int], n: int, position: int) -> None:
        # Comparisons, because `max` takes several times as long, for every message.
        if n > counters[1]:
            counters[1] = n
        if position > self._last_position:
            self._last_position = position

    def _put_body(self, write: PutBody) -> None:
        key = message_key(*write.row.id)
        columns = self._rows.get(key)
        if columns is None:
            self._bodies[key] = write.item
        else:
            self._rows[key] = columns[:-3] + item_columns(write.item)

    def _place_row(self, write: PlaceRow) -> None:
        slot, n, position = write.slot, write.n, write.position
        key = slot << NUMBER_BITS | n
        columns = self._rows.get(key)
        if columns is None:
            self._placed[key] = position
        else:
            self._rows[key] = key, position, *columns[2:]
        self._note_delivery(self._streams.get(slot) or self._stream(slot), n, position)
        if write.hlc > self._hlc:
            self._hlc = write.hlc

    def _drop_rows(self, write: DropRows) -> None:
        counters = self._stream(write.slot)
        counters[2] = max(counters[2], write.floor)

    def _put_settled(self, write: PutSettled) -> None:
        for slot, n in enumerate(write.vector):
            if n:
                counters = self._stream(slot)
                counters[3] = max(counters[3], n)

    def _put_backlog(self, write: PutBacklog) -> None:
        if write.entries:
            # All trims run after all insertions, so an earlier trim must be cut back to spare these entries. Take a
            # tick that archives position 1, trims up to position 9, and then archives position 2. In that order,
            # position 2 survives, but the unchanged trim would delete it.
            before = write.entries[0].position - 1
            self._trims = {audience: min(upto, before) for audience, upto in self._trims.items()}
            self._archived += write.entries

    def _trim_backlog(self, write: TrimBacklog) -> None:
        self._trims[write.audience] = max(write.upto, self._trims.get(write.audience, 0))

    def _put_host_state(self, write: PutHostState) -> None:
        self._host_states[write.state.number] = write.state

    def _put_duplicate(self, write: PutDuplicate) -> None:
        self._duplicates[write.duplicate.slot, write.duplicate.n] = write.duplicate

    def _drop_duplicates(self, write: DropDuplicates) -> None:
        self._duplicates |= dict.fromkeys(write.ids)

    def _put_record(self, write: PutRecord) -> None:
        self._records[write.image.key] = write.image

    def _drop_record(self, write: DropRecord) -> None:
        self._records[write.key] = None
        self._spool.append(write)

    def _spool_add(self, write: SpoolAdd) -> None:
        self._spool.append(write)
        for item in write.items:
            self._items[item.slot, item.n] = item

    def _put_items(self, write: PutItems) -> None:
        for item in write.items:
            self._items[item.slot, item.n] = item

    def _put_last(self, write: PutLast) -> None:
        self._values[write.value.topic] = write.value

    def _drop_last(self, write: DropLast) -> None:
        self._values |= dict.fromkeys(write.topics)

    def _spool_other(self, write: SpoolTrim | SpoolDrop | SpoolRenumber | SpoolMove) -> None:
        self._spool.append(write)

    def _drop_items(self, write: DropSpoolItems) -> None:
        for message in write.ids:
            self._items[message] = None

    def _put_held(self, write: PutHeld) -> None:
        self._held[write.image.key] = write.origin, write.image

    def _drop_held(self, write: DropHeld) -> None:
        self._held[write.key] = None
        if not write.spool:
            self._spool.append(write)

    def _put_host(self, write: PutHost) -> None:
        self._hosts[write.entry.number] = write.entry

    def _drop_host(self, write: DropHost) -> None:
        self._hosts.pop(write.number, None)
        self._host_states.pop(write.number, None)
        self._forgotten.append((write.number,))

    def _put_highest_forgotten(self, write: PutHighestForgotten) -> None:
        self._own["highest_forgotten"] = write.number

    def _put_start(self, write: PutStart) -> None:
        self._own["starts"] = write.starts

    def _put_clock(self, write: PutClock) -> None:
        self._hlc = max(self._hlc, write.hlc)

    def _put_clock_lag(self, write: PutClockLag) -> None:
        self._own["clock_lag"] = write.lag

    def _add_run(self, write: Run) -> None:
        self._lists.setdefault(write_runs, []).append(write)

    def _group_write(self, write: GroupWrite) -> None:
        self._lists.setdefault(write_group, []).append(write)

    def _postponed_write(self, write: PostponedWrite) -> None:
        self._lists.setdefault(write_postponed, []).append(write)

    def _lan_write(self, write: LanWrite) -> None:
        self._lists.setdefault(write_lan, []).append(write)

    def _tail_write(self, write: TailWrite) -> None:
        self._lists.setdefault(write_tail, []).append(write)

    def _mail_write(self, write: MailStoreWrite) -> None:
        self._lists.setdefault(write_mail, []).append(write)


# A write that changes the table `host` or `host_state` also needs a case in `LoadedHosts.invalidate`.
ADD_WRITE: Final[dict[type, Callable[[Batch, Any], None]]] = {
    PutRow: Batch._put_row,
    PutBody: Batch._put_body,
    PlaceRow: Batch._place_row,
    DropRows: Batch._drop_rows,
    PutRecord: Batch._put_record,
    DropRecord: Batch._drop_record,
    PutSettled: Batch._put_settled,
    PutBacklog: Batch._put_backlog,
    TrimBacklog: Batch._trim_backlog,
    PutHostState: Batch._put_host_state,
    PutDuplicate: Batch._put_duplicate,
    DropDuplicates: Batch._drop_duplicates,
    SpoolAdd: Batch._spool_add,
    SpoolTrim: Batch._spool_other,
    SpoolDrop: Batch._spool_other,
    SpoolRenumber: Batch._spool_other,
    SpoolMove: Batch._spool_other,
    DropSpoolItems: Batch._drop_items,
    PutItems: Batch._put_items,
    PutLast: Batch._put_last,
    DropLast: Batch._drop_last,
    PutHost: Batch._put_host,
    DropHost: Batch._drop_host,
    PutHighestForgotten: Batch._put_highest_forgotten,
    PutStart: Batch._put_start,
    Run: Batch._add_run,
    PutClock: Batch._put_clock,
    PutClockLag: Batch._put_clock_lag,
    PutHeld: Batch._put_held,
    DropHeld: Batch._drop_held,
    PutView: Batch._group_write,
    PutReservation: Batch._group_write,
    PutInvitation: Batch._group_write,
    DropInvitation: Batch._group_write,
    PutUnexplained: Batch._postponed_write,
    DropUnexplained: Batch._postponed_write,
    PutTopicDrafts: Batch._postponed_write,
    PutEntry: Batch._lan_write,
    DropEntry: Batch._lan_write,
    PutAlive: Batch._lan_write,
    PutIncomplete: Batch._lan_write,
    PutFound: Batch._lan_write,
    PutHistory: Batch._lan_write,
    DropHistory: Batch._lan_write,
    **dict.fromkeys(MAIL_WRITES, Batch._mail_write),
    PutTail: Batch._tail_write,
    DropTail: Batch._tail_write,
}
"""The method that adds each type of write to a batch. A missing type is a bug and raises KeyError."""
