"""`dev.py rooms` in Chromium, with its own station, PostgreSQL, login service and workers."""

from __future__ import annotations

import json
import re
import shutil
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import httpx
import pytest

from roamcast.mh_agent import generate_keys
from tests.integration.web.rooms import PASSWORD, REFUSED, App, Device, run_rooms, unique
from tests.support.devtools import open_chromium
from tests.support.programs import Example
from tests.support.tools import run_tool
from tests.support.waiting import TIMEOUT_S, until
from tests.typescript import built, npm

ROOT = Path(__file__).resolve().parents[3]
EXAMPLE = ROOT / "examples/rooms"
NO_NAME = "A room's name has 1 to 40 visible characters."

pytestmark = pytest.mark.long


@pytest.mark.full
def test_the_app_has_no_findings_of_lint_or_types(rooms):
    biome = built() / "node_modules/.bin/biome"
    code, output = run_tool("node", biome, "ci", "--error-on-warnings", cwd=EXAMPLE / "app")
    assert code == 0, output
    npm("run", "check", cwd=EXAMPLE / "app")
    assert "://" not in re.sub(r'"url": .*', "", (EXAMPLE / "app/package-lock.json").read_text())


@pytest.mark.full
def test_two_users_see_every_line_in_three_tabs_offline_and_through_killed_workers(rooms, chromium, link):
    room, origin = unique("room"), rooms.new_origin()
    first = App(chromium, origin).enter(unique("Ada")).join(f"#{room.upper()}")
    second, third = App(chromium, origin, room), App(chromium, origin, room)
    bob = App(chromium, rooms.new_origin()).enter(unique("Bob")).join(room)
    said = ['<img src=x onerror="alert(1)"> &amp;', "雪 👩‍👩‍👧", "three", "from Bob"]
    for app, text in zip([first, second, third, bob], said, strict=True):
        app.say(text)
        bob.shows(said[: said.index(text) + 1])
    for app in (first, second, third):
        app.shows(said)

    link.refuse()
    link.cut()
    second.say("in a tunnel", *REFUSED)
    third.reload()
    for app in (first, second, third):
        app.shows(said, dict.fromkeys(["in a tunnel", *REFUSED], "Waiting to send"))
    first.tab.kill()

    with rooms.connect() as db:  # a worker stops at this lock, after its first writes
        db.execute("SELECT FROM chat.rooms WHERE name = %s FOR UPDATE", [room])
        link.heal()
        for app in (second, third, bob):
            app.tab.run("dispatchEvent(new Event('online'))")
        third.shows(said, dict.fromkeys(["in a tunnel", *REFUSED], "Sending…"))
        until(lambda: rooms.sql("SELECT FROM pg_locks WHERE NOT granted"), "a worker waits for the room")
        rooms.kill_workers()
    said.append("in a tunnel")
    bob.shows(said)
    second.reload()
    for app in (second, third):
        app.shows(said, REFUSED)
    third.click("Discard")
    second.shows(said)
    assert rooms.texts_in(room) == said


@pytest.mark.long
def test_a_browser_that_is_killed_during_a_sign_out_on_a_silent_link_still_sends_its_line(rooms, browser, link, device):
    ada, room, origin = unique("Ada"), unique("room"), rooms.new_origin()
    with browser() as chromium:
        app = App(chromium, origin).enter(ada).join(room)
        app.say("private history")
        app.shows(["private history"])
        [host] = rooms.hosts_of(ada)
        link.blackhole()
        app.say("private draft")
        app.shows(["private history"], {"private draft": "Waiting to send"})
        traces = ["private history", "private draft", "secretKey", "token", host, ada]
        assert all(trace in app.stored() for trace in traces)
        app.sign_out()
        app.tab.expect("!document.querySelector('header')")
        chromium.kill()
    link.cut()
    link.heal()
    device(unique("Bob")).join(room).send("say", room, "after the sign-out").wait(60)
    assert not rooms.host(host).revoked

    with browser() as chromium:
        app = App(chromium, origin)
        app.shows_sign_in()
        until(lambda: rooms.host(host).revoked, "the host is revoked")
        assert [trace for trace in [*traces, "after the sign-out"] if trace in app.stored()] == []
        app.enter(unique("Eve")).join(room)
        app.shows(["private history", "after the sign-out", "private draft"])


