"""The agent's state as an append-only log of checksummed records in a `StateStore`.

A record holds one `Save` and is applied atomically: length (4 bytes), checksum (4 bytes), then an array of facts
[tag, fields...]. A single acknowledgement, by far the most frequent record, has a compact form that the top bit of the
length marks: session epoch and cursor, then (slot, n) for each changed entry of `seen`. New marks of a session
(`Given`) are almost as frequent, and follow in the same form, with the top bit of the slot set.

A last record that a crash left incomplete is cut off at the next open. A bad record followed by intact ones is damage:
the log does not open, and the store is left unchanged. The log is compacted into one snapshot record at open, and when
it exceeds 1 MiB or twice the size of the last snapshot, whichever is larger.

After a failed append or sync the store's content is unknown, and a second sync may succeed without writing anything.
The log therefore keeps the current state in memory, and `repair` replaces the store's content with it.

A state file on a full volume is the exception: its content is known, and there may be no room for a second copy. The
log then goes on appending, in the file's reserve, and takes no new message until the reserve is whole again.
"""

from __future__ import annotations

import contextlib
import struct
import threading
from collections.abc import Callable, Iterable, Iterator
from itertools import starmap
from typing import Any, Final, Protocol, cast

from roamcast.mh_agent.state.file import RESERVE_BYTES, NoRoom, StateDeleted, StateFile
from roamcast.middleware.mobile_host.errors import StateError
from roamcast.middleware.mobile_host.key_table import ROW
from roamcast.middleware.mobile_host.optional_facts import Expiring, Keyed, Packed
from roamcast.middleware.mobile_host.state import (
    Acked,
    AgentImage,
    Fact,
    Given,
    Queued,
    QueuedMany,
    Stamped,
    Unparked,
    from_plain,
    shorten_packs,
    to_plain,
)
from roamcast.middleware.model.rows import Vector

COMPACT_BYTES: Final = 1 << 20
_RESERVE_STEP: Final = 16 << 10
_HEAD: Final = struct.Struct(">II")
_ACKED: Final = struct.Struct(">qq")
_SEEN: Final = struct.Struct(">Hq")
_IS_ACKED: Final = 1 << 31
_IS_MARK: Final = 1 << 15
_TORN_BYTES_MAX: Final = 16 << 20
"""A length above this is taken for garbage rather than the start of a torn record."""


class StateStore(Protocol):
    """Custom storage for an agent's state, passed as `Agent(..., state=store)`.

    Calls come from several threads, one at a time. Besides `load` and `append`, a store may have these methods:

    - `replace(data)`: replace the whole content, atomically and durably. Without it the state is never compacted,
      and a failed write stops the agent.
    - `sync()`: make all appends durable. Without it `append` must be durable.
    - `close()`: release the storage. The agent calls it when it closes or fails to open.
    """

    def load(self) -> bytes:
        """Read the state. The agent calls this once, when it opens.

        Returns:
            Everything that was appended, concatenated in order; empty for a new store.
        """

    def append(self, data: bytes, /) -> None:
        """Add a record atomically. Raise any exception to report a failure.

        Args:
            data: Opaque bytes.
        """


