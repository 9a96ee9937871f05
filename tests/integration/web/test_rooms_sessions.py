"""`dev.py rooms` after a session has expired: the user signs in again, and keeps the lines, drafts and outbox."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta

import pytest

from tests.integration.web.rooms import PASSWORD, App, unique
from tests.support.waiting import until

ANSWER_ENROLMENTS = """{
  const { fetch } = window;
  window.fetch = async (path, options) => {
    if (path !== "/api/enrol") return fetch(path, options);
    window.key = JSON.parse(options.body).public_key;
    return window.credential ? new Response(credential) : new Response("", { status: 401 });
  };
}"""
"""The sessions of the example's backend never expire, so the page gets the answers of one whose sessions do."""


@pytest.mark.long
def test_an_expired_session_signs_nobody_out(rooms, chromium):
    ada, room = unique("Ada"), unique("room")
    app = App(chromium, rooms.new_origin()).enter(ada).join(room)
    app.say("before")
    app.shows(["before"])
    [host] = rooms.hosts_of(ada)
    app.tab.run(ANSWER_ENROLMENTS)
    rooms.admin.settings.set("login-exempt", "@backend @trusted", confirm=True)
    app.has_status("Offline")
    app.say("meanwhile")
    app.fill("[aria-label=Message]", "a draft")
    app.click("Sign in again")

    valid_until = datetime.now(UTC) + timedelta(hours=1)
    groups = [rooms.variables["ROAMCAST_HOST_GROUP"]]
    renewed = rooms.admin.hosts.enrol(host, public_key=app.tab.run("key"), groups=groups, valid_until=valid_until)
    app.tab.run(f"window.credential = {json.dumps(renewed.credential)}")
    app.fill("dialog[open] [name=password]", PASSWORD)
    app.click("Sign in")
    until(lambda: rooms.texts_in(room) == ["before", "meanwhile"], "the waiting line is in the room")
    app.shows(["before", "meanwhile"])
    app.has_draft("a draft")
    app.sign_out()
    app.shows_sign_in()
    until(lambda: rooms.host(host).revoked, "the host is revoked")
    assert "meanwhile" not in app.stored()
