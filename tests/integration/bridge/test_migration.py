"""A schema of any release becomes equal to a new one. Until then, bridges and workers name the step that is missing."""

from __future__ import annotations

from contextlib import ExitStack

import psycopg
import pytest

from examples.support.postgres import PASSWORD
from roamcast.mss_station.backend.bridge import bulk_index, schema, send
from roamcast.mss_station.backend.bridge.database import Database, Unusable
from roamcast.mss_station.backend.bridge.exporter import Exporter
from roamcast.mss_station.backend.bridge.progress import Progress
from tests.integration.bridge.releases import HOST, load, migrate, revision
from tests.integration.bridge.tables import Tables
from tests.support.tools import run_tool
from tests.support.waiting import until

REVISIONS = {"0.3.0": 1, "0.4.0": 2, "0.5.0": 3, "0.6.0": 4}
REMEDY = "run `mss-station bridge --migrate` as the owner of its tables"


def definitions(url):
    assert bulk_index.build(Database(url))
    code, text = run_tool("pg_dump", "--schema-only", url)
    assert code == 0 and "FUNCTION roamcast.claim(" in text, text
    return [line for line in text.splitlines() if not line.startswith("\\")]


def add_guest(postgres, url):
    """Return the URL of a role that may use the tables, but does not own them."""
    name = url.rpartition("/")[2]
    postgres.administer(f"CREATE ROLE {name}_guest LOGIN PASSWORD '{PASSWORD}'")
    with psycopg.connect(url) as db:
        db.execute(f"GRANT USAGE ON SCHEMA roamcast TO {name}_guest")
        db.execute(f"GRANT ALL ON ALL TABLES IN SCHEMA roamcast TO {name}_guest")
        db.execute("ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC")
    return postgres.url(name, f"{name}_guest")


@pytest.mark.parametrize("release", REVISIONS)
def test_a_migrated_schema_equals_a_new_one(database, postgres, release):
    load(database, release)
    assert revision(database) == REVISIONS[release]
    for url in (database, new := postgres.create_database()):
        migrate(url)
    assert definitions(database) == definitions(new)


@pytest.mark.parametrize("release", ["0.3.0", "0.5.0"])
def test_an_older_schema_is_refused_until_its_owner_migrates_it(database, postgres, caplog, release):
    load(database, release)
    guest = add_guest(postgres, database)
    with pytest.raises(Unusable, match=f"has revision {REVISIONS[release]}.*{REMEDY}"):
        migrate(guest)
    assert "not_migrated: " in caplog.text
    with ExitStack() as cleanup:
        tables = Tables(database, cleanup, create=lambda db: None)
        tables.url = guest
        tables.add("a1 a2")
        for is_fair in (False, True):
            tables.start_worker(lambda db, row: send(db, row.text, to="ada"), fair=is_fair)
        until(lambda: caplog.text.count(f"older than revision 5; {REMEDY}") == 2, "both workers name the step")
        assert tables.sent() == ""
        migrate(database)
        tables.wait_finished()
        assert tables.sent() == "a1 a2"
    migrate(guest)


def test_a_migration_gives_way_to_a_transaction(database):
    load(database, "0.4.0")
    with ExitStack() as cleanup:
        tables = Tables(database, cleanup, create=lambda db: None)
        tables.add("a1")
        holder = tables.connect()
        holder.execute("SELECT roamcast.send('ada', 'a1') FROM roamcast.claim()")
        with Database(database).connect("test") as connection:
            attempts = schema.migrate(connection, Database(database), HOST)
            assert next(attempts) > 0
            tables.db.execute("SELECT roamcast.send('ada', 'meanwhile')")
            holder.commit()
            assert list(attempts) == []
        assert (revision(database), tables.sent()) == (5, "a1 meanwhile")


def test_a_migration_keeps_what_an_operator_has_revoked(database):
    load(database, "0.4.0")
    with psycopg.connect(database, autocommit=True) as db:
        db.execute("REVOKE EXECUTE ON FUNCTION roamcast.acquit, roamcast.erase FROM PUBLIC")
        migrate(database)
        for function in ("acquit(bigint)", "erase(text, text[])"):
            query = "SELECT has_function_privilege('public', %s, 'EXECUTE')"
            assert db.execute(query, [f"roamcast.{function}"]).fetchone() == (False,)


def test_a_bridge_that_stands_by_for_the_migration_reports_the_tables(database):
    load(database, "0.6.0")
    lines = Exporter(Database(database), Progress()).get("/metrics").body.decode().splitlines()
    assert {"roamcast_bridge_database_up 1.0", "roamcast_bridge_outbox_oldest_seconds 0.0"} <= set(lines)
    assert not [line for line in lines if "outcomes_open" in line]
