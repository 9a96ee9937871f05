"""Read and write the files in ``recorded/``. Directories are tar archives, which keep the modes of key files."""

from __future__ import annotations

import json
import tarfile
from collections.abc import Iterable
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

RECORDED = Path(__file__).with_name("recorded")
RECORDED_AT = datetime(2025, 1, 15, 12, tzinfo=UTC)
"""The wall clock of the processes that wrote the recorded files."""


def pack(name: str, root: Path, files: Iterable[Path]) -> None:
    """Archive the regular files among `files`, relative to `root` and without their owner."""
    with tarfile.open(RECORDED / f"{name}.tar.xz", "w:xz") as archive:
        for path in sorted(filter(Path.is_file, files)):
            entry = tarfile.TarInfo(path.relative_to(root).as_posix())
            entry.size = path.stat().st_size
            entry.mode = path.stat().st_mode & 0o644
            with path.open("rb") as content:
                archive.addfile(entry, content)


def unpack(name: str, target: Path) -> Path:
    """Extract an archive into `target` and return that."""
    with tarfile.open(RECORDED / f"{name}.tar.xz") as archive:
        for entry in archive:
            path = target / entry.name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(archive.extractfile(entry).read())
            path.chmod(entry.mode)
    return target


def save(name: str, content: dict[str, Any]) -> None:
    """Write a JSON object with one entry per line."""
    entries = ",\n".join(f" {json.dumps(key)}: {json.dumps(value)}" for key, value in content.items())
    (RECORDED / f"{name}.json").write_text(f"{{\n{entries}\n}}\n")


def load(name: str) -> dict[str, Any]:
    return json.loads((RECORDED / f"{name}.json").read_text())
