"""A file that reserves disk space, and is deleted when the disk is full.

Acknowledgements and garbage collection free space, but need a few pages of write-ahead log to commit first.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

RESERVE_NAME: Final = "reserve"
RESERVE_BYTES: Final = 16 << 20
RESERVE_MARGIN_BYTES: Final = 2 << 20
"""Space that must remain free after creating the reserve, so that it does not fill the disk itself."""


def free_bytes(directory: Path | str) -> int:
    """Return the bytes available to this user on the volume of `directory`."""
    volume = os.statvfs(directory)
    return volume.f_bavail * volume.f_frsize


class Reserve:
    """The file DIR/reserve. Its existence is its only state, so the state survives restarts."""

    def __init__(self, directory: Path) -> None:
        """Refer to the reserve in `directory`, without creating it."""
        self._directory = directory
        self._path = directory / RESERVE_NAME

    def is_held(self) -> bool:
        """Return whether the file exists at its full size."""
        try:
            return self._path.stat().st_size >= RESERVE_BYTES
        except FileNotFoundError:
            return False

    def release(self) -> bool:
        """Delete the file. Return False if it does not exist or cannot be deleted."""
        try:
            self._path.unlink()
        except OSError:
            return False
        return True

    def restore(self) -> bool:
        """Create the file if it fits with RESERVE_MARGIN_BYTES to spare. Return whether it exists."""
        if self.is_held():
            return True
        try:
            if self.missing_bytes() > 0:
                return False
            self._allocate()
        except OSError:
            self.release()
            return False
        return True

    def missing_bytes(self) -> int:
        """Return the bytes that must be freed before the reserve fits; 0 or less if it fits."""
        return RESERVE_BYTES + RESERVE_MARGIN_BYTES - free_bytes(self._directory)

    def _allocate(self) -> None:
        file = os.open(self._path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
        try:
            if hasattr(os, "posix_fallocate"):
                os.posix_fallocate(file, 0, RESERVE_BYTES)
            else:  # macOS
                for _ in range(RESERVE_BYTES >> 20):
                    os.write(file, bytes(1 << 20))
        finally:
            os.close(file)
