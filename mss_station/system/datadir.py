"""The station's data directory: its lock, rollback detection, and free disk space.

DIR/lock             held with flock by the one process that may change the directory
DIR/went-back        marks a directory that was found to be an old copy
DIR/membership-ended marks a station that has retired or was declared lost
DIR/peers-seen.json  the latest boot of each peer that has linked to this station
"""

from __future__ import annotations

import fcntl
import json
import logging
import os
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from types import TracebackType
from typing import Final, Self

from roamcast.middleware.peer_link.effects import Seen
from roamcast.mss_station.errors import DirectoryInUse, StationRetired, StoreUnwritable, StoreWentBack
from roamcast.mss_station.system.files import STATION_FILE, replace_file
from roamcast.mss_station.system.markers import (
    END_MARKER,
    LOCK_NAME,
    PEERS_SEEN_FILE,
    ROLLBACK_MARKER,
    is_locked,
    rollback_reason,
)
from roamcast.transport.durable_files import OwnLock, sync_file, try_lock
from roamcast.transport.errors import KeyFileError


def mark_rolled_back(path: Path, text: str) -> None:
    """Record that the directory `path` is an old copy, with `text` as the reason. A full disk prevents this.

    The marker must persist: the start that detected the rollback has increased the count of starts, so the next start
    would not look older to peers that compare only that count. The operator removes the marker after restoring the
    newer files.
    """
    with suppress(KeyFileError):
        replace_file(path / ROLLBACK_MARKER, text + "\n")


def check_not_rolled_back(path: Path) -> None:
    """Raise StoreWentBack if the directory has the rollback marker."""
    if (reason := rollback_reason(path)) is not None:
        remedy = f"If you have since restored the newer files into this directory, remove {path / ROLLBACK_MARKER}"
        raise StoreWentBack(f"{path} is marked as rolled back and is left unchanged: {reason}. {remedy}")


@contextmanager
def remembering_end(path: Path) -> Iterator[None]:
    """Mark the directory if the station stops because its membership has ended. A full disk prevents this."""
    try:
        yield
    except StationRetired as error:
        with suppress(KeyFileError):
            replace_file(path / END_MARKER, f"{error}\n")
        raise


def unmark_end(path: Path) -> None:
    """Remove the marker of an ended membership, if there is one."""
    (path / END_MARKER).unlink(missing_ok=True)


_log = logging.getLogger("roamcast.station")


class PeersSeen:
    """The latest boot of each peer, by slot, kept in peers-seen.json across restarts.

    The file supports one check: whether a peer's store was rolled back by no more than a start while this station was
    down. A damaged or unwritable file therefore only causes a warning.
    """

    def __init__(self, directory: Path) -> None:
        self._path = directory / PEERS_SEEN_FILE
        self.seen = self._read()

    def _read(self) -> dict[int, Seen]:
        try:
            content = json.loads(self._path.read_text("utf-8"))
            return {int(slot): Seen(int(entry["starts"]), int(entry["boot"])) for slot, entry in content.items()}
        except FileNotFoundError:
            return {}
        except (OSError, ValueError, KeyError, TypeError, AttributeError) as error:
            _log.warning("peers_seen_unreadable: %s is not readable (%s); it will be replaced", self._path, error)
            return {}

    def remember(self, slot: int, seen: Seen) -> None:
        """Record the boot `seen` for `slot`, and rewrite the file atomically."""
        self.seen[slot] = seen
        content = {str(peer): {"starts": boot.starts, "boot": boot.boot} for peer, boot in sorted(self.seen.items())}
        temporary = self._path.with_suffix(".new")
        try:
            with open(temporary, "w", encoding="utf-8") as file:
                json.dump(content, file)
                file.flush()
                sync_file(file.fileno())
            os.replace(temporary, self._path)
        except OSError as error:
            _log.warning("peers_seen_unwritten: %s cannot be written: %s", self._path, error.strerror)


FREE_SHARE: Final = 10
"""One part in this many of the disk is kept free."""


def has_room(directory: Path) -> bool:
    """Return whether at least a tenth of the disk is free. Raises OSError."""
    usage = shutil.disk_usage(directory)
    return usage.free >= usage.total // FREE_SHARE


COMMAND_MARK: Final = "command"
"""The word after the process id in the lock file, unless the holder is a station."""
COMMAND_WAIT_S: Final = 600.0
"""The time for which a station waits for commands to release its directory. Only a stuck one should exceed it."""
LOCK_WAIT_S: Final = 2.0
"""The time for which it waits for any other holder: a station that may be stopping, or a process that has taken the
lock and has yet to write the file."""
LOCK_POLL_S: Final = 0.05
NETWORK_FILESYSTEMS: Final = (
    "9p",
    "afs",
    "ceph",
    "cifs",
    "fuse.glusterfs",
    "fuse.sshfs",
    "nfs",
    "nfs4",
    "smb3",
    "smbfs",
)


