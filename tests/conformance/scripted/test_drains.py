"""The PINGs of a drain: one can find the end of the backlog and confirm its acknowledgement."""

from __future__ import annotations

import pytest

from roamcast.middleware.model import host_frames as frames
from tests.conformance.scripted.script import Script, Session, mail
from tests.conformance.scripted.station import station_clock
from tests.support.waiting import TIMEOUT_S

pytestmark = pytest.mark.needs("drain")


def begin_drain(script: Script, *bodies: str, **fields: int) -> tuple[int, Session]:
    """Begin a drain whose WELCOME has these fields and messages. The test must answer the PINGs."""

    def serve(session: Session) -> None:
        session.connection.is_silent = True
        session.welcome(**fields)
        if bodies:
            session.deliver(*(mail(n, body) for n, body in enumerate(bodies, 1)))

    drain = script.open("drain").ask("drain", timeout=TIMEOUT_S)
    return drain, script.answer(serve, lambda new: new.received(frames.Ping), "a PING")


def pong(session: Session, end: int) -> None:
    session.send(frames.Pong(session.position, reading=station_clock(), end=end))


def test_a_drain_without_a_backlog_needs_one_ping(script):
    drain, session = begin_drain(script)
    pong(session, end=-1)
    assert script.host.answer(drain)["complete"]
    assert len(session.received(frames.Ping)) == 1


def test_a_message_behind_those_of_welcome_belongs_to_the_drain_and_is_confirmed(script):
    drain, session = begin_drain(script, "first", sent=0)
    pong(session, end=1)
    session.deliver(mail(2, "second"))
    answered = 1

    def has_ended() -> bool:
        """Answer each PING. A slow agent may ask for the backlog's end again, and for the confirmation after that."""
        nonlocal answered
        if drain in script.host.answers:
            return True
        if len(session.received(frames.Ping)) > answered:
            answered += 1
            pong(session, end=1)
        return False

    script.wait(has_ended, "the end of the drain")
    last_answered = session.received(frames.Ping)[answered - 1]
    assert last_answered.cursor == 1, "the drain ends only once a PING with its last cursor is answered"
    assert script.host.answer(drain)["complete"]
    assert script.host.bodies_through("second") == ["first", "second"]


def test_a_drain_asks_although_the_messages_that_welcome_announces_do_not_arrive(script):
    drain, session = begin_drain(script, sent=0)
    assert drain not in script.host.answers
    session.connection.is_silent = False
    session.deliver(mail(1, "late"))
    pong(session, end=0)
    assert script.host.answer(drain)["complete"]
    assert script.host.bodies_through("late") == ["late"]
