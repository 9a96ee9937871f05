"""A bridge after the loss of its process, its connection, its database or its state."""

from __future__ import annotations

import signal

import psycopg

from examples.support.commands import station_command
from roamcast.mh_agent import Agent
from roamcast.mss_station.backend.bridge import ownership
from roamcast.mss_station.backend.bridge.database import Database
from roamcast.mss_station.testing import LocalGroup
from roamcast.mss_station.testing.fault_proxy import FaultInjector
from tests.integration.bridge.conftest import Backend, texts
from tests.integration.bridge.recovery import NOTICES, back_up, exchange, restore
from tests.support.waiting import TIMEOUT_S, until


def test_a_standby_takes_over_from_a_frozen_and_from_a_killed_bridge(backend):
    first, second, phone = backend.bridge(), backend.bridge(role="standby"), backend.phone()
    exchange(backend, phone, "one")
    first.process.send_signal(signal.SIGSTOP)
    exchange(backend, phone, "two")
    first.process.send_signal(signal.SIGCONT)
    first.wait_role("standby")
    exchange(backend, phone, "three")
    assert second.output().count("attached: ") == 1, "the former owner must not disturb its successor"
    second.kill()
    exchange(backend, phone, "four")
    assert backend.texts(4) == ["one", "two", "three", "four"]
    assert (backend.outcomes(), backend.sql(NOTICES)) == (["stored"] * 4, [])


def test_a_standby_ends_an_owner_that_froze_in_the_middle_of_a_statement(backend):
    frozen = psycopg.connect(backend.url, autocommit=True)
    backend.cleanup.callback(frozen.close)
    ownership.prepare(frozen, session_pooler=False)
    assert ownership.try_acquire(frozen, Database(backend.url))
    frozen.pgconn.enter_pipeline_mode()
    frozen.pgconn.send_query_params(b"SELECT 1", None)
    frozen.pgconn.send_flush_request()
    frozen.pgconn.flush()  # without the Sync that would start the server's timeouts
    assert "evicted" in backend.bridge().output()


def test_a_bridge_outlives_a_crash_of_the_database_and_never_shows_its_password(backend, postgres):
    bridge, phone = backend.bridge("--log-level", "debug"), backend.phone()
    exchange(backend, phone, "before")
    postgres.kill()
    try:
        until(lambda: bridge.get("/readyz")[1].startswith("no database"), "the bridge reports the outage")
        shown = bridge.get("/readyz")[1] + bridge.get("/metrics")[1]
        assert (bridge.get("/healthz")[0], bridge.metrics()["database_up"]) == (200, 0)
        assert phone.send(backend.name, "during").wait(TIMEOUT_S) == "stored"
    finally:
        postgres.start()
    exchange(backend, phone, "after")
    assert (backend.texts(3), backend.sql(NOTICES)) == (["before", "during", "after"], [])
    assert bridge.stop() == 0
    assert "horse" not in shown + bridge.output() and "Traceback" not in bridge.output()


def test_a_restored_database_repeats_no_row_and_continues_as_a_new_incarnation(backend):
    bridge, phone = backend.bridge("--subscribe", "news"), backend.phone()
    exchange(backend, phone, "before")
    backend.outcomes()
    backend.group.cut(backend.name, silent=True)
    backend.send(phone, "pending")
    backend.rows(1, "SELECT 1 FROM roamcast.outbox WHERE state = 'pending'")
    bridge.kill()
    backend.send(phone, "new")
    backup = back_up(backend)
    backend.group.restore()
    bridge = backend.bridge("--subscribe", "news")
    assert texts(phone, 2) == ["pending", "new"]
    exchange(backend, phone, "forgotten")
    assert bridge.stop() == 0

    restore(backend, backup)
    bridge = backend.bridge("--subscribe", "news")
    assert ("state_lost",) in backend.rows(1, NOTICES)
    bridge.wait_role("active")
    phone.publish("news", "published")
    exchange(backend, phone, "after")
    assert backend.outcomes() == ["stored", "unknown", "unknown", "stored"]
    assert backend.texts(3) == ["before", "published", "after"]
    incarnations = backend.sql("SELECT DISTINCT split_part(key, '/', 2) FROM roamcast.outbox WHERE state = 'stored'")
    assert len(incarnations) == 2
    assert bridge.stop() == 0

    restore(backend, backup)  # its incarnation has been replaced meanwhile
    code, output = backend.command()
    assert code == 3 and "--take-over" in output
    backend.bridge("--take-over")
    exchange(backend, phone, "again")
    assert backend.outcomes() == ["stored", "unknown", "unknown", "stored"]


def test_a_restore_under_a_running_bridge_that_has_only_received_is_reported(backend):
    bridge, phone = backend.bridge(), backend.phone()
    phone.send(backend.name, "before")
    backend.texts(1)
    backup = back_up(backend)
    phone.send_many(backend.name, ["forgotten"] * 400)  # enough for an acknowledgement to leave at once
    backend.texts(401)
    until(lambda: bridge.metrics()["received_total"] == 401, "all rows")
    restore(backend, backup)
    phone.send(backend.name, "trigger")
    assert backend.rows(1, NOTICES)
    exchange(backend, phone, "after")


