"""A backend for each test: a new host and a new database, on the stations and the server that tests share."""

from __future__ import annotations

import itertools
from contextlib import ExitStack, closing

import psycopg
import pytest

from roamcast.mh_agent import Message
from roamcast.mss_station.testing import LocalGroup
from tests.integration.bridge.tables import Tables
from tests.support.bridges import BridgeProcess
from tests.support.forking import run_forked
from tests.support.waiting import TIMEOUT_S, until

_numbers = itertools.count(1)


class Backend:
    def __init__(self, group, url, home, name=None):
        self.group, self.url, self.home = group, url, home
        self.name = name or f"backend{next(_numbers)}"
        self.credential = group.credential(self.name)
        self.cleanup = ExitStack()

    def bridge(self, *options, role="active", url=None, credential=None):
        log = self.home / f"bridge{next(_numbers)}.log"
        bridge = BridgeProcess(credential or self.credential, url or self.url, *options, log=log)
        self.cleanup.callback(bridge.close)
        if role is not None:
            bridge.wait_role(role)
        return bridge

    def command(self, *options, url=None, credential=None):
        """Run a bridge that ends by itself, and return its exit code and its output."""
        arguments = [credential or self.credential, "--database", url or self.url, *options]
        done = run_forked("mss-station", "bridge", *arguments)
        assert "Traceback" not in done.stderr, done.stderr
        return done.returncode, done.stdout + done.stderr

    def phone(self):
        agent = self.group.agent(f"phone{next(_numbers)}")
        self.cleanup.callback(agent.close, 0)
        return agent

    def connect(self):
        return self.cleanup.enter_context(closing(psycopg.connect(self.url)))

    def sql(self, query, *values):
        with psycopg.connect(self.url) as db:
            cursor = db.execute(query, values or None)
            return cursor.fetchall() if cursor.description else None

    def rows(self, count, query, *values):
        """Wait until a query has `count` rows or more, and return them."""
        return until(lambda: (rows := self.sql(query, *values))[count - 1 :] and rows, f"{count} rows of {query}")

    def send(self, phone, *bodies):
        for body in bodies:
            self.sql("INSERT INTO roamcast.outbox (recipient, body) VALUES (%s, %s)", phone.name, body.encode())

    def outcomes(self):
        """Wait until every outbox row is finished, and return their states."""
        until(lambda: not self.sql("SELECT 1 FROM roamcast.outbox WHERE done_at IS NULL"), "the outbox is finished")
        return [state for (state,) in self.sql("SELECT state FROM roamcast.outbox ORDER BY id")]

    def texts(self, count):
        """Wait for `count` messages in the inbox, and return the text of all."""
        query = "SELECT roamcast.utf8(body) FROM roamcast.inbox WHERE kind = 'message' ORDER BY id"
        return [text for (text,) in self.rows(count, query)]


def messages(agent, count):
    received = []
    while len(received) < count:
        event = agent.receive(TIMEOUT_S)
        assert event is not None, f"only {len(received)} of {count} messages arrived"
        event.ack()
        if isinstance(event, Message):
            received.append(event)
    return received


def texts(agent, count):
    return [message.text for message in messages(agent, count)]


@pytest.fixture
def tables(database):
    with ExitStack() as cleanup:
        yield Tables(database, cleanup)


@pytest.fixture(scope="module")
def group():
    with LocalGroup(topics=["news", "pos.<host>"], settings={"presence": True}) as group:
        yield group


@pytest.fixture
def backend(group, database, tmp_path):
    backend = Backend(group, database, tmp_path)
    with backend.cleanup:
        yield backend
