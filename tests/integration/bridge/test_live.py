"""Live rows reach attached hosts at most once, and are stored nowhere."""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import timedelta

import asyncpg
import psycopg
import psycopg2
import pytest
from psycopg import errors
from sqlalchemy import NullPool, create_engine
from sqlalchemy.orm import Session

from examples.support.postgres import PASSWORD
from roamcast.mh_agent import Live, Subscription
from roamcast.mss_station.backend.bridge import send, send_async
from tests.compat.bridge.backend import GRANTS
from tests.integration.bridge.recovery import back_up, exchange, restore
from tests.support.waiting import TIMEOUT_S, until

LATE = """
INSERT INTO roamcast.live (recipient, body, deadline, created_at)
SELECT 'ada', 'late', '1 s', now() - interval '2 s' FROM generate_series(1, 10)
"""
BODIES = "SELECT roamcast.utf8(body) FROM roamcast.live ORDER BY id"


def heard(phone, emit):
    """Call `emit` with 0, 1 and so on until the phone gets a live message, because a busy station may drop any."""
    numbers = iter(range(10_000))

    def attempt():
        emit(next(numbers))
        event = phone.receive(0.3)
        assert event is None or isinstance(event, Live), event
        return event

    return until(attempt, "a live message arrives")


def before_end(backend, phone):
    """Return the events that reach the phone once the bridge has taken all live rows."""
    until(lambda: not backend.sql(BODIES), "the live rows are gone")
    backend.send(phone, "end")
    events = []
    while (event := phone.receive(TIMEOUT_S)).text != "end":
        events.append(event)
    return events


def assert_nothing_came(backend, phone):
    """A live message that expires while the phone does not read shows only in its counters."""
    assert (before_end(backend, phone), phone.status["live"]["expired"]) == ([], 0)


def wait_result(bridge, result, count):
    until(lambda: bridge.metrics().get(f"live_total {result}") == count, f"{count} live rows are {result}")


def test_a_list_and_a_topic_reach_attached_hosts_and_nothing_waits_for_absent_ones(backend):
    bridge, phone, absent = backend.bridge(), backend.phone(), backend.phone()
    for agent in (phone, absent):
        agent.subscribe("news")
        assert isinstance(agent.receive(TIMEOUT_S), Subscription)
    absent.suspend()
    db = backend.cleanup.enter_context(psycopg.connect(backend.url, autocommit=True))
    names = [absent.name, phone.name, phone.name]
    first = heard(phone, lambda n: send(db, f"list {n}", to=names, headers={"a": "b"}, deadline=5))
    assert (first.sender, first.mail, first.headers) == (backend.name, True, {"a": "b"})
    bodies = [event.text for event in (first, *before_end(backend, phone))]
    assert len(set(bodies)) == len(bodies)
    publish = "SELECT roamcast.send_live(topic => 'news', body => %s, deadline => '5 s')"
    assert heard(phone, lambda n: db.execute(publish, [f"topic {n}"])).topic == "news"
    assert all(isinstance(event, Live) for event in before_end(backend, phone))

    assert backend.sql("SELECT DISTINCT body FROM roamcast.outbox") == [(b"end",)]
    assert absent.name not in [host.name for host in backend.group.admin.hosts.waiting()]
    absent.resume()
    assert_nothing_came(backend, absent)
    until(lambda: bridge.metrics()["live_total sent"] > 0, "the rows are counted")


