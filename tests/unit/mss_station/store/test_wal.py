"""The examination of the write-ahead log, compared with the commits that SQLite itself recovers."""

from __future__ import annotations

import random
import sqlite3
from contextlib import closing

import pytest

from roamcast.middleware.model.writes import PutRow, PutStart
from roamcast.mss_station.errors import StoreDamaged
from roamcast.mss_station.store import STORE_NAME, Store
from roamcast.mss_station.system.markers import DOUBT_MARKER
from tests.tiers import sample_size

pytestmark = pytest.mark.full

LOG_NAME = f"{STORE_NAME}-wal"
HEADER, FRAME_HEADER, PAGE = 32, 24, 4096
FRAME = FRAME_HEADER + PAGE
COMMITS = 6


def read_files(directory):
    return (directory / STORE_NAME).read_bytes(), (directory / LOG_NAME).read_bytes()


def flipped(data, offset, bit=0):
    return data[:offset] + bytes([data[offset] ^ 1 << bit]) + data[offset + 1 :]


@pytest.fixture
def files(directory, identity, make_row):
    """The database before a checkpoint, its log, and the database after the checkpoint."""
    with Store.open(directory, identity) as store:
        for n in range(1, COMMITS + 1):
            store.commit([PutStart(n), PutRow(make_row(n, item=bytes([n]) * 3000))])
        before, log = read_files(directory)
    return before, log, (directory / STORE_NAME).read_bytes()


@pytest.fixture
def reopen(directory, identity):
    """A function that opens the store from the files that a crash has left."""

    def reopen(database, log):
        (directory / DOUBT_MARKER).unlink(missing_ok=True)
        (directory / STORE_NAME).write_bytes(database)
        (directory / LOG_NAME).write_bytes(log)
        return Store.open(directory, identity)

    return reopen


def test_a_flip_in_any_field_puts_the_store_in_doubt(files, reopen, seed):
    database, log, _ = files
    rng, last = random.Random(seed), len(log) - FRAME
    fields = [*range(0, HEADER + FRAME_HEADER + 4, 4), *range(last, last + FRAME_HEADER + 4, 4)]
    for field in fields:
        for bit in rng.sample(range(32), sample_size(full=1, long=32)):
            with reopen(database, flipped(log, field + bit // 8, bit % 8)) as store:
                assert store.load().starts < COMMITS
                assert store.is_in_doubt(), (field, bit)


def test_a_flip_that_unmarks_the_last_commit_puts_the_store_in_doubt(directory, identity, make_row, reopen):
    with Store.open(directory, identity) as store:
        n = pages = 0
        while pages.bit_count() != 1:
            store.commit([PutRow(make_row(n := n + 1, item=bytes(3000)))])
            database, log = read_files(directory)
            pages = int.from_bytes(log[-FRAME + 4 : -FRAME + 8])
    with reopen(database, log[: -FRAME + 4] + bytes(4) + log[-FRAME + 8 :]) as store:
        assert store.is_in_doubt()


@pytest.mark.parametrize("missing", [0, 1, PAGE, FRAME, FRAME + PAGE])
def test_an_interrupted_append_causes_no_doubt(files, reopen, missing):
    database, log, _ = files
    with reopen(database, log[: len(log) - missing]) as store:
        assert not store.is_in_doubt()


@pytest.mark.parametrize("ending", ["ROLLBACK", "DROP TABLE filler; COMMIT; PRAGMA wal_checkpoint(RESTART)"])
def test_leftover_frames_cause_no_doubt(directory, identity, reopen, ending):
    with Store.open(directory, identity) as store, closing(sqlite3.connect(directory / STORE_NAME)) as other:
        store.commit([PutStart(1)])
        other.executescript(f"PRAGMA cache_size = 1; BEGIN; CREATE TABLE filler AS SELECT zeroblob(200000); {ending}")
        size = store.wal_bytes()
        store.commit([PutStart(2)])
        database, log = read_files(directory)
    assert len(log) == size, "the last commit has overwritten other frames"
    with reopen(database, log) as store:
        assert not store.is_in_doubt()


def test_a_store_opens_whichever_sectors_of_its_log_were_not_written(files, reopen, seed):
    database, log, _ = files
    rng = random.Random(seed)
    for _ in range(sample_size(full=5, long=300)):
        torn = bytearray(log)
        for start in range(rng.randrange(0, len(log), 512), len(log) - 512, 512):
            if rng.random() < 0.2:
                torn[start : start + 512] = bytes(512)
        with reopen(database, torn) as store:
            for n in range(1, store.load().starts + 1):
                assert store.load_item(1, n) == bytes([n]) * 3000


def test_the_doubt_outlasts_the_log(files, reopen, directory, identity):
    database, log, _ = files
    reopen(database, flipped(log, len(log) // 2)).close()
    with Store.open(directory, identity) as store:
        assert store.is_in_doubt()


def test_a_cleared_doubt_does_not_return_after_another_crash(files, reopen, directory):
    database, log, _ = files
    with reopen(database, flipped(log, len(log) // 2)) as store:
        store.clear_doubt()
        assert not store.is_in_doubt()
        database, log = read_files(directory)
    with reopen(database, log) as store:
        assert not store.is_in_doubt()


def test_a_damaged_log_is_not_replayed_over_its_checkpoint(files, reopen, directory):
    _, log, database = files
    log = flipped(log, log.index(bytes([3]) * 100))
    with pytest.raises(StoreDamaged):
        reopen(database, log)
    assert read_files(directory) == (database, log)