class DirectoryLock:
    """Exclusive use of a directory, from construction until `release` or the end of the process.

    The kernel releases the lock however the process ends, so a file left by a killed process blocks nothing. The file
    is never removed, because two processes could then lock two different files.
    """

    def __init__(self, directory: Path, *, is_station: bool = False) -> None:
        """Acquire the lock without waiting. A station uses `lock_for_station` instead.

        Raises:
            DirectoryInUse: Another process holds the lock. The message names its process id.
            StoreUnwritable: The lock file cannot be created or locked.
        """
        path = directory / LOCK_NAME
        try:
            self._file = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        except OSError as error:
            raise StoreUnwritable(
                f"{path}: cannot be opened ({error.strerror}); does the directory exist, and may this user write in it?"
            ) from error
        try:
            locked = try_lock(self._file)
        except OSError as error:
            os.close(self._file)
            raise StoreUnwritable(f"{path}: cannot be locked ({error.strerror}); use a local file system") from error
        if not locked:
            os.close(self._file)
            holder, _ = _read_holder(directory)
            raise DirectoryInUse(f"{directory} is in use by process {holder}; stop that process first")
        self._own_lock: OwnLock | None = None
        self._write_holder(is_station)

    def keep_from_children(self) -> None:
        """Tie the lock to this process. Until then a forked child shares it, so that the child can run the station."""
        if self._file >= 0 and self._own_lock is None:
            self._own_lock = OwnLock(self._file)

    def _write_holder(self, is_station: bool) -> None:
        # Overwriting a fixed width needs no new block on a full disk. The text only decides how long others wait.
        holder = f"{os.getpid()} {'' if is_station else COMMAND_MARK}"
        try:
            os.pwrite(self._file, f"{holder:<20}\n".encode("ascii"), 0)
        except OSError:
            return

    def release(self) -> None:
        """Release the lock. Further calls do nothing."""
        if self._file >= 0:
            if self._own_lock is not None:
                self._own_lock.release()
            os.close(self._file)
            self._file = -1

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.release()


def _read_holder(directory: Path) -> tuple[str, bool]:
    """Return the id of the last process that has written the lock file, and whether that is a command."""
    words: list[str] = []
    with suppress(OSError), (directory / LOCK_NAME).open("rb") as file:
        words = file.read(32).decode("ascii", "replace").split()
    return words[0] if words else "unknown", words[1:] == [COMMAND_MARK]


def lock_for_station(directory: Path) -> DirectoryLock:
    """Lock `directory` for its station, as soon as the command that may be working on it has finished.

    Raises:
        DirectoryInUse: Another station has held the lock for `LOCK_WAIT_S`, or commands have for `COMMAND_WAIT_S`.
        StoreUnwritable: The lock file cannot be created or locked.
    """
    began = command_seen_at = time.monotonic()
    reported = None
    with starting(directory) as repeat_signal:
        while True:
            try:
                return DirectoryLock(directory, is_station=True)
            except DirectoryInUse as error:
                now, (holder, is_command) = time.monotonic(), _read_holder(directory)
                if is_command and now >= began + COMMAND_WAIT_S:
                    raise DirectoryInUse(
                        f"{directory} is in use by process {holder}, a command for which this station has waited "
                        f"{COMMAND_WAIT_S:.0f} s; let it finish or stop it, and start the station again"
                    ) from error
                if not is_command and now >= command_seen_at + LOCK_WAIT_S:
                    raise
            if is_command:
                command_seen_at = now
                if holder != reported and now >= began + LOCK_WAIT_S:
                    reported = holder
                    _log.warning("awaiting_command: the station starts once process %s releases %s", holder, directory)
            time.sleep(LOCK_POLL_S)
            repeat_signal()


@contextmanager
def starting(directory: Path) -> Iterator[Callable[[], None]]:
    """Keep further commands from locking `directory` while a station waits for its lock.

    The signal is a lock on station.toml. Without it, a series of commands could keep the station out. It fails while a
    command is looking for it, so this yields a function that tries again.
    """
    with ExitStack() as stack:
        file = None
        with suppress(OSError):  # the start reports a file that cannot be read
            file = stack.enter_context((directory / STATION_FILE).open("rb"))

        def signal() -> None:
            if file is not None:
                with suppress(OSError):
                    fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)

        signal()
        yield signal


def check_not_starting(directory: Path) -> None:
    """Raise DirectoryInUse if a station is `starting` in `directory`."""
    if is_locked(directory / STATION_FILE):
        raise DirectoryInUse(f"a station is starting in {directory}; try again")


def network_filesystem(directory: Path, mounts: Path = Path("/proc/self/mounts")) -> str | None:
    """Return the type of the network file system that holds `directory`, or None if it is local or unknown.

    SQLite's locks and write-ahead log are not safe on a network file system, so the station warns about one.
    """
    try:
        lines = mounts.read_text("utf-8", "surrogateescape").splitlines()
    except OSError:
        return None
    resolved = str(directory.resolve())
    longest_mount = ""
    kind = ""
    for line in lines:
        fields = line.split(" ")
        if len(fields) < 3:
            continue
        mount = fields[1].replace("\\040", " ").rstrip("/")
        if (resolved == mount or resolved.startswith(mount + "/")) and len(mount) >= len(longest_mount):
            longest_mount = mount
            kind = fields[2]
    return kind if kind in NETWORK_FILESYSTEMS else None