def test_late_and_invalid_rows_and_those_without_a_station_are_dropped(backend):
    bridge, phone = backend.bridge(), backend.phone()
    exchange(backend, phone, "attached")
    with psycopg.connect(backend.url) as db:
        send(db, "late", to=[phone.name, *map(str, range(449))], deadline=30)
        db.execute("UPDATE roamcast.live SET created_at = now() - interval '31 s'")
    wait_result(bridge, "expired", 450)
    backend.sql("""SELECT roamcast.send_live(%s, 'bad', '1 h', headers => '{"a": 1}')""", [phone.name])
    backend.sql("SELECT roamcast.send_live(%s, 'bad', '1 h')", ["x" * 65])
    wait_result(bridge, "invalid", 2)
    assert "live_dropped: a live row was not sent: headers must be" in bridge.output()
    backend.group.cut(backend.name)
    until(lambda: not bridge.metrics()["attached"], "the bridge is detached")
    backend.sql("SELECT roamcast.send_live(%s, 'detached', '1 h')", [phone.name])
    wait_result(bridge, "not-attached", 1)
    backend.group.restore()
    assert_nothing_came(backend, phone)


@pytest.mark.long
def test_a_row_whose_deletion_does_not_commit_is_not_sent(backend):
    bridge, phone = backend.bridge(), backend.phone()
    exchange(backend, phone, "attached")
    backend.sql(
        """CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'no commit'; END $$;
        CREATE CONSTRAINT TRIGGER refuse AFTER DELETE ON roamcast.live_rows INITIALLY DEFERRED
        FOR EACH ROW WHEN (OLD.body = 'once') EXECUTE FUNCTION refuse()"""
    )
    backend.sql("SELECT roamcast.send_live(%s, 'once', '1 h')", [phone.name])
    until(lambda: "no commit" in bridge.output(), "the commit fails")
    bridge.kill()
    backend.sql("DROP TRIGGER refuse ON roamcast.live_rows; DELETE FROM roamcast.live")
    backend.bridge()
    assert_nothing_came(backend, phone)


@pytest.mark.long
def test_killed_bridges_repeat_no_live_row(backend):
    bridge, phone, bodies = backend.bridge(), backend.phone(), []
    burst = "INSERT INTO roamcast.live (recipient, body, deadline) SELECT %s, convert_to(%s || n, 'UTF8'), '1 h' "
    burst += "FROM generate_series(1, 1000) AS n"

    def read():  # at once, or a repetition could expire unseen
        while (text := phone.receive(TIMEOUT_S).text) != "end":
            bodies.append(text)

    with ThreadPoolExecutor() as pool:
        for turn in range(3):
            standby = backend.bridge(role="standby")
            bodies.append(heard(phone, lambda n, turn=turn: backend.sql(burst, phone.name, f"{turn} {n} ")).text)
            reading = pool.submit(read)
            bridge.kill()
            (bridge := standby).wait_role("active")
            until(lambda: not backend.sql(BODIES), "the live rows are gone")
            backend.send(phone, "end")
            reading.result()
    assert len(set(bodies)) == len(bodies)


@pytest.mark.long
def test_the_live_rows_of_a_backup_are_not_sent_again(backend):
    assert backend.bridge().stop() == 0
    phone = backend.phone()
    backend.sql("SELECT roamcast.send_live(%s, 'in the backup', '1 h')", [phone.name])
    backup = back_up(backend)
    bridge = backend.bridge()
    until(lambda: not backend.sql(BODIES), "the row is taken")
    restore(backend, backup)
    wait_result(bridge, "restored", 1)


def test_without_a_bridge_writers_delete_the_late_rows(tables):
    send(tables.db, "in time", to="ada", deadline=3_600)
    for _ in range(20):
        tables.db.execute(LATE)
    assert tables.all(BODIES) == [("in time",)]
    send(tables.db, "soon late", to=map(str, range(100)), deadline=3_600)
    tables.db.execute("UPDATE roamcast.live SET created_at = now() - interval '61 s'")
    send(tables.db, "new", to=map(str, range(51)), deadline=3_600)
    assert tables.all(BODIES) == [("new",)] * 51


