"""The workers of every framework, as processes: failures, deaths, poolers, and servers that hang or step down."""

from __future__ import annotations

import os
import random
import signal
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import psycopg
import pytest

from examples.support.ports import free_port
from examples.support.postgres import PASSWORD, USER
from roamcast.mss_station.backend.bridge import schema
from roamcast.mss_station.backend.bridge.database import qualified
from tests.docs.pages import steps
from tests.integration.bridge.frameworks import ASYNC_KINDS, KINDS, RIDES, fork, run_program, serve
from tests.integration.bridge.reporting import Reporting
from tests.integration.bridge.tables import Tables
from tests.support.databases import new_server
from tests.support.tools import find_tool
from tests.support.waiting import TIMEOUT_S, until
from tests.tiers import sample_size

GUIDE = Path(__file__).resolve().parents[3] / "docs/applications/backend.md"
HOLD_REPLY = """
CREATE OR REPLACE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql
AS 'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN NULL; END';
CREATE OR REPLACE TRIGGER hold AFTER INSERT ON roamcast.outbox
FOR EACH ROW WHEN (NEW.body = 'booked: {body}') EXECUTE FUNCTION hold();
SELECT pg_advisory_lock(1)
"""
QUICK = " ".join(f"{'qrs'[number % 3]}{number}" for number in range(24))


class Site(Tables):
    def __init__(self, url, cleanup, home):
        super().__init__(url, cleanup)
        self.cleanup, self.log = cleanup, home / "worker.log"
        self.db.execute(RIDES)

    def fork(self, main):
        process = fork(main, self.log, ROAMCAST_DATABASE=self.url)
        self.cleanup.callback(process.wait)
        self.cleanup.callback(process.kill)
        return process

    def start(self, kind, url=None, **options):
        return self.fork(partial(serve, kind, url or self.url, **options))

    def booked(self):
        return " ".join(pickup for (pickup,) in self.all("SELECT pickup FROM rides ORDER BY id"))

    def exchange(self, body):
        self.add(body)
        self.wait_finished()

    def supervise(self, kind, count=1, **options):
        """Restart workers until no row waits, and return the number of deaths."""
        workers = []

        def is_finished():
            while sum(worker.poll() is None for worker in workers) < count:
                assert len(workers) < 30
                workers.append(self.start(kind, **options))
            return not self.all("SELECT 1 FROM roamcast.inbox WHERE state = 'waiting'")

        until(is_finished, "no row waits")
        return self.log.read_text().count("dying")


@pytest.fixture
def site(database, tmp_path):
    with ExitStack() as cleanup:
        yield (site := Site(database, cleanup, tmp_path))
    if site.log.exists():
        print(site.log.read_text()[-6000:])


@pytest.mark.long
@pytest.mark.parametrize("kind", KINDS)
def test_a_handler_sends_to_a_list(site, kind):
    site.add("a-raises a1", headers={"to": "zoe ada zoe"})
    site.add("a2", headers={"to": ""})
    site.start(kind, attempts_max=1)
    site.wait_finished()
    assert site.all("SELECT recipient, body FROM roamcast.outbox ORDER BY id") == [("zoe", b"a1"), ("ada", b"a1")]
    assert site.booked() == "a1 a2"


@pytest.mark.long
@pytest.mark.parametrize("kind", KINDS)
def test_a_retried_handler_of_an_outcome_takes_effect_once(site, kind):
    Reporting(site).deliver(1)
    site.start(kind, outcomes=True)
    until(lambda: site.all("SELECT FROM roamcast.outcomes WHERE state = 'done'"), "the outcome is handled")
    sent = site.all("SELECT recipient, body, confirm FROM roamcast.outbox WHERE state = 'new'")
    assert sent == [("ada", b"delivered-1", True)]


@pytest.mark.long("django-psycopg2", "sqlalchemy-psycopg", "async-sqlalchemy-psycopg")
@pytest.mark.parametrize("kind", KINDS)
def test_writes_and_replies_commit_with_the_claim_or_not_at_all(site, kind):
    site.db.execute(f"ALTER DATABASE {site.db.info.dbname} SET default_transaction_isolation = serializable")
    causes = {"a-raises": "ValueError: no", "a-divides": ": division by zero", "a-swallows": "transaction"}
    causes |= {"a-forgets": "await send_async"} if kind in ASYNC_KINDS else {}
    causes |= {"a-hides": "transaction"} if kind.startswith("django") else {}
    causes |= {"a-defers": "unique"} | dict.fromkeys(["a-commits", "a-rolls-back", "a-disconnects"], "ended inside")
    good = f"{QUICK} b-impersonates c-impersonates d-impersonates"
    site.add(f"{good} {' '.join(causes)} a1", headers={"é": '"\\%s'})
    worker = site.start(kind, attempts_max=1)
    site.wait_finished()
    worker.send_signal(signal.SIGTERM)
    assert worker.wait(TIMEOUT_S) == 0
    assert site.booked() == site.sent() == f"{good} a1"
    errors = site.errors()
    assert errors.keys() == causes.keys() and all(causes[body] in errors[body] for body in causes), errors
    assert site.all("SELECT DISTINCT headers, ttl::text FROM roamcast.outbox") == [({"é": '"\\%s'}, "00:01:00")]
    if kind.startswith("django"):
        callbacks = [line for line in site.log.read_text().splitlines() if line.startswith("committed")]
        assert callbacks == [f"committed {body} False" for body in site.sent().split()]


