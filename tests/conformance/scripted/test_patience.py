"""An agent waits longer while no station is quick, and only then."""

import time

import pytest

from roamcast.middleware.model.host_frames import Ack, Data, Hello
from tests.conformance.scripted.station import Connection

LATE_S = 6
"""More than the usual time for HELLO, and for a message at a silent station."""
SLOW_PERIOD_S = 30


def without_wait(connection, frame, usual=Connection.receive):
    if not isinstance(frame, Hello):
        usual(connection, frame)


def late_session(script):
    """Answer each HELLO late, without a WAIT, until the agent accepts a WELCOME."""

    def welcome_late(attempt):
        time.sleep(LATE_S)
        attempt.welcome()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Connection, "receive", without_wait)
        script.open()
        return script.answer(welcome_late, lambda new: new.received(Ack), "the agent waits for a late WELCOME")


def send_to_silent_station(script, session):
    session.connection.is_silent = True
    sent = script.host.send("bob", "up")
    session.expect(Data, number=1)
    return sent


@pytest.mark.in_ci("python", "node", "kotlin")
def test_a_slow_station_keeps_its_host_if_there_is_no_quicker_one(script):
    session = late_session(script)
    sent = send_to_silent_station(script, session)
    time.sleep(LATE_S)
    assert not session.is_abandoned, "the agent waits for a late UACK"
    session.confirm(1)
    script.host.reaches(sent)


@pytest.mark.long
def test_a_silent_station_is_left_again_once_it_has_been_quick(script):
    """An agent that was still patient would wait for more than a minute."""
    session = late_session(script)
    time.sleep(SLOW_PERIOD_S + LATE_S)
    send_to_silent_station(script, session)
    script.wait(lambda: session.is_abandoned, "the slow period ends")
