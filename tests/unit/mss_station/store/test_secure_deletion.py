"""Deleted payloads leave the files: by secure deletion once a host has been erased, and by compaction."""

from __future__ import annotations

import random

import pytest

from roamcast.middleware.model.backlog import BacklogEntry, PutBacklog, TrimBacklog
from roamcast.middleware.model.rows import SpoolItem
from roamcast.middleware.model.settings import DAY, SECOND
from roamcast.middleware.model.writes import DropRows, DropSpoolItems, PutItems, PutRow
from roamcast.mss_station.errors import StoreBusy, StoreFull
from roamcast.mss_station.store import Store, compaction, opening, secure_deletion, space
from tests.support.remains import marked, marks_in
from tests.unit.mss_station.store.conftest import content
from tests.unit.mss_station.store.filling import MIB, housekeep

SOON = secure_deletion.FIRST_PAUSE + 2 * SECOND
ADA, BOB = -1, -2
BOTH = {"ada", "bob"}


@pytest.fixture
def store(directory, identity, make_row):
    """A store in which the backlogs of ada and bob alternate."""
    with Store.open(directory, identity, durability="process") as store:
        sizes = random.Random(1).choices((100, 1_500, 4_100, 60_000), k=200)
        for n, size in enumerate(sizes, 1):
            label, audience = ("ada", ADA) if n % 2 else ("bob", BOB)
            row = make_row(n, item=marked(label, size))
            store.commit([PutRow(row, n), PutBacklog((BacklogEntry(n, row, audience, (0, n), n, n),))])
        store.commit([DropRows(1, 200)])
        yield store


@pytest.fixture
def large(monkeypatch):
    monkeypatch.setattr(secure_deletion, "REBUILD_BYTES_MAX", 0)


def delete(store, audience=ADA):
    store.commit([TrimBacklog(audience, 200)])


def delete_as_released(store):
    store._connection.execute("PRAGMA secure_delete = OFF")
    delete(store)


def test_a_small_store_is_rebuilt_but_only_after_an_erasure(store, directory):
    delete_as_released(store)
    before = content(store)
    housekeep(store, 0, 60 * SECOND)
    assert marks_in(directory) == BOTH
    store.start_secure_deletion(DAY)
    housekeep(store, DAY, SOON)
    assert marks_in(directory) == {"bob"} and content(store) == before


@pytest.mark.parametrize("cause", ["large store", "nearly full disk"])
def test_a_pass_takes_short_steps(store, directory, cause, monkeypatch):
    if cause == "large store":
        monkeypatch.setattr(secure_deletion, "REBUILD_BYTES_MAX", 0)
    else:
        monkeypatch.setattr(space, "free_bytes", lambda _: 3 * MIB)
    delete(store)
    before = content(store)
    store.start_secure_deletion(0)
    assert max(housekeep(store, 0, SOON)) <= MIB
    assert marks_in(directory) == {"bob"} and content(store) == before


@pytest.mark.parametrize("table", ["message", "backlog", "spool_item"])
def test_a_deletion_long_after_the_erasure_is_removed_too(store, directory, make_row, large, table):
    kept = SpoolItem(1, 1, marked("retained"), len(marked("retained")))
    store.commit([PutRow(make_row(201, item=marked("logged")), 201), PutItems((kept,))])
    store.start_secure_deletion(0)
    housekeep(store, DAY, SOON)
    write, label = {
        "message": (DropRows(1, 201), "logged"),
        "backlog": (TrimBacklog(ADA, 200), "ada"),
        "spool_item": (DropSpoolItems(((1, 1),)), "retained"),
    }[table]
    store.commit([write])
    housekeep(store, DAY + SOON, secure_deletion.LONGEST_PAUSE)
    assert marks_in(directory) == {*BOTH, "logged", "retained"} - {label}


def test_frequent_erasures_neither_delay_a_pass_nor_repeat_it_without_a_deletion(store):
    statements = []
    store._connection.set_trace_callback(statements.append)
    for now in range(0, 60 * SECOND, SECOND):
        store.start_secure_deletion(now)
        store.housekeep(now)
    assert statements.count("VACUUM") == 1


def test_a_pass_waits_for_a_reader(store, directory):
    with opening.reading(directory / opening.STORE_NAME) as reader:
        delete(store)
        store.start_secure_deletion(0)
        housekeep(store, 0, 30 * SECOND)
        assert reader.execute("SELECT count(*) FROM backlog").fetchone() == (200,)
    store.housekeep(30 * SECOND)
    assert marks_in(directory) == {"bob"}


def test_closing_the_store_runs_a_pass(tmp_path, identity, make_row, large):
    Store.create(tmp_path, identity)
    with Store.open(tmp_path, identity) as store:
        store.commit([PutRow(make_row(1, item=marked("ada", 2 * MIB)), 1)])
        store.start_secure_deletion(0)
        store.commit([DropRows(1, 1)])
    assert not marks_in(tmp_path)


def test_compaction_removes_what_an_older_release_has_left_in_a_large_store(store, directory, large):
    delete_as_released(store)
    store.start_secure_deletion(0)
    housekeep(store, 0, SOON)
    assert marks_in(directory) == BOTH
    before, files = content(store), {path: path.stat().st_ino for path in directory.iterdir()}
    store.compact()
    assert marks_in(directory) == {"bob"} and content(store) == before
    assert {path: path.stat().st_ino for path in directory.iterdir()} == files
    assert store._connection.execute("PRAGMA auto_vacuum").fetchone() == (2,), "the file can still shrink"


def test_compaction_says_what_prevents_it(store, directory, monkeypatch):
    with opening.reading(directory / opening.STORE_NAME), pytest.raises(StoreBusy, match="another program is reading"):
        store.compact()
    monkeypatch.setattr(compaction, "free_bytes", lambda _: 3 * MIB)
    with pytest.raises(StoreFull, match=r"needs [\d,]+ free bytes"):
        store.compact()
