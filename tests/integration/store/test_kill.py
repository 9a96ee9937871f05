"""After SIGKILL at any statement, or a truncated write-ahead log, each tick is stored completely or not at all.

A tick whose commit has returned is always stored.
"""

from __future__ import annotations

import signal
import sqlite3
from itertools import islice
from pathlib import Path

import pytest

from roamcast.middleware.model.config_records import LanWrite
from roamcast.middleware.model.mail_records import MailImage
from roamcast.middleware.model.view import View
from roamcast.middleware.model.writes import DurableState, LastValue, PutRecord, Stream
from roamcast.mss_station.store import STORE_NAME, StationIdentity, Store, read_found, read_history, read_lan
from tests.compat.releases import V0_5, V0_6
from tests.integration.store.children import commit_snapshot, committing, exit_code, migrate, running
from tests.unit.mss_station.store import ticks
from tests.unit.mss_station.store.images import JOINING, core_over, in_use
from tests.unit.mss_station.store.older_stores import copy_store, dump, older_store, owner

LOG_NAME = STORE_NAME + "-wal"
STATEMENTS = 135
"""Number of SQL statements in a tick, including BEGIN and COMMIT."""
SNAPSHOT_STATEMENTS = 45
"""The same for the last part of a snapshot."""


def expected_after(n: int) -> DurableState:
    """Return the configuration and membership after the tick that ended with entry n."""
    state = DurableState()
    for each in range(3, n + 1, 3):
        state.apply((*ticks.make_group(each), *ticks.make_lan(each)))
    return state


def expected_mail(n: int) -> MailImage:
    """Return the station mail after the tick that ended with entry n."""
    image = MailImage()
    for each in range(3, n + 1, 3):
        for write in ticks.make_mail(each):
            image.apply(write)
    return image


def check_group_and_lan(directory: Path, image: DurableState, expected: DurableState) -> None:
    assert (image.view, image.reserved, image.invitations, image.held) == (
        expected.view,
        expected.reserved,
        expected.invitations,
        expected.held,
    )
    assert all(image.spools[key] == expected.spools[key] for key in image.held)
    assert (image.lan.entries, image.lan.alive) == (expected.lan.entries, expected.lan.alive)
    assert read_found(directory) == expected.lan.found
    for key in ("hosts/0", "hosts/1"):
        assert read_history(directory, key) == [line for _, line in sorted(expected.lan.history.get(key, {}).items())]


def check(directory: Path, identity: StationIdentity, reported: int) -> None:
    with Store.open(directory, identity) as store:
        image = store.load()
        stored = image.streams[1].stored if image.streams else 0
        assert reported <= stored <= reported + 3, "a reported tick is missing, or one that was never made is there"
        assert stored % 3 == 0
        assert sorted(image.rows) == [(1, n) for n in range(max(0, stored - 90) + 1, stored + 1)]
        assert all(
            row.position == row.n and len(store.load_item(*row.id) or b"") == 3000 for row in image.rows.values()
        )
        assert image.last_position == image.hlc == stored
        assert [state.floor for state in image.host_states.values()] == ([(0, stored)] if stored else [])
        assert list(image.duplicates) == ([(1, stored)] if stored else [])
        archived = [n for n in (stored - 93, stored - 90) if n > 0]
        assert [entry.position for entry in image.backlog.following(0, 9)] == archived
        assert all(image.backlog.payload(1, n) == bytes(3000) for n in archived)
        assert not archived or image.streams[1].settled == stored
        lines = [(n, 1, n, n % 5 + 1, (1, n)) for n in range(3, stored + 1, 3)]
        assert image.spools.get(ticks.KEY, []) == lines
        last = LastValue(stored, (stored, 1, 0), 1, stored - 1, stored - 1, False)
        assert image.last == ({stored: last} if stored else {})
        assert len(image.spools) == (2 if stored else 0)
        kept = [(1, stored - 1)] if stored else []
        assert sorted(image.items) == sorted([(1, n) for n in range(3, stored + 1, 3)] + kept)
        check_group_and_lan(directory, image, expected_after(stored))
        assert store.load_mail(1) == expected_mail(stored)
        assert store.load_mail_lost() == {each: (each,) for each in range(3, stored + 1, 3)}
    connection = sqlite3.connect(directory / STORE_NAME)
    assert connection.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
    connection.close()


def test_repeated_kills_at_random_points(directory: Path, identity: StationIdentity) -> None:
    for count in (1, 2, 3, 40, 5, 200, 7):
        with committing(directory) as (child, reports):
            reported = list(islice(reports, count))
            child.kill()
            reported += reports
            assert exit_code(child) == -signal.SIGKILL
        check(directory, identity, reported[-1])


