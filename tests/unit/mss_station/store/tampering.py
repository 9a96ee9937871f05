"""Read and change a store's files without going through `Store`."""

from __future__ import annotations

import sqlite3
from pathlib import Path

from roamcast.mss_station.store import STORE_NAME


def contents(directory: Path) -> dict[str, bytes]:
    return {
        path.name: path.read_bytes()
        for path in directory.glob(STORE_NAME + "*")
        if not path.name.endswith("-shm") and path.stat().st_size
    }


ITEM = b"HEAD" + bytes(range(256)) * 20 + b"BODY"


def flip_a_bit(directory: Path, part: bytes) -> None:
    """Flip one bit at the only occurrence of `part` in the file, which SQLite's own checks do not detect."""
    path = directory / STORE_NAME
    content = bytearray(path.read_bytes())
    assert content.count(part) == 1
    content[content.index(part)] ^= 1
    path.write_bytes(content)


def edit(directory: Path, statement: str) -> int:
    connection = sqlite3.connect(directory / STORE_NAME, isolation_level=None)
    changed = connection.execute(statement).rowcount
    connection.close()
    return changed