def test_a_sign_out_delivers_the_queue_although_the_workers_are_behind_and_a_tab_is_frozen(rooms, chromium, link):
    ada, room, origin = unique("Ada"), unique("room"), rooms.new_origin()
    frozen = App(chromium, origin).enter(ada).join(room)
    app, other = App(chromium, origin, room), App(chromium, origin, room)
    [host] = rooms.hosts_of(ada)
    link.refuse()
    link.cut()
    app.say(*(said := [f"line {n}" for n in range(70)]))
    app.has_status("Offline · 70 waiting")
    frozen.tab.freeze()
    with rooms.connect() as db:
        db.execute("SELECT FROM chat.rooms WHERE name = %s FOR UPDATE", [room])
        link.heal()
        app.sign_out()
        waiting = "SELECT FROM roamcast.inbox WHERE sender = %s AND body <> ''"
        until(lambda: len(rooms.sql(waiting, host)) == 70, "all lines are in the inbox")
        app.shows_sign_in()
    until(lambda: rooms.host(host).revoked, "the host is revoked")
    until(lambda: rooms.texts_in(room) == said, "all lines are in the room")
    other.shows_sign_in()
    frozen.tab.thaw()
    frozen.shows_sign_in()
    assert rooms.hosts_of(ada) == [host] and "line" not in app.stored()


def test_a_killed_browser_sends_its_lines_once_and_catches_up_in_batches(rooms, browser, link, device):
    ada, room, origin = unique("Ada"), unique("room"), rooms.new_origin()
    with browser() as chromium:
        app = App(chromium, origin).enter(ada).join(room)
        link.blackhole(up=False)
        app.say("arrives unconfirmed")
        until(lambda: rooms.texts_in(room), "the line is in the room")
        link.blackhole()
        app.say("never left")
        app.shows([], {"arrives unconfirmed": "Waiting to send", "never left": "Waiting to send"})
        chromium.kill()
    link.cut()
    link.heal()
    bob = device(unique("Bob")).join(room)
    for text in (missed := [f"missed {n}" for n in range(120)]):
        bob.send("say", room, text)
    until(lambda: len(rooms.texts_in(room)) == 121, "Bob's lines are in the room")

    with browser() as chromium:
        link.slow(delay_s=0.2)
        app = App(chromium, origin, room)
        app.tab.expect("document.querySelector('header [role=status]').textContent.startsWith('Catching up')")
        link.heal()
        said = ["arrives unconfirmed", *missed, "never left"]
        app.shows(said[-50:])
        app.has_status("Online")
        assert rooms.texts_in(room) == said

        tablet = App(chromium, rooms.new_origin(), room).enter(ada.lower(), "Sign in")
        for count in (50, 100):
            tablet.shows(said[-count:])
            tablet.click("Show earlier lines")
        tablet.shows(said)
        tablet.say("from the tablet")
        app.shows([*said, "from the tablet"][-50:])
        tablet.click("Leave")
        app.shows([])
        app.say("still here?")
        app.shows([], {"still here?": "You are not in this room."})
        assert "missed" not in app.stored()
        app.click("Join")
        app.tab.expect("document.querySelector('header > :last-child').textContent", "Leave")
        app.tab.run("for (const _ of 'ab') document.querySelector('.failed button').click()")  # try again, twice
        app.say("last")
        app.shows([*said, "from the tablet", "still here?", "last"][-50:])


def test_deleting_an_account_erases_its_lines_and_devices_everywhere(rooms, chromium):
    ada, room = unique("Ada"), unique("room")
    phone = App(chromium, rooms.new_origin()).enter(ada).join(room)
    tablet = App(chromium, rooms.new_origin(), room).enter(ada, "Sign in")
    bob = App(chromium, rooms.new_origin()).enter(unique("Bob")).join(room)
    for count, (app, text) in enumerate([(bob, "before"), (phone, "regretted"), (bob, "after")], 1):
        app.say(text)
        tablet.shows(["before", "regretted", "after"][:count])
    hosts = rooms.hosts_of(ada)
    phone.click("All rooms")
    phone.click("Delete account")
    phone.fill("dialog [name=password]", "a wrong one")
    phone.click("Delete for good")
    phone.tab.expect("document.querySelector('dialog[open] [role=alert]').textContent", "The password is wrong.")
    assert rooms.texts_in(room) == ["before", "regretted", "after"]
    phone.fill("dialog [name=password]", PASSWORD)
    phone.click("Delete for good")
    for app in (phone, tablet):
        app.shows_sign_in("Your account has been deleted.")
        assert "regretted" not in app.stored()
    bob.shows(["before", "after"])
    assert "regretted" not in bob.stored()
    until(lambda: all(rooms.host(host).erased for host in hosts), "both hosts are erased")
    until(lambda: not rooms.sql("SELECT FROM roamcast.inbox WHERE sender = ANY (%s)", hosts), "their rows are erased")
    assert rooms.http.post("sign-in", json={"name": ada, "password": PASSWORD}).status_code == 403


