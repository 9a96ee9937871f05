"""Outbox rows get their outcomes from real stations, also across outages, pauses and restores of the bridge."""

from __future__ import annotations

import pytest

from examples.support.commands import station_command
from roamcast.middleware.model.reports import ASKING_HEADER
from roamcast.mss_station.backend.bridge import send
from roamcast.mss_station.testing import LocalGroup
from roamcast.transport.limits import HEADERS_MAX
from tests.integration.bridge.conftest import Backend, messages, texts
from tests.integration.bridge.recovery import NOTICES, back_up, exchange, restore
from tests.support.waiting import TIMEOUT_S, until

OUTCOMES = "SELECT roamcast.utf8(body), outcome FROM roamcast.outbox WHERE confirm"
LET_TIME_PASS = "UPDATE roamcast.outcomes SET due_at = now() WHERE state = 'open' AND due_at IS NOT NULL"


def ask(backend, host, body, state="stored", ttl=None):
    backend.sql("SELECT roamcast.send(%s, %s, ttl => %s, confirm => true)", host, body, ttl)
    backend.rows(1, "SELECT 1 FROM roamcast.outbox WHERE body = %s AND state = %s", body.encode(), state)


def wait_for(backend, **expected):
    """Wait until the rows with these bodies have an outcome unless None is expected, and compare all."""
    decided = [body for body, outcome in expected.items() if outcome is not None]
    until(lambda: all(dict(backend.sql(OUTCOMES))[body] for body in decided), f"{decided} have outcomes")
    assert dict(backend.sql(OUTCOMES)) == expected


def absent(backend):
    (phone := backend.phone()).suspend()
    return phone


def test_each_way_of_asking_gets_a_mark_after_the_acknowledgement(backend):
    bridge, phone = backend.bridge(), backend.phone()
    phone.send(backend.name, "request")
    [(key,)] = backend.rows(1, "SELECT key FROM roamcast.inbox")
    with backend.connect() as db:
        db.execute("SELECT roamcast.send(%s, 'plain')", [phone.name])
        db.execute("SELECT roamcast.send(body => 'reply', in_reply_to => %s, confirm => true)", [key])
        db.execute("SELECT roamcast.send_each(%s, 'each', confirm => true)", [[phone.name, phone.name]])
        send(db, "python", to=phone.name, headers={"a": "b"}, confirm=True)
        db.execute("SELECT roamcast.send_bulk(%s, 'bulk', ttl => '1 hour', confirm => true)", [[phone.name]])
        send(db, "list", to=[phone.name], bulk=True, confirm=True)
    events = [phone.receive(TIMEOUT_S) for _ in range(6)]
    assert [event.headers for event in events] == [{}, {}, {}, {"a": "b"}, {}, {}]
    assert backend.outcomes() == ["stored"] * 6
    phone.ack(events[:2])
    wait_for(backend, reply="delivered", each=None, python=None, bulk=None, list=None)
    phone.ack(events[2:])
    wait_for(backend, **dict.fromkeys(["reply", "each", "python", "bulk", "list"], "delivered"))

    claimed = "SELECT recipient, delivered_at BETWEEN created_at AND now() FROM roamcast.claim_outcomes(10)"
    assert backend.sql(claimed) == [(phone.name, True)] * 5
    assert backend.sql("SELECT outcome, delivered_at FROM roamcast.outbox WHERE NOT confirm") == [(None, None)]
    assert backend.sql("SELECT sender FROM roamcast.inbox") == [(phone.name,)]
    metrics = bridge.metrics()
    assert (metrics["outcomes_total delivered"], metrics["outcomes_open"], metrics["received_total"]) == (5, 0, 1)


