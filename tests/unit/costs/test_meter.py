"""The meter sees each kind of cost, and the comparison names the one that changed."""

import os
import sqlite3
from contextlib import closing

import pytest

from roamcast.transport.durable_files import sync_file
from roamcast.transport.sockets.accepted import wire_bytes
from tests.unit.costs.budgets import BUDGETS, check


def test_only_the_calls_of_the_product_count(meter):
    with meter.counting():
        sorted([wire_bytes(size) for size in range(3)])
    assert meter.take() == {"calls": 3, "statements": 0, "syncs": 0}


def test_each_sync_of_a_file_counts_once(meter, tmp_path):
    with (tmp_path / "file").open("w") as file, meter.counting():
        sync_file(file.fileno())
        os.fsync(file.fileno())
    assert meter.take()["syncs"] == 2


def test_each_transaction_that_writes_counts_as_a_sync(meter):
    read, write = "SELECT * FROM t", "INSERT INTO t VALUES (1)"
    with closing(sqlite3.connect(":memory:", isolation_level=None)) as database:
        database.execute("CREATE TABLE t (a)")
        with meter.counting():
            for statement in ("BEGIN", write, write, "COMMIT", "BEGIN", read, "COMMIT", write):
                database.execute(statement)
    assert meter.take() == {"calls": 0, "statements": 8, "syncs": 2}


@pytest.mark.parametrize(
    ("change", "text"),
    [
        ({"calls": 111}, "calls rose from 100 to 111"),
        ({"statements": 1}, "statements rose from 0 to 1"),
        ({"syncs": 1.05}, "syncs rose from 1 to 1.05"),
        ({"syncs": 0}, "syncs fell from 1 to 0"),
    ],
)
def test_a_clear_change_fails_with_its_name_and_the_remedy(monkeypatch, change, text):
    monkeypatch.setitem(BUDGETS, "example", {"calls": 100, "syncs": 1})
    usual = {"calls": 109, "statements": 0, "syncs": 1}
    check({"example": usual})
    with pytest.raises(AssertionError, match=rf"example: {text}\. .*budgets\.py"):
        check({"example": usual | change})
