"""A `tmp_path` in memory, for unit tests that would spend much of their time in fsync.

A conftest.py imports the fixture in place of pytest's own. Integration tests keep the real disk.
"""

from __future__ import annotations

import os
import shutil
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

VOLUME = "/dev/shm"
FREE_BYTES_MIN = 2 << 30


def _is_suitable() -> bool:
    """In a container, the volume is usually small and forbids running programs."""
    return (
        sys.platform == "linux"
        and os.access(VOLUME, os.W_OK)
        and not os.statvfs(VOLUME).f_flag & os.ST_NOEXEC
        and shutil.disk_usage(VOLUME).free >= FREE_BYTES_MIN
    )


@pytest.fixture
def tmp_path(tmp_path: Path) -> Iterator[Path]:
    """A new directory in memory, or else pytest's own."""
    if not _is_suitable():
        yield tmp_path
        return
    with tempfile.TemporaryDirectory(prefix="roamcast-", dir=VOLUME, ignore_cleanup_errors=True) as name:
        yield Path(name).resolve()
