"""Steps for the tests in which a bridge's database or its station is restored, replaced or cut off."""

from __future__ import annotations

import psycopg

from examples.support.commands import station_command
from tests.integration.bridge.conftest import texts
from tests.support.tools import run_tool

NOTICES = "SELECT kind FROM roamcast.inbox WHERE kind IN ('state_lost', 'discontinuity')"


def exchange(backend, phone, text):
    phone.send(backend.name, text)
    backend.send(phone, text)
    assert texts(phone, 1) == [text]
    backend.rows(1, "SELECT 1 FROM roamcast.inbox WHERE body = %s", text.encode())


def back_up(backend):
    file = backend.home / "backup.sql"
    assert run_tool("pg_dump", "--clean", "--file", file, backend.url) == (0, "")
    return file


def restore(backend, file):
    code, output = run_tool("psql", "--single-transaction", "-v", "ON_ERROR_STOP=1", "--file", file, backend.url)
    assert code == 0, output


REMEDIES = (
    "belongs to another group",
    "mss-station recover",
    "original group",
    "another --schema",
    "DROP SCHEMA roamcast CASCADE",
)


def use(backend):
    """Run a bridge for one message in each direction."""
    bridge = backend.bridge()
    exchange(backend, phone := backend.phone(), phone.name)
    backend.outcomes()
    assert bridge.stop() == 0
    return bridge


def rekey(backend):
    backend.credential.write_text(backend.group.admin.hosts.rekey(backend.name).credential)
    backend.group.sync()


def change_every_key(backend):
    for station in backend.group.stations:
        station_command("keys", "rotate", station.directory, "--hosts")
    backend.group.sync()
    rekey(backend)


def restore_station(backend, backup):
    station = backend.group.station("s1")
    station.stop()
    station_command("restore", backup, station.directory)
    station.start()


def ask(server, query):
    with psycopg.connect(server.url("postgres", "postgres")) as db:
        return db.execute(query).fetchall()
