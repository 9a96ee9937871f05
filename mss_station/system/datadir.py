"""The lock of a station's directory: one process at a time.

The lock is the kernel's (flock on DIR/lock), not the file's existence: it goes with its process however that ends, so
the file of a killed process stops nobody. The file is never removed, for two processes could then hold two files.

The note DIR/went-back: a start has shown that this directory is an old copy: nothing may start on it or change it.

It stays: that start has counted itself, so the next one would no more look older to those peers that judge by starts.
Who has brought back the newer files into the same directory removes the note.

DIR/peers-seen.json: the newest life of each peer that has linked here, kept over restarts (overview section 8).

Its loss weakens one check (a peer's store that went back by a start alone, while this station was down) and nothing
else; so a damaged file is replaced, with a warning, and a file that cannot be written is only told.

How much logs may hold: what is configured, but a tenth of the disk stays free (overview section 10).
"""

from __future__ import annotations

import fcntl
import json
import logging
import os
import shutil
from contextlib import suppress
from pathlib import Path
from types import TracebackType
from typing import Final, Self

from roamcast.middleware.peer_link.effects import Seen
from roamcast.mss_station.errors import DirectoryInUse, StoreUnwritable, StoreWentBack
from roamcast.mss_station.system.files import replace_file
from roamcast.transport.durable_files import sync_file
from roamcast.transport.errors import KeyFileError

ROLLBACK_MARKER = "went-back"


def mark_rolled_back(path: Path, text: str) -> None:
    """Leave the note in the directory of a station; on a full disk there is none."""
    with suppress(KeyFileError):
        replace_file(path / ROLLBACK_MARKER, text + "\n")


def rollback_reason(path: Path) -> str | None:
    """What the note says; None: there is none."""
    try:
        return (path / ROLLBACK_MARKER).read_text("utf-8").strip()
    except (OSError, ValueError):
        return None


def check_not_rolled_back(path: Path) -> None:
    """Raises StoreWentBack: the directory has the note."""
    if (text := rollback_reason(path)) is not None:
        hint = f"If it was brought back into this directory, remove {path / ROLLBACK_MARKER}"
        raise StoreWentBack(f"{path}: nothing is changed here: {text}. {hint}")


PEERS_SEEN_FILE: Final = "peers-seen.json"

_log = logging.getLogger("roamcast.station")


class PeersSeen:
    """Seen lives by slot, read at once, written whole at each change."""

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
            _log.warning("%s is not readable (%s); it is made anew", self._path, error)
            return {}

    def remember(self, slot: int, seen: Seen) -> None:
        """Keep `seen` of `slot`, in memory and on the disk."""
        self.seen[slot] = seen
        content = {str(at): {"starts": life.starts, "boot": life.boot} for at, life in sorted(self.seen.items())}
        written = self._path.with_suffix(".new")
        try:
            with open(written, "w", encoding="utf-8") as file:
                json.dump(content, file)
                file.flush()
                sync_file(file.fileno())
            os.replace(written, self._path)
        except OSError as error:
            _log.warning("%s cannot be written: %s", self._path, error.strerror)


FREE_SHARE: Final = 10
LOG_BYTES_MIN: Final = 64 << 20
"""On a disk that others have filled the log still gets this much."""


def log_limit(directory: Path, held_bytes: int, configured: int) -> int:
    """Bytes that the log of the station in `directory` may hold now; it holds `held_bytes`."""
    try:
        usage = shutil.disk_usage(directory)
    except OSError:
        return configured
    room = held_bytes + usage.free - usage.total // FREE_SHARE
    return min(configured, max(room, LOG_BYTES_MIN))


def has_room(directory: Path) -> bool:
    """Whether a tenth of the disk is free. Raises OSError."""
    usage = shutil.disk_usage(directory)
    return usage.free >= usage.total // FREE_SHARE


LOCK_NAME: Final = "lock"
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
    """Exclusive use of a directory, from construction to `release` or the end of the process."""

    def __init__(self, directory: Path) -> None:
        """Take the lock at once or not at all.

        Raises:
            DirectoryInUse: another process has it; the text names its process id.
            StoreUnwritable: the lock file cannot be made or locked here.
        """
        path = directory / LOCK_NAME
        try:
            self._file = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        except OSError as error:
            raise StoreUnwritable(
                f"{path}: cannot be opened ({error.strerror}); does the directory exist, and may this user write in it?"
            ) from error
        try:
            fcntl.flock(self._file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            holder = os.pread(self._file, 32, 0).decode("ascii", "replace").strip() or "unknown"
            os.close(self._file)
            raise DirectoryInUse(f"{directory} is in use by process {holder}; stop that one first") from None
        except OSError as error:
            os.close(self._file)
            raise StoreUnwritable(f"{path}: cannot be locked ({error.strerror}); use a local file system") from error
        self._write_holder()

    def _write_holder(self) -> None:
        # Fixed width, in place: needs no new block on a full disk. Without it only the name in the message is missing.
        try:
            os.pwrite(self._file, f"{os.getpid():<20}\n".encode("ascii"), 0)
        except OSError:
            return

    def release(self) -> None:
        """Give the directory back. Further calls do nothing."""
        if self._file >= 0:
            os.close(self._file)
            self._file = -1

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.release()


def network_filesystem(directory: Path, mounts: Path = Path("/proc/self/mounts")) -> str | None:
    """Type of the network file system that holds `directory` ("nfs4", ...), or None if it is local or not known.

    SQLite's locks and the write-ahead log do not hold over a network: the station warns.
    """
    try:
        lines = mounts.read_text("utf-8", "surrogateescape").splitlines()
    except OSError:
        return None
    place = str(directory.resolve())
    best, kind = "", ""
    for line in lines:
        fields = line.split(" ")
        if len(fields) < 3:
            continue
        point = fields[1].replace("\\040", " ").rstrip("/")
        if (place == point or place.startswith(point + "/")) and len(point) >= len(best):
            best, kind = point, fields[2]
    return kind if kind in NETWORK_FILESYSTEMS else None
