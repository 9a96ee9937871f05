"""The recorded stores of earlier releases are converted to the current format, completely or not at all."""

from __future__ import annotations

import json
from contextlib import closing
from dataclasses import replace
from itertools import product
from pathlib import Path
from typing import Any

import pytest

from roamcast.middleware.model.backlog import EVERYBODY, PutBody, TrimBacklog
from roamcast.middleware.model.rows import HostId, Kind
from roamcast.middleware.model.view import Ending, View
from roamcast.middleware.model.writes import (
    UNKNOWN_POSITION,
    UNREVIEWED,
    DropRows,
    DurableState,
    Legacy,
    RecordImage,
    Stream,
)
from roamcast.mss_station.errors import StoreDamaged
from roamcast.mss_station.store import STORE_NAME, Store, needs_migration, read_lan, read_tail, verify_store
from roamcast.mss_station.store.migration import migrate
from roamcast.mss_station.store.older_checksums import json_checksum
from roamcast.mss_station.store.opening import connect
from tests.compat.releases import V0_4, V0_5, V0_6
from tests.unit.mss_station.store.conftest import content
from tests.unit.mss_station.store.filling import archive
from tests.unit.mss_station.store.older_stores import copy_store, dump, older_store, owner, query
from tests.unit.mss_station.store.ticks import make_tick

ADA, BOB, CYD, DEE, EVE = (1 << 32 | number for number in range(1, 6))


