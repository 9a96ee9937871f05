"""Generators of random valid writes, with the state that they produce."""

from __future__ import annotations

import dataclasses
import random
import types
import typing
from typing import Any

from roamcast.middleware.model.backlog import (
    EVERYBODY,
    NOBODY,
    BacklogEntry,
    Duplicate,
    PutBacklog,
    PutBody,
    TrimBacklog,
)
from roamcast.middleware.model.config_records import (
    DropEntry,
    DropHistory,
    Entry,
    PutAlive,
    PutEntry,
    PutFound,
    PutHistory,
    PutIncomplete,
    Version,
)
from roamcast.middleware.model.host_state import Change, EndedSub, HostState, Stage, Sub
from roamcast.middleware.model.invitations import DropInvitation, Invitation, JoiningIdentity, PutInvitation
from roamcast.middleware.model.rows import CONTROL_KINDS, HostId, Kind, MessageId, Row, SpoolItem, Vector
from roamcast.middleware.model.timeline import RUN_IDS, Run
from roamcast.middleware.model.view import Ending, View
from roamcast.middleware.model.writes import (
    DropDuplicates,
    DropHeld,
    DropHost,
    DropLast,
    DropRecord,
    DropRows,
    DropSnapshot,
    DropSpoolItems,
    DropUnexplained,
    DurableState,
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
    PutStreams,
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
    Stream,
    Write,
)

SLOTS = 4
INVITATION_KEYS = ("k" * 40, "K" * 40, "#" * 40)
TOPICS = (1, 7, (1 << 32) - 1, 1 << 62 | 5 << 32 | 1)
AUDIENCES = (EVERYBODY, NOBODY, -(1 << 32 | 1), TOPICS[0], TOPICS[-1])
LAN_KEYS = ("hosts/anna", "settings/x", "topics/\u96ea", "nul\x00nul", "nul\x00", "\U0001f4e1" * 50)


def any_value(rng: random.Random, hint: Any) -> Any:
    """Return a random value of a field's type, so that new fields are covered automatically."""
    if hint is bool:
        return rng.random() < 0.5
    if hint is int:
        return rng.randrange(1 << rng.randrange(1, 63))
    if hint is str:
        return rng.choice(["", "open", "höst"])
    if hint is bytes:
        return rng.randbytes(rng.randrange(4))
    if dataclasses.is_dataclass(hint):
        return any_instance(rng, hint)
    if hasattr(hint, "_fields"):
        return hint(*(any_value(rng, field) for field in typing.get_type_hints(hint).values()))
    arguments = typing.get_args(hint)
    if typing.get_origin(hint) is types.UnionType:
        return any_value(rng, rng.choice(arguments)) if rng.random() < 0.7 else None
    if hint is types.NoneType:
        return None
    if typing.get_origin(hint) is frozenset:
        return frozenset(any_value(rng, tuple[arguments[0], ...]))
    assert typing.get_origin(hint) is tuple, f"no values for {hint}"
    if arguments[-1] is Ellipsis:
        return tuple(any_value(rng, arguments[0]) for _ in range(rng.randrange(5)))
    return tuple(any_value(rng, argument) for argument in arguments)


def any_instance(rng: random.Random, kind: type, /, **given: Any) -> Any:
    """Return an instance of a dataclass with the `given` fields, and random values in the others."""
    hints = typing.get_type_hints(kind)
    values = {f.name: any_value(rng, hints[f.name]) for f in dataclasses.fields(kind) if f.name not in given}
    return kind(**values, **given)


