"""The inbox drops a repeat, but keeps another message to which a restored sender has given the same key."""

from __future__ import annotations

import shutil

import pytest

from roamcast.mh_agent import Message
from roamcast.mss_station.backend.bridge import inbox
from roamcast.mss_station.testing import LocalGroup
from tests.integration.bridge.conftest import Backend, messages
from tests.support.waiting import TIMEOUT_S

KEY = ("ada", 7, 4)
ROWS = "SELECT key, roamcast.utf8(body) FROM roamcast.inbox ORDER BY id"


def add(tables, *events):
    added = inbox.insert(tables.session, "backend", events)
    tables.session.sync()
    return sum(usage.rows for usage in added.values())


def message(body, key=KEY, **fields):
    return Message(sender="ada", body=body, key=key, **fields)


@pytest.mark.parametrize("batch", [1, 2, 7])
def test_each_message_of_a_key_gets_one_row_in_the_order_of_arrival(tables, batch):
    events = [*map(message, ["old", "new", "old", "new", "third", "new"]), message("next", ("ada", 7, 5))]
    assert sum(add(tables, *events[start : start + batch]) for start in range(0, 7, batch)) == 4
    assert add(tables, *events) == 0
    assert tables.all(ROWS) == [("ada/7/4", "old"), ("ada/7/04", "new"), ("ada/7/004", "third"), ("ada/7/5", "next")]


@pytest.mark.parametrize(
    "fields", [{"topic": "t"}, {"mail": True}, {"headers": {"a": "\0é"}}, {"in_reply_to": ("backend", 1, 2)}], ids=str
)
def test_messages_with_one_body_differ_in_any_other_part(tables, fields):
    assert [add(tables, message("job", **each)) for each in ({}, fields, {}, fields)] == [1, 1, 0, 0]


def test_a_retained_message_that_comes_again_is_a_repeat(tables):
    assert add(tables, message("job", topic="t", time=1.0)) == 1
    assert add(tables, message("job", topic="t", time=2.0, retained=True)) == 0


def test_a_row_that_the_application_has_redacted_still_stops_its_repeat(tables):
    time = 1_800_000_000.123457
    add(tables, message("secret", time=time))
    tables.db.execute("UPDATE roamcast.inbox SET body = ''")
    assert (add(tables, message("secret", time=time)), add(tables, message("new", time=time + 1))) == (0, 1)


def test_a_batch_is_kept_if_its_known_row_is_pruned_between_two_statements(tables, monkeypatch):
    add(tables, message("old"))
    run = tables.session.run

    def prune_and_run(query, values):
        if query == inbox.KNOWN:
            tables.db.execute("DELETE FROM roamcast.inbox")
        return run(query, values)

    monkeypatch.setattr(tables.session, "run", prune_and_run)
    add(tables, message("old"), message("next", ("ada", 7, 5)))
    assert ("ada/7/5", "next") in tables.all(ROWS)


def test_a_trigger_that_takes_all_rows_gets_each_once(tables):
    tables.db.execute("""
        CREATE TABLE taken (key text);
        CREATE FUNCTION take() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN INSERT INTO taken VALUES (NEW.key); RETURN NULL; END';
        CREATE TRIGGER take BEFORE INSERT ON roamcast.inbox FOR EACH ROW EXECUTE FUNCTION take()
    """)
    assert (add(tables, message("job")), tables.all("SELECT key FROM taken")) == (0, [("ada/7/4",)])


@pytest.mark.long
def test_both_messages_of_a_phone_that_is_restored_during_a_partition_can_be_answered(database, tmp_path):
    state, backup = tmp_path / "ada.state", tmp_path / "backup"
    with LocalGroup(2) as group:
        group.enrol(["office", "ada"], "s1")
        backend = Backend(group, database, tmp_path, "office")
        with backend.cleanup:
            backend.bridge()
            group.cut("ada", "s2")
            with group.agent("ada", "s1", state=state) as ada:
                assert ada.send("office", "first").wait(TIMEOUT_S) == "stored"
            shutil.copy(state, backup)
            group.sync()
            group.cut("s1", "s2")
            with group.agent("ada", "s1", state=state) as ada:
                assert ada.send("office", "forgotten").wait(TIMEOUT_S) == "stored"

            group.restore("ada", "s2")
            group.cut("ada", "s1")
            with group.agent("ada", "s2", state=backup) as ada:
                receipt = ada.send("office", "new")
                assert receipt.wait(TIMEOUT_S) == "stored"
                key = receipt.key
                group.restore()
                backend.rows(3, "SELECT 1 FROM roamcast.inbox WHERE kind = 'message'")
                backend.sql(
                    "SELECT roamcast.send(body => roamcast.utf8(body), in_reply_to => key) FROM roamcast.claim(10) "
                    "WHERE kind = 'message'"
                )
                answers = {each.text: each.in_reply_to for each in messages(ada, 3)}
                assert (answers["forgotten"], answers["new"]) == (key, key)
