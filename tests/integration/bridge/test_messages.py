"""Messages between phones and the tables, through a running bridge."""

from __future__ import annotations

import json
import threading

import pytest

from roamcast.mh_agent import Presence
from roamcast.mss_station.backend.bridge import Worker, send
from tests.integration.bridge.conftest import messages, texts
from tests.support.waiting import TIMEOUT_S, until


@pytest.mark.quick
def test_a_worker_answers_a_request_and_the_answer_to_its_own_is_joined_by_key(backend):
    def handle(db, row):
        if row.in_reply_to is None:
            send(db, row.text.upper(), in_reply_to=row.key, headers=row.headers, ttl=3600)

    worker = Worker(backend.url, handle, schema="user")  # a reserved word; the worker starts before the schema exists
    (thread := threading.Thread(target=worker.run)).start()
    backend.cleanup.callback(thread.join)
    backend.cleanup.callback(worker.stop)
    bridge = backend.bridge("--schema", "user")
    phone = backend.phone()
    request = phone.send(backend.name, "grüß'); --", headers={"type": "job"})
    [answer] = messages(phone, 1)
    assert (answer.text, answer.headers, answer.in_reply_to) == ("GRÜSS'); --", {"type": "job"}, request.key)
    assert 3500 < answer.expires_at - answer.time < 3601
    phone.reply(answer, "thanks")
    joined = 'SELECT i.body, i.direct FROM "user".inbox i JOIN "user".outbox o ON i.in_reply_to = o.key'
    assert backend.rows(1, joined) == [(b"thanks", True)]
    assert bridge.stop() == 0
    assert "WARNING" not in bridge.output()


def test_every_kind_of_event_and_of_row(backend):
    phone = backend.phone()
    phone.publish(f"pos.{phone.name}", "here", retain=True).wait(TIMEOUT_S)
    backend.bridge("--subscribe", "pos.*", "news", "--subscribe", Presence.topic(phone.name))
    phone.subscribe("news").wait(TIMEOUT_S)
    backend.sql(
        "INSERT INTO roamcast.outbox (recipient, topic, body, retain) "
        "VALUES (NULL, 'news', 'kept', true), ('*', NULL, 'to all', false), (%s, NULL, 'to myself', false)",
        backend.name,
    )
    assert [(each.topic, each.mail, each.text) for each in messages(phone, 2)] == [
        ("news", False, "kept"),
        (None, False, "to all"),
    ]
    backend.texts(2)
    phone.broadcast("hello")
    live = "SELECT 1 FROM roamcast.inbox WHERE kind = 'live'"
    until(lambda: phone.send(backend.name, "now", deadline=0.5) and backend.sql(live), "a live message arrives")
    rows = backend.sql("SELECT kind, sender, direct, topic, retained, body FROM roamcast.inbox ORDER BY id LIMIT 5")
    assert sorted(rows[:2]) + rows[2:] == [
        ("message", phone.name, False, f"pos.{phone.name}", True, b"here"),
        ("presence", phone.name, False, None, True, b"online"),
        ("message", backend.name, True, None, False, b"to myself"),
        ("message", phone.name, False, None, False, b"hello"),
        ("live", phone.name, True, None, False, b"now"),
    ]
    late = backend.phone()
    late.subscribe("news")
    assert texts(late, 1) == ["kept"]


def test_no_message_stops_the_bridge(backend):
    backend.bridge()
    phone = backend.phone()
    headers = {"nul": "a\0b", "escape": '\\u0000"\U0001f600\uffff'}
    bodies = [b"", b"\xff\xfe", b"a\0b", bytes(range(256)) * 1024]
    phone.send(backend.name, "headers", headers=headers, ttl=3650 * 86_400)
    phone.send_many(backend.name, bodies)
    phone.reply((backend.name, 2**32 - 1, 2**63 - 1), "largest key")
    rows = backend.rows(6, "SELECT body, roamcast.utf8(body), headers, raw_headers FROM roamcast.inbox ORDER BY id")
    assert [row[0] for row in rows] == [b"headers", *bodies, b"largest key"]
    assert [row[1] for row in rows] == ["headers", "", None, None, None, "largest key"]
    assert rows[0][2] == headers | {"nul": "a\ufffdb"}
    assert json.loads(rows[0][3]) == headers
    assert len(backend.sql("SELECT * FROM roamcast.claim(10)")) == 6


