"""The screens of `dev.py rooms` in Chromium from moment to moment: lines, drafts, mistakes and notices."""

from __future__ import annotations

import pytest

from tests.integration.web.rooms import PASSWORD, REFUSED, App, unique
from tests.support.waiting import until

SLOW_DATABASE = """{
  const { addEventListener } = IDBTransaction.prototype;
  const delays = [700, 50, 300, 0];
  let count = 0;
  IDBTransaction.prototype.addEventListener = function (type, listener) {
    const isDelayed = type === "complete" && this.db.name === "rooms";
    addEventListener.call(this, type, isDelayed ? () => setTimeout(listener, delays[count++ % 4]) : listener);
  };
}"""
"""Delays the end of the app's transactions unevenly. A read is then outdated, and a write is visible before it ends."""
FIELD = "document.querySelector('.composer input')"
LOST_DRAFT = "Text that you had typed but not sent was deleted when you were signed out."
ALERT = "document.querySelector('[role=alert]').textContent"
BUTTONS = "[...document.querySelectorAll('.credentials button')].map((it) => [it.textContent, it.disabled])"
SCROLLER = "document.querySelector('main')"
FIRST_LINE = "document.querySelector('.line')"
FAKE_TIMEOUTS = """AbortSignal.timeout = (ms) => {
  const late = new AbortController();
  window.expire = () => (late.abort(new DOMException("", "TimeoutError")), ms);
  return late.signal;
}"""

pytestmark = pytest.mark.long


@pytest.mark.parametrize("database", ["fast", "slow"])
def test_every_frame_of_every_tab_has_each_line_once(rooms, chromium, database):
    ada, room, origin = unique("Ada"), unique("room"), rooms.new_origin()
    owner = App(chromium, origin).enter(ada).join(room)
    apps = [owner, App(chromium, origin, room), App(chromium, origin, room)]
    for app in apps:
        app.tab.call("Emulation.setFocusEmulationEnabled", enabled=True)  # or a hidden tab has no frames
        app.tab.expect("document.querySelector('li.hint').textContent.startsWith('This room was created')")
        if database == "slow":
            app.tab.run(SLOW_DATABASE)
        app.record_frames()
    said = []

    def say(app: App, count: int) -> None:
        texts = [f"line {len(said) + number}" for number in range(count)]
        app.say(*texts)
        said.extend(texts)

    for count in (1, 8):
        for app in apps[:2]:
            say(app, count)
            app.shows(said)

    with rooms.connect() as db:  # the replies come while another tab takes over
        db.execute("SELECT FROM chat.rooms WHERE name = %s FOR UPDATE", [room])
        say(apps[1], 4)
        apps[2].shows(said[:-4], dict.fromkeys(said[-4:], "Sending…"))
        owner.showed_each_line_once()
    owner.tab.close()
    for app in apps[1:]:
        app.shows(said)

    rooms.sql("UPDATE chat.accounts SET debt = '1 day' WHERE name = %s", ada)
    say(apps[1], 1)
    apps[2].shows(said[:-1], {said[-1]: "You are sending too fast. Wait a moment."})
    rooms.sql("UPDATE chat.accounts SET debt = '0' WHERE name = %s", ada)
    apps[2].click("Try again")
    for app in apps[1:]:
        app.shows(said)
        app.showed_each_line_once()


@pytest.mark.full
def test_a_line_stays_in_the_field_until_the_device_has_saved_it(rooms, chromium, device):
    ada, room = unique("Ada"), unique("room")
    device(ada).join(room)
    app = App(chromium, rooms.new_origin(), room)
    app.tab.call("Fetch.enable", patterns=[{"urlPattern": "*/api/enrol"}])
    app.submit_credentials(ada, "Sign in")
    until(lambda: app.tab.seen("Fetch.requestPaused"), "the enrolment hangs")
    app.fill("[aria-label=Message]", "early")
    app.click("Send")
    assert app.tab.run(f"{FIELD}.value") == "early"
    app.reload()
    app.has_draft("early")

    app.click("Send")
    app.click("Send")
    app.tab.call("Input.insertText", text="next")
    app.has_draft("earlynext")
    app.tab.call("Fetch.disable")
    app.has_draft("next")
    app.click("Send")
    app.shows(["early", "next"])
    assert rooms.texts_in(room) == ["early", "next"]


