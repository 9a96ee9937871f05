"""The durable state of a station in one SQLite file, DIR/station.db, with a write-ahead log.

**Durability.** A tick is one transaction. `Store.commit` either returns with all writes durable, or raises with nothing
changed. The engine sends nothing that depends on a write until `commit` has returned. `DurableState.apply` defines the
meaning of each write, and schema.sql the tables.

**Concurrency.** One process, thread and connection write to the store, under the directory's lock. No read in this
process outlives its call, so the write-ahead log is checkpointed every 1000 pages and does not grow. Only an external
reader can delay that, which `wal_bytes` shows. locks.py keeps other users of the files from harming the store.

**A full disk.** `commit` raises StoreFull. The driver then calls `release_reserve`, stops accepting messages, and uses
the freed space to commit acknowledgements and garbage collection. Deleted rows leave free pages, which new rows use
before the file grows, and `housekeep` returns those that stay unused. space.py keeps room for the write-ahead log, so
that deletions can always commit. `restore_reserve` recreates the reserve, shrinking the file if necessary.
"""

from __future__ import annotations

import sqlite3
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from types import TracebackType
from typing import Final, Self

from roamcast.middleware.model.mail_records import MailImage
from roamcast.middleware.model.rows import MessageId
from roamcast.middleware.model.writes import DurableState
from roamcast.mss_station.errors import StoreFull, StoreNotCommitted, StoreUnwritable
from roamcast.mss_station.store import columns, opening
from roamcast.mss_station.store.backlog import StoredBacklog
from roamcast.mss_station.store.batch import Batch, StoreWrite
from roamcast.mss_station.store.checksums import Corrupt
from roamcast.mss_station.store.collection import RowCollector
from roamcast.mss_station.store.compaction import compact
from roamcast.mss_station.store.failures import Guard, database_replaced, log_replaced, translate_errors
from roamcast.mss_station.store.loaded_hosts import LoadedHosts
from roamcast.mss_station.store.loading import load_state
from roamcast.mss_station.store.locks import Connection, OpenFiles
from roamcast.mss_station.store.mail import load_mail, load_mail_lost
from roamcast.mss_station.store.opening import STORE_NAME, Durability, StationIdentity
from roamcast.mss_station.store.payloads import find_archived, find_payload
from roamcast.mss_station.store.replicated import load_duplicates
from roamcast.mss_station.store.reserve import Reserve, free_bytes
from roamcast.mss_station.store.secure_deletion import SecureDeletion
from roamcast.mss_station.store.snapshot import SnapshotWrite, steps, write_snapshot
from roamcast.mss_station.store.space import SAMPLE_INTERVAL, Space
from roamcast.mss_station.store.sync_times import SyncTimes
from roamcast.mss_station.store.tail import PutTail, load_tail
from roamcast.mss_station.store.verification import verify
from roamcast.mss_station.store.wal import examine_log, mark_in_doubt
from roamcast.mss_station.system.markers import DOUBT_MARKER
from roamcast.mss_station.system.memory import long_lived

COUNT_FOUND: Final = "SELECT count(*) FROM lan_found"
SHRINK_PAGES: Final = 512
"""The pages that one call of `restore_reserve` returns to the volume."""
STEP_INTERVAL: Final = 10_000
"""The microseconds between two steps of `housekeep`."""