BAD_ROWS = [
    ("recipient", "NULL", "either recipient or topic"),
    ("topic", "'news'", "either recipient or topic"),
    ("recipient", "''", "1 to 64 bytes"),
    ("recipient", "repeat('x', 1000000)", "1 to 64 bytes"),
    ("recipient", "'nobody'", "nobody"),
    ("recipient", "E'a\\nb'", "not enrolled"),
    ("recipient, topic", "NULL, E'a\\tb'", "printable"),
    ("recipient, topic", "NULL, 'no-such-topic'", "no-such-topic"),
    ("recipient, topic", "NULL, 'pos.*'", "pos"),
    ("retain", "true", "requires a topic"),
    ("body", "convert_to(repeat('x', 20000000), 'UTF8')", "20000000 bytes"),
    ("body, headers", """convert_to(repeat('x', 262144), 'UTF8'), '{"a": "b"}'""", "with its headers"),
    ("headers", "'[]'", "JSON object"),
    ("headers", """'"text"'""", "JSON object"),
    ("headers", """'{"a": 1e131071}'""", "JSON object"),
    ("headers", """'{"a": ["b"]}'""", "JSON object"),
    ("headers", """'{"a": null}'""", "JSON object"),
    ("headers", """'{"": "b"}'""", "header's name"),
    ("headers", "jsonb_build_object('a', repeat('x', 9000))", "the limit is 8192"),
    ("headers", "jsonb_build_object('a', repeat('x', 1000000))", "8 KiB"),
    ("in_reply_to", "'17'", "key of an inbox row"),
    ("in_reply_to", "'ada/9999999999/1'", "not the key"),
    ("ttl", "'0'", "greater than 0"),
    ("ttl", "'-1 day'", "greater than 0"),
    ("ttl", "'178000000 years'", "at most"),
]


def test_a_bad_row_is_refused_and_blocks_nothing(backend):
    bridge = backend.bridge()
    phone = backend.phone()
    with backend.connect() as db:
        for number, (columns, values, _) in enumerate(BAD_ROWS):
            id = send(db, "bad", to=phone.name)
            db.execute(f"UPDATE roamcast.outbox SET ({columns}) = ROW({values}) WHERE id = {id}")
            send(db, str(number), to=phone.name)
        for change in ("ttl = '1s', created_at = '-infinity'", "state = 'pending', key = 'ada/1/1'"):
            db.execute(f"UPDATE roamcast.outbox SET {change} WHERE id = {send(db, 'odd', to=phone.name)}")
        send(db, "last", to=phone.name)
    assert texts(phone, len(BAD_ROWS) + 1) == [*map(str, range(len(BAD_ROWS))), "last"]
    assert backend.outcomes() == ["refused", "stored"] * len(BAD_ROWS) + ["expired", "unknown", "stored"]
    reasons = backend.sql("SELECT reason FROM roamcast.outbox WHERE state = 'refused' ORDER BY id")
    assert [(bad, reason) for bad, (reason,) in zip(BAD_ROWS, reasons, strict=True) if bad[2] not in reason] == []
    assert (bridge.metrics()["sent_total refused"], bridge.metrics()["takeovers_total"]) == (len(BAD_ROWS), 1)


def test_more_rows_and_bytes_than_the_agent_holds(backend):
    backend.bridge()
    phone = backend.phone()
    backend.sql(
        "INSERT INTO roamcast.outbox (recipient, body) SELECT CASE WHEN n > 1500 THEN %s ELSE 'nobody' END, "
        "convert_to(rpad(n::text, CASE WHEN n > 2750 THEN 250000 ELSE 10 END), 'UTF8') FROM generate_series(1, 2800) n",
        phone.name,
    )
    assert [int(text) for text in texts(phone, 1300)] == list(range(1501, 2801))
    assert backend.outcomes() == ["refused"] * 1500 + ["stored"] * 1300


