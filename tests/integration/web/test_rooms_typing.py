"""The rooms example shows who is typing, with live messages in both directions."""

import json

import pytest

from roamcast.mh_agent import Live, Message
from tests.integration.web.rooms import App, unique
from tests.support.waiting import TIMEOUT_S, until

pytestmark = pytest.mark.full

SHOWN = "document.querySelector('.typing').textContent"


def type_until_shown(typist, *readers):
    """Go on typing, because any one notice may be dropped."""

    def is_shown():
        typist.fill("[aria-label=Message]", unique("text"))
        return all(reader.tab.run(SHOWN) for reader in readers)

    until(is_shown, "the others see who is typing")


def notices_before_a_line(device):
    """Return the names in the typing notices that a device gets before the next line."""
    names = []
    while True:
        event = device.agent.receive(TIMEOUT_S)
        assert event is not None, "no line"
        event.ack()
        if isinstance(event, Live):
            names.append(json.loads(event.body)["name"])
        elif isinstance(event, Message) and json.loads(event.body)["type"] == "lines":
            return names


@pytest.mark.long
def test_other_members_see_who_is_typing_in_every_tab_until_it_stops(rooms, chromium):
    room, name, origin = unique("room"), unique("<i>Ada"), rooms.new_origin()
    ada = App(chromium, rooms.new_origin()).enter(name).join(room)
    bob = App(chromium, origin).enter(unique("Bob")).join(room)
    second_tab = App(chromium, origin, room)
    second_tab.has_status("Online")

    type_until_shown(ada, bob, second_tab)
    bob.tab.expect(SHOWN, f"{name} is typing…")
    assert ada.tab.run(SHOWN) == ""
    bob.tab.expect(SHOWN, "")
    assert rooms.sql("SELECT FROM roamcast.outbox WHERE position('typing' IN encode(body, 'escape')) > 0") == []
    assert "deadline-capped" not in rooms.example.output


def test_a_stranger_cannot_type_in_a_room(rooms, device):
    room = unique("room")
    ada, eve = device(unique("Ada")).join(room), device(unique("Eve"))
    eve.send("typing", room)
    assert eve.next("refused")["reason"] == "You are not in this room."
    ada.send("say", room, "done")
    assert notices_before_a_line(ada) == []


def test_a_busy_account_spends_its_allowance_on_lines_and_not_on_notices(rooms, device):
    room, name = unique("room"), unique("Bob")
    ada, bob = device(unique("Ada")).join(room), device(name).join(room)
    rooms.sql("UPDATE chat.accounts SET debt = '30 s', debt_at = now() + '1 hour' WHERE name = %s", name)
    for _ in range(10):
        bob.send("typing", room)
    bob.send("say", room, "done")
    assert notices_before_a_line(ada) == []
    assert rooms.sql("SELECT debt FROM chat.accounts WHERE name = %s", name)[0][0].total_seconds() == 32.22