class StateLog:
    """The log of one agent. It owns the store, and closes it even if opening fails. The store's exceptions propagate.

    Args:
        store: None keeps the state in memory only.
        encode: converts plain lists to bytes.
        decode: reverses `encode`, and may raise anything for other bytes.
        checksum: returns a 32-bit checksum, and continues one that is passed as second argument, like `zlib.crc32`.
        name: the state's name in error messages.

    Raises:
        StateError: the stored state is damaged, or was written by an incompatible release.
    """

    def __init__(
        self,
        store: StateStore | None,
        encode: Callable[[Any], bytes],
        decode: Callable[[bytes], Any],
        checksum: Callable[..., int],
        name: str = "the agent's state",
    ) -> None:
        self._name = name
        self._store = store
        self._file = store if isinstance(store, StateFile) else None
        self.is_low_on_space = False
        """Whether the volume was full, and has not had room for a new message since."""
        self._missed: list[Fact] | None = None
        """While `error` is set and the file's content is known, the facts that it lacks."""
        self._replace = getattr(store, "replace", None)
        self._sync = getattr(store, "sync", None)
        self._close = getattr(store, "close", None)
        self._encode = encode
        self._decode = decode
        self._checksum = checksum
        self._size = 0
        self._compact_at = COMPACT_BYTES
        self._appended = 0
        self._synced = 0
        """Counts of the records that were appended, and of those that are durable."""
        self._syncing = threading.RLock()
        """Held during a sync. It keeps other syncs, compaction and `close` away from `try_sync`."""
        self._failed_sync: Exception | None = None
        """The error of a `try_sync`, which `sync` raises."""
        self._compact_on_close = False
        """Set once the application has finished a parked event, whose body should not stay on disk."""
        self.boot_is_unsynced = False
        """Whether a session's first marks were written, which must be synced before the application sees an event."""
        self.has_new_marks = False
        """Whether the last record that was attempted marks further messages as given. If its write has failed, they
        must not reach the application before `repair` has succeeded."""
        self._current = AgentImage()
        """The state with every saved fact applied, including those that the store failed to take."""
        self.error: Exception | None = None
        """The failure that left the store behind the current state; None if it is up to date."""
        self.truncated_bytes = 0
        """The size of an unfinished last record that was removed at open."""
        try:
            self.initial_image = AgentImage() if store is None else self._open(store.load())
            """The stored state as it was read at open. The log does not update it."""
        except BaseException:
            if self._close is not None:
                self._close()
            raise

    @property
    def repairable(self) -> bool:
        """Whether `repair` can recover from a failed write."""
        return self._replace is not None

    @property
    def past(self) -> Vector:
        """The saved vector `past` of the resume token; () without a token or a store."""
        return self._current.token.past

    @property
    def has_stations(self) -> bool:
        """Whether a list of stations is saved."""
        return bool(self._current.stations)

    def save(self, facts: tuple[Fact, ...]) -> None:
        """Append one record; `sync` makes it durable. While `error` is set the facts are kept in memory only."""
        if self._store is None:
            return
        current = self._current
        given, had_outbox = current.given, bool(current.outbox)
        for fact in facts:
            current.apply(fact)
            if type(fact) is Unparked:
                self._compact_on_close = True
            elif type(fact) is Keyed:
                self._reserve_for_keys()
        if self.error is not None:
            if self._missed is not None:
                self._missed += facts
            return
        self.has_new_marks = False
        try:
            record = self._record(facts) if current.given is given else self._record_with_marks(facts, given)
            self._store.append(record)
        except NoRoom as error:
            self.error, self._missed, self.is_low_on_space = error, list(facts), True
            may_be_withdrawn = any(isinstance(fact, Queued | QueuedMany) for fact in facts)
            if may_be_withdrawn or not self.repair():
                raise
            return
        except Exception as error:
            self.error = error
            raise
        self._size += len(record)
        self._appended += 1
        if self._size > self._compact_at or (self.is_low_on_space and had_outbox and not current.outbox):
            self._try_compact()

    def _reserve_for_keys(self) -> None:
        """Let the reserve grow with the idempotency keys, which every compacted state contains."""
        wanted = RESERVE_BYTES + len(self._current.keys) * ROW.size // _RESERVE_STEP * _RESERVE_STEP
        if self._file is not None and wanted > self._file.reserve_bytes:
            self._file.reserve_bytes = wanted
            with contextlib.suppress(OSError):  # the next write reports a broken volume
                self.is_low_on_space |= not self._file.reserve()

    def has_room(self, size: int) -> bool:
        """Return whether `size` bytes of new messages fit beside a full reserve. Ask this while `is_low_on_space`."""
        if self._file is not None and not self._file.reserve(size):
            self._try_compact()
            if not self._file.reserve(size):
                return False
        self.is_low_on_space = False
        return True

    def sync(self) -> None:
        """Make everything saved durable. Does nothing while `error` is set."""
        self.boot_is_unsynced = False
        if self.error is None and not self.try_sync():
            self.error = error = cast(Exception, self._failed_sync)
            raise error

    def try_sync(self) -> bool:
        """Sync, and return whether that worked. After a failure, the next `sync` raises the error and sets `error`.

        This is the only method that another thread may call beside the others, provided that the store can sync
        during an append.
        """
        with self._syncing:
            appended = self._appended
            if self._sync is not None and self._synced != appended and self._failed_sync is None:
                try:
                    self._sync()
                    self._synced = appended
                except Exception as error:
                    self._failed_sync = error
            return self._failed_sync is None

    def withdraw(self, first: int) -> None:
        """Forget the messages from number `first` on, whose write failed, so that `repair` does not save them."""
        for number in range(first, self._current.highest + 1):
            self._current.outbox.pop(number, None)
            self._current.timestamps.pop(number, None)
            self._current.lifetimes.pop(number, None)
        shorten_packs(self._current.packs, first - 1)
        self._current.keys.withdraw(self._current.incarnation & 0xFFFFFFFF, first)
        self._current.highest = first - 1
        self._current.highest_sent = min(self._current.highest_sent, first - 1)
        if self._missed is not None:  # the tick of a submission stamps and packs nothing without its own messages
            own = Queued | QueuedMany | Stamped | Expiring | Keyed | Packed
            self._missed = [fact for fact in self._missed if not isinstance(fact, own)]

    def repair(self) -> bool:
        """Try to rewrite the store after a failed write. Return whether it holds the current state."""
        if self.error is not None and self.repairable:
            try:
                self._catch_up()
                self.error = self._missed = None
            except NoRoom as error:
                self.error = error
            except Exception as error:
                self.error, self._missed = error, None
        return self.error is None

    def _catch_up(self) -> None:
        """Rewrite the store or, without room for that, append the facts that it lacks."""
        try:
            self.compact()
        except NoRoom:
            if self._file is None or self._missed is None:
                raise
            with self._syncing:
                if self._failed_sync is not None:
                    raise
                self._append_from_reserve(self._file, self._record(tuple(self._missed)))
                self._file.sync()
                self._synced = self._appended

    def _append_from_reserve(self, file: StateFile, record: bytes) -> None:
        while True:
            try:
                file.append(record)
            except NoRoom:
                if not file.spend_reserve():
                    raise
            else:
                self._size += len(record)
                return

    def close(self) -> None:
        """Sync and close the store."""
        try:
            with contextlib.suppress(StateDeleted):  # nothing is left to keep
                self.sync()
            if self._compact_on_close:
                self._try_compact()
        finally:
            with self._syncing:
                self._sync = None
                if self._close is not None:
                    self._close()

    def _record(self, facts: tuple[Fact, ...]) -> bytes:
        if len(facts) == 1 and isinstance(acked := facts[0], Acked) and not acked.forget:
            return self._compact_record(acked.last_epoch, acked.cursor, acked.seen)
        payload = self._encode(list(map(to_plain, facts)))
        return _HEAD.pack(len(payload), self._checksum(payload)) + payload

    def _record_with_marks(self, facts: tuple[Fact, ...], before: Given) -> bytes:
        """Return the record of facts that have replaced `before`. They have been applied to the current state."""
        current = self._current
        given, last = current.given, facts[-1]
        self.has_new_marks = bool(given.boot)
        if not given.boot or given.boot != before.boot or given.doubt != before.doubt:
            self.boot_is_unsynced = self.has_new_marks
            return self._record(facts)
        if len(facts) == 1:
            seen: tuple[tuple[int, int], ...] = ()
        elif len(facts) == 2 and type(last) is Acked and not last.forget:
            seen = last.seen
        else:
            return self._record(facts)
        marks = [(slot | _IS_MARK, n) for slot, n in given.marks]
        return self._compact_record(current.last_epoch, current.cursor, (*seen, *marks))

    def _compact_record(self, epoch: int, cursor: int, pairs: tuple[tuple[int, int], ...]) -> bytes:
        payload = _ACKED.pack(epoch, cursor) + b"".join(starmap(_SEEN.pack, pairs))
        return _HEAD.pack(len(payload) | _IS_ACKED, self._checksum(payload)) + payload

    def _intact_payload(self, data: bytes, offset: int) -> bytes:
        """Return the payload of the record at `offset`; empty if there is no intact record."""
        start = offset + _HEAD.size
        if start > len(data):
            return b""
        length, checksum = _HEAD.unpack_from(data, offset)
        end = start + (length & ~_IS_ACKED)
        if not start < end <= len(data):
            return b""
        # The checksum does not cover the form bit, so check it against the payload. The compact form starts with a
        # zero byte, the top byte of its 64-bit epoch. The other form starts with a CBOR array head, which is never 0.
        if bool(length & _IS_ACKED) != (data[start] == 0):
            return b""
        payload = data[start:end]
        return payload if self._checksum(payload) == checksum else b""

    def _read(self, data: bytes) -> tuple[AgentImage, int]:
        """Return the state made up by the leading intact records, and their size in bytes."""
        image = AgentImage()
        end = 0
        while payload := self._intact_payload(data, end):
            length, _ = _HEAD.unpack_from(data, end)
            try:
                if length & _IS_ACKED:
                    _apply_compact(image, payload)
                else:
                    for plain in self._decode(payload):
                        image.apply(from_plain(plain))
            except Exception as error:
                raise StateError(f"{self._name} was written by another release") from error
            end += _HEAD.size + len(payload)
        return image, end

    def _is_torn(self, tail: bytes) -> bool:
        """Return whether `tail`, which starts with a bad record, can be the result of an interrupted append."""
        if len(tail) <= _HEAD.size:
            return True
        length, checksum = _HEAD.unpack_from(tail)
        if self._checksum(tail[_HEAD.size :]) == checksum:  # complete, with a damaged length
            return False
        offsets: Iterable[int] = range(1, len(tail))
        if len(tail) - _HEAD.size <= length & ~_IS_ACKED <= _TORN_BYTES_MAX:
            offsets = self._possible_successors(tail, checksum)
        return not any(self._intact_payload(tail, offset) for offset in offsets)

    def _possible_successors(self, tail: bytes, checksum: int) -> Iterator[int]:
        """Yield the offsets at which an intact record would prove that the first record's length is damaged.

        A message body may contain bytes that look like a record. A successor therefore counts only if it ends the log,
        or if the bytes before it have the first record's `checksum`. Each byte is summed once, since batches are large.
        """
        summed, running = _HEAD.size, self._checksum(b"")
        top_byte_max = len(tail) >> 24
        for offset in range(_HEAD.size, len(tail) - _HEAD.size):
            if tail[offset] & 0x7F > top_byte_max:  # a quick test of the length
                continue
            end = offset + _HEAD.size + (_HEAD.unpack_from(tail, offset)[0] & ~_IS_ACKED)
            if offset + _HEAD.size < end <= len(tail):
                summed, running = offset, self._checksum(tail[summed:offset], running)
                if end == len(tail) or running == checksum:
                    yield offset

    def _open(self, data: bytes) -> AgentImage:
        image, intact_bytes = self._read(data)
        self.truncated_bytes = len(data) - intact_bytes
        if self.truncated_bytes and not (intact_bytes and self.repairable and self._is_torn(data[intact_bytes:])):
            raise StateError(
                f"{self._name} is damaged after {intact_bytes} of {len(data)} bytes and was left unchanged; "
                "move it away to start again without its queued messages and subscriptions"
            )
        for fact in image.snapshot():
            self._current.apply(fact)
        self._reserve_for_keys()
        try:
            self.compact()
        except NoRoom:
            if self._file is None or not intact_bytes:
                raise
            self._file.cut(self.truncated_bytes)
            self._size, self._compact_at = intact_bytes, intact_bytes + COMPACT_BYTES
            self.is_low_on_space = True
            self._appended += 1  # the last run may not have synced its end
        if image.keys and self._sync is not None and (self._appended or not self.repairable):
            self._sync()  # a repeating call writes nothing, yet promises that the first one is durable
        return image

    def _try_compact(self) -> None:
        try:
            self.compact()
        except Exception:  # `replace` is atomic, so the log is intact; there may be no room for a second copy
            self._compact_at = self._size + COMPACT_BYTES

    def compact(self) -> None:
        """Rewrite the store, if it allows that, without the records that are obsolete."""
        if self._replace is not None:
            record = self._record(self._current.snapshot())
            with self._syncing:
                try:
                    self._replace(record)
                finally:
                    if self._file is not None and not self._file.reserve():
                        self.is_low_on_space = True
                self._synced = self._appended
                self._failed_sync = None
            self._size = len(record)
            self._compact_at = max(COMPACT_BYTES, 2 * len(record))


def _apply_compact(image: AgentImage, payload: bytes) -> None:
    epoch, cursor = _ACKED.unpack_from(payload)
    pairs = list(_SEEN.iter_unpack(payload[_ACKED.size :]))
    image.apply(Acked(epoch, cursor, (), tuple((slot, n) for slot, n in pairs if slot < _IS_MARK)))
    if marks := tuple((slot - _IS_MARK, n) for slot, n in pairs if slot >= _IS_MARK):
        image.apply(Given(marks, image.given.boot, image.given.doubt))
