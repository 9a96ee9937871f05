"""A backend whose rows ask for their outcomes, and phones that note what their apps have been given."""

from __future__ import annotations

import itertools
import time
from contextlib import contextmanager

from roamcast.mh_agent import Message
from roamcast.mss_station.testing.group import wait_attached
from tests.integration.bridge.conftest import Backend
from tests.support.waiting import TIMEOUT_S, until

EXPIRY_S = 60 + TIMEOUT_S
"""The longest wait for the outcome `expired`, which the bridge sets a minute after the end of a `ttl`."""

_numbers = itertools.count(1)


class Dispatcher(Backend):
    """Each of its jobs has a text of its own, by which the test names it."""

    def __init__(self, group, url, home):
        super().__init__(group, url, home)
        self._db = self.connect()
        self._db.autocommit = True
        self.seen = set()
        """(host, text) for each message that an app has been given."""

    def new_host(self):
        self.group.enrol(name := f"driver{next(_numbers)}")
        return name

    def new_phone(self, station="s2"):
        return Phone(self, self.new_host(), station)

    def insert(self, host, ttl=None):
        job = f"job {next(_numbers)}"
        self._db.execute("SELECT roamcast.send(%s, %s, ttl => %s * interval '1 s', confirm => true)", [host, job, ttl])
        return job

    def store(self, host, ttl=None):
        """Send a job, and wait until the stations have it."""
        job = self.insert(host, ttl)
        until(lambda: self.column("done_at", job), f"{job} has its receipt")
        assert self.column("state", job) == "stored"
        return job

    def column(self, name, job):
        [(value,)] = self._db.execute(f"SELECT {name} FROM roamcast.outbox WHERE body = %s", [job.encode()])
        return value

    def outcome(self, job, timeout_s=TIMEOUT_S):
        return until(lambda: self.column("outcome", job), f"{job} has an outcome", timeout_s)

    def outlive(self, job):
        """Wait until the job's `ttl` is over by every clock."""
        stored_at, ttl = self.column("done_at", job), self.column("ttl", job)
        until(lambda: time.time() > (stored_at + ttl).timestamp(), f"the ttl of {job} is over")

    def deliver(self, phone):
        """Pass a new job through to its mark. The reports of the phone's earlier acknowledgements precede that."""
        job = self.insert(phone.name)
        assert phone.take() == job
        assert self.outcome(job) == "delivered"

    def check_marks(self):
        rows = self.sql("SELECT recipient, roamcast.utf8(body) FROM roamcast.outbox WHERE outcome = 'delivered'")
        assert set(rows) - self.seen == set(), "these marks are false"
        untimed = "SELECT id FROM roamcast.outbox WHERE (outcome = 'delivered') <> (delivered_at NOTNULL)"
        assert self.sql(untimed) == []


@contextmanager
def dispatching(group, url, home):
    """Yield a dispatcher whose bridge runs, and check all its marks at the end."""
    dispatcher = Dispatcher(group, url, home)
    with dispatcher.cleanup:
        dispatcher.process = dispatcher.bridge()
        yield dispatcher
        dispatcher.check_marks()


class Phone:
    """An app that acknowledges only when the test says so."""

    def __init__(self, dispatcher, name, station, **options):
        self.dispatcher, self.name = dispatcher, name
        self.agent = dispatcher.group.agent(name, station, acknowledge="manual", **options)
        dispatcher.cleanup.callback(self.agent.close, 0)

    def receive(self):
        event = self.agent.receive(TIMEOUT_S)
        assert event is not None, f"{self.name} has received nothing: {self.agent.status}"
        if isinstance(event, Message):
            assert event.headers == {}
            self.dispatcher.seen.add((self.name, event.text))
        return event

    def take(self):
        """Acknowledge the next event. Return its text, or the name of its class if it is no message."""
        (event := self.receive()).ack()
        return event.text if isinstance(event, Message) else type(event).__name__

    def move(self, station):
        wait_attached(self.agent, station)