@pytest.fixture(scope="module")
def recorded(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return older_store(4, tmp_path_factory.mktemp("group"))


@pytest.fixture
def north(recorded: Path, tmp_path: Path) -> Path:
    return copy_store(recorded, tmp_path / "north")


def migrated(directory: Path) -> DurableState:
    with Store.open(directory, owner(directory), durability="process") as store:
        return content(store)


def with_checksum(*row: Any) -> tuple[Any, ...]:
    return *row, json_checksum(row)


def records(state: DurableState) -> dict[int, RecordImage]:
    return {host: record for (host, _, _), record in state.records.items()}


def schema(directory: Path) -> dict[str, Any]:
    """Return the columns of each table and index."""
    objects = query(directory, "SELECT type, name FROM sqlite_master")
    return {name: query(directory, f"PRAGMA {kind}_info({name})") for kind, name in objects}


def test_format_9_gets_only_the_table_of_runs_and_keeps_its_checks(tmp_path: Path) -> None:
    old = V0_6.unpack("group", tmp_path) / "north"
    verify_store(old)
    flipped = copy_store(old, tmp_path / "flipped")
    version, before = dump(old)
    assert version == 9 and needs_migration(old)
    migrated(old)
    verify_store(old)
    version, after = dump(old)
    assert version == 10 and not needs_migration(old)
    assert sorted(line.split()[2] for line in set(after) - set(before)) == ['"row_count"', '"self"', "run"]
    query(flipped, "PRAGMA user_version = 11")
    with pytest.raises(StoreDamaged, match="the number of its format is corrupt"):
        verify_store(flipped)


@pytest.mark.parametrize(("version", "station"), [(1, "north"), (2, "north"), (3, "north"), (4, "north"), (4, "south")])
def test_an_older_store_is_migrated_with_its_content(directory: Path, version: int, station: str) -> None:
    old = older_store(version, directory / "old", station)
    lan = read_lan(old)
    items = query(old, "SELECT id, item FROM message JOIN stream ON id >> 40 = slot WHERE id % (1 << 40) > floor")
    items += query(old, "SELECT id, item FROM spool_item")
    ((spooled,),) = query(old, "SELECT count(*) FROM spool")
    verify_store(old)
    assert items and dump(old)[0] == version, "reading does not migrate"

    state = migrated(old)
    verify_store(old)
    assert schema(old) == schema(directory) and read_lan(old) == lan
    assert query(old, "PRAGMA auto_vacuum") == [(2,)] and query(old, "PRAGMA integrity_check") == [("ok",)]
    assert sum(map(len, state.spools.values())) == spooled
    assert not (state.host_states or state.duplicates or state.backlog.ends())
    assert all(row.timestamp == 0 for row in state.rows.values())
    with Store.open(old, owner(old), durability="process") as store:
        assert content(store) == state
        assert [(key, store.load_item(*divmod(key, 1 << 40))) for key, _ in items] == items
        store.commit([DropRows(1, 87), *make_tick(90)])
        assert store.load().host_states


@pytest.mark.parametrize(
    ("alive", "hosts", "is_joining"), [(1, 0, False), (1, 100, False), (0, 0, True), (0, 5, False), (0, 100, True)]
)
def test_format_6_is_complete_unless_its_first_transfer_may_be_unfinished(directory, alive, hosts, is_joining) -> None:
    old = V0_4.unpack("group", directory / "old") / "south"
    query(old, "DELETE FROM lan_entry WHERE key NOT GLOB 'stations/*'")
    query(old, "UPDATE self SET alive = ?", alive)
    for number in range(hosts):
        entry = with_checksum(f"hosts/h{number}", 1, 0, "north", 1, b"", None, None, None, None, b"", "[]")
        query(old, f"INSERT INTO lan_entry VALUES ({','.join('?' * len(entry))})", *entry)
    lan = read_lan(old)
    assert dump(old)[0] == 6
    assert migrated(old).lan == replace(lan, incomplete=frozenset({"south"} if is_joining else ()))
    assert schema(old) == schema(directory)


@pytest.mark.parametrize(("incomplete", "unexplained"), [("", set()), ("north", {UNREVIEWED})])
def test_format_7_may_have_unexplained_subscriptions_if_it_is_incomplete(directory, incomplete, unexplained) -> None:
    old = V0_5.unpack("group", directory / "old") / "south"
    query(old, "UPDATE self SET incomplete = ?", incomplete)
    lan = read_lan(old)
    assert dump(old)[0] == 7
    assert migrated(old).unexplained == unexplained
    assert read_lan(old) == lan
    assert schema(old) == schema(directory)


def with_older_backlog(directory: Path, rows: int) -> Path:
    """Return a store of format 7 whose backlog has `rows` broadcasts of slot 3. The last one is header-only."""
    old = V0_5.unpack("group", directory) / "south"
    query(old, "DELETE FROM backlog")
    query(
        old,
        "WITH numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < ?1) INSERT INTO backlog"
        " SELECT n, 0, x'', n, 0, 0, 0, 3 << 40 | n, 0, ?2, 7, 1, n, 0, 0, 0, x'', 0, -4 * (n = ?1), x'', 0"
        " FROM numbers",
        rows,
        int(Kind.BROADCAST),
    )
    return old


def test_older_and_newer_rows_form_one_backlog(tmp_path: Path, make_row) -> None:
    old = with_older_backlog(tmp_path, 5)
    with Store.open(old, owner(old), durability="process") as store:
        backlog = store.load().backlog
        store.commit([archive(*(make_row(n, slot=3) for n in range(6, 10))), PutBody(make_row(5, slot=3), b"body")])
        assert store.load_item(3, 5) == b"body"
        for trimmed in (0, 2, 7):
            store.commit([TrimBacklog(EVERYBODY, trimmed)])
            verify_store(old)
            assert [(first.position, last.position) for first, last in backlog.ends()] == [(trimmed + 1, 9)]
            for after, limit in product(range(10), (1, 3, 20)):
                expected = list(range(max(after, trimmed) + 1, 10))[:limit]
                assert [one.position for one in backlog.messages(EVERYBODY, after, limit)] == expected
                assert [one.position for one in backlog.of_stream(3, after + 1, limit)] == expected
                assert [one.position for one in backlog.following(after, limit)] == expected


def test_a_newer_row_cannot_pass_for_an_older_one(tmp_path: Path, make_row) -> None:
    old = with_older_backlog(tmp_path, 5)
    with Store.open(old, owner(old), durability="process") as store:
        store.commit([archive(make_row(6, slot=3), make_row(7, slot=3))])
        backlog = store.load().backlog
        query(old, "UPDATE backlog SET checksum = NULL, host = 8 WHERE position = 6")
        with pytest.raises(StoreDamaged):
            backlog.of_audience(EVERYBODY, 5, 1)


def test_the_work_of_a_migration_does_not_grow_with_the_backlog(tmp_path: Path) -> None:
    def count_instructions(rows: int) -> int:
        steps: list[None] = []
        with closing(connect(with_older_backlog(tmp_path / str(rows), rows) / STORE_NAME, "rw")) as connection:
            connection.set_progress_handler(lambda: steps.append(None), 1)
            migrate(connection)
        return len(steps)

    assert count_instructions(5000) == count_instructions(5)


def test_an_older_backlog_row_that_cannot_be_decoded_fails_the_whole_check(tmp_path: Path) -> None:
    old = with_older_backlog(tmp_path, 5)
    query(old, "UPDATE backlog SET kind = kind | 64 WHERE position = 3")
    with pytest.raises(StoreDamaged):
        verify_store(old)
    Store.open(old, owner(old)).close()
    with pytest.raises(StoreDamaged):
        verify_store(old)


def test_corrupt_history_prevents_a_migration_only_if_the_station_needs_it(tmp_path: Path, caplog) -> None:
    old = V0_5.unpack("group", tmp_path) / "south"
    for time in (1, 2):
        line = with_checksum("hosts/gone", time, 0, "north", 1, *[None] * 5, b"", "[]", 5, *[None] * 4)
        query(old, f"INSERT INTO lan_history VALUES ({','.join('?' * len(line))})", *line)
    needed, lan = copy_store(old, tmp_path / "needed"), read_lan(old)

    query(old, "UPDATE lan_history SET wall = 4 WHERE time = 1")
    verify_store(old)
    assert migrated(old).lan == lan
    assert "history_damaged" in caplog.text
    verify_store(old)

    query(needed, "UPDATE lan_history SET wall = 4 WHERE time = 2")
    for check in (verify_store, migrated):
        with pytest.raises(StoreDamaged):
            check(needed)


def test_a_tail_of_format_2_is_discarded(tmp_path: Path) -> None:
    old = older_store(2, tmp_path)
    query(old, "INSERT INTO log_tail VALUES (1 << 40, x'61')")
    migrated(old)
    assert read_tail(old) == []


def test_the_records_of_the_interrupted_group(north: Path) -> None:
    tail = read_tail(north)
    state = migrated(north)
    assert read_tail(north) == tail
    assert state.streams == {1: Stream(20, 20, 11, 11)}
    assert {key[0]: len(spool) for key, spool in state.spools.items()} == {BOB: 9, CYD: 6, DEE: 7, EVE: 6}
    subs = (("subs", bytes.fromhex("00000000f785bb1500000001000000000000000a")),)
    assert {host: record.legacy for host, record in records(state).items()} == {
        ADA: Legacy(True, False, 10, ()),
        BOB: Legacy(True, False, 1, subs),
        CYD: Legacy(False, False, 0, ()),
        DEE: Legacy(True, False, 0, ()),
        EVE: Legacy(True, False, 0, ()),
    }
    assert {type(record.host_id) for record in state.records.values()} == {HostId}
    assert records(state)[CYD] == RecordImage(
        host_id=HostId(CYD, 1723826793517943278),
        arrival_epoch=0,
        last_epoch=1,
        session_epoch=1,
        highest_epoch=2,
        base=(0, 20, 0),
        base_cursor=11,
        sent=UNKNOWN_POSITION,
        moved_to=(2, 2),
        away_since=1736942416664540,
        legacy=Legacy(False, False, 0, ()),
    )


@pytest.mark.parametrize(
    ("change", "sole", "expired", "fields"),
    [
        ("state = 'tomb'", True, True, {}),
        ("state = 'moved'", False, False, {}),
        ("moved_slot = 2, moved_epoch = 4", False, False, {"moved_to": (2, 4)}),
        ("le = -1", False, False, {"last_epoch": -1}),
        ("joining = 3", False, True, {"join": 3}),
        ("link = 1, prev = -1", False, False, {}),
        ("link = 0, prev = -1", True, False, {}),
        ("link = 1, prev = 2", True, False, {}),
        ("sdep = base, shift = 5, sess = 7", True, False, {"past": (0, 20, 0), "shift": 5, "session_epoch": 7}),
        ("gap = 1", True, False, {"gap": True}),
        ("ephemeral = 1", True, False, {"ephemeral": True}),
    ],
)
def test_each_state_of_an_active_or_held_record(
    north: Path, change: str, sole: bool, expired: bool, fields: dict[str, Any]
) -> None:
    plain = records(migrated(copy_store(north, north / "plain")))[BOB]
    query(north, f"UPDATE record SET {change} WHERE host = ?", BOB)
    query(north, "INSERT INTO held SELECT 2, *, 1, 1, 10 FROM record WHERE host = ?", BOB)
    state = migrated(north)
    expected = replace(plain, legacy=replace(plain.legacy, sole=sole, expired=expired), **fields)
    assert records(state)[BOB] == expected and state.held == {expected.key: (2, expected)}
    assert len(state.spools[expected.key]) == 9


def test_a_finished_handoff_is_deleted_with_its_spool(north: Path) -> None:
    query(north, "UPDATE record SET state = 'done' WHERE host IN (?, ?)", CYD, DEE)
    query(north, "INSERT INTO held SELECT 2, *, 0, 0, 0 FROM record WHERE host = ?", DEE)
    query(north, "DELETE FROM record WHERE host = ?", DEE)
    state = migrated(north)
    assert set(records(state)) == {ADA, BOB, EVE} and not state.held
    assert {key[0] for key in state.spools} == {BOB, EVE}


def test_the_view_loses_its_retention_holds(north: Path) -> None:
    view = [[1, 2, 3], [[2, 1, [0, 9]], [3, 0, [4]]], [[2, 1, 9, [0, 5]]], [3], [2], True, 0, 4, False]
    query(north, "REPLACE INTO group_view VALUES (?,?,?)", *with_checksum(1, json.dumps(view)))
    final, everyone = {2: Ending(1, 9, (0, 5))}, frozenset([1, 2, 3])
    assert migrated(north).view == View((1, 2, 3), {2: 1, 3: 0}, final, frozenset([3]), retiring=4, uncopied=everyone)


def test_a_station_that_was_handing_over_does_not_serve(north: Path) -> None:
    view = [[1, 2], [], [], [], [], True, 0, 2, True]
    query(north, "REPLACE INTO group_view VALUES (?,?,?)", *with_checksum(1, json.dumps(view)))
    assert migrated(north).view == View((1, 2), serving=False, retiring=2, handing_over=True, uncopied={1, 2})


@pytest.mark.parametrize(
    "damage",
    [
        "UPDATE group_view SET checksum = checksum + 1",
        "DELETE FROM record_lastseq",
        "UPDATE record SET base = x'01'",
        "ALTER TABLE record RENAME COLUMN sdep TO sdeq",
    ],
)
def test_a_damaged_store_keeps_its_format_and_content(north: Path, damage: str) -> None:
    query(north, damage)
    before = dump(north)
    with pytest.raises(StoreDamaged):
        migrated(north)
    assert dump(north) == before