def test_a_row_that_cannot_be_sent_has_its_state_as_its_outcome(backend):
    backend.bridge()
    phone = backend.phone()
    with backend.connect() as db:
        send(db, "topic", topic="news", confirm=True)
        send(db, "broadcast", to="*", confirm=True)
        send(db, "nobody", to="nobody", confirm=True)
        send(db, "full", to=phone.name, headers=dict.fromkeys(map(str, range(HEADERS_MAX)), ""), confirm=True)
        send(db, "late", to=phone.name, ttl=1e-6, confirm=True)
        send(db, "by hand", to=phone.name, headers={ASKING_HEADER: ""})
        with pytest.raises(ValueError, match="no outcome to confirm"):
            send(db, "live", to=phone.name, deadline=1, confirm=True)
    wait_for(backend, topic="refused", broadcast="refused", nobody="refused", full="refused", late="expired")
    reasons = dict(backend.sql("SELECT roamcast.utf8(body), reason FROM roamcast.outbox WHERE state = 'refused'"))
    assert "confirm needs one recipient" in reasons["topic"] and reasons["topic"] == reasons["broadcast"]
    assert "confirm adds the header" in reasons["full"] and "is reserved" in reasons["by hand"]
    assert len(backend.sql("SELECT id FROM roamcast.claim_outcomes(10)")) == 5


@pytest.mark.long
def test_a_bridge_that_was_down_and_paused_beyond_the_ttl_calls_no_delivered_row_expired(backend):
    bridge, phone, away = backend.bridge(), backend.phone(), absent(backend)
    ask(backend, phone.name, "seen", ttl="1 hour")
    ask(backend, away.name, "unseen", ttl="1 hour")
    ask(backend, away.name, "endless")
    bridge.kill()
    for _ in range(4):  # more than a window
        assert phone.send_many(backend.name, ["ahead of the report"] * 500)[-1].wait(TIMEOUT_S) == "stored"
    assert texts(phone, 1) == ["seen"]
    assert phone.catch_up(TIMEOUT_S)
    backend.sql(LET_TIME_PASS)

    bridge = backend.bridge("--inbox-max", "1")
    [(started,)] = backend.sql("SELECT now()")
    backend.rows(1, "SELECT 1 WHERE now() > %s::timestamptz + interval '7 s'", started)  # beyond the first sweep
    assert bridge.metrics()["inbox_paused"] == 1
    wait_for(backend, seen=None, unseen=None, endless=None)
    assert bridge.stop() == 0
    backend.bridge()
    wait_for(backend, seen="delivered", unseen="expired", endless=None)


@pytest.mark.long
def test_a_stored_row_expires_a_minute_after_its_ttl(backend):
    backend.bridge("--keep", "1s")
    ask(backend, absent(backend).name, "unseen", ttl="3 s")
    backend.rows(1, "SELECT 1 FROM roamcast.outbox WHERE now() > created_at + interval '40 s'")
    [(state, outcome, age_s)] = backend.rows(
        1, "SELECT state, outcome, date_part('epoch', done_at - created_at) FROM roamcast.claim_outcomes()"
    )
    assert (state, outcome) == ("stored", "expired") and age_s >= 63
    until(lambda: not backend.sql(OUTCOMES), "the claimed row is pruned")


@pytest.mark.long
def test_a_restored_database_gives_no_row_the_mark_of_another(backend):
    bridge, phone, away = backend.bridge(), absent(backend), absent(backend)
    ask(backend, away.name, "open")
    assert bridge.stop() == 0
    backend.sql("SELECT roamcast.send(%s, 'new', confirm => true)", away.name)
    backup = back_up(backend)
    bridge = backend.bridge()
    for number in range(3):
        ask(backend, phone.name, f"forgotten{number}")
    assert bridge.stop() == 0

    restore(backend, backup)
    backend.bridge()
    for number in range(4):  # with the ids and the numbers of the forgotten rows
        ask(backend, away.name, f"after{number}")
    phone.resume()
    assert len(texts(phone, 3)) == 3
    ask(backend, phone.name, "seen")
    assert texts(phone, 1) == ["seen"]
    later = [f"after{number}" for number in range(4)]
    wait_for(backend, open="unknown", new="unknown", seen="delivered", **dict.fromkeys(later))
    assert ("state_lost",) in backend.sql(NOTICES)
    away.resume()
    assert texts(away, 6) == ["open", "new", *later]
    wait_for(backend, open="unknown", new="unknown", seen="delivered", **dict.fromkeys(later, "delivered"))