class Store:
    """An open store. Call `create` once per station, and `open` at each start."""

    def __init__(self, directory: Path, connection: Connection) -> None:
        """Wrap a connection. Call `open` instead."""
        self._collector = RowCollector(connection)
        self._directory = directory
        self._path = directory / STORE_NAME
        self._connection = connection
        self._sync_times = SyncTimes()
        self._reserve = Reserve(directory)
        self._space = Space(connection, self._path, self._reserve)
        self._secure_deletion = SecureDeletion(connection, self._space)
        self._guard = Guard(self._path)
        self._was_full = False
        """Whether SQLite has reported a full disk since the last commit."""
        self._backlog = StoredBacklog(connection, self._guard)
        self._snapshot_hosts: LoadedHosts | None = None
        """The hosts that have been read ahead of the next `load`, if the last one found the station joining."""
        try:
            self._files = OpenFiles(self._path)
        except OSError as error:
            raise StoreUnwritable(f"{error.filename}: cannot be opened ({error.strerror})") from error

    @classmethod
    def create(cls, directory: Path, identity: StationIdentity) -> None:
        """Create the empty store of a new station and, if there is space, its reserve. The caller holds the lock.

        Raises:
            StoreExists: The store already exists.
            StoreFull, StoreUnwritable: It cannot be created.
        """
        path = directory / STORE_NAME
        translate_errors(path, lambda: opening.create(path, identity))
        Reserve(directory).restore()

    @classmethod
    def open(cls, directory: Path, identity: StationIdentity, *, durability: Durability = "power") -> Self:
        """Check the file, migrate it if necessary, and open it. The caller holds the directory's lock.

        On a full disk the reserve is released, so that the station can start.

        Raises:
            StoreMissing, StoreForeign, StoreVersion, StoreIdentity, StoreDamaged: The file is refused and unchanged.
            StoreFull, StoreUnwritable, StoreBusy: The file cannot be opened at present.
        """
        path = directory / STORE_NAME

        def attempt() -> Connection:
            opening.examine(path, identity)
            if examine_log(path):
                mark_in_doubt(directory)
            return opening.connect_for_writing(path, durability)

        try:
            connection = translate_errors(path, attempt)
        except StoreFull:
            if not Reserve(directory).release():
                raise
            connection = translate_errors(path, attempt)
        try:
            return translate_errors(path, lambda: cls(directory, connection))
        except BaseException:
            connection.close()
            raise

    def is_in_doubt(self) -> bool:
        """Return whether SQLite may have dropped commits from the write-ahead log since the last `clear_doubt`."""
        return (self._directory / DOUBT_MARKER).exists()

    def clear_doubt(self) -> None:
        """Remove the marker, and the dropped frames that would renew it. If that fails, the next start is in doubt."""
        with suppress(OSError, StoreNotCommitted):
            self.checkpoint()
            (self._directory / DOUBT_MARKER).unlink()

    def set_durability(self, durability: Durability) -> None:
        """Set the durability of later commits. Raises StoreUnwritable, StoreBusy."""
        self._guard.run(lambda: opening.set_durability(self._connection, durability))

    def load(self, *, with_lan: bool = True) -> DurableState:
        """Return the committed state, with `item` set to None for non-empty payloads (see `load_item`).

        The state's `backlog` is not a copy: it reads the committed backlog until the store is closed.
        Unless `with_lan`, the state lacks the replicated configuration.

        Raises:
            StoreDamaged: The content is corrupt.
        """
        with long_lived():
            return self._guard.run(lambda: self._load(with_lan))

    def _load(self, with_lan: bool) -> DurableState:
        hosts = self._snapshot_hosts or LoadedHosts(self._connection)
        state = load_state(self._connection, self._backlog, with_lan=with_lan, hosts=hosts)
        self._snapshot_hosts = hosts if state.view is not None and state.view.sponsor else None
        return state

    def load_backlog(self) -> DurableState:
        """Return a state with only the backlog and the duplicates, which does not grow with hosts. Raises as `load`."""
        duplicates = self._guard.run(lambda: load_duplicates(self._connection))
        return DurableState(backlog=self._backlog, duplicates=duplicates)

    def load_tail(self) -> list[PutTail]:
        """Return the delivery log events that may not be in a synced segment yet. Raises as `load`."""
        return self._guard.run(lambda: load_tail(self._connection))

    def load_mail(self, own: int) -> MailImage:
        """Return all station mail, including bodies. `own` is this station's slot. Raises as `load`."""
        return self._guard.run(lambda: load_mail(self._connection, own))

    def load_mail_lost(self) -> dict[int, tuple[int, ...]]:
        """Return the numbers of lost station mail not yet reported, by addressee. Raises as `load`."""
        return self._guard.run(lambda: load_mail_lost(self._connection))

    def load_item(self, slot: int, n: int) -> bytes | None:
        """Return the payload of message (slot, n) from the log, the backlog or the spools, or None if none has it.

        After a large garbage collection, a collected payload may remain readable for a few ticks.

        Raises:
            StoreDamaged: The checksum is wrong. The payload must not be delivered, and the process must end.
            StoreUnwritable, StoreBusy: The payload could not be read.
        """
        return self._guard.run(lambda: find_payload(self._connection, columns.message_key(slot, n)))

    def load_archived_items(self, messages: Sequence[MessageId]) -> dict[MessageId, bytes]:
        """Return the payloads of those `messages` that are in the backlog, in few queries. Raises as `load_item`."""
        ids = {columns.message_key(*message): message for message in messages}
        items = self._guard.run(lambda: find_archived(self._connection, list(ids)))
        return {message: items[key] for key, message in ids.items() if key in items}

    def commit(self, writes: Sequence[StoreWrite]) -> None:
        """Make all writes of a tick durable in one transaction.

        On return the writes survive a crash of the process and, with the durability "power", a power loss.

        Raises:
            StoreFull, StoreUnwritable, StoreBusy: The transaction was rolled back and may be retried.
            StoreUnusable: The file is corrupt, or was deleted or replaced. The process must end.
            InvariantError: The writes contradict the stored state, which is a bug. The transaction was rolled back.
        """
        if self._snapshot_hosts is not None:
            self._snapshot_hosts.invalidate(writes)
        if writes:
            self._commit(steps(writes))

    def remove_dropped(self) -> bool:
        """Delete up to 1000 garbage-collected rows, as every `commit` does.

        `housekeep` calls this, so that the deletion also finishes when there are no other writes.

        Returns:
            Whether more rows remain to be deleted.

        Raises:
            StoreError: As for `commit`.
        """
        if self._collector.is_behind():
            self._commit([Batch(())])
        return self._collector.is_behind()

    def housekeep(self, now: int) -> int:
        """Take one short step of deleting garbage-collected rows, of secure deletion, or of shrinking the file.

        Call this between ticks. A step that cannot be committed is left for a later call. A joining station also
        reads the hosts that it has stored since the last call.

        Args:
            now: A monotonic time in microseconds.

        Returns:
            The time at which the next call is due, at most a second later.

        Raises:
            StoreUnusable: The file is corrupt, or was deleted or replaced.
        """
        self._check_files()
        try:
            busy = self.remove_dropped() or self._guard.run(
                lambda: self._secure_deletion.step(now) or self._space.shrink_gradually(now)
            )
            if self._snapshot_hosts is not None:
                busy |= self._guard.run(self._snapshot_hosts.refresh)
        except StoreNotCommitted:
            busy = False
        return now + (STEP_INTERVAL if busy else SAMPLE_INTERVAL)

    def start_secure_deletion(self, now: int) -> None:
        """Make `housekeep` remove deleted payloads from the files, soon after `now` and from then on."""
        self._secure_deletion.note_erasure(now)

    def _commit(self, parts: Sequence[Batch | SnapshotWrite]) -> None:
        if self._guard.unusable is not None:
            raise self._guard.unusable
        try:
            self._transact(parts)
        except StoreFull:
            # Emptying the write-ahead log frees its space, which may be enough.
            if not (self.wal_bytes() and self.checkpoint()):
                raise
            self._transact(parts)
        # The files are checked after the commit, and before anything is acknowledged. Without the check:
        # 1. Another program deletes the write-ahead log.
        # 2. SQLite still has the file open, so commits succeed, and the station acknowledges their messages.
        # 3. The station crashes. Its next start finds no log, and those messages are lost.
        self._check_files()

    def _check_files(self) -> None:
        """Raise StoreUnusable if the database or its log is no longer in the directory, after saving the log."""
        if self._guard.unusable is None and (file := self._files.replaced()) is not None:
            try:
                is_saved = self._space.copy_wal()  # SQLite still has both files open
            except sqlite3.Error:
                is_saved = False
            self._guard.unusable = database_replaced(file) if file.name == STORE_NAME else log_replaced(file, is_saved)
        if self._guard.unusable is not None:
            raise self._guard.unusable

    def _transact(self, parts: Sequence[Batch | SnapshotWrite]) -> None:
        connection = self._connection
        collector = self._collector
        floors: dict[int, int] = {}
        deleted: dict[int, int] = {}
        try:
            if self._space.needs_limit():
                self._space.limit_growth(any(isinstance(part, Batch) and part.has_messages() for part in parts))
            connection.execute("BEGIN IMMEDIATE")
            for part in parts:
                if isinstance(part, Batch):
                    part.execute(connection)
                    floors |= part.floors()
                else:
                    write_snapshot(connection, part)
            if len(parts) > 1:  # a snapshot write has replaced rows and floors, so read them again
                collector = RowCollector(connection)
                floors = {}
            elif floors or collector.is_behind():
                deleted = collector.remove(connection, floors)
            began, cpu_before = time.monotonic(), time.thread_time()
            # The writes become durable here. With synchronous = FULL, SQLite syncs the write-ahead log first.
            connection.execute("COMMIT")
        except BaseException as error:
            if connection.in_transaction:
                connection.execute("ROLLBACK")
            if self._may_be_damage(error):
                self._guard.run(lambda: verify(connection, self._path))
            if isinstance(error, sqlite3.Error | Corrupt):
                raise self._guard.translate(error) from error
            raise
        self._was_full = False
        now = time.monotonic()
        self._sync_times.add(now - began, time.thread_time() - cpu_before, now)
        # The collector learns of the floors and deletions only after the commit. After a rollback, it would otherwise
        # delete rows that are still needed, or skip rows that still exist.
        self._collector = collector
        if floors or deleted:
            collector.accept(floors, deleted)
        if deleted or any(not isinstance(part, Batch) or part.deletes_payloads() for part in parts):
            self._secure_deletion.note_deletion()

    def _may_be_damage(self, error: BaseException) -> bool:
        """Return whether the whole store must be verified before the error of a transaction is believed."""
        if getattr(error, "sqlite_errorcode", None) != sqlite3.SQLITE_FULL:
            return isinstance(error, sqlite3.IntegrityError)  # a bug, unless a damaged key has caused the conflict
        # A damaged page number can lie beyond the largest database. If a quota is the cause, the commit is retried
        # often, so only its first failure is checked.
        was_full, self._was_full = self._was_full, True
        return not was_full and not self._space.is_limited

    def slow_sync_s(self) -> float | None:
        """Return the seconds that a commit waits for the disk, if recent commits have repeatedly waited long."""
        return self._sync_times.slow_s(time.monotonic())

    def latest_sync_s(self) -> float:
        """Return the seconds that the latest commits have waited, for the disk or for a processor; 0 if very few."""
        return self._sync_times.latest_s()

    def checkpoint(self) -> bool:
        """Copy the write-ahead log into the database and truncate it, without waiting for other connections.

        Returns:
            False if another connection prevented this. As much as possible has been copied.

        Raises:
            StoreFull, StoreUnwritable: The log could not be copied and is unchanged.
        """
        return self._guard.run(self._space.truncate_wal)

    def compact(self) -> None:
        """Rebuild the database, so that its files hold nothing that has been deleted. This blocks until it is done.

        Raises:
            StoreFull, StoreUnwritable, StoreBusy: The rebuild is incomplete. The content is unchanged.
            StoreUnusable: The file is corrupt.
        """
        while self.remove_dropped():
            pass
        self._guard.run(lambda: compact(self._connection, self._path, self._space))

    def has_reserve(self) -> bool:
        """Return whether the reserve file exists at its full size."""
        return self._reserve.is_held()

    def release_reserve(self) -> bool:
        """Delete the reserve file to free its space. Return False if there was none."""
        return self._reserve.release()

    def restore_reserve(self) -> bool:
        """Recreate the reserve if there is enough space. Call this about once a second.

        If the volume lacks space but the database has enough free pages, each call returns 2 MiB of them to the volume,
        which takes about 10 ms.

        Returns:
            Whether the reserve exists.
        """
        if self._reserve.restore():
            return True
        if self._reserve.missing_bytes() <= self.unused_bytes():
            try:
                self._guard.run(lambda: self._space.shrink(SHRINK_PAGES))
                self.checkpoint()
            except StoreNotCommitted:
                return False
        return self._reserve.restore()

    def found_count(self) -> int:
        """Return the number of configuration entries in lost+found (see `read_found`)."""
        return self._guard.run(lambda: int(self._connection.execute(COUNT_FOUND).fetchone()[0]))

    def free_space(self) -> int:
        """Return the free bytes on the store's volume, not counting `unused_bytes`."""
        return free_bytes(self._directory)

    def log_bytes(self) -> int:
        """Return the size of the database file in bytes, without the write-ahead log."""
        return self._size_of(STORE_NAME)

    def wal_bytes(self) -> int:
        """Return the write-ahead log's size in bytes: 4 to 8 MiB, or more while an external reader is active."""
        return self._size_of(STORE_NAME + "-wal")

    def unused_bytes(self) -> int:
        """Return the bytes in free pages of the database, which new rows use first."""
        return self._guard.run(self._space.unused_bytes)

    def close(self) -> None:
        """Checkpoint and close the database. Committed writes are durable even without this call."""
        if self._guard.unusable is None:
            with suppress(sqlite3.Error):  # the next start repeats it
                self._secure_deletion.finish()
        with self._files.released():
            self._connection.close()

    def _size_of(self, name: str) -> int:
        try:
            return (self._directory / name).stat().st_size
        except FileNotFoundError:
            return 0

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()