@pytest.mark.full
def test_a_flooding_user_is_refused_and_makes_the_backend_send_little(rooms, chromium, device):
    ada, room, quiet = unique("Ada"), unique("room"), unique("room")
    app = App(chromium, rooms.new_origin()).enter(ada).join(quiet)
    eve = device(unique("Eve")).join(room)
    long_line = "\x01" * 2000  # 12 kB as JSON
    rooms.sql(
        "INSERT INTO chat.lines (room, author, text) SELECT %s, %s, %s FROM generate_series(1, 60)",
        *(room, eve.login["user"], long_line),
    )
    for type, body, headers in [
        ("say", b"\xff\0", {}),
        ("say", "x" * 2001, {}),
        ("say", "intruding", {"room": quiet}),
        ("history", "", {"room": quiet}),
        ("history", "", {"before": "9" * 500}),
        ("history", "", {"before": "²"}),
        ("join", "", {"room": "\0" * 5000}),
        ("leave", "", {"room": "x" * 5000}),
        ("other", "", {}),
    ]:
        eve.send(type, **{"room": room, "body": body, **headers})
    assert eve.agent.send(rooms.hosts_of(ada)[0], "past the backend").wait(60) == "refused"
    for _ in range(400):
        eve.send("history", room)
    app.say("unhindered")
    app.shows(["unhindered"])
    while "too fast" not in (reason := eve.next("refused")["reason"]):
        assert reason in (
            "A line has 1 to 2,000 characters.",
            *REFUSED.values(),
            "You are not in this room.",
            NO_NAME,
            "The server does not know this kind of request.",
        )
    query = "SELECT max(length(body)), sum(length(body)) FROM roamcast.outbox WHERE recipient = %s"
    [(largest, total)] = rooms.sql(query, eve.agent.name)
    assert largest <= 33_000 and total < 6_000_000
    assert rooms.sql("SELECT error FROM roamcast.inbox WHERE attempts > 0 AND sender = %s", eve.agent.name) == []
    assert rooms.texts_in(quiet) == ["unhindered"]


def test_lines_that_have_waited_for_the_workers_are_not_taken_for_a_flood(rooms, device):
    ada, room = unique("Ada"), unique("room")
    phone = device(ada).join(room)
    with rooms.connect() as db:
        db.execute("SELECT FROM chat.accounts WHERE name = %s FOR UPDATE", [ada])
        phone.send("rooms")
        for text in (said := ["one", "two", "three"]):
            phone.send("say", room, text)
        waiting = "SELECT FROM roamcast.inbox WHERE sender = %s AND state = 'waiting'"
        until(lambda: len(rooms.sql(waiting, phone.agent.name)) == 4, "the requests are in the inbox")
        age = "UPDATE roamcast.inbox SET time = time - interval '1 hour' WHERE sender = %s AND body <> ''"
        rooms.sql(age, phone.agent.name)
    until(lambda: rooms.texts_in(room) == said, "the lines are in the room")


def test_devices_that_have_left_are_removed(rooms, device):
    ada, room = unique("Ada"), unique("room")
    phone, tablet = device(ada).join(room), device(ada, "sign-in").join(room)
    tablet.agent.leave()
    phone.send("say", room, "refused for the tablet")
    reachable = "SELECT host FROM chat.devices WHERE is_reachable AND account = %s"
    until(lambda: rooms.sql(reachable, phone.login["user"]) == [(phone.agent.name,)], "the tablet is left out")
    phone.send("say", room, "only for the phone")
    until(lambda: len(rooms.texts_in(room)) == 2, "both lines are in the room")
    query = "SELECT recipient FROM roamcast.outbox WHERE roamcast.utf8(body) LIKE '%only for the phone%'"
    assert rooms.sql(query) == [(phone.agent.name,)]

    age = "UPDATE chat.devices SET seen_at = now() - interval '200 days' WHERE host = %s"
    rooms.sql(age, tablet.agent.name)
    until(lambda: rooms.host(tablet.agent.name).revoked, "the absent tablet is revoked")
    rooms.sql(age, tablet.agent.name)
    until(lambda: rooms.hosts_of(ada) == [phone.agent.name], "its row is deleted")

    for _ in range(5):
        rooms.http.post("sign-in", json={"name": ada, "password": PASSWORD}).raise_for_status()
    until(lambda: rooms.host(phone.agent.name).revoked, "the oldest of six devices is revoked")
    assert "in use on 5 other devices" in rooms.http.post("check", json={"id": phone.login["id"]}).json()["reason"]


