"""Read the limits that Linux's control groups put on this process, as in a container or a systemd unit."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import Final

UNLIMITED_FROM: Final = 2**62
"""Version 1 reports the absence of a limit as a number near 2**63, which depends on the size of a page."""


def memory_limit(process: Path = Path("/proc/self")) -> int | None:
    """Return the lowest limit on memory, in bytes, of the process's control group and that group's ancestors.

    That includes `memory.high`, above which the kernel throttles a group instead of ending it.

    The result is None if there is no limit or it cannot be read, as on other systems. It can exceed the machine's
    memory. Version 2 does not show a container the groups above its own. `process` is the process's folder in /proc.
    """
    values: list[str] = []
    for folder in _memory_groups(process):
        for name in ("memory.max", "memory.high", "memory.limit_in_bytes"):
            values += _lines(folder / name)
        # In version 1, this line includes the ancestors that a container cannot see.
        values += (line.removeprefix("hierarchical_memory_limit ") for line in _lines(folder / "memory.stat"))
    return min((int(value) for value in values if value.isdecimal() and 0 < int(value) < UNLIMITED_FROM), default=None)


def _memory_groups(process: Path) -> Iterator[Path]:
    """Yield the folders of the process's group and its visible ancestors, in each hierarchy that can limit memory."""
    groups: dict[str, PurePosixPath] = {}
    for line in _lines(process / "cgroup"):
        match line.split(":", 2):
            case [_, controllers, path]:
                groups.update(dict.fromkeys(controllers.split(","), PurePosixPath(path)))
    for controller, root, mount_point in _mounts(process):
        group = groups.get(controller)
        if group is None or ".." in group.parts or not group.is_relative_to(root):
            continue  # this mount shows another part of the hierarchy
        below = group.relative_to(root)
        yield from (mount_point / each for each in (below, *below.parents))


def _mounts(process: Path) -> Iterator[tuple[str, str, Path]]:
    """Yield each mount's controller, which is empty in version 2, the group at its top, and its folder."""
    for line in _lines(process / "mountinfo"):
        match line.split(" "):
            case [_, _, _, root, mount_point, *_, "-", "cgroup2", _, _]:
                yield "", _unescaped(root), Path(_unescaped(mount_point))
            case [_, _, _, root, mount_point, *_, "-", "cgroup", _, options] if "memory" in options.split(","):
                yield "memory", _unescaped(root), Path(_unescaped(mount_point))


def _unescaped(field: str) -> str:
    return re.sub(r"\\([0-7]{3})", lambda octal: chr(int(octal[1], 8)), field)


def _lines(path: Path) -> list[str]:
    try:
        return os.fsdecode(path.read_bytes()).splitlines()
    except OSError:
        return []
