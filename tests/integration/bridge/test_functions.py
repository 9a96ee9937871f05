"""The SQL functions `send` and `erase`, and the tables beside other features of PostgreSQL."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from tests.compat.bridge.dump import sql
from tests.integration.bridge.conftest import Backend, messages, texts
from tests.integration.bridge.recovery import exchange
from tests.support.databases import new_server
from tests.support.tools import run_tool
from tests.support.waiting import TIMEOUT_S, until


def test_send_keeps_text_as_it_is(backend):
    backend.bridge("--schema", "other")
    phone, bodies = backend.phone(), [r'{"path": "C:\\new", "say": "\"hi\""}', r"\x41", "Zoë's 🚕", ""]
    ids = [backend.sql("SELECT other.send(%s, %s)", phone.name, body)[0][0] for body in bodies]
    assert (ids, texts(phone, 4)) == ([1, 2, 3, 4], bodies)
    receipt = phone.send(backend.name, "question")
    backend.rows(
        1, """SELECT other.send(body => 'yes', in_reply_to => key, headers => '{"a": "b"}') FROM other.claim()"""
    )
    [reply] = messages(phone, 1)
    assert (reply.text, reply.in_reply_to, reply.headers) == ("yes", receipt.key, {"a": "b"})
    assert backend.sql("SELECT other.erase(%s)", phone.name) == [(6,)]


def test_erase_waits_for_a_worker_and_leaves_no_message_of_the_host_in_a_dump(backend):
    def is_in_dump():
        text = run_tool("pg_dump", "--data-only", backend.url)[1]
        return "MARKED" in text or b"MARKED".hex() in text or ada.name in text

    backend.bridge()
    ada, bob = backend.phone(), backend.phone()
    for number in range(4):
        exchange(backend, ada, f"MARKED {number}")
    exchange(backend, bob, "kept")
    backend.sql("SELECT roamcast.fail(id, 'MARKED', 1) FROM roamcast.claim()")
    backend.sql("SELECT roamcast.send(topic => %s, body => 'MARKED')", f"pos.{ada.name}")
    backend.outcomes()
    backend.group.cut(backend.name, silent=True)
    backend.send(ada, "MARKED, on its way")
    backend.rows(1, "SELECT 1 FROM roamcast.outbox WHERE state = 'pending'")
    assert is_in_dump()
    with ThreadPoolExecutor() as pool, backend.connect() as worker:
        worker.execute("SELECT roamcast.send(body => 'MARKED', in_reply_to => key) FROM roamcast.claim()")
        erased = pool.submit(backend.sql, "SELECT roamcast.erase(%s, %s)", ada.name, [f"pos.{ada.name}"])
        backend.rows(1, "SELECT 1 FROM pg_locks WHERE NOT granted")
    assert erased.result(TIMEOUT_S) == [(11,)]
    backend.group.restore()
    until(lambda: not is_in_dump(), "the state is rewritten")
    assert (backend.sql("SELECT body FROM roamcast.claim(10)"), backend.outcomes()) == ([(b"kept",)], ["stored"])
    assert backend.sql("SELECT roamcast.erase(%s)", ada.name) == [(0,)]
    for name in (None, "", "*"):
        with pytest.raises(psycopg.errors.InvalidParameterValue, match="name of one host"):
            backend.sql("SELECT roamcast.erase(%s)", name)


def test_a_publication_of_all_tables_stops_nothing_and_inserts_do_not_notify(backend):
    sql(backend.url.replace("//app:", "//postgres:"), "CREATE PUBLICATION cdc FOR ALL TABLES")
    listener = backend.cleanup.enter_context(psycopg.connect(backend.url, autocommit=True))
    listener.execute("LISTEN roamcast_outbox")
    bridge, phone = backend.bridge("--subscribe", "news"), backend.phone()
    exchange(backend, phone, "one")
    assert backend.sql("SELECT body FROM roamcast.claim()") == [(b"one",)]
    assert (bridge.metrics()["database_errors_total"], list(listener.notifies(timeout=0))) == (0, [])


@pytest.mark.long
def test_a_transaction_that_sends_can_be_prepared(group, tmp_path):
    with new_server() as server:
        server.administer("ALTER SYSTEM SET max_prepared_transactions = 1")
        server.kill()
        server.start()
        backend = Backend(group, server.create_database(), tmp_path)
        with backend.cleanup:
            assert backend.command("--migrate")[0] == 0
            db, phone = backend.connect(), backend.phone()
            db.tpc_begin("ride")
            db.execute("SELECT roamcast.send(%s, 'prepared')", [phone.name])
            db.tpc_prepare()
            backend.bridge()
            db.tpc_commit()
            assert texts(phone, 1) == ["prepared"]