def test_the_login_service_refuses_bad_requests(rooms, device):
    name = unique("Ada")
    ada, key = device(name), {"public_key": generate_keys().public}

    def status(path, fields, **headers):
        return rooms.http.post(path, content=json.dumps(fields), headers={"Content-Type": "application/json"} | headers)

    for wrong, code in {
        f" {name.upper()} ": 409,
        "": 400,
        "a\nb": 400,
        "a  b": 400,
        "x" * 41: 400,
        "\0": 422,
        "\ud800": 422,
    }.items():
        assert status("sign-up", {"name": wrong, "password": PASSWORD}).status_code == code, ascii(wrong)
    for joined, code in {unique("👩\u200d💻"): 200, f"{name[0]}\u200c{name[1:]}": 409, "\u200d": 400}.items():
        assert status("sign-up", {"name": joined, "password": PASSWORD}).status_code == code, ascii(joined)
    assert status("sign-up", {"name": unique("Bob"), "password": "short"}).status_code == 400
    assert status("sign-in", {"name": name, "password": "wrong"}).status_code == 403
    for path in ("enrol", "delete-account"):
        for token in ("", "Bearer", f"Bearer {ada.login['id']}"):
            assert status(path, key, Authorization=token).status_code == 401
    assert status("enrol", {"public_key": "short"}, **ada.headers).status_code == 400
    codes = [status("enrol", {"public_key": generate_keys().public}, **ada.headers).status_code for _ in range(60)]
    assert codes[0] == 200 and 429 in codes

    for _ in range(2):
        assert status("sign-out", {"id": ada.login["id"]}).status_code == 200
    assert status("enrol", key, **ada.headers).status_code == 401


def post_from(rooms, address: str, path: str, headers: dict[str, str] | None = None, **fields: str) -> httpx.Response:
    """Call the login service from another address of the loopback interface."""
    transport = httpx.HTTPTransport(local_address=address)
    with httpx.Client(transport=transport, base_url=rooms.http.base_url, timeout=TIMEOUT_S) as http:
        return http.post(path, json=fields, headers=headers)


def let_pass(rooms, time: str) -> None:
    rooms.sql("UPDATE chat.attempts SET forgotten_at = forgotten_at - %s::interval", time)


@pytest.mark.full
def test_password_guesses_are_limited_and_do_not_lock_out_the_owner_elsewhere(rooms):
    name = unique("Ada")
    login = rooms.http.post("sign-up", json={"name": name, "password": PASSWORD}).json()

    def sign_in(password: str, claimed: int = 0) -> httpx.Response:
        claim = {"X-Forwarded-For": f"192.0.2.{claimed}"}
        return post_from(rooms, "127.0.0.1", "sign-in", claim, name=name.upper() + " " * claimed, password=password)

    with ThreadPoolExecutor(12) as pool:
        codes = [answer.status_code for answer in pool.map(sign_in, ["wrong"] * 12, range(12))]
    assert sorted(codes) == [403] * 5 + [429] * 7
    refusal = sign_in(PASSWORD)
    assert refusal.status_code == 429
    assert 0 < int(refusal.headers["Retry-After"]) <= 300
    assert "too many attempts. Try again in" in refusal.json()["detail"]
    token = {"Authorization": f"Bearer {login['token']}"}
    assert post_from(rooms, "127.0.0.1", "delete-account", token, password=PASSWORD).status_code == 429
    assert post_from(rooms, "127.0.0.2", "sign-in", name=name, password=PASSWORD).status_code == 200

    let_pass(rooms, "5 min")
    assert [sign_in(password).status_code for password in (PASSWORD, "wrong", "wrong")] == [200, 403, 429]
    let_pass(rooms, "1 day")
    until(lambda: not rooms.sql("SELECT FROM chat.attempts"), "the old counts are deleted")


@pytest.mark.parametrize("spread", ["names", "addresses"])
def test_guesses_that_are_spread_out_are_limited_too(rooms, spread):
    def guess(number: int) -> int:
        address, name = ("127.0.0.2", f"name {number}") if spread == "names" else (f"127.0.0.{number}", "name")
        return post_from(rooms, address, "sign-in", name=name, password="wrong").status_code

    with ThreadPoolExecutor(36) as pool:
        assert sorted(pool.map(guess, range(1, 37))) == [403] * 30 + [429] * 6


