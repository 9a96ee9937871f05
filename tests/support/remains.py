"""Search a station's files for data that should be gone."""

from __future__ import annotations

import re
from contextlib import suppress
from pathlib import Path


def marked(label: str, size: int = 100) -> bytes:
    """Return a body of about `size` bytes of which `marks_in` also finds a part."""
    mark = f"<<mark {label}>>".encode()
    return mark * max(1, size // len(mark))


def marks_in(*directories: Path) -> set[str]:
    """Return the labels of the `marked` bodies in all files below the directories."""
    found = set()
    for directory in directories:
        # A write-ahead log precedes its database, so that a checkpoint hides nothing.
        for path in sorted(filter(Path.is_file, directory.rglob("*")), reverse=True):
            with suppress(FileNotFoundError):
                found.update(re.findall(rb"<<mark ([\w -]+)>>", path.read_bytes()))
    return {label.decode() for label in found}
