"""A bridge's schema without a bridge, filled by the bridge's own statement."""

from __future__ import annotations

import itertools
import threading

import psycopg

from examples.support.postgres import PASSWORD
from roamcast.mh_agent import Message
from roamcast.mss_station.backend.bridge import Worker, inbox
from roamcast.mss_station.backend.bridge.database import Database
from roamcast.mss_station.backend.bridge.session import DatabaseSession
from tests.support import bridge_rows
from tests.support.waiting import until


def claim(db, n=100, function="claim"):
    return " ".join(body.decode() for (body,) in db.execute(f"SELECT body FROM roamcast.{function}(%s)", [n]))


def fail(db, body, arguments):
    query = f"SELECT roamcast.fail(id, 'no', {arguments}) FROM roamcast.inbox WHERE body = %s"
    return db.execute(query, [body.encode()]).fetchone()[0]


class Tables:
    def __init__(self, url, cleanup, create=bridge_rows.create_schema):
        self.url, self._cleanup, self._numbers = url, cleanup, itertools.count()
        self.db = self.connect(autocommit=True)
        create(self.db)
        self.session = self.new_session()

    def connect(self, **options):
        db = psycopg.connect(self.url, options="-c lock_timeout=30s", **options)
        self._cleanup.callback(db.close)
        return db

    def add_role(self, postgres, *rights):
        """Return the name and a connection of a new role that may use the schema, and has these rights."""
        role = f"{self.db.info.dbname}_role{next(self._numbers)}"
        postgres.administer(f"CREATE ROLE {role} LOGIN PASSWORD '{PASSWORD}'")
        for each in ("USAGE ON SCHEMA roamcast", *rights):
            self.db.execute(f"GRANT {each} TO {role}")
        return role, self.connect(autocommit=True, user=role)

    def new_session(self):
        return DatabaseSession(self.connect(autocommit=True), Database(self.url), lambda: None)

    def add(self, bodies, commit=True, **fields):
        """Insert messages such as "a1 b1", whose senders are their first letters."""
        events = [
            Message(**{"sender": body[0], "body": body, "key": (body[0], 1, next(self._numbers)), **fields})
            for body in bodies.split()
        ]
        inbox.insert(self.session, "backend", events)
        if commit:
            self.session.sync()

    def all(self, query):
        return self.db.execute(query).fetchall()

    def wait_finished(self):
        until(lambda: not self.all("SELECT 1 FROM roamcast.inbox WHERE state = 'waiting'"), "no row waits")

    def sent(self):
        return " ".join(body.decode() for (body,) in self.all("SELECT body FROM roamcast.outbox ORDER BY id"))

    def errors(self):
        return dict(self.all("SELECT roamcast.utf8(body), error FROM roamcast.inbox WHERE attempts > 0"))

    def start_worker(self, handler, **options):
        self.run(Worker(self.url, handler, **options))

    def run(self, worker):
        (thread := threading.Thread(target=worker.run)).start()
        self._cleanup.callback(thread.join)
        self._cleanup.callback(worker.stop)