def test_sign_ups_from_one_address_are_limited(rooms):
    def sign_up(name: str, address: str = "127.0.0.2") -> int:
        return post_from(rooms, address, "sign-up", name=name, password=PASSWORD).status_code

    names = [unique("Ada") for _ in range(24)]
    with ThreadPoolExecutor(24) as pool:
        assert sorted(pool.map(sign_up, names)) == [200] * 20 + [429] * 4
    assert len(rooms.sql("SELECT FROM chat.accounts WHERE name = ANY (%s)", names)) == 20
    assert sign_up(unique("Bob"), "127.0.0.3") == 200
    let_pass(rooms, "10 min")
    assert [sign_up(unique("Bob")) for _ in range(2)] == [200, 429]


@pytest.mark.full
def test_a_token_deletes_an_account_only_with_its_own_password(rooms):
    ada = rooms.http.post("sign-up", json={"name": unique("Ada"), "password": PASSWORD}).json()
    eve = {"name": unique("Eve"), "password": "another password"}
    rooms.http.post("sign-up", json=eve).raise_for_status()
    token = {"Authorization": f"Bearer {ada['token']}"}
    for fields in ({}, {"password": ""}, eve):
        assert rooms.http.post("delete-account", json=fields, headers=token).status_code == 403
    assert rooms.http.post("check", json={"id": ada["id"]}).json() is None
    assert rooms.http.post("delete-account", json={"password": PASSWORD}, headers=token).status_code == 200
    assert rooms.sql("SELECT FROM chat.accounts WHERE id = %s", ada["user"]) == []
    assert rooms.http.post("check", json={"id": ada["id"]}).json()["discard"]


def test_a_push_saves_the_waiting_lines_without_a_tab_and_a_sign_out_closes_its_notification(rooms, chromium, device):
    room, origin = unique("room"), rooms.new_origin()
    chromium.call("Browser.grantPermissions", origin=origin, permissions=["notifications"])
    app = App(chromium, origin).enter(unique("Ada")).join(room)
    app.tab.run("navigator.serviceWorker.ready.then(() => {})")
    app.tab.run("location = '/icon.svg'")
    app.tab.expect("location.pathname + document.readyState", "/icon.svgcomplete")
    app.tab.call("ServiceWorker.enable")
    [registration, *_] = until(
        lambda: [
            one["registrationId"]
            for update in app.tab.seen("ServiceWorker.workerRegistrationUpdated")
            for one in update["registrations"]
        ],
        "the registration",
    )
    shown = "navigator.serviceWorker.ready.then((it) => it.getNotifications()).then((all) => all.length)"
    bob = device(unique("Bob")).join(room)
    bob.send("say", room, "while away")
    bob.next("lines")
    until(lambda: not rooms.sql("SELECT FROM roamcast.outbox WHERE state IN ('new', 'pending')"), "all is stored")
    displayed = app.tab.record_notifications()
    app.tab.call("ServiceWorker.deliverPushMessage", origin=origin, registrationId=registration, data="")
    until(displayed, "the notification")
    app.tab.expect(shown, 1)
    assert "while away" in app.stored()

    page = App(chromium, origin)
    page.click("Sign out")
    page.shows_sign_in()
    assert page.tab.run(shown) == 0


def test_a_restart_keeps_everything_and_a_fresh_start_signs_the_browser_out(tmp_path):
    with run_rooms() as rooms, open_chromium(tmp_path) as chromium:
        app = App(chromium, rooms.new_origin()).enter("Ada").join("general")
        app.say("one")
        app.shows(["one"])
        app.tab.run("navigator.serviceWorker.ready.then(() => {})")
        second = Example(rooms.home, "rooms", "--port", 0, "--dir", rooms.home / "data")
        assert second.finish() == 3 and "another run uses" in second.output
        second.close()
        rooms.stop()
        app.reload()  # from the service worker's cache
        app.say("two")
        app.shows(["one"], {"two": "Waiting to send"})
        rooms.start()
        app.shows(["one", "two"])

        rooms.example.finish(signal.SIGKILL)
        until(lambda: not rooms.example.leftover_processes(), "the children of a killed run have ended")
        rooms.example.close()
        shutil.rmtree(rooms.home / "data")
        rooms.start()
        app.shows_sign_in("The server has ended your sign-in.")
        app.enter("Ada")
        rooms.stop()


def test_a_named_database_is_used_and_one_of_an_earlier_station_is_explained(database):
    with run_rooms("--database", database) as rooms:
        with ExitStack() as cleanup:
            Device(rooms, cleanup, "Ada").join("general")
        rooms.stop()
        assert not (rooms.home / "data/postgres").exists()
        shutil.rmtree(rooms.home / "data")
        with pytest.raises(AssertionError, match=r"(?s)another group.*DROP SCHEMA chat, roamcast"):
            rooms.start()
        assert rooms.example.finish() == 3
        rooms.example.assert_clean_exit()
