"""Live rows give a role no new access, and a bridge that cannot use them still sends outbox rows."""

from __future__ import annotations

import psycopg
import pytest
from psycopg import errors

from examples.support.postgres import PASSWORD
from roamcast.mss_station.backend.bridge import send
from tests.compat.bridge.backend import GRANTS
from tests.integration.bridge.recovery import exchange


def test_a_role_that_row_security_restricts_neither_reads_nor_sends_live_rows(tables, postgres):
    name = tables.url.rpartition("/")[2]
    postgres.administer(f"CREATE ROLE {name}_guest LOGIN PASSWORD '{PASSWORD}'")
    for rights in (*GRANTS, "DELETE ON roamcast.inbox, roamcast.outbox"):
        tables.db.execute(f"GRANT {rights} TO {name}_guest")
    tables.db.execute("ALTER TABLE roamcast.outbox ENABLE ROW LEVEL SECURITY")
    tables.db.execute("CREATE POLICY only_news ON roamcast.outbox USING (topic = 'news')")
    send(tables.db, "secret", to="ada", deadline=3_600)

    with psycopg.connect(postgres.url(name, f"{name}_guest"), autocommit=True) as guest:
        warnings = []
        guest.add_notice_handler(lambda notice: warnings.append(notice.message_primary))
        assert guest.execute("SELECT body FROM roamcast.live").fetchall() == []
        with pytest.raises(errors.InsufficientPrivilege, match="row security"):
            send(guest, "forbidden", to="*", deadline=3_600)
        guest.execute("SELECT roamcast.erase('ada')")
        assert guest.execute("SELECT roamcast.erase_live_rows('ada', '{}')").fetchall() == [(None,)]
        assert ["has kept any live rows" in warning for warning in warnings] == [True]
    assert tables.all("SELECT body FROM roamcast.live") == [(b"secret",)]


def test_a_role_that_may_only_read_can_take_no_lock_that_stops_a_bridge_or_a_worker(tables, postgres):
    _, reader = tables.add_role(postgres, "SELECT ON ALL TABLES IN SCHEMA roamcast")
    send(tables.db, "live", to="ada", deadline=3_600)
    names = tables.all("SELECT table_name FROM information_schema.tables WHERE table_schema = 'roamcast'")
    assert ("live",) in names and ("outcomes",) in names
    for (name,) in names:
        for statement in ("LOCK {} IN SHARE MODE", "LOCK {}", "SELECT FROM {} FOR SHARE"):
            with pytest.raises(errors.InsufficientPrivilege), reader.transaction():
                reader.execute(statement.format(f"roamcast.{name}"))
    with pytest.raises(errors.InsufficientPrivilege):
        reader.execute("SELECT roamcast.claim_outcomes()")
    assert reader.execute("SELECT roamcast.erase_live_rows('ada', '{}')").fetchall() == [(None,)]
    assert tables.all("SELECT body FROM roamcast.live") == [(b"live",)]


def test_a_grant_on_columns_of_the_outbox_reaches_the_same_columns_of_live_rows(tables, postgres):
    _, guest = tables.add_role(postgres, "INSERT (recipient, body) ON roamcast.outbox")
    guest.execute("INSERT INTO roamcast.live (recipient, body, deadline) VALUES ('ada', 'row', '1 hour')")
    guest.execute("SELECT roamcast.send_live('{ada}', 'function', '1 hour')")
    send(guest, "python", to="ada", deadline=3_600)
    with pytest.raises(errors.InsufficientPrivilege, match=r"grant INSERT \(headers, topic\) on the table outbox"):
        send(guest, "forbidden", topic="news", headers={"a": "b"}, deadline=3_600)
    assert tables.all("SELECT body FROM roamcast.live ORDER BY id") == [(b"row",), (b"function",), (b"python",)]


def test_a_live_row_cannot_ask_for_an_outcome(tables):
    with pytest.raises(errors.InvalidParameterValue, match="no outcome to confirm"):
        tables.db.execute("SELECT roamcast.send_live('{ada}', 'hi', '1 s', confirm => true)")
    with pytest.raises(errors.CheckViolation, match="a_live_row_has_no_outcome_to_confirm"):
        tables.db.execute("INSERT INTO roamcast.live (recipient, deadline, confirm) VALUES ('ada', '1 s', true)")


def test_the_bridge_sends_outbox_rows_after_the_view_was_dropped(backend):
    assert backend.command("--migrate")[0] == 0
    backend.sql("DROP VIEW roamcast.live")
    bridge = backend.bridge()
    phone = backend.phone()
    for text in ("first", "second", "third"):
        exchange(backend, phone, text)
    assert "WARNING" not in bridge.output() and "ERROR" not in bridge.output(), bridge.output()
