"""A push meets a station that has answered WAIT, or a connection whose timeouts have grown."""

from __future__ import annotations

import threading
import time

import pytest

from roamcast.middleware.model import host_frames as frames
from tests.conformance.scene import PUSH_S
from tests.conformance.scripted.script import Script, Session, mail
from tests.conformance.scripted.station import Connection, station_clock

pytestmark = [pytest.mark.needs("drain"), pytest.mark.long]

WAIT = frames.Wait("the station is busy", 0, 0)
WAIT_INTERVAL_S = 5


def assert_push_attaches_again(script: Script) -> None:
    """Leave the attempts so far unanswered, and deliver a message on a new one."""

    def serve(session: Session) -> None:
        session.welcome()
        session.deliver_at((0, mail(1, "order")))

    for attempt in script.attempts:
        attempt.is_answered = attempt.connection.is_silent = True
    push = script.host.ask("catch_up", timeout=PUSH_S)
    script.answer(serve, lambda _: push in script.host.answers, "the end of the push")
    assert script.host.answer(push)["complete"]
    assert script.host.bodies_through("order") == ["order"]


def test_a_push_replaces_a_connection_whose_hello_is_unanswered(script, monkeypatch):
    with monkeypatch.context() as deaf:
        deaf.setattr(Connection, "receive", lambda *_: None)
        script.open("auto")
        script.wait(lambda: script.attempts, "a HELLO")
    assert_push_attaches_again(script)


@pytest.mark.parametrize("during", ["attempt", "session"])
def test_a_push_replaces_a_connection_that_died_after_a_wait(script, during):
    script.open("auto")
    if during == "session":
        script.accept().send(WAIT)
    script.wait(lambda: script.attempts, "a HELLO")
    time.sleep(2)  # a spare is due 6 s after the last WAIT, which is then 4 s into the push
    assert_push_attaches_again(script)


def test_a_push_replaces_a_connection_whose_timeouts_have_backed_off(script):
    """A session that times out before its first PONG gives the next one 30 s more."""
    script.open("auto")
    (first := script.accept()).connection.is_silent = True
    first.send(frames.Progress())  # counts as traffic, which a PING follows
    script.accept()
    assert_push_attaches_again(script)


@pytest.mark.parametrize("during", ["attempt", "session"])
def test_a_push_keeps_the_connection_to_a_station_that_repeats_wait(script, during):
    host = script.open("auto")
    session = script.accept() if during == "session" else script.wait(lambda: script.attempts, "a HELLO")[-1]
    session.connection.is_silent = True
    host.ask("catch_up", timeout=PUSH_S)
    for _ in range(2):
        session.send(WAIT)
        time.sleep(WAIT_INTERVAL_S)
    assert not session.is_abandoned


def test_a_push_keeps_a_connection_whose_answer_came_while_the_process_was_frozen(script):
    host = script.open("auto")
    (session := script.accept()).connection.is_silent = True
    push = host.ask("catch_up", timeout=30)
    session.expect(frames.Ping)
    session.connection.is_silent = False
    answer = threading.Timer(
        1, session.send, [frames.Pong(session.position, reading=station_clock(), end=session.position)]
    )
    answer.start()
    try:
        host.freeze(6)
    finally:
        answer.cancel()  # a browser skips the test here
    assert host.answer(push)["complete"]
    assert not session.is_abandoned
