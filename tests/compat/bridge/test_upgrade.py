"""The current bridge and worker take over the database of each release, in revisions 1 to 4 of the schema."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest

from examples.support.postgres import PASSWORD, Postgres
from tests.compat.bridge import backend, dump, sql_surface
from tests.compat.bridge.backend import GRANTS
from tests.compat.bridge.dump import sql
from tests.compat.conftest import latest_in_ci, only
from tests.compat.deployment import Deployment, request, wait
from tests.compat.interpreters import python
from tests.compat.plain_values import without_additions
from tests.compat.releases import LATEST, NEXT_DAY, SINCE_0_3, SINCE_0_4, SINCE_0_5, SINCE_0_6, Release
from tests.compat.relocation import start_relocated
from tests.compat.surface import breaking_changes, metrics_surface

WORKER = """
import json, signal, sys
from roamcast.mss_station.backend.bridge import Worker, send

def handle(db, row):
    if row.kind != "presence":
        print(json.dumps([row.sender, row.text, row.attempts]))
    if row.text == "end":
        send(db, "end", in_reply_to=row.key)
        worker.stop()

signal.alarm(120)
worker = Worker(sys.argv[1], handle)
worker.run()
"""
FAIR_WORKER = """
import signal, sys
from roamcast.mss_station.backend.bridge import Worker, send

def handle(db, row):
    print(row.text)
    if row.sender == "ada":
        send(db, "from the worker", to=["bob", "cyd"])
        worker.stop()