@pytest.mark.full("1", "34", "68", "101", "135")
@pytest.mark.long
@pytest.mark.parametrize("statement", range(1, STATEMENTS + 1))
def test_killed_inside_a_transaction(directory: Path, identity: StationIdentity, statement: int) -> None:
    with committing(directory, 35, statement) as (child, reports):
        reported = max(reports)
        assert exit_code(child) == -signal.SIGKILL
    assert reported == 34 * 3
    check(directory, identity, reported)


def test_the_test_above_covers_every_statement(directory: Path) -> None:
    with committing(directory, 35, STATEMENTS + 1) as (child, reports):
        assert max(reports) == 105 and exit_code(child) == 1


@pytest.mark.parametrize("statement", range(1, SNAPSHOT_STATEMENTS + 2))
def test_killed_inside_the_last_part_of_a_snapshot(directory: Path, identity: StationIdentity, statement: int) -> None:
    """The store never has counters without their entries, or a membership without its counters."""
    with running(commit_snapshot, directory, statement) as child:
        code = exit_code(child)
    done = statement > SNAPSHOT_STATEMENTS
    assert code == (0 if done else -signal.SIGKILL), "the number of statements has changed"
    with Store.open(directory, identity) as store:
        image = store.load()
        if image.view == JOINING:
            assert not done
            assert sorted(image.rows) == [(2, 5)] and image.streams == {2: Stream(5, 5, 0)} and not image.hosts
            assert list(image.last) == [6] and list(image.items) == [(2, 2)]
        else:
            assert image.view == View((1, 2), serving=False)
            assert sorted(image.rows) == [(2, 8), (2, 9)] and image.streams == {2: Stream(9, 9, 7)}
            assert list(image.last) == [7] and list(image.items) == [(2, 3)]
            assert list(image.hosts) == [7] and image.last_position == 4 and image.hlc == 3
            assert not core_over(image).is_joining


@pytest.mark.parametrize("version", [1, 4, 7, 9])
def test_killed_during_a_migration(tmp_path: Path, version: int) -> None:
    """The store keeps its old format and content until the commit, and the next start migrates it."""
    release = {7: V0_5, 9: V0_6}.get(version)
    recorded = release.unpack("group", tmp_path) / "north" if release else older_store(version, tmp_path)
    identity, before = owner(recorded), dump(recorded)
    undisturbed = copy_store(recorded, tmp_path / "undisturbed")
    Store.open(undisturbed, identity).close()
    after = dump(undisturbed)
    early = {7: ("ALTER TABLE backlog", "UPDATE lan_history", "UPDATE stream"), 9: ("PRAGMA user_version =",)}
    points = (
        *early.get(version, ("DROP TABLE held", "INSERT INTO record", "UPDATE stream")),
        "COMMIT",
        "PRAGMA synchronous",
    )
    for point in points:
        directory = copy_store(recorded, tmp_path / point)
        with running(migrate, directory, identity, point) as child:
            assert exit_code(child) == -signal.SIGKILL
        assert dump(copy_store(directory, directory / "copy")) == (after if point == points[-1] else before), point
        Store.open(directory, identity).close()
        assert dump(directory) == after, point


def test_a_read_sees_one_whole_commit(directory: Path) -> None:
    """While another process commits continuously, the entries and the clock of each read belong to one commit."""
    writes: list[LanWrite] = []
    n = 0
    commits_seen = set()
    with committing(directory) as (_, reports):
        next(reports)
        while len(commits_seen) < 20:
            image = read_lan(directory)
            commits_seen.add(image.alive)
            while n < image.alive:
                n += 3
                writes += ticks.make_lan(n)
            assert image == in_use(*writes)
            next(reports)  # keeps the pipe from filling
    assert read_lan(directory).alive >= n, "the commits of a killed station are readable too"


def test_a_truncated_log_contains_whole_commits(tmp_path: Path, directory: Path, identity: StationIdentity) -> None:
    """A power loss may tear an unfinished commit. Every whole transaction before the tear is kept."""
    cut = tmp_path / "cut"
    cut.mkdir()
    sizes: list[int] = []
    with Store.open(directory, identity) as store:
        store.commit([PutRecord(ticks.RECORD)])
        for n in range(3, 31, 3):
            store.commit(ticks.make_tick(n))
            sizes.append(store.wal_bytes())
        log = (directory / LOG_NAME).read_bytes()
        file = (directory / STORE_NAME).read_bytes()
    assert sizes == sorted(set(sizes)) and sizes[-1] == len(log), "the log grew with each commit, and was not copied"
    for end in sorted({*range(sizes[0], len(log), 9001), *sizes, *(size - 1 for size in sizes[1:])}):
        (cut / STORE_NAME).write_bytes(file)
        (cut / LOG_NAME).write_bytes(log[:end])
        whole = 3 * sum(size <= end for size in sizes)
        check(cut, identity, whole)
        with Store.open(cut, identity) as store:
            assert store.load().lan.alive == whole