@pytest.mark.long
def test_a_restored_database_that_has_lost_only_a_report_leaves_no_row_open(backend):
    bridge, phone = backend.bridge(), backend.phone()
    ask(backend, phone.name, "seen")
    backup = back_up(backend)
    assert texts(phone, 1) == ["seen"]
    wait_for(backend, seen="delivered")
    phone.send_many(backend.name, ["forgotten"] * 400)  # enough for an acknowledgement to leave at once
    backend.texts(400)
    assert bridge.stop() == 0
    restore(backend, backup)
    backend.bridge()
    assert backend.rows(1, NOTICES)
    wait_for(backend, seen="unknown")


def test_the_revocation_of_the_backends_host_closes_its_rows(backend):
    bridge = backend.bridge()
    ask(backend, absent(backend).name, "open")
    backend.group.admin.hosts.revoke(backend.name)
    assert bridge.process.wait(TIMEOUT_S) == 3
    assert backend.sql(OUTCOMES) == [("open", "unknown")]


@pytest.mark.long
def test_the_loss_of_a_station_makes_its_rows_lost_and_the_other_open_ones_unknown(database, tmp_path):
    with LocalGroup(2, hosts=["ada"], settings={"copies": 1}) as group:
        group.enrol("office", "s1")
        backend = Backend(group, database, tmp_path, "office")
        with backend.cleanup:
            backend.bridge()
            group.cut("office", "s2")
            ask(backend, "ada", "copied")
            group.sync()
            group.cut("s1", "s2")
            ask(backend, "ada", "single")
            group.station("s1").kill()
            station_command("stations", "retire", group.station("s2").directory, "s1", "--lost", "--force")
            group.restore("office", "s2")
            wait_for(backend, copied="unknown", single="lost")
            assert ("discontinuity",) in backend.sql(NOTICES)
            ask(backend, "ada", "after")
            assert texts(group.agent("ada", "s2"), 2) == ["copied", "after"]
            wait_for(backend, copied="unknown", single="lost", after="delivered")


@pytest.mark.long
def test_a_bulk_send_that_asks_for_all_is_marked_once_across_kills(backend):
    bridge, phone, other = backend.bridge(), backend.phone(), backend.phone()
    rows = "SELECT %s, 'bulk', true FROM generate_series(1, 9000)"
    backend.sql(f"INSERT INTO roamcast.outbox (recipient, reason, confirm) {rows}", phone.name)
    for _ in range(3):
        messages(phone, 3_000)
        exchange(backend, other, "meanwhile")
        bridge.kill()
        bridge = backend.bridge()
    until(lambda: not backend.sql(f"{OUTCOMES} AND outcome IS NULL LIMIT 1"), "every row has an outcome")
    claimed = "SELECT outcome, count(*), count(DISTINCT id) FROM roamcast.claim_outcomes(10000) GROUP BY 1"
    assert backend.sql(claimed) == [("delivered", 9_000, 9_000)]


@pytest.mark.long
@pytest.mark.parametrize("forgotten", [1, 3])
def test_a_database_that_is_restored_during_a_partition_loses_no_message(database, tmp_path, forgotten):
    with LocalGroup(2) as group:
        group.enrol(["office", "ada", "bob"], "s1")
        backend = Backend(group, database, tmp_path, "office")
        with backend.cleanup:
            group.cut("office", "s2")
            assert backend.bridge().stop() == 0
            backup = back_up(backend)
            group.sync()
            group.cut("s1", "s2")
            bridge = backend.bridge()
            for number in range(forgotten):
                ask(backend, "ada", f"forgotten{number}")
            assert bridge.stop() == 0

            restore(backend, backup)
            group.restore("office", "s2")
            group.cut("office", "s1")
            backend.bridge()
            ask(backend, "bob", "same key")
            group.restore()
            assert backend.rows(1, "SELECT 1 FROM roamcast.inbox WHERE kind = 'state_lost'")
            assert texts(group.agent("ada", "s2"), forgotten) == [f"forgotten{n}" for n in range(forgotten)]
            assert not backend.sql(f"{OUTCOMES} AND outcome = 'delivered'")
            assert texts(group.agent("bob", "s1"), 1) == ["same key"]
            assert backend.sql("SELECT state FROM roamcast.outbox") == [("stored",)]
