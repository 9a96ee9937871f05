"""The rooms example brings a device up to date whose messages have failed, and orders that against the rooms' lines."""

from __future__ import annotations

from contextlib import ExitStack

import pytest

from tests.integration.web.rooms import Device, run_rooms, unique
from tests.support.waiting import until

pytestmark = pytest.mark.long

PAUSED = "SELECT FROM chat.devices WHERE host = %s AND NOT is_reachable AND retry_at NOTNULL"


def test_a_device_whose_row_was_lost_before_its_last_request_starts_afresh(rooms, device):
    phone = device(unique("Ada")).join(room := unique("room"))
    phone.send("history", room)
    phone.next("lines")
    first = "SELECT min(id) FROM roamcast.outbox WHERE recipient = %s"
    lose = f"UPDATE roamcast.outbox SET state = 'lost' WHERE id = ({first}) AND state = 'stored' RETURNING id"
    until(lambda: rooms.sql(lose, phone.agent.name), "a stored row is lost")
    assert phone.next("forget", "rooms") == {"type": "forget", "room": None}
    assert phone.next("forget", "rooms") == {"type": "rooms", "rooms": [room]}


def test_a_device_that_becomes_reachable_waits_for_its_rooms_and_gets_their_list(rooms, device):
    ada, busy, other = unique("Ada"), unique("room"), unique("room")
    device(ada).join(busy).join(other)
    tablet = device(ada, "sign-in")
    with rooms.connect() as db:
        db.execute("SELECT FROM chat.rooms WHERE name = %s FOR NO KEY UPDATE", [busy])
        tablet.send("history", other)
        blocked = "SELECT FROM pg_stat_activity WHERE %s = ANY (pg_blocking_pids(pid))"
        until(lambda: rooms.sql(blocked, db.info.backend_pid), "a worker waits for the room")
    assert tablet.next("forget", "rooms")["type"] == "forget"
    assert tablet.next("rooms")["rooms"] == sorted([busy, other])


def test_a_device_whose_backlog_was_full_is_tried_again_without_a_request(rooms, device):
    phone = device(unique("Ada")).join(room := unique("room"))
    host, limit = phone.agent.name, rooms.admin.settings.get("recipient-backlog-max").text
    phone.agent.suspend()
    rooms.admin.settings.set("recipient-backlog-max", "1MiB")
    try:
        fill = """SELECT roamcast.send(%s, '{"type": "filler"}' || repeat(' ', 200000))"""
        until(lambda: rooms.sql(fill, host) and rooms.sql(PAUSED, host), "the device is paused")
        until(lambda: not rooms.sql("SELECT FROM roamcast.outbox WHERE done_at IS NULL"), "all rows are finished")
    finally:
        rooms.admin.settings.set("recipient-backlog-max", limit)
    phone.agent.resume()
    rooms.sql("UPDATE chat.devices SET retry_at = now() WHERE host = %s", host)
    assert phone.next("forget", "rooms")["type"] == "forget"
    assert phone.next("rooms")["rooms"] == [room]


def test_the_devices_start_afresh_when_the_bridge_has_lost_its_state():
    with run_rooms() as rooms, ExitStack() as cleanup:
        phone = Device(rooms, cleanup, "Ada").join("general")
        rooms.sql("""
            WITH added AS (INSERT INTO roamcast.inbox (kind, sender, body) VALUES ('state_lost', '', '') RETURNING *)
            INSERT INTO roamcast.heads SELECT id, sender FROM added""")
        assert phone.next("forget", "rooms")["type"] == "forget"
        assert phone.next("rooms")["rooms"] == ["general"]
