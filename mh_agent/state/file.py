"""The default `StateStore`: one append-only file.

`replace` writes a new file, syncs it and renames it over the old one. A lock file keeps other processes out.

The lock file also holds the *reserve*: space for the agent's bookkeeping on a volume that has filled up. Without it the
agent could not attach, and so could not send the messages that take the space.

The reserve also has room for the idempotency keys. If the compacted state fits into it, the agent can go on
indefinitely, because it frees the space of the queued messages once all are confirmed. The reserve does not help if the
file system reports the lack of space only during a sync.
"""

from __future__ import annotations

import contextlib
import errno
import os
from pathlib import Path
from typing import Final

from roamcast.middleware.mobile_host.errors import StateError
from roamcast.transport.durable_files import OwnLock, open_private, sync_file, sync_folder, try_lock

MAGIC: Final = b"roamcast agent state 1\n"
RESERVE_BYTES: Final = 128 << 10
_NO_ROOM: Final = (errno.ENOSPC, errno.EDQUOT)
_APPEND: Final = os.O_RDWR | os.O_CREAT | os.O_APPEND


class NoRoom(OSError):
    """The volume is full, and the file is exactly as it was before the call."""


class StateDeleted(StateError):
    """The open state file no longer has its name."""


class StateFile:
    """The state file, which is locked until `close`. Every method may raise StateError and OSError.

    Args:
        deferred: an append counts as saved before it is synced. A failed sync then removes nothing, and `sync` may run
            beside `append`.
    """

    def __init__(self, path: Path, deferred: bool = False) -> None:
        self._deferred = deferred
        self.path = path.absolute()  # the program may change its working directory
        self.reserve_bytes = RESERVE_BYTES
        """The size of a full reserve."""
        self._name = str(self.path)
        self._file: int | None = None
        self._identity: os.stat_result | None = None
        """The last status of the open file, for its device and inode."""
        self._last_append = 0
        """Size of the last append, while a failed sync must remove it."""
        self._renamed = False
        """The folder has not been synced since the file was replaced."""
        self._lock = open_private(Path(f"{path}.lock"), _APPEND)
        try:
            if not try_lock(self._lock):
                raise StateError(f"{path} is in use by another agent")
            self._descriptor()
        except BaseException:
            os.close(self._lock)
            raise
        self._own_lock = OwnLock(self._lock)

    def load(self) -> bytes:
        """Return all that was appended."""
        content = self.path.read_bytes()
        if content and not content.startswith(MAGIC):
            raise StateError(f"{self.path} is not an agent's state file, or has an unsupported format")
        return content[len(MAGIC) :]

    def append(self, data: bytes) -> None:
        """Write `data`; `sync` makes it durable. Any failure but NoRoom may leave a torn record: `replace` next."""
        self._last_append = 0
        file, rest = self._file or self._descriptor(), data
        try:
            while rest:
                rest = rest[os.write(file, rest) :]
        except OSError as error:
            if error.errno not in _NO_ROOM:
                raise
            self.cut(len(data) - len(rest))
            raise NoRoom(*error.args) from error
        self._last_append = 0 if self._deferred else len(data)

    def cut(self, count: int) -> None:
        """Remove the last `count` bytes."""
        file = self._descriptor()
        os.ftruncate(file, os.fstat(file).st_size - count)

    def reserve(self, extra: int = 0) -> bool:
        """Fill the reserve as far as possible. Return whether it is full, with room for `extra` bytes beside it."""
        try:
            _write_all(
                self._lock, os.urandom(max(0, self.reserve_bytes + extra - self._reserved))
            )  # zeros may be compressed
        except OSError as error:
            return error.errno not in _NO_ROOM
        finally:
            if self._reserved > self.reserve_bytes:
                os.ftruncate(self._lock, self.reserve_bytes)
        return True

    def spend_reserve(self) -> bool:
        """Free half of the reserve for appends; `replace` may yet need the rest. Return False if there is none."""
        reserved = self._reserved
        os.ftruncate(self._lock, reserved // 2)
        return reserved > 0

    def sync(self) -> None:
        """Make everything durable. On failure, remove the last append, because its caller will report it as unsaved."""
        file = self._descriptor()
        try:
            sync_file(file)
            self._check_in_place()
            self._sync_rename()
        except OSError, StateDeleted:
            if self._last_append:
                with contextlib.suppress(OSError):
                    self.cut(self._last_append)
            raise
        finally:
            self._last_append = 0

    def replace(self, data: bytes) -> None:
        """Replace the whole content with `data`, durably and atomically. This may use up the reserve."""
        self._check_in_place()
        draft = Path(f"{self.path}.new")
        try:
            try:
                _write_draft(draft, data)
            except NoRoom:
                if len(data) > self._reserved:
                    raise
                os.ftruncate(self._lock, 0)
                _write_draft(draft, data)
            self._check_in_place()  # the sync may have taken long
            self._close_file()  # Windows cannot rename or replace an open file
            os.replace(draft, self.path)
        except BaseException:
            with contextlib.suppress(OSError):
                draft.unlink()
            raise
        self._last_append = 0
        self._renamed = True
        self._descriptor()
        self._sync_rename()

    def close(self) -> None:
        """Close the file and release the lock."""
        try:
            self._close_file()
        finally:
            self._own_lock.release()
            os.close(self._lock)

    @property
    def _reserved(self) -> int:
        return os.fstat(self._lock).st_size

    def _descriptor(self) -> int:
        if self._file is None:
            self._file = open_private(self.path, _APPEND)
        return self._file

    def _check_in_place(self) -> None:
        """Writes to a deleted file succeed and are lost, and its name may belong to another agent's state by now."""
        try:
            is_in_place = self._file is None or self._is_open_file(self._file, os.stat(self._name))
        except OSError as error:  # another error proves nothing: the process may have dropped its privileges
            is_in_place = not isinstance(error, FileNotFoundError)
        if not is_in_place:
            raise StateDeleted(f"{self.path} was deleted or moved while in use; close the agent and open it again")

    def _is_open_file(self, file: int, status: os.stat_result) -> bool:
        if self._identity is not None and os.path.samestat(self._identity, status):
            return True
        self._identity = os.fstat(file)  # some file systems, such as FAT, can renumber an open file
        return os.path.samestat(self._identity, status)

    def _close_file(self) -> None:
        file, self._file, self._identity = self._file, None, None
        if file is not None:
            os.close(file)

    def _sync_rename(self) -> None:
        if self._renamed:
            sync_folder(self.path.parent)
            self._renamed = False


def _write_draft(path: Path, data: bytes) -> None:
    try:
        file = open_private(path, _APPEND | os.O_TRUNC)
        try:
            _write_all(file, MAGIC + data)
            sync_file(file)
        finally:
            os.close(file)
    except OSError as error:
        if error.errno in _NO_ROOM:
            raise NoRoom(*error.args) from error
        raise


def _write_all(file: int, data: bytes) -> None:
    """Continue after a short write, so that the operating system reports its cause."""
    while data:
        data = data[os.write(file, data) :]
