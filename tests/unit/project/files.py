"""List the files of a checkout, or of a copy of the source on a machine without git."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator, Sequence
from fnmatch import fnmatch
from pathlib import Path


def list_files(root: Path) -> list[str]:
    """Return the files that git does not ignore, relative to `root` and sorted."""
    command = ["git", "--git-dir=.git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    try:
        names = subprocess.run(command, cwd=root, capture_output=True, check=True).stdout.decode().split("\0")
    except OSError, subprocess.CalledProcessError:
        names = [path.relative_to(root).as_posix() for path in _unignored(root, [".git"])]
    return sorted(name for name in names if (root / name).is_file())


def _unignored(folder: Path, ignored: Sequence[str]) -> Iterator[Path]:
    """Yield the files below a folder. The project's .gitignore files have only patterns for single names."""
    if (rules := folder / ".gitignore").exists():
        ignored = [*ignored, *(line.strip("/") for line in rules.read_text().split())]
    for path in folder.iterdir():
        if not any(fnmatch(path.name, pattern) for pattern in ignored):
            yield from _unignored(path, ignored) if path.is_dir() else [path]
