"""Failing commits: the store's states, probes and log messages."""

from __future__ import annotations

import logging
import resource
import sqlite3
from collections.abc import Iterator
from pathlib import Path

import pytest

from roamcast.middleware.model.rows import Kind, Row
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.writes import PutRow, PutStart
from roamcast.mss_station.runtime.commit import Committer
from roamcast.mss_station.store import StationIdentity, Store
from roamcast.mss_station.system.failpoints import KillPoint
from roamcast.mss_station.system.metrics import Metrics

IDENTITY = StationIdentity("s1", 1, 5)


@pytest.fixture
def store(tmp_path: Path) -> Iterator[Store]:
    Store.create(tmp_path, IDENTITY)
    with Store.open(tmp_path, IDENTITY) as store:
        yield store


def committer_of(store: Store) -> Committer:
    return Committer(store, 3, Metrics(), KillPoint(), lambda: 77)


def row(n: int, size: int = 10) -> PutRow:
    return PutRow(Row(1, n, (), 0, Kind.BROADCAST, 1, 1, n, (1, 0), 0, b"x" * size, size), n)


def limit_pages(store: Store, more: int) -> None:
    pages = store._connection.execute("PRAGMA page_count").fetchone()[0]
    store._connection.execute(f"PRAGMA max_page_count = {pages + more}")


def test_a_commit_that_goes_through_is_timed(store: Store) -> None:
    committer = committer_of(store)
    assert committer.commit([row(1)], 0)
    assert (committer.state, committer.reason) == ("open", None)
    assert not committer.probe(10 * SECOND)


def test_a_full_disk_releases_the_reserve_and_recovers_when_there_is_room(store: Store) -> None:
    committer = committer_of(store)
    limit_pages(store, 2)
    assert not committer.commit([row(1, 100_000)], 0)
    assert committer.state == "reserve" and "full" in str(committer.reason) and committer.since == 77
    assert not store.has_reserve()
    assert committer.commit([PutStart(3)], 1), "small writes still commit"
    assert not committer.probe(SECOND - 1)
    assert committer.probe(SECOND), "the volume has room, so the reserve is made again"
    assert committer.state == "open" and committer.reason is None and store.has_reserve()


def test_a_full_disk_without_a_reserve_closes_the_store(store: Store) -> None:
    committer = committer_of(store)
    limit_pages(store, 2)
    assert not committer.commit([row(1, 100_000)], 0)
    assert not committer.commit([row(1, 100_000)], 1)
    assert committer.state == "closed"
    limit_pages(store, 100)
    assert committer.probe(SECOND + 1) and committer.state == "open"
    assert committer.commit([row(1, 100_000)], SECOND + 2)


@pytest.mark.full
def test_another_writer_closes_the_store_which_is_logged_every_ten_seconds(
    store: Store, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    committer = committer_of(store)
    other = sqlite3.connect(tmp_path / "station.db", isolation_level=None)
    other.execute("BEGIN IMMEDIATE")
    with caplog.at_level(logging.WARNING, "roamcast.station"):
        assert not committer.commit([row(1)], 0)
        assert committer.state == "closed"
        assert len(caplog.records) == 1
        for second in range(1, 4):
            assert not committer.probe(second * SECOND)
        assert len(caplog.records) == 1
        assert not committer.probe(10 * SECOND)
        assert len(caplog.records) == 2 and "lock" in caplog.text
        other.execute("ROLLBACK")
        other.close()
        assert committer.probe(11 * SECOND)
        assert "works_again" in caplog.text
    assert committer.commit([row(1)], 12 * SECOND)


def test_an_unwritable_store_stays_closed_until_it_can_be_written(store: Store) -> None:
    committer = committer_of(store)
    assert committer.commit([PutStart(3)], 0)
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (0, limits[1]))
    try:
        outcomes = [committer.commit([row(1)], 0), committer.probe(SECOND), committer.probe(2 * SECOND)]
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    assert not any(outcomes) and committer.state == "closed"
    assert committer.probe(3 * SECOND) and committer.state == "open"
    assert store.load().starts == 3
