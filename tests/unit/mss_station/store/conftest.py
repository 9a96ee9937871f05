"""A station's directory with an empty store, and a factory of log entries."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from roamcast.middleware.model.backlog import MemoryBacklog
from roamcast.middleware.model.rows import Kind, Row
from roamcast.middleware.model.writes import DurableState
from roamcast.mss_station.store import StationIdentity, Store

IDENTITY = StationIdentity("north", 1, 0xF00D_F00D_F00D_F00D)


def content(store: Store) -> DurableState:
    """Return the store's state with a copy of its backlog, so that it can be compared with another."""
    state = store.load()
    return replace(state, backlog=MemoryBacklog(state.backlog.following(0, 1 << 30)))


def is_empty(store: Store) -> bool:
    return content(store) == DurableState()


@pytest.fixture
def identity() -> StationIdentity:
    return IDENTITY


@pytest.fixture
def directory(tmp_path: Path, identity: StationIdentity) -> Path:
    Store.create(tmp_path, identity)
    return tmp_path


@pytest.fixture
def make_row() -> Callable[..., Row]:
    def make(n: int, *, slot: int = 1, item: bytes = b"item", position: int | None = None) -> Row:
        return Row(
            slot=slot,
            n=n,
            stamp=((0, n), (2, 2 * n)),
            hlc=1_000_000 + n,
            kind=Kind.BROADCAST,
            host=slot << 32 | 7,
            incarnation=(1 << 64) - n,
            number=n,
            sender_cursor=(3, -2),
            addressee=0,
            item=item,
            size=len(item),
            position=position,
        )

    return make