def test_rows_that_commit_out_of_order_or_are_locked_are_sent_once(backend):
    backend.bridge()
    phone = backend.phone()
    slow, locker = backend.connect(), backend.connect()
    send(slow, "slow", to=phone.name)
    backend.send(phone, "quick")
    assert texts(phone, 1) == ["quick"]
    slow.commit()
    assert texts(phone, 1) == ["slow"]

    backend.group.cut(backend.name, silent=True)
    backend.send(phone, "locked")
    backend.rows(1, "SELECT 1 FROM roamcast.outbox WHERE body = 'locked' AND state = 'pending'")
    locker.execute("SELECT 1 FROM roamcast.outbox FOR UPDATE")
    backend.group.restore()
    backend.send(phone, "free")
    assert texts(phone, 2) == ["locked", "free"]
    backend.rows(1, "SELECT 1 FROM roamcast.outbox WHERE body = 'free' AND state = 'stored'")
    locker.rollback()
    assert backend.outcomes() == ["stored"] * 4


def test_subscriptions_follow_the_command_line_and_return_after_a_refusal(backend):
    phone = backend.phone()
    first = backend.bridge("--subscribe", "news", "later", role=None)
    until(lambda: first.get("/readyz") == (503, "not subscribed to later"), "the refusal is reported")
    assert first.metrics()["subscriptions_missing"] == 1
    backend.group.admin.topics.add("later")
    first.wait_role("active")
    phone.publish("later", "one", retain=True)
    backend.rows(1, "SELECT 1 FROM roamcast.inbox WHERE body = 'one'")
    assert first.stop() == 0
    backend.sql("DELETE FROM roamcast.inbox")

    backend.bridge("--subscribe", "later")
    backend.rows(1, "SELECT 1 FROM roamcast.bridge WHERE subscribed = '{later}'")
    phone.publish("news", "unwanted")
    phone.publish("later", "two")
    assert backend.texts(1) == ["two"]
    backend.group.admin.topics.remove("later")
    assert backend.rows(1, "SELECT topic FROM roamcast.inbox WHERE kind = 'subscription_ended'") == [("later",)]


def test_metrics_show_waiting_rows_and_only_finished_rows_are_pruned(backend):
    bridge = backend.bridge("--keep", "0")
    phone = backend.phone()
    assert bridge.get("/healthz") == (200, "active")
    assert bridge.metrics()["inbox_oldest_seconds"] == bridge.metrics()["outbox_oldest_seconds"] == 0
    backend.send(phone, "sent")
    phone.send_many(backend.name, ["done", "failed", "waiting", "waiting too"])
    backend.texts(4)
    backend.sql("SELECT roamcast.claim(1)")
    backend.sql("SELECT roamcast.fail(id, 'no', 1) FROM roamcast.claim(1)")
    backend.sql("UPDATE roamcast.inbox SET received_at = now() - interval '1 hour' WHERE body = 'waiting'")
    until(lambda: backend.texts(1) == ["failed", "waiting", "waiting too"], "the inbox is pruned")
    until(lambda: not backend.sql("SELECT 1 FROM roamcast.outbox"), "the outbox is pruned")

    backend.group.cut(backend.name)
    until(lambda: bridge.get("/readyz")[1].startswith("not attached"), "the bridge notices the cut")
    backend.sql("INSERT INTO roamcast.outbox (recipient, created_at) VALUES ('x', now() - interval '2 hours')")
    metrics = bridge.metrics()
    backend.group.restore()
    assert metrics["inbox_oldest_seconds"] == pytest.approx(3600, abs=300)
    assert metrics["outbox_oldest_seconds"] == pytest.approx(7200, abs=300)
    expected = {"active": 1, "attached": 0, "database_up": 1, "inbox_waiting": 2, "inbox_failed": 1}
    expected |= {"outbox_waiting": 1, "received_total": 4, "sent_total stored": 1}
    assert {name: metrics[name] for name in expected} == expected


def test_a_presence_row_has_the_time_of_the_change(backend):
    phone, watcher = backend.phone(), backend.phone()
    options = "--subscribe", f"$presence/{phone.name}"
    bridge = backend.bridge(*options)
    backend.rows(1, "SELECT 1 FROM roamcast.inbox WHERE body = 'online' AND time <= received_at")
    assert bridge.stop() == 0
    watcher.subscribe(options[1])
    [(before,)] = backend.sql("SELECT now()")
    phone.close()
    while getattr(event := watcher.receive(TIMEOUT_S), "online", True):
        event.ack()
    [(after,)] = backend.sql("SELECT now()")
    backend.bridge(*options)
    [(time, received_at)] = backend.rows(1, "SELECT time, received_at FROM roamcast.inbox WHERE body = 'offline'")
    assert before <= time <= after < received_at
