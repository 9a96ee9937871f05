"""The four parts of the release check, which together run every test of the long tier once.

dev.py imports this module before there is an environment, so it uses the standard library alone.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


@dataclass(frozen=True)
class Part:
    folders: Sequence[str]
    """Its folders of tests. The part without any has all other tests, so a new folder cannot be forgotten."""
    environments: Sequence[str] = ()
    """The environments of tox.ini that follow those tests."""


PARTS = {
    "audit": Part(["tests/unit/analytics", "tests/integration/analytics"]),
    "agents": Part(
        ["tests/conformance", "tests/integration/kotlin", "tests/integration/web"],
        ["agent59"],
    ),
    "benchmarks": Part(
        [f"tests/integration/{name}" for name in ("benchmarks", "containers", "project", "soak")],
    ),
    "rest": Part([], ["lowest"]),
}


def paths(name: str) -> list[str]:
    """Return the folders and files of a part's tests, relative to the checkout."""
    taken = [ROOT / folder for part in PARTS.values() for folder in part.folders]
    return list(PARTS[name].folders) or [str(path.relative_to(ROOT)) for path in _outside(taken, ROOT / "tests")]


def _outside(taken: Sequence[Path], folder: Path) -> Iterator[Path]:
    """Yield the fewest paths that hold all tests of `folder` except those in `taken`."""
    for path in sorted(set(folder.iterdir()) - set(taken)):
        if any(each.is_relative_to(path) for each in taken):
            yield from _outside(taken, path)
        elif path.match("test_*.py") or (path.is_dir() and any(path.rglob("test_*.py"))):
            yield path