signal.alarm(120)
worker = Worker(sys.argv[1], handle, fair=True)
worker.run()
"""
BULK_ROWS = {"dee": ["new, in bulk"], "eve": ["new, in bulk", "new, inserted as bulk"]}


@pytest.fixture
def group(release: Release, database: str, tmp_path: Path) -> Iterator[Deployment]:
    """The recorded group, not yet started. `database` has the recorded schema and rows."""
    dump.load(database, release.unpack("bridge", tmp_path))
    with Deployment(tmp_path, clock=NEXT_DAY) as deployment:
        yield deployment


@pytest.fixture
def worker_url(group: Deployment, postgres: Postgres, database: str) -> str:
    """The database for a role that got its rights before the upgrade."""
    name = database.rpartition("/")[2]
    postgres.administer(f"CREATE ROLE {name}_worker LOGIN PASSWORD '{PASSWORD}'")
    sql(database, "; ".join(f"GRANT {rights} TO {name}_worker" for rights in GRANTS))
    return postgres.url(name, f"{name}_worker")


def rows(release: Release, url: str) -> dict[str, list[dict]]:
    query = "SELECT jsonb_agg(t ORDER BY t) FROM roamcast.{} AS t"
    tables = ("inbox", "outbox", *(("origins", "suspects") if release in SINCE_0_4 else ()))
    return {table: sql(url, query.format(table))[0][0] for table in tables}


@pytest.mark.long("0.4.0", "0.5.0")  # the schema of 0.3.0 passes through the same steps
@only(*SINCE_0_3)
def test_the_migration_keeps_every_row_and_the_sql(
    release: Release, group: Deployment, postgres: Postgres, database: str
) -> None:
    assert backend.distinct(database, "inbox", "kind") == backend.INBOX_KINDS
    assert backend.distinct(database, "inbox", "state") == backend.INBOX_STATES
    assert backend.distinct(database, "outbox", "state") == backend.OUTBOX_STATES
    recorded = rows(release, database)
    assert all(recorded.values())
    for url in (database, postgres.create_database()):
        group.admin(f"bridge office.toml --database {url} --migrate")
        assert breaking_changes(LATEST.load("sql"), sql_surface.describe(url)) == []
    assert without_additions(rows(release, database), recorded) == recorded


def test_changes_of_the_sql_are_classified(database: str, tmp_path: Path) -> None:
    def changes_after(statement: str) -> list[str]:
        sql(database, statement)
        return breaking_changes(LATEST.load("sql"), sql_surface.describe(database))

    dump.load(database, LATEST.unpack("bridge", tmp_path))
    assert changes_after("ALTER TABLE roamcast.outbox ADD extra integer NOT NULL DEFAULT 0") == []
    assert "now requires extra" in str(changes_after("ALTER TABLE roamcast.outbox ALTER extra DROP DEFAULT"))
    assert "no longer has stamp" in str(changes_after("ALTER TABLE roamcast.inbox RENAME stamp TO other"))
    assert "function retry: removed" in changes_after("DROP FUNCTION roamcast.retry")


@latest_in_ci(*SINCE_0_3)
def test_the_backend_continues(release: Release, group: Deployment, database: str, worker_url: str) -> None:
    start_relocated(group)
    with psycopg.connect(worker_url, autocommit=True) as listener:
        listener.execute("LISTEN roamcast_inbox")
        port = backend.start_bridge(group, database, "--subscribe weather $presence/cyd")
        assert list(listener.notifies(timeout=60, stop_after=1))
    group.attach("ada", "north")
    group.call("submit", "ada", "broadcast", b"end", topic="weather")
    backend.wait_for_row(database, "inbox", "end", "waiting")

    handled = python(WORKER, worker_url)
    assert list(map(json.loads, handled.splitlines())) == [
        ["ada", "due again", 1],
        ["ada", "waiting", 0],
        *([["dee", "after a turn", 0], ["eve", "before a turn", 0]] if release in SINCE_0_5 else []),
        ["cyd", "long lifetime", 0],
        ["ada", "rain", 0],
        ["ada", "at the station", 0],
        ["ada", "end", 0],
    ]
    assert sql(database, "SELECT id FROM roamcast.suspects") == []
    assert sql(worker_url, "SELECT roamcast.retry(id) FROM roamcast.inbox WHERE state = 'failed'") == [(True,)]
    with psycopg.connect(worker_url) as db:
        [(id, *row)] = db.execute("SELECT id, roamcast.utf8(body), error FROM roamcast.claim(10) WHERE sender = 'ada'")
        assert row == ["failed", "no such ride"]
        assert db.execute("SELECT roamcast.fail(%s, 'again', attempts_max => 1)", [id]).fetchone() == ("failed",)

    bulk = {host: texts if release in SINCE_0_6 else [] for host, texts in BULK_ROWS.items()}
    sent = ["pending, at the station", "stored, not delivered", "pending, in the state", "new", "new, long lifetime"]
    assert group.call("receive", "ada") == ("Discontinuity",)  # from the recorded loss of a station
    for body in sent:
        assert group.call("next_fields", "ada", "text", "headers") == (body, backend.HEADERS)
    assert group.receive_until("ada", b"end") == []
    wait(lambda: not {"new", "pending"} & backend.distinct(database, "outbox", "state"), "the outbox is finished")
    assert dict(sql(worker_url, "SELECT roamcast.utf8(body), state FROM roamcast.outbox")) == {
        **{state: state for state in backend.OUTBOX_STATES - {"new", "pending"}},
        **dict.fromkeys([*sent, "end"], "stored"),
        "new, short lifetime": "expired",
        **({"new, to each": "stored"} if release in SINCE_0_5 else {}),
        **dict.fromkeys(bulk["eve"], "stored"),
    }
    for host in ("dee", "eve") if release in SINCE_0_5 else ():
        group.attach(host, "north")
        group.call("submit", "ada", "send", host, b"end")
        assert group.receive_until(host, b"end") == [
            ("mail", "office", text.encode()) for text in ("new, to each", *bulk[host])
        ]
    assert breaking_changes(LATEST.load("bridge-metrics"), metrics_surface(request(port, "GET", "/metrics")[1])) == []

    # A delay of ten days cannot be awaited, so this is the one change to a table that belongs to the bridge.
    sql(database, "UPDATE roamcast.heads SET retry_at = retry_at - interval '10 days'")
    delayed = sql(worker_url, "SELECT body, attempts FROM roamcast.claim(10) WHERE sender = 'bob'")
    assert delayed == [(b"delayed", 1), (b"behind the delayed row", 0)]


@latest_in_ci(*SINCE_0_5)
def test_senders_keep_their_turns(group: Deployment, database: str, worker_url: str) -> None:
    group.admin(f"bridge office.toml --database {database} --migrate")
    handled = python(FAIR_WORKER, worker_url)
    assert handled.splitlines() == ["before a turn", "after a turn", "long lifetime", "due again"]
    sent = sql(worker_url, "SELECT recipient FROM roamcast.outbox WHERE body = 'from the worker' ORDER BY id")
    assert sent == [("bob",), ("cyd",)]
