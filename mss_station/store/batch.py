"""The writes of one tick, coalesced so that each table row is written at most once.

Nearly every message is accepted and delivered in the same tick, so its position is filled in before it is inserted.
Counters, custody records and hosts are written once, with their last value. The result equals applying the writes in
order with `DurableState.apply`.

Statements run in an order in which every copy finds its payload: log entries, backlog entries, bodies, spools and their
payloads, and only then the trimming of the backlog. Spool writes keep their relative order. This module raises floors;
collection.py deletes the rows below them. Nothing here commits: see `Store.commit`.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Sequence
from typing import Any, Final

from roamcast.middleware.errors import InvariantError, ensure
from roamcast.middleware.model.backlog import BacklogEntry, Duplicate, PutBacklog, TrimBacklog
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
    PutBody,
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
from roamcast.mss_station.store.backlog import append_entries, trim_queues
from roamcast.mss_station.store.columns import (
    HOST_COLUMNS,
    ITEM_COLUMNS,
    NUMBER_BITS,
    RECORD_COLUMNS,
    ROW_COLUMNS,
    host_columns,
    item_columns,
    message_id,
    message_key,
    placeholders,
    record_columns,
    record_key,
    row_columns,
)
from roamcast.mss_station.store.group import GroupWrite, write_group
from roamcast.mss_station.store.lan import write_lan
from roamcast.mss_station.store.mail import MAIL_WRITES, MailStoreWrite, write_mail
from roamcast.mss_station.store.postponed import PostponedWrite, write_postponed
from roamcast.mss_station.store.replicated import write_duplicates, write_host_states
from roamcast.mss_station.store.retained import write_values
from roamcast.mss_station.store.spools import KEY, SpoolWrite, write_spool
from roamcast.mss_station.store.tail import DropTail, PutTail, TailWrite, write_tail

StoreWrite = Write | MailStoreWrite | TailWrite

INSERT_ROW: Final = f"INSERT INTO message ({ROW_COLUMNS}, {ITEM_COLUMNS}) VALUES ({placeholders(ROW_COLUMNS)},?,?)"
ENTRY_TABLES: Final = ("message", "backlog")
"""The tables of log entries. An archived entry is in both until its `message` row is deleted."""
PLACE_ROW: Final = "UPDATE message SET position = ? WHERE id = ?"
PUT_STREAM: Final = (
    "INSERT INTO stream (slot, stored, delivered, floor, settled) VALUES (?,?,?,?,?) ON CONFLICT (slot) DO UPDATE SET"
    " stored = max(stored, excluded.stored), delivered = max(delivered, excluded.delivered),"
    " floor = max(floor, excluded.floor), settled = max(settled, excluded.settled)"
)
PUT_SELF: Final = (
    "UPDATE self SET last_position = max(last_position, ?), hlc = max(hlc, ?), starts = coalesce(?, starts)"
)
PUT_RECORD: Final = f"INSERT OR REPLACE INTO record ({RECORD_COLUMNS}) VALUES ({placeholders(RECORD_COLUMNS)})"
PUT_HELD: Final = f"INSERT OR REPLACE INTO held (origin, {RECORD_COLUMNS}) VALUES (?,{placeholders(RECORD_COLUMNS)})"
PUT_HOST: Final = f"INSERT OR REPLACE INTO host ({HOST_COLUMNS}) VALUES (?,?,?,?,?,?,?,?)"
PUT_ITEM: Final = f"INSERT OR REPLACE INTO spool_item (id, {ITEM_COLUMNS}) VALUES (?,?,?)"
COPY_ITEM: Final = tuple(
    f"INSERT OR IGNORE INTO spool_item (id, {ITEM_COLUMNS})"
    f" SELECT id, {ITEM_COLUMNS} FROM {table} WHERE id = ? AND checksum >= 0"
    for table in ENTRY_TABLES
)


class Batch:
    """The coalesced writes of one transaction."""

    __slots__ = (
        "_archived",
        "_bodies",
        "_clock_lag",
        "_duplicates",
        "_forgotten",
        "_held",
        "_highest_forgotten",
        "_hlc",
        "_host_states",
        "_hosts",
        "_items",
        "_last_position",
        "_lists",
        "_placed",
        "_records",
        "_rows",
        "_spool",
        "_starts",
        "_streams",
        "_trims",
        "_values",
    )

    def __init__(self, writes: Sequence[StoreWrite]) -> None:
        """Coalesce `writes` in order, without touching the database."""
        self._rows: dict[int, list[int | bytes | None]] = {}
        self._placed: dict[int, int] = {}
        self._bodies: dict[int, bytes] = {}
        self._streams: dict[int, list[int]] = {}
        """[stored, delivered, floor, settled] by origin slot. 0 leaves the stored counter unchanged."""
        self._last_position = 0
        self._hlc = 0
        self._starts: int | None = None
        self._clock_lag: int | None = None
        self._records: dict[RecordKey, RecordImage | None] = {}
        self._archived: list[BacklogEntry] = []
        self._trims: dict[int, int] = {}
        """The last position to delete from the backlog, by audience."""
        self._host_states: dict[int, HostState] = {}
        self._duplicates: dict[MessageId, Duplicate | None] = {}
        self._held: dict[RecordKey, tuple[int, RecordImage] | None] = {}
        self._hosts: dict[int, HostEntry] = {}
        self._forgotten: list[tuple[int]] = []
        self._highest_forgotten: int | None = None
        self._spool: list[SpoolWrite] = []
        self._items: dict[MessageId, SpoolItem | None] = {}
        self._values: dict[int, LastValue | None] = {}
        self._lists: dict[Callable[[sqlite3.Connection, Any], None], list[Any]] = {}
        """Writes that keep their relative order, by the function that executes them."""
        add = ADD_WRITE
        for write in writes:
            add[type(write)](self, write)

    def execute(self, connection: sqlite3.Connection) -> None:
        """Execute the writes inside the caller's transaction.

        Raises:
            sqlite3.Error: A statement failed. The caller rolls back.
            InvariantError: A write refers to a row that does not exist.
        """
        if self._rows:
            connection.executemany(INSERT_ROW, self._rows.values())
        if self._placed:
            _change_each(connection, PLACE_ROW, [(position, key) for key, position in self._placed.items()])
        if self._archived:
            append_entries(connection, self._archived)
        if self._bodies:
            self._write_bodies(connection)
        if self._spool:
            write_spool(connection, self._spool)
        if self._items:
            self._write_items(connection)
        if self._trims:
            # Trimming comes after the payloads are copied. One tick may spool an entry that is only in the backlog, and
            # then trim it. With an earlier trim, the copy into `spool_item` could find no source.
            trim_queues(connection, self._trims)
        if self._forgotten:
            connection.executemany("DELETE FROM host WHERE number = ?", self._forgotten)
            connection.executemany("DELETE FROM host_state WHERE number = ?", self._forgotten)
        if self._highest_forgotten is not None:
            connection.execute("UPDATE self SET highest_forgotten = ?", (self._highest_forgotten,))
        if self._host_states:
            write_host_states(connection, self._host_states.values())
        if self._duplicates:
            write_duplicates(connection, self._duplicates)
        if self._records:
            self._write_records(connection)
        if self._held:
            self._write_held(connection)
        if self._hosts:
            connection.executemany(PUT_HOST, [host_columns(entry) for entry in self._hosts.values()])
        if self._values:
            write_values(connection, self._values)
        for write_all, writes in self._lists.items():
            write_all(connection, writes)
        for slot, counters in self._streams.items():
            connection.execute(PUT_STREAM, (slot, *counters))
        if self._last_position or self._hlc or self._starts is not None:
            connection.execute(PUT_SELF, (self._last_position, self._hlc, self._starts))
        if self._clock_lag is not None:
            connection.execute("UPDATE self SET clock_lag = ?", (self._clock_lag,))

    def has_messages(self) -> bool:
        """Return whether the writes add a message from a host to the log."""
        return any(columns[3] not in STATION_KINDS for columns in self._rows.values())

    def deletes_payloads(self) -> bool:
        """Return whether the writes delete payloads of the backlog, of spools or of retained messages."""
        return bool(self._trims) or any(item is None for item in self._items.values())

    def floors(self) -> dict[int, int]:
        """Return the floors that the writes raise, by origin slot."""
        return {slot: counters[2] for slot, counters in self._streams.items() if counters[2]}

    def _write_bodies(self, connection: sqlite3.Connection) -> None:
        """Complete header-only entries wherever they are. The body of an entry that has been deleted is ignored."""
        for key, item in self._bodies.items():
            checksum, _ = item_columns(item)
            for table in ENTRY_TABLES:
                found = connection.execute(f"SELECT checksum FROM {table} WHERE id = ?", (key,)).fetchone()
                if found is None or found[0] == checksum:
                    continue
                if found[0] != -len(item):
                    raise InvariantError(f"the body of message {message_id(key)} does not match its stored entry")
                connection.execute(f"UPDATE {table} SET checksum = ?, item = ? WHERE id = ?", (checksum, item, key))

    def _write_records(self, connection: sqlite3.Connection) -> None:
        for key, image in self._records.items():
            if image is None:
                connection.execute(f"DELETE FROM record WHERE {KEY}", record_key(key))
            else:
                connection.execute(PUT_RECORD, record_columns(image))

    def _write_held(self, connection: sqlite3.Connection) -> None:
        for key, held in self._held.items():
            if held is None:
                connection.execute(f"DELETE FROM held WHERE {KEY}", record_key(key))
            else:
                origin, image = held
                connection.execute(PUT_HELD, (origin, *record_columns(image)))

    def _write_items(self, connection: sqlite3.Connection) -> None:
        dropped = []
        supplied = []
        copied = []
        for (slot, n), item in self._items.items():
            key = message_key(slot, n)
            if item is None:
                dropped.append((key,))
            elif item.item is None:
                copied.append((key,))
            else:
                supplied.append((key, *item_columns(item.item)))
        connection.executemany("DELETE FROM spool_item WHERE id = ?", dropped)
        connection.executemany(PUT_ITEM, supplied)
        if sum(connection.executemany(statement, copied).rowcount for statement in COPY_ITEM) < len(copied):
            for key_only in copied:
                found = connection.execute("SELECT 1 FROM spool_item WHERE id = ?", key_only).fetchone()
                ensure(found, "a spooled message has no payload in the write, the log, the backlog or the spool")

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
            columns[-2:] = item_columns(write.item)

    def _place_row(self, write: PlaceRow) -> None:
        key = message_key(write.slot, write.n)
        columns = self._rows.get(key)
        if columns is None:
            self._placed[key] = write.position
        else:
            columns[1] = write.position
        counters = self._stream(write.slot)
        counters[1] = max(counters[1], write.n)
        self._last_position = max(self._last_position, write.position)
        self._hlc = max(self._hlc, write.hlc)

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
        self._highest_forgotten = write.number

    def _put_start(self, write: PutStart) -> None:
        self._starts = write.starts

    def _put_clock(self, write: PutClock) -> None:
        self._hlc = max(self._hlc, write.hlc)

    def _put_clock_lag(self, write: PutClockLag) -> None:
        self._clock_lag = write.lag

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


def _change_each(connection: sqlite3.Connection, statement: str, rows: Sequence[tuple[Any, ...]]) -> None:
    """Execute an UPDATE for each parameter tuple. Raises InvariantError unless each one changes a row."""
    changed = connection.executemany(statement, rows).rowcount
    if changed != len(rows):
        raise InvariantError(f"{changed} rows instead of {len(rows)} changed by: {statement}")
