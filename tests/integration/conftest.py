"""Real processes: every test gets a directory and leaves no process behind."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

EXAMPLES = str(Path(__file__).resolve().parents[2] / "examples")
HERE = str(Path(__file__).resolve().parent)
for folder in (EXAMPLES, HERE):
    if folder not in sys.path:
        sys.path.insert(0, folder)

from harness import Bench  # noqa: E402  (found by the path set above)


@pytest.fixture
def make_bench(tmp_path: Path, seed: int) -> Iterator[Callable[..., Bench]]:
    """Make a bench: stations, relay, agent processes; closed after the test."""
    benches: list[Bench] = []

    def make(*, stations: int = 3) -> Bench:
        benches.append(Bench(tmp_path / f"bench{len(benches)}", stations, seed))
        return benches[-1]

    yield make
    for bench in benches:
        bench.close()
