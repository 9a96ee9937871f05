"""The bridge's own code for outcomes on a schema without a bridge, with reports that the test writes."""

from __future__ import annotations

from collections import Counter

from roamcast.mh_agent import Message
from roamcast.middleware.model.reports import REPORTER, Outcome, Report, tag_of
from roamcast.mss_station.backend.bridge import ownership
from roamcast.mss_station.backend.bridge.database import Database
from roamcast.mss_station.backend.bridge.outcomes import Outcomes
from roamcast.mss_station.backend.bridge.session import DatabaseSession

REQUEST = "of the test"
STORE = """
INSERT INTO roamcast.outbox (recipient, confirm, state, done_at) SELECT 'ada', true, 'stored', now()
FROM generate_series(1, %s) RETURNING id
"""


def report(numbers, outcome="delivered", incarnation=7, time=1_700_000_000.0, request=REQUEST):
    body = Report(Outcome(outcome), incarnation, tuple(numbers), tag_of(request)).pack()
    return Message(sender=REPORTER, body=body, time=time)


class Reporting:
    """It also plays the agent, whose messages are numbered from 1."""

    def __init__(self, tables):
        self.incarnation, self.highest, self.is_drained = 7, 0, True
        self.counts = Counter()
        self._tables = tables
        tables.db.execute("INSERT INTO roamcast.bridge (version, group_name, host) VALUES (2, 'g', 'backend')")
        self.restart()

    def restart(self):
        ownership.prepare(connection := self._tables.connect(autocommit=True), False)
        connection.execute("SET idle_session_timeout = 0; SET lock_timeout = '10s'")
        self.session = DatabaseSession(connection, Database(self._tables.url), lambda: None)
        self.outcomes = Outcomes(self.session, self, self.counts)
        self.outcomes.request = REQUEST
        self.session.sync()

    def last_key(self):
        return "backend", self.incarnation, self.highest

    def backlog_condition(self):
        return lambda: self.is_drained

    def ask_for_backlog(self):
        """The test sets `is_drained` in place of a station's answer."""

    def send(self, count, ttl=None):
        """Add open rows, and return their numbers."""
        numbers = range(self.highest + 1, self.highest + count + 1)
        self.highest += count
        ids = [id for (id,) in self.session.run(STORE, [count])]
        self.outcomes.open([(id, ("backend", self.incarnation, n), ttl) for id, n in zip(ids, numbers, strict=True)])
        self.session.sync()
        return numbers

    def work(self, *events):
        """Handle events, and do all that is due. Return the outbox's outcomes."""
        assert self.outcomes.observe(events) == len(events)
        self.outcomes.review()
        while self.outcomes.work(True, lambda: None):
            pass
        self.session.sync()
        return [outcome for (outcome,) in self._tables.all("SELECT outcome FROM roamcast.outbox ORDER BY id")]

    def deliver(self, count):
        self.work(report(self.send(count)))