def test_a_new_schema_replaces_a_plain_agent_only_on_request(backend):
    phone = backend.phone()
    with Agent(backend.credential) as plain:
        assert plain.send(phone.name, "plain").wait(TIMEOUT_S) == "stored"
    assert texts(phone, 1) == ["plain"]
    assert phone.send(backend.name, "waiting").wait(TIMEOUT_S) == "stored"
    code, output = backend.command()
    assert code == 3 and "--take-over" in output
    backend.send(phone, "first")
    bridge = backend.bridge("--take-over")
    assert texts(phone, 1) == ["first"]
    assert backend.texts(1) == ["waiting"]
    backend.group.admin.hosts.revoke(backend.name)
    assert bridge.process.wait(TIMEOUT_S) == 3
    assert "has ended" in bridge.output()


def test_a_standby_takes_over_from_a_bridge_that_is_cut_off_from_the_database(backend, postgres):
    proxy = backend.cleanup.enter_context(FaultInjector()).proxy(f"tcp://127.0.0.1:{postgres.port}")
    first = backend.bridge(url=backend.url.replace(f"127.0.0.1:{postgres.port}", proxy.endpoint.removeprefix("tcp://")))
    backend.bridge(role="standby")
    phone = backend.phone()
    proxy.blackhole()
    exchange(backend, phone, "one")
    assert first.stop() == 0, "a statement that hangs must not delay the end"
    assert (backend.texts(1), backend.outcomes()) == (["one"], ["stored"])


def test_stored_rows_become_lost_with_their_station(database, tmp_path):
    with LocalGroup(2, hosts=["ada"], settings={"copies": 1}) as group:
        group.enrol("office", "s1")
        backend = Backend(group, database, tmp_path, "office")
        with backend.cleanup:
            backend.bridge()
            group.cut("office", "s2")
            group.cut("s1", "s2")
            backend.sql("INSERT INTO roamcast.outbox (recipient) SELECT 'ada' FROM generate_series(1, 1100)")
            assert backend.outcomes() == ["stored"] * 1100
            group.station("s1").kill()
            station_command("stations", "retire", group.station("s2").directory, "s1", "--lost", "--force")
            group.restore("office", "s2")
            until(lambda: backend.outcomes() == ["lost"] * 1100, "every row is lost")


def test_a_failure_of_the_database_just_after_a_restore_needs_no_take_over(backend):
    bridge, phone = backend.bridge(), backend.phone()
    exchange(backend, phone, "before")
    backend.outcomes()
    assert bridge.stop() == 0
    backend.send(phone, "new")
    backup = back_up(backend)
    bridge = backend.bridge()
    assert texts(phone, 1) == ["new"]
    assert bridge.stop() == 0
    restore(backend, backup)
    backend.sql(  # fails the first write after the one that has saved the new incarnation
        """CREATE SEQUENCE failures;
        CREATE FUNCTION fail_once() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            IF EXISTS (SELECT FROM roamcast.outbox WHERE state = 'unknown' AND done_at <> now()) THEN
                ASSERT nextval('failures') > 1;
            END IF;
            RETURN NEW;
        END $$;
        CREATE TRIGGER fail_once BEFORE INSERT ON roamcast.state FOR EACH ROW EXECUTE FUNCTION fail_once()"""
    )
    bridge = backend.bridge()
    assert "database_failed" in bridge.output()
    exchange(backend, phone, "after")
    assert backend.outcomes() == ["stored", "unknown", "stored"]
    assert ("state_lost",) in backend.sql(NOTICES)


def test_a_bridge_continues_with_a_new_key(backend):
    bridge, phone = backend.bridge("--subscribe", "news"), backend.phone()
    exchange(backend, phone, "before")
    credential = backend.group.admin.hosts.rekey(backend.name).credential
    until(lambda: bridge.get("/readyz")[1].startswith("not attached"), "the old key is refused")
    bridge.kill()
    assert phone.publish("news", "meanwhile").wait(TIMEOUT_S) == "stored"
    backend.credential.write_text(backend.group.route(credential))
    backend.bridge("--subscribe", "news")
    exchange(backend, phone, "after")
    assert (backend.texts(3), backend.sql(NOTICES)) == (["before", "meanwhile", "after"], [])


def test_messages_wait_for_a_backend_without_a_disk_or_a_process(database, tmp_path):
    """A dead standby and absent workers also cost no sender its quota."""
    settings = {"sender-backlog-max": "1MiB", "sender-byte-rate": 0, "quota-exempt": "nobody"}
    with LocalGroup(topics=["up.<host>"], settings=settings) as group:
        backend = Backend(group, database, tmp_path)
        with backend.cleanup:
            bridge, phone = backend.bridge("--subscribe", "up.*"), backend.phone()
            backend.bridge("--subscribe", "up.*", role="standby").kill()
            for count in range(1, 13):
                assert phone.publish(f"up.{phone.name}", "x" * 200_000).wait(TIMEOUT_S) == "stored"
                backend.texts(count)
            bridge.kill()
            assert phone.publish(f"up.{phone.name}", "topic").wait(TIMEOUT_S) == "stored"
            assert phone.send(backend.name, "direct").wait(TIMEOUT_S) == "stored"
            assert not list(backend.credential.parent.glob(f"{backend.name}.state*"))
            backend.bridge("--subscribe", "up.*")
            assert (backend.texts(14)[12:], backend.sql(NOTICES)) == (["topic", "direct"], [])
