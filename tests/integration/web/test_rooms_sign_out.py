"""`dev.py rooms` on a shared phone: a sign-out loses no line, and the next user sees nothing of the last."""

from __future__ import annotations

import pytest

from tests.integration.web.rooms import PASSWORD, REFUSED, App, unique
from tests.support.waiting import until

DISPLACED = "You were signed out here, because your account is in use on 5 other devices."
SCREEN = "document.body.innerText + location.href"
WAITING = "Waiting to send"

pytestmark = pytest.mark.long


def go_offline(link) -> None:
    link.refuse()
    link.cut()


def go_online(link, *apps: App) -> None:
    link.heal()
    for app in apps:
        app.tab.run("dispatchEvent(new Event('online'))")


def lines_in(rooms, room: str) -> list[tuple[str, str]]:
    query = (
        "SELECT name, text FROM chat.lines JOIN chat.accounts AS a ON a.id = author WHERE room = %s ORDER BY lines.id"
    )
    return rooms.sql(query, room)


@pytest.mark.full
def test_lines_outlast_a_sign_out_and_the_next_user_sees_nothing_of_the_last(rooms, chromium, link):
    ada, room, origin = unique("Ada"), unique("secret"), rooms.new_origin()
    app = App(chromium, origin).enter(ada).join(room)
    other = App(chromium, origin, room)
    other.has_status("Online")
    [host] = rooms.hosts_of(ada)
    go_offline(link)
    app.say("secret one", "secret two")
    app.click("All rooms")
    app.reload()
    app.click("Sign out")  # before the agent has listed the lines
    for tab in (app, other):
        tab.shows_sign_in("2 messages will be sent when this app is open and online.")
    app.reload()
    app.shows_sign_in()

    app.submit_credentials(eve := unique("Eve"), "Create account")
    app.tab.expect("document.querySelector('h1').textContent", eve)
    app.tab.run("history.back(); new Promise((done) => addEventListener('popstate', done))")
    assert not rooms.host(host).revoked and lines_in(rooms, room) == []
    go_online(link, app, other)
    until(lambda: rooms.host(host).revoked, "Ada's host is revoked")
    until(lambda: lines_in(rooms, room) == [(ada, "secret one"), (ada, "secret two")], "Ada's lines are in the room")
    for tab in (app, other):
        tab.has_status("Online")
        assert eve in (screen := tab.tab.run(SCREEN)) and "secret" not in screen and ada not in screen
    until(lambda: not any(trace in app.stored() for trace in (room, "secret one", ada, host)), "Ada has left no trace")


def test_a_displaced_device_gives_the_reason_and_returns_the_text_to_its_author(rooms, chromium, link):
    ada, room, origin = unique("Ada"), unique("room"), rooms.new_origin()
    app = App(chromium, origin).enter(ada).join(room)
    [host] = rooms.hosts_of(ada)
    go_offline(link)
    app.say("worth keeping")
    app.tab.close()
    for _ in range(5):
        rooms.http.post("sign-in", json={"name": ada, "password": PASSWORD}).raise_for_status()
    until(lambda: rooms.host(host).revoked, "the host is revoked")
    go_online(link)
    app = App(chromium, origin)
    app.shows_sign_in(f"{DISPLACED}1 message could not be sent. Sign in again to get the text back.")
    app.enter(ada, "Sign in")
    app.open(room)
    app.tab.expect(f"document.querySelector('.failed small').textContent.endsWith({DISPLACED!r})")
    app.click("Try again")
    app.shows(["worth keeping"])


def test_a_user_who_signs_in_again_keeps_the_host_and_both_logins_end_with_it(rooms, chromium, link):
    ada, room = unique("Ada"), unique("room")
    app = App(chromium, rooms.new_origin()).enter(ada).join(room)
    [host] = rooms.hosts_of(ada)
    app.say(*REFUSED)
    app.shows([], REFUSED)
    go_offline(link)
    app.say("one")
    app.sign_out()
    app.shows_sign_in("1 message will be sent")
    app.submit_credentials(ada, "Sign in")
    app.open(room)
    app.shows([], {"one": WAITING})
    rooms.sql("UPDATE chat.devices SET seen_at = now() - interval '2 days' WHERE host = ANY (%s)", rooms.hosts_of(ada))
    go_online(link, app)
    app.say("two")
    app.shows(["one", "two"])
    assert rooms.sql(
        "SELECT DISTINCT split_part(request, '/', 1) FROM chat.lines WHERE room = %s AND author NOTNULL", room
    ) == [(host,)]
    used = (
        "SELECT FROM chat.devices WHERE host = ANY (%s) AND token_hash NOTNULL AND seen_at > now() - interval '1 day'"
    )
    until(lambda: len(rooms.sql(used, rooms.hosts_of(ada))) == 2, "both logins count as used")
    app.sign_out()
    until(lambda: rooms.host(host).revoked and not rooms.sql(used, rooms.hosts_of(ada)), "both logins have ended")


def test_a_sign_out_while_the_connected_tab_is_stalled_loses_no_line(rooms, chromium, link):
    ada, room, origin = unique("Ada"), unique("room"), rooms.new_origin()
    stalled = App(chromium, origin).enter(ada).join(room)
    go_offline(link)
    stalled.say("one")
    with stalled.tab.hung():
        app = App(chromium, origin)
        app.click("Sign out")
        app.shows_sign_in("1 message will be sent")
    go_online(link, app, stalled)
    until(lambda: lines_in(rooms, room) == [(ada, "one")], "the line is in the room")
    for tab in (app, stalled):
        tab.shows_sign_in()


def test_lines_are_discarded_only_after_a_question(rooms, chromium, link):
    ada, room = unique("Ada"), unique("room")
    app = App(chromium, rooms.new_origin()).enter(ada).join(room)
    [host] = rooms.hosts_of(ada)
    app.say(*REFUSED)
    app.shows([], REFUSED)
    go_offline(link)
    app.say("regretted")
    app.sign_out()
    app.tab.expect("question", "The server has refused some of your messages. Signing out discards them.")
    app.shows_sign_in("1 message will be sent")
    app.click("Discard unsent messages")
    app.tab.expect("question", "Discard your unsent messages? This cannot be undone.")
    app.shows_sign_in()
    until(lambda: rooms.host(host).revoked, "the host is revoked")
    assert "regretted" not in app.stored() and rooms.texts_in(room) == []


def test_back_from_another_page_shows_no_frame_of_the_last_user(rooms, chromium):
    ada, room, origin = unique("Ada"), unique("secret"), rooms.new_origin()
    app = App(chromium, origin).enter(ada).join(room)
    app.tab.run("addEventListener('pageshow', () => { window.wasVisible = document.body.checkVisibility() })")
    app.tab.run("location = '/icon.svg'")
    other = App(chromium, origin)
    other.click("Sign out")
    other.enter(eve := unique("Eve"))
    app.tab.run("history.back()")
    app.tab.expect("document.body.checkVisibility() && document.querySelector('h1').textContent", eve)
    assert not app.tab.run("window.wasVisible") and "secret" not in app.tab.run(SCREEN)