def tap(app: App, selector: str) -> None:
    box = app.tab.run(f"document.querySelector({selector!r}).getBoundingClientRect().toJSON()")
    middle = {"x": box["x"] + box["width"] / 2, "y": box["y"] + box["height"] / 2}
    app.tab.run("window.isTapped = false; addEventListener('click', () => { isTapped = true }, { once: true })")
    app.tab.call("Input.dispatchTouchEvent", type="touchStart", touchPoints=[middle])
    app.tab.call("Input.dispatchTouchEvent", type="touchEnd", touchPoints=[])
    app.tab.expect("isTapped")


@pytest.mark.long
def test_the_field_never_loses_the_focus_to_a_tap_on_send(rooms, chromium):
    app = App(chromium, rooms.new_origin()).enter(unique("Ada")).join(unique("room"))
    app.tab.call("Emulation.setTouchEmulationEnabled", enabled=True)
    tap(app, ".composer input")
    app.tab.expect(f"document.activeElement === {FIELD}")
    app.tab.run(f"window.blurs = 0; {FIELD}.addEventListener('blur', () => blurs++)")
    for count, text in enumerate(said := ["one", "two"], 1):
        app.tab.call("Input.insertText", text=text)
        tap(app, ".composer button")
        app.shows(said[:count])
        assert app.tab.run("blurs") == 0
    tap(app, ".composer button")  # with nothing to send
    assert app.tab.run("blurs") == 0


@pytest.mark.long
def test_each_room_keeps_its_draft_until_a_sign_out_in_any_tab(rooms, chromium):
    origin, drafts = rooms.new_origin(), {unique("room"): "private one", unique("room"): "private two"}
    app = App(chromium, origin).enter(unique("Ada"))
    for room, text in drafts.items():
        app.join(room).has_draft("")
        app.fill("[aria-label=Message]", text)
        app.click("All rooms")
    for room, text in drafts.items():
        app.open(room)
        app.has_draft(text)
        app.reload()
        app.has_draft(text)

    other = App(chromium, origin, room)
    other.has_draft("")
    other.sign_out()
    other.tab.expect("question", "You have typed text that is not sent. Signing out discards it.")
    for one, notice in ((app, LOST_DRAFT), (other, "")):
        one.shows_sign_in(notice)
        assert "private" not in one.tab.run("JSON.stringify(sessionStorage)") + one.stored()
    app.enter(unique("Eve")).has_draft("")
    app.sign_out()
    app.shows_sign_in()
    assert app.tab.run("window.question") is None


@pytest.mark.full
def test_a_deleted_draft_is_reported_unless_the_user_has_agreed(rooms, chromium):
    ada, room = unique("Ada"), unique("room")
    app = App(chromium, rooms.new_origin()).enter(ada).join(room)
    app.say(*REFUSED)
    app.shows([], REFUSED)
    app.fill("[aria-label=Message]", "private")
    [key] = app.tab.run("Object.keys(sessionStorage)")
    rooms.http.post("sign-out", json={"id": key.split("/")[1]}).raise_for_status()
    app.shows_sign_in(f"This device was signed out.The messages that the server had refused were deleted.{LOST_DRAFT}")
    app.reload()
    app.shows_sign_in()
    assert "private" not in app.tab.run("JSON.stringify(sessionStorage)")

    app.enter(ada, "Sign in").has_draft("")
    app.fill("[aria-label=Message]", "private")
    app.sign_out()
    app.tab.expect("question", "You have typed text that is not sent. Signing out discards it.")
    app.shows_sign_in()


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


@pytest.mark.long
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