class Workload:
    """Random writes that a core could produce. `image` is their result."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.image = DurableState()
        self.bytes_of: dict[MessageId, bytes] = {}
        self.archived_to = 0
        hosts = [(rng_slot << 32 | 1, incarnation) for rng_slot, incarnation in ((0, 0), (1, 1), (2, (1 << 64) - 1))]
        self.keys: list[RecordKey] = [(*host_id, arrival_epoch) for host_id in hosts for arrival_epoch in (0, 5, 9)]
        self.makers = (
            *(self.put_row,) * 8,
            *(self.place_row,) * 3,
            self.drop_rows,
            self.put_record,
            self.drop_record,
            *(self.put_backlog,) * 2,
            self.trim_backlog,
            self.put_body,
            self.put_settled,
            self.put_host_state,
            *(self.put_duplicate,) * 2,
            self.drop_duplicates,
            *(self.spool_add,) * 4,
            self.spool_trim,
            *(self.spool_drop,) * 2,
            self.spool_renumber,
            self.spool_move,
            self.drop_items,
            *(self.put_items,) * 2,
            self.forget,
            self.postpone,
            *(self.put_last,) * 2,
            self.drop_last,
            self.put_host,
            self.put_start,
            self.put_clock,
            *(self.put_held,) * 2,
            self.drop_held,
            self.put_view,
            self.put_reservation,
            *(self.put_invitation,) * 2,
            self.drop_invitation,
            *(self.put_entry,) * 3,
            self.drop_entry,
            self.put_alive,
            self.put_incomplete,
            self.put_found,
            *(self.put_history,) * 5,
        )

    def batch(self) -> list[Write]:
        writes: list[Write] = []
        for _ in range(self.rng.choice((1, 3, 10, 30))):
            write = self.rng.choice(self.makers)()
            if write is not None:
                writes.append(write)
                self.image.apply((write,))
        return writes

    def next_position(self) -> int:
        return self.image.last_position + self.rng.choice((1, 1, 3))

    def entries(self) -> dict[MessageId, Row]:
        """Return the entries of the log and the backlog."""
        return {ident: entry.row for ident, entry in self.image.backlog.entries.items()} | self.image.rows

    def complete(self) -> list[MessageId]:
        """Return the ids of the entries that have their payload."""
        return sorted(ident for ident, row in self.entries().items() if not row.lean)

    def put_row(self) -> Write:
        rng, slot = self.rng, self.rng.randrange(SLOTS)
        stream = self.image.streams.get(slot)
        n = (stream.stored if stream else 0) + 1
        return PutRow(self.row(slot, n), self.next_position() if rng.random() < 0.7 else None)

    def row(self, slot: int, n: int) -> Row:
        rng = self.rng
        item = self.bytes_of[slot, n] = rng.randbytes(rng.choice((0, 20, 9_000)))
        kind = rng.choice(list(Kind))
        is_header_only = bool(item) and kind not in CONTROL_KINDS and rng.random() < 0.3
        return any_instance(
            rng,
            Row,
            slot=slot,
            n=n,
            steps=None,
            stamp=tuple((k, rng.randrange(1 << 50)) for k in range(SLOTS) if rng.random() < 0.5),
            kind=kind,
            incarnation=rng.getrandbits(64),
            sender_cursor=(rng.randrange(100), rng.randrange(-100, 100)),
            item=None if is_header_only else item,
            size=len(item),
            position=None,
            lean=is_header_only,
            count=rng.choice((1, 1, 2, 128)),
        )

    def put_body(self) -> Write | None:
        header_only = [row for row in self.entries().values() if row.lean]
        if not header_only:
            return None
        row = self.rng.choice(header_only)
        return PutBody(row, self.bytes_of[row.id])

    def backlog_entry(self, row: Row) -> BacklogEntry:
        self.archived_to = row.position
        counters = any_value(self.rng, tuple[Vector, int, int])
        return BacklogEntry(row.position, row, self.rng.choice(AUDIENCES), *counters, row.n, row.hlc)

    def put_backlog(self) -> Write:
        """Archive some of the oldest delivered entries. The store must copy the payloads that are not supplied."""
        rows = [row for row in self.image.rows.values() if (row.position or 0) > self.archived_to]
        oldest = sorted(rows, key=lambda row: row.position)[: self.rng.randrange(6)]
        chosen = [dataclasses.replace(row, item=self.rng.choice((None, row.item))) for row in oldest]
        return PutBacklog(tuple(map(self.backlog_entry, chosen)))

    def trim_backlog(self) -> Write:
        """Trim a queue, also up to a position that is archived later."""
        return TrimBacklog(self.rng.choice(AUDIENCES), self.archived_to + self.rng.randrange(-100, 30))

    def put_settled(self) -> Write:
        return PutSettled(tuple(self.rng.choice((0, self.rng.randrange(999))) for _ in range(SLOTS)))

    def put_host_state(self) -> Write:
        rng = self.rng
        state = any_instance(
            rng,
            HostState,
            number=rng.randrange(5),
            stage=rng.choice(list(Stage)),
            subs={topic: any_value(rng, Sub) for topic in self.some(TOPICS)},
            changes=any_value(rng, tuple[Change, ...]),
            ended={end.topic: end for end in any_value(rng, tuple[EndedSub, ...])},
        )
        if state.own_floor == (0,):  # this equals the empty vector, and is stored as that
            state.own_floor = ()
        return PutHostState(state)

    def duplicate_id(self) -> MessageId:
        return self.rng.randrange(SLOTS), self.rng.randrange(1, 3)

    def put_duplicate(self) -> Write:
        rng, (slot, n) = self.rng, self.duplicate_id()
        given = {"slot": slot, "n": n, "incarnation": rng.getrandbits(64), "audience": rng.choice(AUDIENCES)}
        return PutDuplicate(any_value(rng, Duplicate)._replace(**given))

    def drop_duplicates(self) -> Write:
        return DropDuplicates((self.duplicate_id(), self.duplicate_id()))

    def place_row(self) -> Write | None:
        waiting = [row.id for row in self.image.rows.values() if row.position is None]
        if not waiting:
            return None
        return PlaceRow(*self.rng.choice(waiting), self.next_position(), self.rng.randrange(1 << 50))

    def drop_rows(self) -> Write | None:
        slot = self.rng.randrange(SLOTS)
        stream = self.image.streams.get(slot)
        return DropRows(slot, self.rng.randint(stream.floor, stream.stored)) if stream else None

    def put_record(self) -> Write:
        number, incarnation, arrival_epoch = self.rng.choice(self.keys)
        image: RecordImage = any_instance(
            self.rng,
            RecordImage,
            host_id=HostId(number, incarnation),
            arrival_epoch=arrival_epoch,
            base_cursor=self.rng.randrange(-9, 9),
        )
        return PutRecord(image)

    def drop_record(self) -> Write:
        return DropRecord(self.rng.choice(self.keys))

    def spool_add(self) -> Write | None:
        rng, key = self.rng, self.rng.choice(self.keys)
        complete = self.complete()
        if not complete:
            return None
        spool = self.image.spools.get(key)
        pos = spool[-1][0] if spool else -50
        entries, items = [], []
        for slot, n in rng.sample(complete, rng.randint(1, min(5, len(complete)))):
            pos += rng.randint(1, 3)
            topic = rng.choice((0, 0, *TOPICS))
            sub = (rng.randrange(SLOTS), rng.randrange(1, 99)) if topic else (0, 0)
            entries.append((pos, slot, n, topic, sub))
            if (slot, n) not in self.image.items:
                items.append(self.item(slot, n))
        return SpoolAdd(key, tuple(entries), tuple(items))

    def item(self, slot: int, n: int) -> SpoolItem:
        """Return a spool item for a stored entry, whose payload is either supplied or copied from the entry."""
        item = self.bytes_of[slot, n]
        return SpoolItem(slot, n, item if self.rng.random() < 0.5 else None, len(item), count=1 + n % 3)

    def put_items(self) -> Write | None:
        """Retain a message whose log entry is collected soon or at once."""
        lacking = sorted(set(self.complete()) - self.image.items.keys())
        chosen = self.rng.sample(lacking, min(len(lacking), self.rng.randint(1, 3)))
        return PutItems(tuple(self.item(*one) for one in chosen)) if chosen else None

    def put_last(self) -> Write:
        value: LastValue = any_instance(self.rng, LastValue, topic=self.rng.choice(TOPICS))
        return PutLast(dataclasses.replace(value, slot=self.rng.randrange(SLOTS), n=self.rng.randrange(1 << 40)))

    def drop_last(self) -> Write:
        return DropLast(tuple(self.rng.sample(TOPICS, self.rng.randint(1, 2))))

    def spool_drop(self) -> Write | None:
        """Some entries, from anywhere in the spool."""
        key = self.rng.choice(self.keys)
        positions = [line[0] for line in self.image.spools.get(key, [])]
        if not positions:
            return None
        return SpoolDrop(key, tuple(self.rng.sample(positions, self.rng.randint(1, min(3, len(positions))))))

    def spool_trim(self) -> Write:
        key = self.rng.choice(self.keys)
        spool = self.image.spools.get(key)
        return SpoolTrim(key, self.rng.choice(spool)[0] if spool else 0)

    def spool_renumber(self) -> Write:
        return SpoolRenumber(self.rng.choice(self.keys))

    def spool_move(self) -> Write | None:
        free = [key for key in self.keys if not self.image.spools.get(key)]
        return SpoolMove(self.rng.choice(self.keys), self.rng.choice(free)) if free else None

    def drop_items(self) -> Write | None:
        if not self.image.items:
            return None
        ids = sorted(self.image.items)
        return DropSpoolItems(tuple(self.rng.sample(ids, self.rng.randint(1, min(3, len(ids))))))

    def put_host(self) -> Write:
        replaced = tuple(self.rng.getrandbits(64) for _ in range(self.rng.randrange(3)))
        entry: HostEntry = any_instance(
            self.rng, HostEntry, number=self.rng.randrange(5), incarnation=self.rng.getrandbits(64), replaced=replaced
        )
        return PutHost(entry)

    def forget(self) -> Write:
        number = self.rng.randrange(5)
        return self.rng.choice((DropHost(number), PutHighestForgotten(number), DropHistory(LAN_KEYS[1])))

    def postpone(self) -> Write:
        key = (self.rng.randrange(2), self.rng.choice((7, 1 << 62)), self.rng.randrange(2))
        drafts = tuple((name, self.rng.randbytes(3)) for name in self.rng.sample(LAN_KEYS, self.rng.randrange(3)))
        return self.rng.choice((PutUnexplained(key), DropUnexplained(key), PutTopicDrafts(drafts)))

    def put_start(self) -> Write:
        starts = self.image.starts + len(self.image.runs)
        return PutStart(self.image.starts + 1) if starts % 2 else Run(starts % SLOTS, RUN_IDS[~starts], starts, 7)

    def put_clock(self) -> Write:
        value = self.rng.randrange(1 << 40)
        return PutClock(value) if value % 2 else PutClockLag(value)

    def put_held(self) -> Write:
        number, incarnation, arrival_epoch = self.rng.choice(self.keys)
        image: RecordImage = any_instance(
            self.rng, RecordImage, host_id=HostId(number, incarnation), arrival_epoch=arrival_epoch
        )
        return PutHeld(self.rng.randrange(1, SLOTS), image)

    def drop_held(self) -> Write:
        return DropHeld(self.rng.choice(self.keys), self.rng.random() < 0.5)

    def some(self, slots: tuple[int, ...]) -> tuple[int, ...]:
        return tuple(slot for slot in slots if self.rng.random() < 0.5)

    def put_view(self) -> Write:
        members = self.some((1, 2, 3, 500)) or (1,)
        closed = self.some(members)
        view: View = any_instance(
            self.rng,
            View,
            members=members,
            closed={slot: any_value(self.rng, int) for slot in closed},
            final={slot: any_instance(self.rng, Ending) for slot in self.some(closed)},
            released=frozenset(self.some(closed)),
        )
        return PutView(view)

    def put_reservation(self) -> Write:
        return PutReservation(self.rng.randrange(1, 1024), self.rng.getrandbits(64))

    def put_invitation(self) -> Write:
        rng = self.rng
        used_by = rng.choice((None, JoiningIdentity(rng.getrandbits(64), "s" * 40)))
        return PutInvitation(any_instance(rng, Invitation, key=rng.choice(INVITATION_KEYS), used_by=used_by))

    def drop_invitation(self) -> Write:
        return DropInvitation(self.rng.choice(INVITATION_KEYS))

    def version(self, most: int = 1 << 63) -> Version:
        rng = self.rng
        return Version(rng.randrange(most), rng.randrange(2), rng.choice(("a", "b.2", "höst")), rng.getrandbits(64))

    def entry(self) -> Entry:
        rng = self.rng
        value = rng.choice((None, b"", rng.randbytes(20), rng.randbytes(16 << 10)))
        nodes = rng.sample(("a", "b.2", "höst"), rng.randrange(4)) if value is None else ()
        key, after = rng.choice(LAN_KEYS), rng.choice((None, self.version(3)))
        return Entry(key, self.version(), value, after, rng.randbytes(64), frozenset(nodes))

    def put_entry(self) -> Write:
        return PutEntry(self.entry())

    def drop_entry(self) -> Write:
        return DropEntry(self.rng.choice(LAN_KEYS))

    def put_alive(self) -> Write:
        return PutAlive(self.rng.randrange(1 << 63))

    def put_incomplete(self) -> Write:
        return PutIncomplete(frozenset(self.rng.sample(("hill", "dale", "s.3"), self.rng.randrange(4))))

    def put_found(self) -> Write:
        return PutFound(self.entry(), self.rng.randrange(1 << 63))

    def put_history(self) -> Write:
        rng, entry = self.rng, self.entry()
        known = [line.entry for lines in self.image.lan.history.values() for line in lines.values()]
        if known and rng.random() < 0.3:
            entry = rng.choice(known)
        else:
            entry = dataclasses.replace(entry, key=rng.choice((*LAN_KEYS[:2], LAN_KEYS[0])), version=self.version(3))
        return PutHistory(entry, rng.randrange(1 << 63), rng.choice((None, self.version())))


class Joining(Workload):
    """Writes of a joining station that restarts its snapshot repeatedly."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.makers = (
            *(self.put_row,) * 20,
            *(self.put_host,) * 3,
            self.put_view,
            self.put_start,
            self.put_clock,
            *(self.put_last,) * 2,
            *(self.put_kept,) * 2,
            *(self.put_supplied,) * 4,
            self.put_body,
            self.put_host_state,
            self.put_duplicate,
            self.put_settled,
            self.put_streams,
            self.drop_snapshot,
        )

    def put_view(self) -> Write:
        return PutView(dataclasses.replace(super().put_view().view, sponsor=self.rng.randint(1, 3)))

    def put_streams(self) -> Write:
        """Write consistent counters: every entry is above its floor and at most at the stored number."""
        rng, streams = self.rng, []
        for slot in self.some((1, 2, 3)):
            known = self.image.streams.get(slot, Stream())
            floor = known.floor if any(row.slot == slot for row in self.image.rows.values()) else rng.randrange(50)
            stored = max(known.stored, floor) + rng.randrange(3)
            streams.append((slot, stored, rng.randint(floor, stored), floor))
        return PutStreams(tuple(streams), self.next_position(), rng.randrange(1 << 50))

    def put_supplied(self) -> Write:
        """Store entries of the sponsor's backlog, which were never in this station's log."""
        first = self.archived_to + 1
        rows = [(self.row(self.rng.randrange(SLOTS), (1 << 38) + at), at) for at in range(first, first + 3)]
        return PutBacklog(tuple(self.backlog_entry(dataclasses.replace(row, position=at)) for row, at in rows))

    def put_kept(self) -> Write:
        """Supply the payload of a retained message whose entry the sponsor has collected."""
        slot, n, item = self.rng.randrange(SLOTS), (1 << 39) + self.rng.randrange(99), self.rng.randbytes(20)
        self.bytes_of[slot, n] = item
        return PutItems((SpoolItem(slot, n, item, len(item)),))

    def drop_snapshot(self) -> Write:
        self.bytes_of.clear()
        self.archived_to = 0
        return DropSnapshot()
