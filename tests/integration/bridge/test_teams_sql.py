"""The rules of `examples/teams/teams.sql`, one at a time and without stations."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from tests.integration.bridge.teams import SQL, SQL_WITHOUT_TEAM_LOCK
from tests.support.waiting import until

SET_UP = """
INSERT INTO teams.teams VALUES ('north');
SELECT teams.add_member('north', 'ada'), teams.add_device('ada', 'ada-1'), teams.add_device('bob', 'bob-1');
DELETE FROM roamcast.outbox;
"""
SEND = "teams.send('north', 'hi')"
RECIPIENTS = "SELECT recipient FROM roamcast.outbox WHERE body = 'hi' ORDER BY recipient"
PAGES = (
    "SELECT recipient, (roamcast.utf8(body)::jsonb)->'versions' FROM roamcast.outbox WHERE headers->>'teams' = 'page'"
)
RACES = {
    "a removed member": ("teams.remove_member('north', 'ada')", SEND, RECIPIENTS, []),
    "a removed device": ("teams.remove_device('ada', 'ada-1')", SEND, RECIPIENTS, []),
    "a new member": ("teams.add_member('north', 'bob')", SEND, RECIPIENTS, [("ada-1",), ("bob-1",)]),
    "a new device": ("teams.add_device('ada', 'ada-2')", SEND, RECIPIENTS, [("ada-1",), ("ada-2",)]),
    "a snapshot": (
        "teams.put('north', 'a', '1')",
        "teams.add_device('ada', 'ada-2')",
        PAGES,
        [("ada-2", {"north": 1})],
    ),
    "a write": (
        "teams.remove_member('north', 'ada')",
        "CASE WHEN teams.admits('north', 'ada-1') THEN roamcast.send('ada-1', 'hi') END",
        RECIPIENTS,
        [],
    ),
}
"""An open transaction, a second one that meets it, a query, and its right result."""


@pytest.fixture
def teams(tables):
    tables.db.execute(SQL + SET_UP)
    return tables


def race(tables, first, second):
    """Commit `first` only when `second` waits for it or has ended."""
    (earlier := tables.connect()).execute(f"SELECT {first}")
    with ThreadPoolExecutor() as pool:
        later = pool.submit(tables.connect(autocommit=True).execute, f"SELECT {second}")
        waits = "SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND datname = current_database()"
        until(lambda: later.done() or tables.all(waits), "the second transaction waits or has ended")
        earlier.commit()
        later.result()


def repair(teams):
    """Run the repair as if its pauses had passed, and return the kinds of the rows that it has sent."""
    [(last,)] = teams.all("SELECT coalesce(max(id), 0) FROM roamcast.outbox")
    teams.db.execute("UPDATE teams.devices SET probe_at = now()")
    while teams.all("SELECT teams.repair()") == [(True,)]:
        pass
    return [kind for (kind,) in teams.all(f"SELECT headers->>'teams' FROM roamcast.outbox WHERE id > {last}")]


def finish(teams, state, outcome=None, reason=None):
    """Finish the new rows as the bridge would."""
    query = "UPDATE roamcast.outbox SET state = %s, outcome = %s, reason = %s WHERE state = 'new'"
    teams.db.execute(query, [state, outcome, reason])


def test_each_race_has_the_right_result_and_a_wrong_one_without_the_teams_lock(tables):
    for name, (first, second, query, expected) in RACES.items():
        for sql in (SQL, SQL_WITHOUT_TEAM_LOCK):
            tables.db.execute(f"DROP SCHEMA IF EXISTS teams CASCADE; {sql} {SET_UP}")
            race(tables, first, second)
            assert (tables.all(query) == expected) == (sql is SQL), name


def test_a_device_that_is_added_while_its_user_joins_gets_the_team(teams):
    race(teams, "teams.add_member('north', 'bob')", "teams.add_device('bob', 'bob-2')")
    assert sorted(teams.all(PAGES)) == [("bob-1", {"north": 0}), ("bob-2", {"north": 0})]


def test_a_stricter_isolation_level_is_refused(teams):
    calls = [*(first for first, *_ in RACES.values()), SEND, "teams.admits('north', 'ada-1')", "teams.repair()"]
    for level in ("REPEATABLE READ", "SERIALIZABLE"):
        for call in calls:
            with pytest.raises(psycopg.errors.FeatureNotSupported, match="READ COMMITTED"), teams.db.transaction():
                teams.db.execute(f"SET TRANSACTION ISOLATION LEVEL {level}; SELECT {call}")


def test_repeated_and_invalid_calls_send_nothing(teams):
    teams.db.execute("SELECT teams.add_member('north', 'ada'), teams.add_device('ada', 'ada-1')")
    teams.db.execute("SELECT teams.remove_member('north', 'bob'), teams.remove_device('bob', 'ada-1')")
    for call in (
        "add_device('bob', 'ada-1')",
        "add_device('bob', '*')",
        "add_member('none', 'bob')",
        "send('none', 'hi')",
        "put('none', 'a', '1')",
        "put('north', 'a', to_jsonb(repeat('x', 64000)))",
    ):
        with pytest.raises(psycopg.IntegrityError):
            teams.db.execute(f"SELECT teams.{call}")
    assert teams.sent() == ""
    asked = "SELECT teams.admits('north', 'ada-1'), teams.admits('north', 'bob-1'), teams.admits('none', 'ada-1')"
    assert teams.all(asked) == [(True, False, False)]


def test_the_pages_of_a_snapshot_have_every_item_once_and_fit_into_messages(teams):
    teams.db.execute(
        "SELECT teams.put('north', n::text, to_jsonb(repeat('ä', n * 300))) FROM generate_series(1, 99) AS n"
    )
    teams.db.execute("SELECT teams.add_member('north', 'bob')")
    bodies = [body for (body,) in teams.all("SELECT body FROM roamcast.outbox WHERE recipient = 'bob-1' ORDER BY id")]
    pages = list(map(json.loads, bodies))
    assert [(page["page"], page["pages"]) for page in pages] == [(n + 1, len(pages)) for n in range(len(pages))]
    assert sorted(int(key) for page in pages for _, key, _ in page["items"]) == list(range(1, 100))
    assert max(map(len, bodies)) < 130_000


@pytest.mark.parametrize("state", ["refused", "lost", "unknown"])
def test_snapshots_that_fail_end_after_eight_tries_until_the_device_asks(teams, state):
    teams.db.execute("SELECT teams.put('north', 'a', '1')")
    for _ in range(8):
        finish(teams, state, reason="the cause")
        assert repair(teams) == ["probe"]
        assert repair(teams) == [], "no time is proof that the device reads"
        finish(teams, "stored", "delivered")
        assert repair(teams) == ["page"]
    finish(teams, state, reason="the cause")
    assert repair(teams) == []
    assert teams.all("SELECT host, reason FROM teams.devices WHERE is_behind") == [("ada-1", "the cause")]
    teams.db.execute("SELECT teams.request_snapshot('ada-1')")
    assert repair(teams) == ["probe"]


def test_probes_outlast_a_full_backlog_and_end_when_the_device_has_expired(teams):
    teams.db.execute("SELECT teams.request_snapshot('ada-1')")
    for reason in ["over quota: the recipient", "the queue is full: the messages"] * 8 + ["host has expired"] * 8:
        assert repair(teams) == ["probe"]
        finish(teams, "refused", "refused", reason)
    assert repair(teams) == []


def test_a_device_that_keeps_asking_must_wait_longer_each_time(teams):
    ask = "SELECT teams.request_snapshot('ada-1'); SELECT teams.repair()"
    wait = (
        "SELECT ceil(date_part('epoch', probe_at - created_at)) FROM teams.devices JOIN roamcast.outbox ON id = probe"
    )
    teams.db.execute(ask)
    for seconds in (2, 4, 8, 16, 32, 64, 128, 256, 300, 300):
        finish(teams, "stored", "delivered")
        teams.db.execute("SELECT teams.repair(); UPDATE teams.devices SET probe_at = now() + interval '1 hour'")
        teams.db.execute(ask)
        assert teams.all(wait) == [], "the pause has not passed"
        assert repair(teams) == ["probe"]
        assert seconds / 2 < teams.all(wait)[0][0] <= seconds


def test_the_bridges_role_needs_no_right_on_the_teams(teams, postgres):
    teams.db.execute("SELECT teams.put('north', 'a', '1')")
    _, db = teams.add_role(postgres, "SELECT, UPDATE ON roamcast.outbox")
    db.execute("UPDATE roamcast.outbox SET state = 'refused'")
    assert repair(teams) == ["probe"]