@pytest.mark.long
@pytest.mark.full("django")
@pytest.mark.parametrize("kind", KINDS)
def test_a_retried_handler_books_one_ride_in_the_workers_schema(site, kind):
    site.db.execute("CREATE SCHEMA other")
    site.db.execute(qualified(schema.migration(0), "other"))
    site.db.execute("INSERT INTO other.inbox (kind, sender, body) VALUES ('message', 'a', 'a-stumbles')")
    site.db.execute("INSERT INTO other.heads VALUES (1, 'a')")
    site.start(kind, schema="other")
    assert until(site.booked, "the ride is booked") == "a-stumbles"
    assert site.all("SELECT attempts, outbox.body FROM other.inbox, other.outbox") == [(1, b"a-stumbles")]


@pytest.mark.long
@pytest.mark.full("psycopg-3-fair")
@pytest.mark.parametrize("fair", [False, True], ids=["default", "fair"])
@pytest.mark.parametrize(("kind", "count"), [*((kind, 1) for kind in KINDS), ("psycopg", 3)])
def test_only_the_row_that_keeps_killing_its_worker_is_set_aside(site, postgres, kind, count, fair):
    role = f"worker_of_{site.db.info.dbname}"
    postgres.administer(f"CREATE ROLE {role} LOGIN PASSWORD '{PASSWORD}'")
    site.db.execute(
        f"GRANT USAGE ON SCHEMA roamcast TO {role}; GRANT SELECT, UPDATE ON roamcast.inbox TO {role}; "
        f"GRANT SELECT, INSERT ON roamcast.outbox TO {role}; GRANT ALL ON roamcast.heads, rides, rides_id_seq TO {role}"
    )
    site.add(f"{QUICK} a1 a-kills b1 b2 a2 b3")
    deaths = site.supervise(kind, count, url=postgres.url(site.db.info.dbname, role), attempts_max=2, fair=fair)
    assert deaths == 4
    assert by_sender(site.booked()) == by_sender(site.sent()) == by_sender(f"{QUICK} a1 a2 b1 b2 b3")
    assert list(site.errors()) == ["a-kills"] and "the worker died" in site.errors()["a-kills"]
    assert site.all("SELECT * FROM roamcast.suspects") == []


@pytest.mark.long
@pytest.mark.full("asyncpg")
@pytest.mark.parametrize("kind", KINDS)
def test_a_fair_worker_takes_senders_in_turn(site, kind):
    site.add("a1 a-raises a2 a3 b1 b2 c1")
    site.start(kind, fair=True, attempts_max=1)
    site.wait_finished()
    assert site.booked() == site.sent() == "a1 b1 c1 b2 a2 a3"


@pytest.mark.long
@pytest.mark.parametrize("kind", KINDS)
def test_each_row_has_its_own_temporary_tables(site, kind):
    site.add(bodies := f"{QUICK} a-drafts b-drafts c-drafts")
    site.start(kind, attempts_max=1)
    site.wait_finished()
    assert (site.booked(), site.errors()) == (bodies, {})


def by_sender(bodies):
    return sorted(bodies.split(), key=lambda body: body[0])


def test_a_single_kill_changes_no_order_and_counts_no_attempt(site):
    site.add(bodies := f"{QUICK} a-waits b1 a2 c1")
    site.db.execute("SELECT pg_advisory_lock(1)")
    worker = site.start("psycopg", attempts_max=1)
    [(pid,)] = until(lambda: site.all("SELECT pid FROM pg_locks WHERE NOT granted"), "the handler runs")
    worker.kill()
    worker.wait()
    site.db.execute("SELECT pg_advisory_unlock(1)")
    until(lambda: not site.all(f"SELECT FROM pg_stat_activity WHERE pid = {pid}"), "the server has noticed")
    site.supervise("psycopg", attempts_max=1)
    assert (site.booked(), site.errors()) == (bodies, {})


