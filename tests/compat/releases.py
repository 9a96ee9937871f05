"""The releases, and their files in ``recorded/``. Directories are tar archives, which keep the modes of key files."""

from __future__ import annotations

import json
import tarfile
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from tests.support.release import prefer_to_installed

RECORDED_AT = datetime(2025, 1, 15, 12, tzinfo=UTC)
"""The wall clock of the processes that wrote the recorded files."""
NEXT_DAY = RECORDED_AT + timedelta(days=1)


@dataclass(frozen=True)
class Release:
    """A released version, and the commit that has its source."""

    version: str
    commit: str

    def __str__(self) -> str:
        return self.version

    def _path(self, name: str) -> Path:
        return Path(__file__).with_name("recorded") / self.version / name

    def pack(self, name: str, root: Path, files: Iterable[Path]) -> None:
        """Archive the regular files among `files`, relative to `root` and without their owner."""
        with tarfile.open(self._path(f"{name}.tar.xz"), "w:xz") as archive:
            for path in sorted(filter(Path.is_file, files)):
                entry = tarfile.TarInfo(path.relative_to(root).as_posix())
                entry.size = path.stat().st_size
                entry.mode = path.stat().st_mode & 0o644
                with path.open("rb") as content:
                    archive.addfile(entry, content)

    def unpack(self, name: str, target: Path) -> Path:
        """Extract an archive into `target` and return that."""
        with tarfile.open(self._path(f"{name}.tar.xz")) as archive:
            for entry in archive:
                path = target / entry.name
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_bytes(archive.extractfile(entry).read())
                path.chmod(entry.mode)
        return prefer_to_installed(target) if name == "source" else target

    def save(self, name: str, content: dict[str, Any]) -> None:
        """Write a JSON object with one entry per line."""
        entries = ",\n".join(f" {json.dumps(key)}: {json.dumps(value)}" for key, value in content.items())
        self._path(f"{name}.json").write_text(f"{{\n{entries}\n}}\n")

    def load(self, name: str) -> dict[str, Any]:
        return json.loads(self._path(f"{name}.json").read_text())


V0_1 = Release("0.1.0", "e38aff0")
V0_2 = Release("0.2.0", "fbb07204")
V0_3 = Release("0.3.0", "b0b2b997")
V0_4 = Release("0.4.0", "1df93c02")
V0_5 = Release("0.5.0", "227368c3")
V0_6 = Release("0.6.0", "c0dfb817")
RELEASES = (V0_1, V0_2, V0_3, V0_4, V0_5, V0_6)
LATEST = RELEASES[-1]
"""The only release whose programs must keep working. Of the others, only the stored data must."""
SINCE_0_3 = RELEASES[RELEASES.index(V0_3) :]
"""The releases that have lifetimes, the bridge, the HTTP API, the warehouse and the TypeScript agent."""
SINCE_0_4 = RELEASES[RELEASES.index(V0_4) :]
"""The releases that have erasure, `open-signup`, idempotency keys, the TypeScript client and the Kotlin agent."""
SINCE_0_5 = RELEASES[RELEASES.index(V0_5) :]
"""The releases that have catching up, `forget-after`, holds, fair claims, `createAuth` and the audit's discards."""
SINCE_0_6 = RELEASES[RELEASES.index(V0_6) :]
"""The releases that have bulk rows."""
