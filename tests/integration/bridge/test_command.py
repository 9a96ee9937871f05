"""The databases, schemas and arguments that `mss-station bridge` refuses, and the migration of its schema."""

from __future__ import annotations

import subprocess
import sys
import threading
from contextlib import closing

import psycopg
import pytest

from examples.support.ports import free_port
from examples.support.postgres import PASSWORD, USER
from roamcast.mss_station.backend.bridge import Worker, ownership, schema, send
from roamcast.mss_station.backend.bridge.database import Database
from roamcast.mss_station.cli import main
from roamcast.transport.identity.credential import read_credential
from tests.integration.bridge.conftest import texts
from tests.support.loopback import wait_listening
from tests.support.tools import find_tool


def test_a_schema_is_migrated_once_and_serves_only_its_host_and_release(backend, monkeypatch):
    assert [backend.command("--migrate", url=f"\ufeff {backend.url}\r\n")[0] for _ in range(2)] == [0, 0]
    code, output = backend.command(credential=backend.group.credential("stranger"))
    assert code == 3 and f"belongs to the host '{backend.name}'" in output

    backend.sql("INSERT INTO roamcast.outbox (recipient) VALUES ('ada')")
    step = "ALTER TABLE roamcast.outbox ADD later int DEFAULT 7"
    monkeypatch.setattr(schema, "REVISION", schema.REVISION + 1)
    database, credential = Database(backend.url), read_credential(backend.credential)
    with database.connect("test") as connection:
        monkeypatch.setattr(schema, "migration", lambda stored: f"{step}; SELECT 1 / 0")
        with pytest.raises(psycopg.errors.DivisionByZero):
            list(schema.migrate(connection, database, credential))
        monkeypatch.setattr(schema, "migration", lambda stored: step)
        list(schema.migrate(connection, database, credential))
    assert backend.sql("SELECT recipient, later FROM roamcast.outbox") == [("ada", 7)]
    backend.sql("UPDATE roamcast.bridge SET version = 3")
    code, output = backend.command()
    assert code == 3 and "has version 3" in output and "upgrade" in output


def test_unsuitable_databases_are_refused_and_commits_are_made_synchronous(backend, postgres):
    code, output = backend.command(url=postgres.create_database("ENCODING 'LATIN1' TEMPLATE template0"))
    assert code == 3 and "UTF8" in output
    code, output = backend.command(url=postgres.url("postgres"))
    assert code == 3 and "grant CREATE" in output
    backend.sql("CREATE SCHEMA roamcast; CREATE TABLE roamcast.state ()")
    code, output = backend.command()
    assert code == 3 and "already exists" in output
    with closing(Database(backend.url + "?options=-csynchronous_commit%3Doff").connect("test")) as connection:
        ownership.prepare(connection, session_pooler=False)
        assert connection.execute("SHOW synchronous_commit").fetchone() == ("on",)
    with closing(Database(backend.url).connect("test")) as connection:  # a reload of the server must not change it
        ownership.prepare(connection, session_pooler=False)
        source = connection.execute("SELECT setting, source FROM pg_settings WHERE name = 'synchronous_commit'")
        assert source.fetchone() == ("on", "session")


def test_pgbouncer_must_keep_sessions_for_a_bridge_but_not_for_a_worker_with_the_documented_rights(backend, postgres):
    find_tool("pgbouncer")
    postgres.administer(f"CREATE ROLE worker LOGIN PASSWORD '{PASSWORD}'")
    port, name = free_port(), backend.url.rpartition("/")[2]
    target = f"host=127.0.0.1 port={postgres.port} dbname={name} user={USER} password={PASSWORD}"
    (file := postgres.home / "pgbouncer.ini").write_text(
        f"[databases]\ntransaction = {target} pool_mode=transaction\nsession = {target} pool_mode=session\n"
        f"workers = {target.replace(f'user={USER}', 'user=worker')} pool_mode=transaction\n"
        f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\nauth_type = any\n"
    )
    file.chmod(0o644)
    pooler = backend.cleanup.enter_context(postgres.spawn("pgbouncer", [file]))
    backend.cleanup.callback(pooler.kill)
    assert wait_listening(pooler, port), postgres.output()
    code, output = backend.command(url=f"postgresql://{USER}@127.0.0.1:{port}/transaction")
    assert code == 3 and "PgBouncer" in output
    url, phone = f"postgresql://{USER}@127.0.0.1:{port}/session", backend.phone()
    first = backend.bridge("--session-pooler", url=url)
    backend.bridge("--session-pooler", url=url, role="standby")
    first.kill()
    backend.send(phone, "pooled")
    assert texts(phone, 1) == ["pooled"]

    def handle(db, row):
        if not row.attempts:
            raise ValueError("once")
        send(db, row.body, in_reply_to=row.key)

    backend.sql(
        "GRANT USAGE ON SCHEMA roamcast TO worker; GRANT SELECT, UPDATE ON roamcast.inbox TO worker; "
        "GRANT SELECT, INSERT ON roamcast.outbox TO worker; "
        "GRANT SELECT, INSERT, UPDATE, DELETE ON roamcast.heads TO worker"
    )
    worker = Worker(f"postgresql+psycopg://worker@127.0.0.1:{port}/workers", handle)  # as SQLAlchemy writes it
    (thread := threading.Thread(target=worker.run)).start()
    backend.cleanup.callback(thread.join)
    backend.cleanup.callback(worker.stop)
    phone.send(backend.name, "echo")
    assert texts(phone, 1) == ["echo"]


@pytest.mark.parametrize(
    "arguments",
    [
        ["--database", "postgresql://app:hunter2@127.0.0.1:{port}/postgres"],
        ["--database", "host=127.0.0.1 port={port} user=hunter2 password=hunter2"],
        ["--database", "postgresql://app:x@hunter2@127.0.0.1:{port}/db"],
        ["--database", "postgresql://app:x/hunter2@127.0.0.1:{port}/db"],
        ["--database", "postgresql://app:hunter2%zz@127.0.0.1:{port}/db"],
        ["--database", "postgresql://app:hunter2\udcff@127.0.0.1:{port}/db"],
        ["--database", "postgresql+psycopg://app:hunter2@127.0.0.1:{port}/db"],
        ["--database", "host=127.0.0.1 password=x hunter2"],
        ["--database", "host=127.0.0.1", "password=hunter2"],
        ["postgresql://app:hunter2@127.0.0.1:{port}/db"],
    ],
)
def test_no_error_shows_the_password(group, postgres, arguments, capsys, monkeypatch):
    monkeypatch.setattr("roamcast.mss_station.cli.bridge.start_logging", lambda *_: None)
    command = ["bridge", str(group.credential("careless")), "--migrate"]
    try:
        code = main([*command, *(each.format(port=postgres.port) for each in arguments)])
    except SystemExit as exit:
        code = exit.code
    printed = capsys.readouterr().err
    assert code in (2, 3) and printed and "hunter2" not in printed


def test_without_the_extra_a_worker_names_it():
    script = "import sys; sys.modules['psycopg'] = None; from roamcast.mss_station.backend.bridge import Worker"
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True)
    assert done.stderr.endswith("pip install '.[backend]'\n")


@pytest.mark.parametrize("missing", ["psycopg", "tabulate"])
def test_without_the_extra_the_command_names_it(missing):
    script = (
        f"import sys; sys.modules['{missing}'] = None; from roamcast.mss_station.cli import main; "
        "sys.exit(main(['bridge', 'backend.toml']))"
    )
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True)
    assert done.returncode == 3 and "pip install '.[backend]'" in done.stderr