def test_every_driver_inserts_live_rows_in_its_transaction(tables):
    options = {"in_reply_to": "eve/1/2", "headers": {"a": "b"}, "deadline": 0.5 + 3_600}
    engine = create_engine(tables.url.replace("://", "+psycopg://"), poolclass=NullPool)
    for db in (tables.connect(), psycopg2.connect(tables.url), Session(engine)):
        with closing(db):
            send(db, "lost", to="ada", deadline=60)
            db.rollback()
            assert [send(db, b"\0", to=to, **options) for to in (iter(["ada", "bob", "ada"]), [], None)] == [None] * 3
            db.commit()

    async def main():
        db = await asyncpg.connect(tables.url)
        for to in (["ada", "bob"], None):
            assert await send_async(db, b"\0", to=to, **options) is None
        await db.close()

    asyncio.run(main())
    rows = tables.all("SELECT recipient, body, in_reply_to, headers, deadline FROM roamcast.live ORDER BY id")
    shared = b"\0", "eve/1/2", {"a": "b"}, timedelta(seconds=3_600.5)
    assert (rows, tables.sent()) == ([(name, *shared) for name in ("ada", "bob", None)] * 4, "")


def test_mistakes_raise_because_a_live_row_has_no_receipt(tables):
    for options in ({"ttl": 1}, {"retain": True}, {"bulk": True}, {"deadline": 0}, {"deadline": 86_401}):
        with pytest.raises(ValueError, match="deadline"):
            send(tables.db, "", **{"to": "ada", "deadline": 1, **options})
    with pytest.raises(ValueError, match="at most 65536"):
        send(tables.db, bytes(65_537), to="ada", deadline=1)
    with pytest.raises(errors.CheckViolation, match="set_either_recipient_or_topic"):
        send(tables.db, "", deadline=1)
    for arguments, text in (
        ("'{ada}', 'x'", "needs a deadline"),
        ("'{ada}', 'x', '-1 s'", "a_deadline_is_above_0"),
        ("'{ada,*}', 'x', '1 s'", "name of one host"),
        ("'{ada}', 'x', '1 s', topic => 'news'", "set_either_recipient_or_topic"),
        ("'{ada}', repeat('x', 65537), '1 s'", "at_most_64_kib"),
    ):
        with pytest.raises(psycopg.Error, match=text):
            tables.all(f"SELECT roamcast.send_live({arguments})")
    tables.all("SELECT roamcast.send_live(NULL, 'nobody', '1 s')")
    assert tables.all(BODIES) == []


def test_the_rights_on_the_outbox_decide_and_erase_covers_live_rows(tables, postgres):
    name = tables.url.rpartition("/")[2]
    postgres.administer(f"CREATE ROLE {name}_guest LOGIN PASSWORD '{PASSWORD}'")
    send(tables.db, "for ada", to=["ada"], deadline=3_600)
    send(tables.db, "reply", in_reply_to="ada/1/2", deadline=3_600)
    send(tables.db, "about ada", topic="pos.ada", deadline=3_600)

    def grant(*rights):
        tables.db.execute("; ".join(f"GRANT {each} TO {name}_guest" for each in rights))

    with psycopg.connect(postgres.url(name, f"{name}_guest"), autocommit=True) as guest:
        grant(GRANTS[0])
        assert guest.execute(BODIES).fetchall() == []
        with pytest.raises(errors.InsufficientPrivilege, match="grant INSERT on the table outbox"):
            send(guest, "forbidden", to="bob", deadline=3_600)
        grant(*GRANTS)
        send(guest, "for bob", to="bob", deadline=3_600)
        for statement in ("DELETE FROM roamcast.live", "UPDATE roamcast.live SET body = ''"):
            with pytest.raises(errors.InsufficientPrivilege):
                guest.execute(statement)
        grant("DELETE ON roamcast.inbox, roamcast.outbox")
        assert guest.execute("SELECT roamcast.erase('ada', '{pos.ada}')").fetchall() == [(3,)]
        assert tables.all(BODIES) == [("for bob",)]
        tables.db.execute("REVOKE ALL ON roamcast.live FROM PUBLIC")
        send(guest, "durable", to="bob")
        assert guest.execute("SELECT roamcast.erase('bob')").fetchall() == [(2,)]
        assert tables.all(BODIES) == []
