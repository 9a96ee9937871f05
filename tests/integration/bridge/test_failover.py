"""A running bridge and a worker across the promotion of a streaming replica."""

from __future__ import annotations

import signal
import threading
from types import SimpleNamespace

import pytest

from examples.support.postgres import Postgres
from roamcast.mss_station.backend.bridge import Worker, send
from tests.integration.bridge.conftest import Backend, texts
from tests.integration.bridge.recovery import NOTICES, ask
from tests.support.databases import new_server
from tests.support.tools import find_tool
from tests.support.waiting import TIMEOUT_S, until


@pytest.fixture
def site(group, tmp_path):
    """An echo service whose URL names the replica first, as it does after an earlier failover."""
    with new_server() as primary:
        url = primary.create_database()
        with Postgres(primary) as replica:
            both = url.replace("@", f"@127.0.0.1:{replica.port},")
            backend = Backend(group, f"{both}?target_session_attrs=primary", tmp_path)
            with backend.cleanup:
                worker = Worker(both, lambda db, row: row.key and send(db, row.body, in_reply_to=row.key))
                (thread := threading.Thread(target=worker.run)).start()
                backend.cleanup.callback(thread.join)
                backend.cleanup.callback(worker.stop)
                backend.cleanup.callback(primary.kill)  # ends a commit that waits for the replica
                bridge, phone = backend.bridge("--subscribe", "news", url=both), backend.phone()
                phone.send(backend.name, "before")
                assert (texts(phone, 1), backend.outcomes()) == (["before"], ["stored"])
                yield SimpleNamespace(primary=primary, replica=replica, backend=backend, bridge=bridge, phone=phone)


def lose_replica(site):
    [(position,)] = ask(site.primary, "SELECT pg_current_wal_flush_lsn()::text")
    until(
        lambda: ask(site.replica, f"SELECT pg_last_wal_replay_lsn() >= '{position}'")[0][0], "the replica to catch up"
    )
    site.replica.kill()


def fail_over(site):
    site.primary.kill()
    site.replica.start()
    site.replica.administer("SELECT pg_promote()")


def test_a_synchronous_replica_loses_nothing_even_if_the_wait_for_it_is_cancelled(site):
    backend, phone = site.backend, site.phone
    site.primary.administer("ALTER SYSTEM SET synchronous_standby_names = '*'")
    site.primary.administer("SELECT pg_reload_conf()")
    until(
        lambda: ask(site.primary, "SELECT sync_state FROM pg_stat_replication") == [("sync",)], "a synchronous replica"
    )
    phone.send(backend.name, "replicated")
    assert (texts(phone, 1), backend.outcomes()) == (["replicated"], ["stored"] * 2)
    lose_replica(site)
    bodies = [str(number) for number in range(300)]
    assert phone.send_many(backend.name, bodies)[-1].wait(TIMEOUT_S) == "stored"

    def is_noticed():
        waiting = "wait_event = 'SyncRep' AND application_name = 'roamcast bridge'"
        ask(site.primary, f"SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE {waiting}")
        return "database_failed" in site.bridge.output()

    until(is_noticed, "the bridge to distrust its commit")
    fail_over(site)
    assert texts(phone, 300) == bodies
    assert (backend.texts(302), backend.sql(NOTICES)) == (["before", "replicated", *bodies], [])
    assert backend.outcomes() == ["stored"] * 302


def test_a_replica_that_lags_reports_its_loss_and_repeats_no_row(site):
    backend, phone = site.backend, site.phone
    backend.group.cut(backend.name)
    until(lambda: site.bridge.get("/readyz")[1].startswith("not attached"), "the bridge notices the cut")
    backend.send(phone, "once")
    lose_replica(site)
    backend.group.restore()
    assert texts(phone, 1) == ["once"]
    site.primary.kill()
    until(lambda: site.bridge.get("/readyz")[1].startswith("no database"), "the bridge notices the failure")
    site.bridge.process.send_signal(signal.SIGSTOP)  # so that the application reconnects first
    assert phone.publish("news", "published").wait(TIMEOUT_S) == "stored"
    fail_over(site)
    backend.send(phone, "fresh 1", "fresh 2")
    site.bridge.process.send_signal(signal.SIGCONT)
    assert ("state_lost",) in backend.rows(1, NOTICES)
    site.bridge.wait_role("active")
    phone.send(backend.name, "after")
    assert texts(phone, 4) == ["fresh 1", "fresh 2", "published", "after"]
    assert backend.outcomes() == ["stored", "unknown", *["stored"] * 4]
    metrics = site.bridge.metrics()
    assert (metrics["rollbacks_total"], metrics["sent_total unknown"]) == (1, 1)


def test_a_bridge_and_a_worker_leave_a_server_that_hangs(site):
    find_tool("ps")
    lose_replica(site)
    site.replica.start()
    with site.primary.frozen():
        site.replica.administer("SELECT pg_promote()")
        site.phone.send(site.backend.name, "after")
        assert texts(site.phone, 1) == ["after"]
    assert "has not answered" in site.bridge.output()


@pytest.mark.long
def test_a_bridge_leaves_a_primary_that_waits_for_its_promoted_replica(site):
    lose_replica(site)
    site.replica.start()
    site.replica.administer("SELECT pg_promote()")
    site.primary.administer("ALTER SYSTEM SET synchronous_standby_names = '*'")
    site.primary.administer("SELECT pg_reload_conf()")
    until(lambda: ask(site.primary, "SHOW synchronous_standby_names") == [("*",)], "the setting is read")
    site.primary.administer("CHECKPOINT")  # the checkpointer is the one that announces the setting
    site.phone.send(site.backend.name, "after")
    assert site.backend.texts(2) == ["before", "after"]
