"""The ticks of the rooms example: one when the backend has a line, and two when another member's device has it."""

from __future__ import annotations

from contextlib import ExitStack

import pytest

from tests.integration.web.rooms import PASSWORD, App, Device, run_rooms, unique
from tests.support.waiting import until

pytestmark = pytest.mark.long

TICKS = "[...document.querySelectorAll('.line')].map((line) => line.querySelector('.ticks')?.textContent ?? '')"
COPIES = "SELECT outcome FROM roamcast.outbox WHERE confirm AND position(%s IN body) > 0 ORDER BY outcome"


def has_ticks(app: App, *ticks: str) -> None:
    app.tab.expect(TICKS, list(ticks))


def delivered_in(rooms, room: str) -> list[str]:
    """Return the lines that have their second tick, once the workers have handled all outcomes so far."""
    until(lambda: not rooms.sql("SELECT FROM roamcast.outcomes WHERE state = 'waiting'"), "no outcome waits")
    assert rooms.sql("SELECT error FROM roamcast.outcomes WHERE error NOT LIKE '%the worker died%'") == []
    query = "SELECT text FROM chat.lines WHERE room = %s AND is_delivered ORDER BY id"
    return [text for (text,) in rooms.sql(query, room)]


def wait_outcomes(rooms, text: str, *outcomes: str | None) -> None:
    """Wait until the messages that have carried a line and asked for their outcomes have these."""
    until(lambda: rooms.sql(COPIES, text.encode()) == [(one,) for one in outcomes], f"{text} has {outcomes}")


def say(device: Device, room: str, text: str) -> dict:
    device.send("say", room, text)
    return device.next("lines")["lines"][0]


@pytest.mark.full
def test_a_line_gets_its_second_tick_from_another_member_on_all_devices_of_its_author(rooms, chromium, device):
    ada, room, text = unique("Ada"), unique("room"), unique("hello")
    phone = App(chromium, rooms.new_origin()).enter(ada).join(room)
    tablet = device(ada, "sign-in").join(room)
    bob = device(unique("Bob")).join(room)
    phone.say(text)
    [line] = tablet.next("lines")["lines"]
    tablet.send("history", room)
    tablet.next("lines")
    query = "SELECT FROM roamcast.outbox WHERE recipient = %s AND outcome = 'delivered'"
    until(lambda: rooms.sql(query, tablet.agent.name), "Ada's own page has its outcome")
    assert delivered_in(rooms, room) == []
    has_ticks(phone, "Sent")

    with rooms.connect() as db:  # a worker stops at this lock, with the outcome
        db.execute("SELECT FROM chat.rooms WHERE name = %s FOR UPDATE", [room])
        bob.next("lines")
        until(lambda: rooms.sql("SELECT FROM pg_locks WHERE NOT granted"), "a worker waits for the room")
        rooms.kill_workers()
    has_ticks(phone, "Delivered")
    assert tablet.next("delivered") == {"type": "delivered", "room": room, "ids": [line["id"]]}

    bob.send("say", room, "hello, Ada")
    has_ticks(phone, "Delivered", "")
    bob.next("delivered")
    phone.reload()
    has_ticks(phone, "Delivered", "")
    bob.send("history", room)
    assert [line["delivered"] for line in bob.next("lines")["lines"][:2]] == [True, False], "Bob sees only his own"


def test_ticks_wait_for_a_killed_browser_and_come_with_the_history(rooms, browser, device):
    ada, room, origin = unique("Ada"), unique("room"), rooms.new_origin()
    with browser() as chromium:
        app = App(chromium, origin).enter(ada).join(room)
        app.say("alone")
        has_ticks(app, "Sent")
        bob = device(unique("Bob")).join(room)
        bob.agent.suspend()
        app.say("while Bob is offline")
        has_ticks(app, "Sent", "Sent")
        chromium.kill()
    bob.agent.resume()
    bob.next("lines")
    until(lambda: delivered_in(rooms, room) == ["while Bob is offline"], "the line is delivered")

    with browser() as chromium:
        app = App(chromium, origin, room)
        has_ticks(app, "Sent", "Delivered")
        tablet = App(chromium, rooms.new_origin(), room).enter(ada, "Sign in")
        has_ticks(tablet, "Sent", "Delivered")
        has_ticks(App(chromium, rooms.new_origin()).enter(unique("Cy")).join(room), "", "")
        for one in (app, tablet):
            has_ticks(one, "Delivered", "Delivered")


