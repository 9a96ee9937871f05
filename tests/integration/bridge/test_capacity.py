"""A full inbox pauses the bridge's receiving, and nothing else."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from roamcast.mss_station.backend.bridge import capacity, pruning
from roamcast.mss_station.backend.bridge.database import Database
from roamcast.mss_station.backend.bridge.progress import Options, Progress
from roamcast.transport.identity.credential import read_credential
from tests.integration.bridge.conftest import texts
from tests.support.waiting import TIMEOUT_S, until


@pytest.mark.long("--inbox-max=10-10")
@pytest.mark.parametrize(("limit", "size"), [("--inbox-max=10", 10), ("--inbox-bytes-max=1MB", 100_000)])
def test_messages_wait_at_the_station_while_the_outbox_flows(backend, limit, size):
    bridge, phone = backend.bridge(limit), backend.phone()
    bodies = [str(number).ljust(size) for number in range(60)]
    assert [phone.send(backend.name, body).wait(TIMEOUT_S) for body in bodies] == ["stored"] * 60
    until(lambda: bridge.metrics()["inbox_paused"], "the bridge pauses")
    bridge.kill()
    bridge = backend.bridge(limit)
    backend.sql("SELECT roamcast.send(%s, n::text) FROM generate_series(0, 1499) AS n", phone.name)
    assert texts(phone, 1_500) == list(map(str, range(1_500)))
    assert (backend.texts(10), bridge.metrics()["inbox_paused"]) == (bodies[:10], 1)
    handled = []
    while len(handled) < len(bodies):
        rows = backend.rows(1, "SELECT roamcast.utf8(body) FROM roamcast.claim(100)")
        assert len(rows) <= 10
        handled += [text for (text,) in rows]
    assert handled == bodies
    until(lambda: not bridge.metrics()["inbox_paused"], "the pause ends")


def test_a_count_that_was_held_up_does_not_prolong_the_pause(monkeypatch):
    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now)
    counts = iter([(0.001, 10), (60, 10), (0.001, 0)])

    def count(query):
        seconds, rows = next(counts)
        clock.now += seconds
        return [(rows, 0)]

    monkeypatch.setattr(capacity, "time", clock)
    options = SimpleNamespace(inbox_max=10, inbox_bytes_max=0, share=None)
    inbox = capacity.Capacity(SimpleNamespace(run=count), options, Progress())
    for room in (0, 0, 10):
        assert inbox.room(500) == room
        clock.now += 1


def test_erasing_a_sender_whose_rows_fail_ends_the_pause(backend):
    bridge, eve, ada = backend.bridge("--inbox-max=3"), backend.phone(), backend.phone()
    eve.send_many(backend.name, ["bad"] * 3)
    until(lambda: bridge.metrics()["inbox_paused"], "the bridge pauses")
    backend.sql("SELECT roamcast.fail(id, 'invalid', delay => '1 hour') FROM roamcast.claim(1)")
    assert ada.send(backend.name, "good").wait(TIMEOUT_S) == "stored"
    assert backend.sql("SELECT roamcast.erase(%s)", eve.name) == [(3,)]
    assert backend.rows(1, "SELECT roamcast.utf8(body) FROM roamcast.claim(10)") == [("good",)]


def test_a_paused_bridge_notices_its_revocation(backend):
    bridge = backend.bridge("--inbox-max=1")
    backend.phone().send_many(backend.name, ["one", "two"])
    until(lambda: bridge.metrics()["inbox_paused"], "the bridge pauses")
    backend.sql("UPDATE roamcast.inbox SET expires_at = now()")
    backend.rows(1, "SELECT 1 FROM roamcast.claim(1)")
    assert bridge.metrics()["inbox_expired"] == 1
    backend.phone().send_many(backend.name, ["three", "four"])
    backend.texts(3)
    backend.group.admin.hosts.revoke(backend.name)
    assert bridge.process.wait(TIMEOUT_S) == 3


def test_the_oldest_finished_rows_beyond_the_limits_are_deleted(backend):
    assert backend.command("--migrate")[0] == 0
    backend.sql(
        "INSERT INTO roamcast.inbox (kind, sender, body, state, done_at) SELECT 'message', 'ada', %s, "
        "coalesce((ARRAY['waiting', 'failed'])[n], 'done'), now() - make_interval(secs => 10 - n) "
        "FROM generate_series(1, 7) AS n",
        bytes(1_000),
    )
    credential, database = read_credential(backend.credential), Database(backend.url)
    for limits, kept in (((0, 0), [3, 4, 5, 6, 7]), ((3, 0), [5, 6, 7]), ((3, 2_500), [6, 7])):
        pruning.prune(
            "inbox", Options(backend.credential, credential, database, (), 3_600, False, False, *limits), Progress()
        )
        assert [id for (id,) in backend.sql("SELECT id FROM roamcast.inbox ORDER BY id")] == [1, 2, *kept]
    for option in ("--inbox-max=-1", "--inbox-bytes-max=much"):
        code, output = backend.command(option)
        assert code == 2 and "is not a" in output
