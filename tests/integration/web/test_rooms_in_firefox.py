"""The steps of the guide to the chat with rooms, in Firefox."""

from __future__ import annotations

import pytest

from tests.integration.web.rooms import REFUSED, App, run_rooms
from tests.support.firefox import open_firefox
from tests.support.page import COUNT_PERSISTS
from tests.support.waiting import until

pytestmark = pytest.mark.long


def test_the_guides_steps_work_and_a_visitor_is_asked_for_no_permission(tmp_path):
    with open_firefox(tmp_path / "profile") as firefox, run_rooms() as rooms:
        firefox.call("script.addPreloadScript", functionDeclaration=COUNT_PERSISTS)
        first = App(firefox, origin := rooms.new_origin())
        first.shows_sign_in()
        assert first.tab.run("persists") == 0
        first.enter("Ada").join("general")
        assert first.tab.run("persists") == 1

        bob = App(firefox, rooms.new_origin()).enter("Bob").join("general")
        second = App(firefox, origin, "general")
        tablet = App(firefox, rooms.new_origin(), "general").enter("Ada", "Sign in")
        apps, said = [first, bob, second, tablet], ["<b>one</b>", "雪 👩‍👩‍👧", "three", "four"]
        for app in apps:
            app.tab.expect("document.querySelector('li.hint').textContent.startsWith('This room was created')")
            app.record_frames()
        for count, (app, text) in enumerate(zip(apps, said, strict=True), 1):
            app.say(text)
            bob.shows(said[:count])
        for app in apps:
            app.shows(said)
            app.showed_each_line_once()
        first.tab.close()

        second.tab.run("navigator.serviceWorker.ready.then(() => {})")
        rooms.stop()
        second.say("offline")
        second.reload()
        second.shows(said, {"offline": "Waiting to send"})
        rooms.start()
        said.append("offline")
        for app in (second, bob, tablet):
            app.shows(said)

        second.say(*REFUSED)
        second.shows(said, REFUSED)
        assert rooms.texts_in("general") == said
        rooms.stop()
        second.say("sent later")
        second.sign_out()
        second.shows_sign_in("1 message will be sent")
        assert "offline" not in second.stored()
        second.reload()
        second.shows_sign_in()
        rooms.start()
        bob.shows([*said, "sent later"])
        until(lambda: not any(text in second.stored() for text in ("sent later", "secretKey")), "nothing is left")
        assert second.tab.run("persists") == 0
        assert firefox.uncaught_errors() == []