@pytest.mark.long("sqlalchemy_worker.py", "asyncpg_worker.py")
@pytest.mark.parametrize("program", ["django_worker.py", "sqlalchemy_worker.py", "asyncpg_worker.py"])
def test_the_guides_programs_book_and_answer_once_under_kills(site, tmp_path, seed, program):
    rng, bodies = random.Random(seed), []
    [code] = [step.code for step in steps(GUIDE.read_text()) if step.directives.get("file") == program]
    (file := tmp_path / program).write_text(code)
    for _ in range(sample_size(full=2, long=12)):
        new = [f"{rng.choice('abc')}{len(bodies) + number}" for number in range(40)]
        bodies += new
        site.add(" ".join(new))
        # The kill comes between the ride and its reply.
        site.db.execute(HOLD_REPLY.format(body=rng.choice(new)))
        worker = site.fork(partial(run_program, file))
        until(lambda: site.all("SELECT FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"), "the handler runs")
        worker.kill()
        worker.wait()
        site.db.execute("SELECT pg_advisory_unlock(1)")
    site.fork(partial(run_program, file))
    site.wait_finished()
    assert by_sender(site.booked()) == by_sender(site.sent().replace("booked: ", "")) == by_sender(" ".join(bodies))


@pytest.mark.long
@pytest.mark.full("psycopg")
@pytest.mark.parametrize("kind", KINDS)
def test_a_worker_leaves_nothing_on_a_poolers_session(site, postgres, kind):
    find_tool("pgbouncer")
    port = free_port()
    (file := postgres.home / f"pgbouncer-{port}.ini").write_text(
        f"[databases]\napp = host=127.0.0.1 port={postgres.port} dbname={site.db.info.dbname} user={USER} "
        f"password={PASSWORD} pool_mode=transaction pool_size=1\n"
        f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\nauth_type = any\n"
    )
    file.chmod(0o644)
    pooler = site.cleanup.enter_context(postgres.spawn("pgbouncer", [file]))
    site.cleanup.callback(pooler.kill)
    site.start(kind, url := f"postgresql://{USER}@127.0.0.1:{port}/app")
    site.exchange(QUICK)
    site.exchange("a-impersonates")
    assert site.sent() == f"{QUICK} a-impersonates"
    with psycopg.connect(url) as shared:
        assert not shared.execute("SELECT pg_listening_channels() UNION SELECT name FROM pg_cursors").fetchall()


@pytest.mark.long
@pytest.mark.full("asyncpg")
@pytest.mark.parametrize("kind", KINDS[1:])
def test_a_session_that_hangs_is_given_up_but_not_a_slow_handler(site, kind):
    others = "SELECT pid FROM pg_stat_activity WHERE datname = current_database() AND backend_type = 'client backend'"
    before = set(site.all(others))
    site.start(kind, timeout=2, attempts_max=1)
    site.exchange("a-sleeps")
    for (pid,) in set(site.all(others)) - before:
        os.kill(pid, signal.SIGSTOP)
        site.cleanup.callback(os.kill, pid, signal.SIGCONT)
    site.exchange("b1")
    assert site.sent() == "a-sleeps b1" and "has not answered" in site.log.read_text()


@pytest.mark.long
@pytest.mark.parametrize("kind", ["psycopg", "django", "async-psycopg"])
def test_a_worker_leaves_a_server_that_hangs_inside_a_handler_for_the_next_one(site, postgres, tmp_path, kind):
    server = site.cleanup.enter_context(new_server())
    name = site.db.info.dbname
    server.administer(f"CREATE DATABASE {name} OWNER {USER}")
    first = Site(server.url(name), site.cleanup, tmp_path)
    first.db.execute("SELECT pg_advisory_lock(1)")
    first.add("a-waits")
    site.start(kind, site.url.replace("@", f"@127.0.0.1:{server.port},") + "?connect_timeout=2")
    [(session,)] = until(lambda: first.all("SELECT pid FROM pg_locks WHERE NOT granted"), "the handler runs")
    for pid in (session, int((server.data / "postmaster.pid").read_text().split()[0])):
        os.kill(pid, signal.SIGSTOP)
        site.cleanup.callback(os.kill, pid, signal.SIGCONT)
    site.exchange("b1")
    assert site.sent() == "b1"


@pytest.mark.long("sqlalchemy-psycopg2", "asyncpg")
@pytest.mark.parametrize("kind", ["psycopg", "sqlalchemy-psycopg2", "asyncpg"])
def test_an_idle_worker_leaves_a_session_that_has_become_read_only(site, kind):
    site.start(kind)
    site.exchange("a-demotes")
    until(lambda: "the server is read-only" in site.log.read_text(), "the worker has noticed")
    site.exchange("a1")
    assert site.sent() == "a-demotes a1"
