"""Fixtures for tests with real processes. Each test has its own directory and leaves no process behind."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.support.harness import Bench


@pytest.fixture
def make_bench(tmp_path: Path, seed: int) -> Iterator[Callable[..., Bench]]:
    """A factory of benches, which are closed after the test."""
    benches: list[Bench] = []

    def make(*, stations: int = 3) -> Bench:
        benches.append(Bench(tmp_path / f"bench{len(benches)}", stations, seed))
        return benches[-1]

    yield make
    for bench in benches:
        bench.close()
