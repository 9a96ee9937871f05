"""The writer of a station's delivery log. See docs/internals/delivery-log.md.

A tick's events are kept in memory and written to the store's log tail, in the tick's own transaction. Once a second,
or after `BLOCK_EVENTS` events, they are appended to the segment file as one block and synced. The next transaction
then drops them from the tail. After any crash, the log therefore agrees with the store.

While the log's beginning is incomplete (beginning.py), the tail keeps the last page, which shows how far it has come.

If a block cannot be written, its events stay in memory and in the tail, and an alarm is logged. Events about live
messages bypass the tail, and a block with only such events is not synced.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime
from importlib.metadata import version
from pathlib import Path
from typing import Any, Final

from roamcast.middleware.model.delivery_log import (
    ACK,
    BEGINNING,
    HANDOFF,
    HOST,
    LIVE_EVENTS,
    MEMBER,
    ORDER,
    RESTATED_HOST,
    SESSION,
    Logged,
)
from roamcast.middleware.model.effects import Effect, Notice
from roamcast.middleware.model.settings import DAY, SECOND
from roamcast.mss_station.config.schema import LogHead
from roamcast.mss_station.config.signing import Signer
from roamcast.mss_station.log.files import FOLDER, Resumed, remove_old, resume, segment_path
from roamcast.mss_station.log.live import LiveRecords, NameOf
from roamcast.mss_station.store import STORE_NAME, DropTail, PutTail, TailWrite
from roamcast.mss_station.store.failures import damaged
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.files import StationInfo
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.durable_files import sync_file
from roamcast.transport.errors import DecodeError
from roamcast.transport.segment.format import STATION, SegmentHeader, key_id
from roamcast.transport.segment.rows import Packed, numbered, pack
from roamcast.transport.segment.tail import TailPart, decode_tail, encode_tail, find_gap
from roamcast.transport.segment.writer import SegmentEncoder

BLOCK_EVENTS: Final = 1_024
BLOCK_AGE: Final = SECOND
SEGMENT_AGE: Final = 900 * SECOND
WAITING_MAX: Final = 200_000
"""The most events held in memory while blocks cannot be written. Beyond it, hosts must wait."""
RETRY: Final = 5 * SECOND
PRUNE_INTERVAL: Final = 3_600 * SECOND
KEEP: Final = 30 * DAY

HOST_COLUMN: Final = {ORDER: 4, SESSION: 0, ACK: 0, MEMBER: 0, HANDOFF: 0, RESTATED_HOST: 0}
"""By event type: the index of the value that is a host number."""


class DeliveryLog:
    """An open delivery log. Call `stage` before each commit, `end_tick` after it, and `maintain` between ticks.

    Times are in microseconds.

    Args:
        directory: The station directory.
        signer: The signer of closed segments.
        tail: The log tail in the store.
        heads: Returns the current log heads of all stations, by slot.
        keep: Returns how long closed segments are kept.
        is_uploaded: Returns whether a segment has been uploaded, and so may be removed. None if there is no upload.
    """

    def __init__(
        self,
        directory: Path,
        own: StationInfo,
        signer: Signer,
        tail: Sequence[PutTail],
        heads: Callable[[], Mapping[int, LogHead]],
        clock: Clock,
        metrics: Metrics,
        *,
        keep: Callable[[], int] = lambda: KEEP,
        is_uploaded: Callable[[int], bool] | None = None,
    ) -> None:
        self.problem: str | None = None
        """The reason why blocks cannot be written, or None."""
        self.head: tuple[int, bytes] | None = None
        """The number and chain end of the last segment closed since the start."""
        self._directory = directory
        self._own = own
        self._signer = signer
        self._heads = heads
        self._keep = keep
        self._is_uploaded = is_uploaded or (lambda seq: True)
        self._now = clock.now
        self._wall = clock.wall
        self._metrics = metrics

        (directory / FOLDER).mkdir(mode=0o700, exist_ok=True)
        head = heads().get(own.slot)
        published = head.seq if head is not None and head.generation == own.generation else 0
        parts = _decode(directory, tail)
        found, unwritten, renumbered = _recover(directory, parts, published)
        if found.note:
            metrics.notice(Notice("alarm", "log_incomplete", {"text": found.note}))
        is_new = found.seq == 1 and found.encoder is None and not tail
        self.begun_to = 0 if is_new else _begun_to([event for part in parts for event in part.events], None)
        """The last position that the log's beginning lists, or 0; None once the beginning is complete."""

        # The current segment.
        self._seq = found.seq
        self._prev = found.prev
        self._note = found.note
        self._encoder = found.encoder
        self._file: int | None = None
        self._synced = self._written
        """The number of its events that are synced to disk."""
        self._named: set[int] = set()
        """The hosts whose name it records."""
        self._closed_at = self._wall() if found.reached is None else found.reached
        """The UTC time at which the previous segment was closed."""

        # The events that are in no block yet.
        self._waiting = [numbered(event, number) for number, event in enumerate(unwritten, self._written)]
        self._live = LiveRecords()
        self._oldest = 0
        """The time at which the first of them arrived."""
        self._renumbered = renumbered
        """Whether they have moved to another segment. The tail must be rewritten before they are."""
        self._in_tail = 0 if renumbered else len(self._waiting)
        """The number of them that the store's tail holds."""
        self._before_tick = 0
        """The number of them that precede the staged tick."""
        self._in_tick = False
        """Whether a tick is staged and its outcome is still open."""

        self._tail_id = tail[-1].id if tail else 0
        self._drop = self._tail_id if renumbered or not self._waiting else 0
        """The id up to which the tail can be dropped; 0 if there is nothing to drop."""
        self._retry_at = 0
        self._prune_at = 0

    @property
    def is_new(self) -> bool:
        """Whether nothing was ever logged in this directory."""
        return self.begun_to == 0

    # ---- ticks ----

    def stage(self, effects: Sequence[Effect], commits: bool, name_of: NameOf = lambda number: None) -> list[TailWrite]:
        """Add the `Logged` events among a tick's effects, and return the tail writes for its transaction.

        Args:
            commits: Whether the tick has a transaction. If not, its events enter the tail with the next one.
            name_of: The source of host names, each of which is recorded once per segment.
        """
        waiting = self._waiting
        self._before_tick = len(waiting)
        self._in_tick = True
        events = [effect for effect in effects if type(effect) is Logged]
        logged = [effect for effect in events if effect.event not in LIVE_EVENTS]
        wall = self._wall() if events else 0
        if len(logged) < len(events):
            self._live.stage(events, wall, name_of)
        if logged:
            named = self._named
            written = self._written
            if not waiting:
                self._oldest = self._now()
            for effect in logged:
                event, values = effect.event, effect.values
                column = HOST_COLUMN.get(event)
                if column is not None and (host := values[column]) not in named:
                    named.add(host)
                    name = name_of(host)
                    if name is not None:
                        waiting.append(pack(HOST, written + len(waiting), wall, (host, name)))
                waiting.append(pack(event, written + len(waiting), wall, values))
        if not commits or not self._is_tail_outdated:
            return []
        synced = self._synced if self._synced < self._written else None
        encoded = encode_tail(self._seq, self._written + self._in_tail, waiting[self._in_tail :], synced)
        tail = PutTail(self._tail_id + 1, encoded)
        return [DropTail(self._drop), tail] if self._drop else [tail]

    def end_tick(self, committed: bool, commits: bool) -> None:
        """Keep the staged events, or discard them unless `committed`. `commits` is as passed to `stage`."""
        self._in_tick = False
        self._live.end_tick(committed, self._now())
        if not committed:
            del self._waiting[self._before_tick :]
            self._named.clear()
        elif commits:
            self._renumbered = False
            if self._is_tail_outdated:
                self._tail_id += 1
                self._drop = 0
            if self.begun_to is not None and self._waiting:  # a joining station commits before it has any event
                self.begun_to = _begun_to(self._waiting[self._in_tail :], self.begun_to or None)
            self._in_tail = len(self._waiting)

    @property
    def _is_tail_outdated(self) -> bool:
        """Whether the next transaction must write to the tail. Only another page replaces a page of the beginning."""
        return self._in_tail < len(self._waiting) or bool(self._drop and not self.begun_to)

    @property
    def _written(self) -> int:
        """The number of events in the open segment."""
        return self._encoder.events if self._encoder is not None else 0

    # ---- blocks ----

    @property
    def is_writing_today(self) -> bool:
        """Whether a block can be written now, and would enter a segment that belongs to this UTC day alone."""
        began = self._closed_at if self._encoder is None else self._encoder.header.opened
        return self.problem is None and not self._renumbered and began // DAY == self._wall() // DAY

    def write(self, events: Sequence[Logged], name_of: NameOf) -> None:
        """Append events between two ticks, and write them at once, so that they need not pass through the store."""
        self.stage(events, False, name_of)
        self.end_tick(True, False)
        self._try(self._write)

    @property
    def _has_waiting(self) -> bool:
        return bool(self._waiting) or len(self._live) > 0

    @property
    def _waiting_since(self) -> int:
        """The arrival time of the oldest waiting event. Live events never cause an earlier sync."""
        return self._oldest if self._waiting else self._live.oldest

    def maintain(self, is_clock_trusted: Callable[[], bool] = lambda: True) -> None:
        """Write a block, close the segment and remove old segments, as far as each is due."""
        now = self._now()
        if now >= self._prune_at and is_clock_trusted():
            self._prune_at = now + PRUNE_INTERVAL
            self._prune()
        if self._renumbered or (self.problem is not None and now < self._retry_at):
            return
        if self._has_waiting and (now >= self._waiting_since + BLOCK_AGE or len(self._waiting) >= BLOCK_EVENTS):
            self._try(self._write)
        if not self._waiting and self._is_segment_due():
            self._try(self._finish_segment)

    def _prune(self) -> None:
        lost = remove_old(self._directory, self._seq, self._wall() - self._keep(), self._is_uploaded)
        if lost:
            text = f"{lost} segments were removed although they are not uploaded: less than a tenth of the disk is free"
            self._metrics.notice(Notice("alarm", "log_removed_early", {"text": text}))

    def next_deadline(self) -> int | None:
        """Return when the next block is due, or None."""
        if self._renumbered or not self._has_waiting:
            return None
        return self._retry_at if self.problem is not None else self._waiting_since + BLOCK_AGE

    @property
    def stall_reason(self) -> str | None:
        """The reason why hosts must wait, if `WAITING_MAX` events are unwritten; otherwise None."""
        return f"the delivery log cannot be written: {self.problem}" if len(self._waiting) >= WAITING_MAX else None

    def _is_segment_due(self) -> bool:
        """Return whether the segment must be closed. Every UTC day closes at least one, even an empty one."""
        encoder, wall = self._encoder, self._wall()
        if encoder is None:
            return not self.is_new and self._closed_at // DAY != wall // DAY
        opened = encoder.header.opened
        aged = encoder.events and wall >= opened + SEGMENT_AGE
        return bool(aged or encoder.full or opened // DAY != wall // DAY)

    def _try(self, step: Callable[[], None]) -> None:
        """Run a step that writes to disk. On failure, log an alarm and schedule a retry."""
        try:
            step()
        except OSError as error:
            self._failed(error)
            return
        if self.problem is not None:
            self.problem = None
            self._metrics.notice(Notice("warning", "log_works_again", {}))

    def _write(self) -> None:
        """Append the waiting events as a block, and sync. Raises OSError."""
        if self._was_changed():
            self._leave_segment()
        if self._renumbered:
            return
        encoder = self._encoder or self._open_segment()
        live = self._live.packed(encoder.events + len(self._waiting))
        self._append(encoder, encoder.data([*self._waiting, *live]), sync=bool(self._waiting))
        self._live.written()
        if self._waiting:
            self._waiting.clear()
            self._in_tail = 0
            self._drop = self._tail_id

    def _append(self, encoder: SegmentEncoder, data: bytes, sync: bool = True) -> None:
        """Append all of `data` or leave the file unchanged. The encoder advances only on success."""
        if self._file is None:  # the segment was begun before this start
            self._file = os.open(segment_path(self._directory, self._seq), os.O_WRONLY | os.O_APPEND | os.O_CLOEXEC)
        size = encoder.size
        try:
            written = os.write(self._file, data)
            if written < len(data):
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
            if sync:
                sync_file(self._file)
        except OSError:
            if os.fstat(self._file).st_size > size:
                os.ftruncate(self._file, size)
            raise
        encoder.accept(data)
        self._synced = encoder.events if sync else self._synced

    def _was_changed(self) -> bool:
        """Return whether another process has truncated or replaced the segment file. Appended bytes are removed."""
        encoder, path = self._encoder, segment_path(self._directory, self._seq)
        if encoder is None:
            return False
        try:
            on_disk = path.stat()
        except FileNotFoundError:
            return True
        opened_file = on_disk if self._file is None else os.fstat(self._file)
        if (on_disk.st_ino, on_disk.st_dev) != (
            opened_file.st_ino,
            opened_file.st_dev,
        ) or on_disk.st_size < encoder.size:
            return True
        if on_disk.st_size > encoder.size:
            os.truncate(path, encoder.size)
        return False

    def _leave_segment(self) -> None:
        """Continue in a new segment. The waiting events are first rewritten to the tail under its number."""
        encoder = self._encoder
        assert encoder is not None
        note = f"segment {self._seq} was cut or replaced by another process after {encoder.size} bytes were written"
        self._metrics.notice(Notice("alarm", "log_incomplete", {"text": note}))
        self._close_file()
        self._seq += 1
        self._prev = encoder.end
        self._encoder = None
        self._note = note
        self._closed_at = 0
        self._waiting = [numbered(event, number) for number, event in enumerate(self._waiting)]
        self._in_tail = 0
        self._renumbered = bool(self._waiting)
        self._drop = self._tail_id
        self._named.clear()

    def _open_segment(self) -> SegmentEncoder:
        path = segment_path(self._directory, self._seq)
        own = self._own
        header = SegmentHeader(
            writer=STATION,
            group=own.group,
            id=own.id,
            slot=own.slot,
            generation=own.generation,
            seq=self._seq,
            prev=self._prev,
            opened=self._wall(),
            key=key_id(self._signer.public),
            note=self._note,
            peers={slot: (head.seq, head.end) for slot, head in self._heads().items()},
            software=f"roamcast {version('roamcast')}",
        )
        encoder = SegmentEncoder(header)
        head = encoder.head()
        self._live.begin_segment()
        path.parent.mkdir(mode=0o700, exist_ok=True)
        self._file = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
        try:
            self._append(encoder, head)
        except OSError:
            self._close_file()
            raise
        self._encoder = encoder
        self._note = ""
        return encoder

    def _finish_segment(self) -> None:
        """Sign and close the segment, opening an empty one first if necessary. Raises OSError."""
        if self._was_changed():
            self._leave_segment()
        encoder, wall = self._encoder or self._open_segment(), self._wall()
        if encoder.header.key == key_id(self._signer.public):  # if the key has changed, the segment stays unsigned
            self._append(encoder, encoder.trailer(wall, self._signer.sign_bytes))
            self.head = self._seq, encoder.end
        self._close_file()
        self._encoder = None
        self._prev = encoder.end
        self._closed_at = wall
        self._seq += 1
        self._drop = self._tail_id
        self._named.clear()

    def _failed(self, error: OSError) -> None:
        self._retry_at = self._now() + RETRY
        if self.problem is None:
            self.problem = f"{error.strerror}"
            text = f"the delivery log cannot be written: {error.strerror}; its events wait in the store"
            self._metrics.notice(Notice("alarm", "log_failed", {"text": text}))

    def close_segment(self) -> None:
        """Write the waiting events and close the open segment. Call this before the signing key changes."""
        if self._has_waiting:
            self._try(self._write)
        if not self._waiting and self._encoder is not None:
            self._try(self._finish_segment)

    def close(self, *, is_final: bool = False) -> list[TailWrite]:
        """Close the log, and return the final tail writes for the caller to commit.

        If a tick is staged, its outcome is unknown, so everything is left as it would be after a crash. A station that
        never runs again (`is_final`) closes at least one segment, or the audit would take its log for missing.
        """
        if self._in_tick:
            self._close_file()
            return []
        self.close_segment()
        if is_final and self.is_new and self._seq == 1:
            self._try(self._finish_segment)
        self._close_file()
        return self.stage((), True)

    def _close_file(self) -> None:
        if self._file is not None:
            os.close(self._file)
            self._file = None

    def status(self) -> dict[str, Any]:
        """Return the `log` section of the station status."""
        encoder = self._encoder
        opened = None if encoder is None else datetime.fromtimestamp(encoder.header.opened / SECOND, UTC).isoformat()
        return {
            "segment": self._seq,
            "opened": opened,
            "events": 0 if encoder is None else encoder.events,
            "bytes": 0 if encoder is None else encoder.size,
            "waiting": len(self._waiting),
            "problem": self.problem,
        }


def _begun_to(events: Sequence[Packed], otherwise: int | None) -> int | None:
    """Return `DeliveryLog.begun_to` according to the last `BEGINNING` among `events`, or else `otherwise`."""
    for layout, row, _ in reversed(events):
        if layout.event == BEGINNING:
            *_, position, more = layout.row.unpack(row)
            return position if more else None
    return otherwise


def _decode(directory: Path, tail: Sequence[PutTail]) -> list[TailPart]:
    try:
        return [decode_tail(each.events) for each in tail]
    except DecodeError as error:
        raise damaged(directory / STORE_NAME, f"the tail of the delivery log: {error.reason}") from None


def _recover(directory: Path, parts: Sequence[TailPart], published: int) -> tuple[Resumed, list[Packed], bool]:
    """Reconcile the segment files with the store's tail.

    Args:
        published: The number of the newest segment that the configuration knows to be closed.

    Returns:
        The segment in which to continue, the events that no block holds, and whether those need other numbers than
        they have in the tail.
    """
    found = resume(directory, max([published, *(part.segment - 1 for part in parts)]))
    written = found.encoder.events if found.encoder is not None else 0
    gap_end, synced = find_gap(parts, found.seq, written)
    unwritten = [
        event
        for part in parts
        if part.segment >= found.seq
        for event in part.events[max(0, written - part.first) if part.segment == found.seq else 0 :]
    ]
    if gap_end and written < synced:  # a gap of unsynced live events is no loss
        note = f"segment {found.seq}: events {written} to {gap_end - 1} are missing"
        found = Resumed(found.seq + 1, b"" if found.encoder is None else found.encoder.end, None, note, 0)
    return found, unwritten, bool(gap_end and unwritten)
