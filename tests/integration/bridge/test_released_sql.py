"""The calls, views and grants that an application has made for revision 4 keep working through the migration."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from psycopg import errors

from roamcast.mss_station.backend.bridge import send
from tests.integration.bridge.releases import load, migrate
from tests.integration.bridge.tables import Tables
from tests.support.waiting import until

COLUMNS = "recipient, body, topic, in_reply_to, headers, retain, ttl"
POSITIONAL = """
SELECT roamcast.send('ada', 'one', NULL, NULL, '{}', false, '1 hour'), roamcast.send('ada', 'short'),
    roamcast.send_each('{ada}', 'each', NULL, '{}', '1 hour')
"""


@pytest.fixture
def tables(database):
    load(database, "0.6.0")
    with ExitStack() as cleanup:
        yield Tables(database, cleanup, create=lambda db: None)


def test_a_role_with_grants_on_columns_sends_as_before_and_needs_one_more_to_confirm(tables, postgres):
    role, guest = tables.add_role(postgres, f"INSERT ({COLUMNS}), SELECT (id, recipient) ON roamcast.outbox")
    guest.execute(POSITIONAL, prepare=True)
    migrate(tables.url)
    guest.execute(POSITIONAL, prepare=True)
    send(guest, "python", to="ada")
    send(guest, "list", to=["ada"])
    asking = "SELECT roamcast.send('ada', 'asks', confirm => true), roamcast.send_each('{ada}', 'too', confirm => true)"
    with pytest.raises(errors.InsufficientPrivilege):
        guest.execute(asking)
    tables.db.execute(f"GRANT INSERT (reason) ON roamcast.outbox TO {role}")
    guest.execute("SELECT roamcast.send_bulk('{ada}', 'bulk', NULL, '{}', '1 hour')")
    tables.db.execute(f"REVOKE INSERT (reason) ON roamcast.outbox FROM {role}")
    tables.db.execute(f"GRANT INSERT (confirm) ON roamcast.outbox TO {role}")
    guest.execute(asking)
    assert tables.sent() == "one short each one short each python list bulk asks too"
    assert tables.all("SELECT body FROM roamcast.outbox WHERE confirm ORDER BY id") == [(b"asks",), (b"too",)]


def test_the_functions_keep_their_grants_and_the_views_that_call_them(tables, postgres):
    role, allowed = tables.add_role(postgres, "SELECT, INSERT ON roamcast.outbox")
    _, other = tables.add_role(postgres, "SELECT, INSERT ON roamcast.outbox")
    tables.db.execute("CREATE VIEW greeting AS SELECT roamcast.send('ada', 'view')")
    tables.db.execute("REVOKE EXECUTE ON FUNCTION roamcast.send FROM PUBLIC")
    tables.db.execute(f"GRANT EXECUTE ON FUNCTION roamcast.send TO {role}")
    tables.db.execute("ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC")
    migrate(tables.url)
    tables.db.execute("SELECT * FROM greeting")
    allowed.execute("SELECT roamcast.send('ada', 'allowed')")
    other.execute("SELECT roamcast.send_each('{ada}', 'each'), roamcast.send_live('{ada}', 'live', '1 s')")
    with pytest.raises(errors.InsufficientPrivilege, match="function send"):
        other.execute("SELECT roamcast.send('ada', 'forbidden')")
    assert tables.sent() == "view allowed each"


def test_a_statement_that_calls_send_outlives_the_migration(tables):
    tables.db.execute("SELECT pg_advisory_lock(1)")
    calls = "SELECT roamcast.send('ada', n || pg_advisory_xact_lock(1)::text) FROM generate_series(1, 2) AS n"
    with ThreadPoolExecutor() as pool:
        sending = pool.submit(tables.connect(autocommit=True).execute, calls)
        try:
            until(lambda: tables.all("SELECT FROM pg_locks WHERE NOT granted"), "the statement has begun")
            migrate(tables.url)
        finally:
            tables.db.execute("SELECT pg_advisory_unlock(1)")
        sending.result()
    assert tables.sent() == "1 2"


def test_only_the_roles_that_could_change_live_rows_can_lock_them_afterwards(tables, postgres):
    _, reader = tables.add_role(postgres, "SELECT ON roamcast.inbox")
    _, writer = tables.add_role(postgres, "SELECT, INSERT, UPDATE, DELETE ON roamcast.outbox")
    with reader.transaction():
        reader.execute("LOCK roamcast.live")
    migrate(tables.url)
    send(writer, "live", to="ada", deadline=3_600)
    assert writer.execute("UPDATE roamcast.live SET body = ''").rowcount == 1
    assert writer.execute("DELETE FROM roamcast.live").rowcount == 1
    with pytest.raises(errors.InsufficientPrivilege), reader.transaction():
        reader.execute("LOCK roamcast.live")
