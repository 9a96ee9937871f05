"""Child processes that write to a store and are killed at a chosen SQL statement.

They are forked from a server process that has imported this module, which is much cheaper than a new interpreter.
"""

from __future__ import annotations

import multiprocessing
import os
import signal
import sqlite3
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from multiprocessing.connection import Connection
from multiprocessing.process import BaseProcess
from pathlib import Path

from roamcast.middleware.model.rows import Kind, Row, SpoolItem
from roamcast.middleware.model.view import View
from roamcast.middleware.model.writes import (
    DropSnapshot,
    HostEntry,
    LastValue,
    PutHost,
    PutItems,
    PutLast,
    PutRecord,
    PutRow,
    PutStreams,
    PutView,
)
from roamcast.mss_station.store import StationIdentity, Store, opening
from roamcast.mss_station.system.datadir import DirectoryLock
from tests.unit.mss_station.store.conftest import IDENTITY
from tests.unit.mss_station.store.ticks import KEY, RECORD, make_tick

PATIENCE_S = 60

_context = multiprocessing.get_context("forkserver")
_context.set_forkserver_preload(["pytest", __name__])


@contextmanager
def running(target, *arguments) -> Iterator[BaseProcess]:
    """Run `target` in a child process, which is killed at the end of the block if it is still alive."""
    child = _context.Process(target=target, args=arguments)
    child.start()
    try:
        yield child
    finally:
        child.kill()
        child.join()


@contextmanager
def committing(
    directory: Path, kill_tick: int = 0, kill_statement: int = 0
) -> Iterator[tuple[BaseProcess, Iterator[int]]]:
    """Run `commit_ticks` in a child. Yield the child and its reports, which end when it does."""
    reader, writer = _context.Pipe(duplex=False)
    with reader, running(commit_ticks, directory, kill_tick, kill_statement, writer) as child:
        writer.close()
        yield child, _reports(reader)


def _reports(reader: Connection) -> Iterator[int]:
    while True:
        assert reader.poll(PATIENCE_S), "the child has stalled"
        try:
            yield reader.recv()
        except EOFError:
            return


def exit_code(child: BaseProcess) -> int | None:
    child.join(PATIENCE_S)
    return child.exitcode


def commit_ticks(directory: Path, kill_tick: int, kill_statement: int, reports: Connection) -> None:
    """Commit ticks and report the last entry of each. Die at the given statement of the given tick, if there is one."""
    lock = DirectoryLock(directory)
    store = Store.open(directory, IDENTITY)
    image = store.load()
    if KEY not in image.records:
        store.commit([PutRecord(RECORD)])
    n = image.streams[1].stored if 1 in image.streams else 0
    tick = 0
    statements = 0

    def count(_: str) -> None:
        nonlocal statements
        statements += 1
        if (tick, statements) == (kill_tick, kill_statement):
            os.kill(os.getpid(), signal.SIGKILL)

    store._connection.set_trace_callback(count)
    while True:
        tick += 1
        statements = 0
        n += 3
        store.commit(make_tick(n))
        reports.send(n)
        if tick == kill_tick:
            lock.release()
            sys.exit("there is no such statement")


def migrate(directory: Path, identity: StationIdentity, kill_at: str) -> None:
    """Open an older store, and die at the first SQL statement of its migration that starts with `kill_at`."""
    convert = opening.migrate

    def trace(statement: str) -> None:
        if statement.startswith(kill_at):
            os.kill(os.getpid(), signal.SIGKILL)

    def convert_and_die(connection: sqlite3.Connection) -> None:
        connection.execute("PRAGMA cache_size = 1")  # uncommitted pages spill into the write-ahead log
        connection.set_trace_callback(trace)
        convert(connection)

    opening.migrate = convert_and_die
    Store.open(directory, identity)


def row(n: int) -> Row:
    """Return a log entry of station 2."""
    return Row(2, n, ((1, n),), n, Kind.BROADCAST, 7, 5, n, (1, 0), 0, bytes(3000), 3000)


def last(topic: int, n: int) -> LastValue:
    """Return a retained message whose entry the sponsor has collected."""
    return LastValue(topic, (n, 2, 0), 2, n, n, False)


def commit_snapshot(directory: Path, kill_statement: int) -> None:
    """Restart a join with a second sponsor, and die at the given statement of its one-part snapshot."""
    store = Store.open(directory, IDENTITY)
    joining = View((1, 2), serving=False, sponsor=2)
    store.commit([PutView(joining), PutRow(row(5), 50), PutLast(last(6, 2)), PutItems((SpoolItem(2, 2, b"2", 1),))])
    statements = 0

    def count(_: str) -> None:
        nonlocal statements
        statements += 1
        if statements == kill_statement:
            os.kill(os.getpid(), signal.SIGKILL)

    store._connection.set_trace_callback(count)
    store.commit(
        [
            DropSnapshot(),
            PutRow(row(8), 3),
            PutRow(row(9), 4),
            PutHost(HostEntry(7, 5, (1, 2, 8), False)),
            PutLast(last(7, 3)),
            PutItems((SpoolItem(2, 3, b"3", 1),)),
            PutStreams(((2, 9, 9, 7),), 4, 3),
            PutView(View((1, 2), serving=False)),
        ]
    )
