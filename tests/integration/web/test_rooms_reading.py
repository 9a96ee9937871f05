"""`dev.py rooms` at a phone's size: names, long lines, scrolling, slow requests, and deleted accounts."""

from __future__ import annotations

import pytest

from tests.integration.web.rooms import PASSWORD, REFUSED, App, unique
from tests.support.waiting import until

ALERT = "document.querySelector('[role=alert]').textContent"
BUTTONS = "[...document.querySelectorAll('.credentials button')].map((it) => [it.textContent, it.disabled])"
SCROLLER = "document.querySelector('main')"
FIRST_LINE = "document.querySelector('.line')"
FAKE_TIMEOUTS = """AbortSignal.timeout = (ms) => {
  const late = new AbortController();
  window.expire = () => (late.abort(new DOMException("", "TimeoutError")), ms);
  return late.signal;
}"""


def add_lines(rooms, room: str, author: str, texts: list[str]) -> None:
    query = "INSERT INTO chat.lines (room, author, text) SELECT %s, %s, unnest(%s::text[])"
    rooms.sql(query, room, author, texts)


@pytest.mark.full
def test_mistakes_are_named_in_their_field_and_lines_stay_where_they_are_read(rooms, chromium, device):
    room = unique("caf\u00e9 ")
    bob = device(unique("W" * 40)[-40:]).join(room)
    add_lines(rooms, room, bob.login["user"], said := [f"line {number}" for number in range(70)])
    app = App(chromium, rooms.new_origin())
    app.fill("[name=name]", name := unique("Zoe\u0308"))
    app.fill("[name=password]", "x" * 201)
    app.click("Create account")
    app.tab.expect(ALERT, "The password has more than 200 characters.")

    app.tab.run(FAKE_TIMEOUTS)
    app.tab.call("Fetch.enable", patterns=[{"urlPattern": "*/api/sign-in"}])
    app.submit_credentials(name, "Sign in")
    app.tab.expect(BUTTONS, [["Signing in…", True], ["Create account", True]])
    assert app.tab.run("expire()") == 15_000
    app.tab.expect(ALERT, "The server has not answered. Check your connection, and try again.")
    app.enter(name).tab.expect("document.querySelector('h1').textContent", name.replace("e\u0308", "\u00eb"))

    app.fill("[aria-label='Room name']", "a\u200bb")
    app.tab.expect(ALERT, "A room's name has only visible characters.")
    app.join(decomposed := room.replace("\u00e9 ", "E\u0301  ")).shows(said[-50:])
    bob.send("join", decomposed)
    assert bob.next("rooms")["rooms"] == [room]
    assert app.tab.run("[...document.querySelectorAll('.line')].every((it) => it.scrollWidth <= it.clientWidth)")

    app.fill("[aria-label=Message]", "👍" * 2210)
    app.click("Send")
    app.tab.expect(ALERT, "A line has at most 2,000 characters. Remove 210.")
    app.has_draft("👍" * 2210)
    app.say(*REFUSED)
    app.shows(said[-50:], REFUSED)
    app.click("Edit")
    app.has_draft(*REFUSED)
    app.shows(said[-50:])
    app.say("👍" * 2000)
    said.append("👍" * 2000)
    app.shows(said[-50:])

    app.tab.run(f"{SCROLLER}.scrollTop = -1e6; new Promise((done) => {SCROLLER}.addEventListener('scroll', done))")
    top = app.tab.run(f"{FIRST_LINE}.getBoundingClientRect().top")
    for count in (51, 52):
        said.append(f"news {count}")
        bob.send("say", room, said[-1])
        app.shows(said[-count:])
        assert app.tab.run(f"{FIRST_LINE}.getBoundingClientRect().top") == pytest.approx(top, abs=1)
    app.click("Show earlier lines")
    app.shows(said)
    app.tab.run(f"{SCROLLER}.scrollTop = 0")
    app.shows(said[-50:])


@pytest.mark.full
def test_a_deletion_is_confirmed_and_takes_only_its_users_lines_from_everywhere(rooms, chromium, link, device):
    ada, room = unique("Ada"), unique("room")
    author = device(ada).join(room)
    add_lines(rooms, room, author.login["user"], ["regretted, and only in pages of history"])
    bob = App(chromium, rooms.new_origin()).enter(unique("Bob")).join(room)
    said = rooms.texts_in(room)
    for text in ("before", "regretted 1", "regretted 2", "after", "regretted 3"):
        author.send("say", room, text) if "regretted" in text else bob.say(text)
        bob.shows(said := [*said, text])
    bob.click("All rooms")  # where the app asks for no history, so that it has only its own copy
    copies = "SELECT FROM roamcast.outbox WHERE position('regretted' IN body) > 0"
    assert rooms.sql(copies)

    phone = App(chromium, rooms.new_origin()).enter(ada, "Sign in")
    phone.click("Delete account")
    phone.fill("dialog [name=password]", PASSWORD)
    phone.tab.call("Fetch.enable", patterns=[{"urlPattern": "*/api/delete-account"}])
    phone.click("Delete for good")
    for _ in range(2):  # a page can refuse only the first
        phone.tab.call("Input.dispatchKeyEvent", type="keyDown", key="Escape", windowsVirtualKeyCode=27)
    phone.tab.expect(BUTTONS, [["Deleting…", True], ["Cancel", True]])
    assert phone.tab.run("document.querySelector('dialog').open")
    phone.tab.call("Fetch.disable")
    phone.shows_sign_in("Your account has been deleted.")

    until(lambda: "regretted" not in bob.stored(), "Bob's device has deleted Ada's lines")
    assert rooms.sql(copies) == []
    others = "SELECT body FROM roamcast.inbox UNION ALL SELECT data FROM roamcast.state"
    until(lambda: not any(b"regretted" in data for (data,) in rooms.sql(others)), "the bridge has no copy")
    link.refuse()
    link.cut()
    bob.has_status("Offline")
    bob.open(room)
    bob.shows(["before", "after"])
    bob.tab.expect("document.querySelector('li.hint').textContent.startsWith('This room was created')")


@pytest.mark.long
def test_a_copy_whose_oldest_line_has_lost_its_predecessor_still_loads_earlier_lines(rooms, chromium, device):
    room = unique("room")
    ada, bob = device(unique("Ada")).join(room), device(unique("Bob")).join(room)
    said = ["first", *(f"line {number}" for number in range(51))]
    for author, texts in ((bob, said[:1]), (ada, ["unseen"]), (bob, said[1:])):
        add_lines(rooms, room, author.login["user"], texts)
    app = App(chromium, rooms.new_origin()).enter(unique("Eve")).join(room)
    app.shows(said[-50:])
    assert "unseen" not in app.stored()
    rooms.http.post("delete-account", json={"password": PASSWORD}, headers=ada.headers).raise_for_status()
    app.click("Show earlier lines")
    app.shows(said)
