"""However a database goes back in time, rows written afterwards are sent, and none is sent twice.

Each way is a generator that copies the database, yields, and then puts the backend on the copy.
"""

from __future__ import annotations

import subprocess
from contextlib import contextmanager

import pytest

from examples.support.postgres import Postgres
from tests.compat.bridge.dump import sql
from tests.integration.bridge.conftest import Backend, texts
from tests.integration.bridge.recovery import ask, back_up, exchange, restore
from tests.support.databases import new_server
from tests.support.tools import run_tool
from tests.support.waiting import TIMEOUT_S, until


def on(server, backend, user="app"):
    return server.url(backend.url.rpartition("/")[2], user)


def dump(backend, server):
    backup = back_up(backend)
    yield
    restore(backend, backup)


def data_alone(backend, server):
    file = backend.home / "data.sql"
    assert run_tool("pg_dump", "--data-only", "--file", file, backend.url) == (0, "")
    yield
    backend.url = server.create_database()
    assert backend.command("--migrate")[0] == 0
    backend.sql("DELETE FROM roamcast.bridge")
    restore(backend, file)


def disk_snapshot(backend, server):
    with server.frozen():
        subprocess.run(["cp", "-a", server.data, server.home / "snapshot"], check=True)
    yield
    server.kill()
    server.data = server.home / "snapshot"
    server.start()


def point_in_time(backend, server):
    server.administer("ALTER SYSTEM SET wal_keep_size = '1GB'")
    server.administer("SELECT pg_reload_conf()")
    copy = backend.cleanup.enter_context(Postgres(server))
    copy.administer("ALTER SYSTEM SET recovery_target_name = 'then'")
    copy.administer("ALTER SYSTEM SET recovery_target_action = 'promote'")
    copy.kill()
    server.administer("SELECT pg_create_restore_point('then')")
    yield
    copy.start()
    until(lambda: ask(copy, "SELECT pg_is_in_recovery()") == [(False,)], "the recovery ends")
    backend.url = on(copy, backend)


def two_failovers(backend, server):
    second = backend.cleanup.enter_context(Postgres(server))
    second.administer("SELECT pg_promote()")
    backend.url = on(second, backend)
    backend.sql(
        "WITH old AS (DELETE FROM roamcast.outbox WHERE state = 'new' RETURNING recipient, body) "
        "INSERT INTO roamcast.outbox (recipient, body) TABLE old"
    )
    third = backend.cleanup.enter_context(Postgres(second))
    third.administer("SELECT pg_promote()")
    yield
    backend.url = on(third, backend)


def logical_replica(backend, server):
    copy = backend.cleanup.enter_context(Postgres())
    url, source = copy.create_database(), on(server, backend, "postgres")
    assert backend.command("--migrate", url=url)[0] == 0
    target = on(copy, backend, "postgres")
    sql(source, "CREATE PUBLICATION everything FOR ALL TABLES")
    sql(target, "DELETE FROM roamcast.bridge")
    subscribe = f"CREATE SUBSCRIPTION everything CONNECTION '{source}' PUBLICATION everything"
    assert run_tool("psql", "-c", subscribe, target)[0] == 0
    until(lambda: not sql(target, "SELECT 1 FROM pg_subscription_rel WHERE srsubstate NOT IN ('r', 's')"), "the copy")
    assert run_tool("psql", "-c", "DROP SUBSCRIPTION everything", target)[0] == 0
    yield
    backend.url = url
    backend.sql("SELECT setval('roamcast.outbox_id_seq', 100), setval('roamcast.inbox_id_seq', 100)")


@pytest.mark.long
@pytest.mark.full("dump")
@pytest.mark.parametrize("way", [dump, data_alone, disk_snapshot, point_in_time, two_failovers, logical_replica])
def test_only_rows_from_before_the_copy_become_unknown(group, tmp_path, way):
    with new_server() as server:
        backend = Backend(group, server.create_database(), tmp_path)
        with backend.cleanup:
            bridge, phone = backend.bridge("--subscribe", "pos.*"), backend.phone()
            exchange(backend, phone, "before")
            backend.outcomes()
            assert bridge.stop() == 0
            server.administer("ALTER SYSTEM SET wal_level = logical")
            server.kill()
            server.start()  # so that the copy holds a row which was fresh when it was written
            backend.send(phone, "once")
            with contextmanager(way)(backend, server):
                bridge = backend.bridge("--subscribe", "pos.*", "news")
                assert texts(phone, 1) == ["once"]
                assert bridge.stop() == 0
            backend.send(phone, "fresh")
            assert phone.publish(f"pos.{phone.name}", "published").wait(TIMEOUT_S) == "stored"
            backend.bridge("--subscribe", "pos.*")
            assert (backend.outcomes(), texts(phone, 1)) == (["stored", "unknown", "stored"], ["fresh"])
            assert backend.texts(2) == ["before", "published"]

            phone.publish("news", "reveals a subscription that only the later state had")
            exchange(backend, phone, "one")
            exchange(backend, phone, "two")
            phone.publish("news", "unwanted")
            exchange(backend, phone, "three")
            assert "unwanted" not in backend.texts(1)


@pytest.mark.long
@pytest.mark.full("nothing", "rewrite")
@pytest.mark.parametrize("event", ["nothing", "rewrite", "restarts"])
def test_a_database_that_was_left_for_its_copy_repeats_no_row(backend, postgres, event):
    def restart():
        if event == "restarts":
            postgres.kill()
            postgres.start()

    bridge, phone, original = backend.bridge(), backend.phone(), backend.url
    exchange(backend, phone, "before")
    backend.outcomes()
    if event == "rewrite":
        assert run_tool("psql", "-c", "VACUUM FULL roamcast.origins", backend.url)[0] == 0
        backend.rows(1, "SELECT 1 FROM roamcast.origins WHERE origin = roamcast.origin()")
    assert bridge.stop() == 0
    restart()
    backend.send(phone, "once")
    bridge = backend.bridge(url=postgres.create_database(f"TEMPLATE {original.rpartition('/')[2]}"))
    assert texts(phone, 1) == ["once"]
    assert bridge.stop() == 0
    restart()  # as the reference demands before a return
    backend.bridge()
    exchange(backend, phone, "after")
    assert backend.outcomes() == ["stored", "unknown", "stored"]