def test_a_browser_that_has_signed_out_gives_no_tick(rooms, chromium, link, device):
    bob, room, text = unique("Bob"), unique("room"), unique("too late")
    app = App(chromium, rooms.new_origin()).enter(bob).join(room)
    ada = device(unique("Ada")).join(room)
    link.refuse()
    link.cut()
    app.say("goodbye")
    app.sign_out()
    say(ada, room, text)
    link.heal()
    app.tab.run("dispatchEvent(new Event('online'))")
    wait_outcomes(rooms, text, "gone")
    assert rooms.texts_in(room) == [text, "goodbye"]
    assert text not in delivered_in(rooms, room)


def test_neither_a_claim_nor_a_former_member_gives_a_tick(rooms, device):
    room, text = unique("room"), unique("unheard")
    ada, bob, cy = (device(unique(name)).join(room) for name in ("Ada", "Bob", "Cy"))
    line = say(ada, room, text)

    eve = device(unique("Eve"))
    claim = f'{{"type": "delivered", "room": "{room}", "ids": [{line["id"]}], "lines": [{{"id": {line["id"]}}}]}}'
    for type in ("delivered", "history"):
        eve.send(type, room, claim)
        eve.next("refused")
    assert eve.send("say", room, "are you there?", **{"roamcast-arrival": "1"}).wait(60) == "refused"

    bob.send("leave", room)
    members = "SELECT FROM chat.members WHERE room = %s"
    until(lambda: len(rooms.sql(members, room)) == 2, "Bob has left")
    bob.next("forget")
    wait_outcomes(rooms, text, "delivered", None)
    rooms.http.post("delete-account", json={"password": PASSWORD}, headers=cy.headers).raise_for_status()
    wait_outcomes(rooms, text, "delivered")
    assert delivered_in(rooms, room) == []


def test_an_author_who_has_left_or_is_deleted_is_told_nothing(rooms, device):
    room, texts = unique("room"), [unique("left"), unique("deleted")]
    ada, bob, cy = (device(unique(name)).join(room) for name in ("Ada", "Bob", "Cy"))
    say(ada, room, texts[0])
    ada.send("leave", room)
    ada.next("forget")
    cy.send("say", room, texts[1])
    wait_outcomes(rooms, texts[1], None)
    rooms.http.post("delete-account", json={"password": PASSWORD}, headers=cy.headers).raise_for_status()
    bob.next("account-deleted")
    until(lambda: delivered_in(rooms, room) == texts[:1], "Ada's line is delivered")
    ada.send("rooms")
    assert ada.next("delivered", "rooms")["type"] == "rooms"


def test_a_large_room_asks_the_ten_devices_that_were_used_last_and_sends_one_tick(rooms, device):
    room, text = unique("room"), unique("to all")
    ada, *others = (device(unique("user")).join(room) for _ in range(13))
    say(ada, room, text)
    asked = rooms.sql("SELECT recipient FROM roamcast.outbox WHERE confirm AND position(%s IN body) > 0", text.encode())
    assert sorted(asked) == sorted((one.agent.name,) for one in others[2:])
    assert [one.next("lines")["lines"][0]["text"] for one in others] == [text] * 12
    wait_outcomes(rooms, text, *["delivered"] * 10)
    assert delivered_in(rooms, room) == [text]
    ada.send("rooms")
    assert [ada.next("delivered", "rooms")["type"] for _ in range(2)] == ["delivered", "rooms"]


def test_the_lines_of_a_database_without_ticks_get_them():
    with run_rooms() as rooms:
        with ExitStack() as cleanup:
            say(Device(rooms, cleanup, "Ada").join("general"), "general", "old")
        rooms.sql("ALTER TABLE chat.lines DROP is_delivered")
        rooms.stop()
        rooms.start()
        assert delivered_in(rooms, "general") == []
        with ExitStack() as cleanup:
            (bob := Device(rooms, cleanup, "Bob").join("general")).send("history", "general")
            bob.next("lines")
            until(lambda: delivered_in(rooms, "general") == ["old"], "the old line is delivered")
        rooms.stop()
