"""Faults that need another process: a full volume, a file size limit, a foreign write lock, missing permissions."""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from roamcast.middleware.model.rows import Row
from roamcast.middleware.model.writes import (
    PutStart,
)
from roamcast.mss_station.errors import (
    StoreBusy,
    StoreUnwritable,
)
from roamcast.mss_station.store import STORE_NAME, StationIdentity, Store
from tests.support.small_volume import run_on_small_volume
from tests.unit.mss_station.store.conftest import is_empty
from tests.unit.mss_station.store.filling import rows
from tests.unit.mss_station.store.tampering import contents

CHILDREN = Path(__file__).parent


HOLD_WRITE_LOCK = """
import sqlite3, sys
connection = sqlite3.connect(sys.argv[1], isolation_level=None)
connection.execute("BEGIN IMMEDIATE")
print("held", flush=True)
sys.stdin.readline()
connection.execute("ROLLBACK")
connection.close()
print("free", flush=True)
"""


@pytest.mark.parametrize("child", ["full_disk", "full_backlog", "full_backlog erasing", "full_station"])
def test_disk_full_on_a_small_volume(tmp_path: Path, child: str) -> None:
    module, *options = child.split()
    run_on_small_volume(tmp_path, f"{__package__}.{module}", *options)


def test_a_flood_is_refused_before_it_fills_a_small_volume(tmp_path: Path) -> None:
    run_on_small_volume(tmp_path, f"{__package__}.full_queue", size_mib=96)


def test_a_write_that_the_system_refuses(directory: Path) -> None:
    run = subprocess.run(
        [sys.executable, str(CHILDREN / "file_limit.py"), str(directory)], capture_output=True, text=True, timeout=60
    )
    assert run.stdout == "fine\n", run.stderr


def test_outside_write_lock(directory: Path, identity: StationIdentity, make_row: Callable[..., Row]) -> None:
    with Store.open(directory, identity) as store:
        store.commit(rows(make_row, 1, 5, 10))
        holder = subprocess.Popen(
            [sys.executable, "-c", HOLD_WRITE_LOCK, str(directory / STORE_NAME)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        assert holder.stdout and holder.stdin and holder.stdout.readline() == "held\n"
        statements: list[str] = []
        store._connection.set_trace_callback(statements.append)
        for _ in range(2):
            begun = time.monotonic()
            with pytest.raises(StoreBusy, match="another process"):
                store.commit(rows(make_row, 6, 10, 10))
            assert time.monotonic() - begun >= 0.2, "each try waits"
        assert statements == ["BEGIN IMMEDIATE"] * 2, "once"
        assert store._connection.execute("PRAGMA busy_timeout").fetchone()[0] <= 500, "and not for long"
        assert len(store.load().rows) == 5, "reading goes on"
        holder.communicate("\n")
        store.commit(rows(make_row, 6, 10, 10))
        assert len(store.load().rows) == 10


@pytest.fixture
def open_to_all() -> Iterator[Path]:
    """A directory that another user can reach, unlike pytest's own."""
    with tempfile.TemporaryDirectory(prefix="roamcast-") as name:
        os.chmod(name, 0o755)
        yield Path(name)


def in_unprivileged_child(work: Callable[[], None]) -> int:
    """Run `work` in a forked child that is not root, and return the exit status: 0 if `work` returned."""
    child = os.fork()
    if child:
        return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    status = 1
    try:
        if os.geteuid() == 0:
            os.setgid(65534)
            os.setuid(65534)
        work()
        status = 0
    except BaseException as error:
        print(f"in the child: {error!r}", flush=True)
    finally:
        os._exit(status)


def test_a_directory_that_cannot_be_written(open_to_all: Path, identity: StationIdentity) -> None:
    Store.create(open_to_all, identity)
    (open_to_all / STORE_NAME).chmod(0o444)
    open_to_all.chmod(0o555)

    def work() -> None:
        with pytest.raises(StoreUnwritable, match="cannot be written"):
            Store.open(open_to_all, identity)

    before = contents(open_to_all)
    assert in_unprivileged_child(work) == 0
    assert contents(open_to_all) == before
    open_to_all.chmod(0o755)


def test_a_file_that_cannot_be_written(open_to_all: Path, identity: StationIdentity) -> None:
    Store.create(open_to_all, identity)
    (open_to_all / STORE_NAME).chmod(0o444)
    open_to_all.chmod(0o777)

    def work() -> None:
        with Store.open(open_to_all, identity) as store:
            with pytest.raises(StoreUnwritable):
                store.commit([PutStart(1)])
            assert is_empty(store)

    assert in_unprivileged_child(work) == 0
