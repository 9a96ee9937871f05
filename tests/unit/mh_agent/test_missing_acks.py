"""A program that forgets `ack` is told: by the status and the log, by `close`, and by a drain."""

from __future__ import annotations

import queue
import subprocess
import sys

import pytest

from roamcast.mh_agent.delivery import missing_acks
from roamcast.middleware.mobile_host import parking
from roamcast.middleware.model.host_frames import Ping, Pong

pytestmark = pytest.mark.full
REMEDY = "call ack() on each event when it is done"


@pytest.fixture
def watched(make_agent, monkeypatch):
    """Return an agent that reports a stop after 0.1 s, and a function that waits for its next reported problem."""
    monkeypatch.setattr(missing_acks, "STOPPED_AFTER", 100_000)
    problems = queue.SimpleQueue()

    def next_problem():
        while (problem := problems.get(timeout=30)) is None:
            pass
        return problem

    return make_agent(on_status=lambda status: problems.put(status["problem"])), next_problem


def take(agent, count):
    return [agent.receive(10) for _ in range(count)]


def test_a_full_window_is_reported_once_until_the_delivery_goes_on(watched, station, caplog):
    agent, next_problem = watched
    station.welcome(window_entries=3)
    station.deliver(0, b"secret", b"2", b"3")
    events = take(agent, 3)
    assert REMEDY in next_problem()
    assert not agent.wait_for(lambda: agent.status["problem"] is None, 0.3)
    [line] = caplog.messages
    assert REMEDY in line and "3 in all; the oldest is the message bob/7/1" in line and "secret" not in line
    events[0].ack()
    assert agent.status["problem"] is None


@pytest.mark.parametrize(("count", "size"), [(4, 250_000), (3, 256 << 10)], ids=["bodies", "headers"])
def test_a_window_without_room_for_the_next_message_is_reported(watched, station, count, size):
    agent, next_problem = watched
    station.welcome()
    for position in range(count):
        station.deliver(position, bytes(size))
    take(agent, count)
    station.expect(Ping)
    station.send(Pong(count, end=count))
    station.expect(Ping)
    assert agent.status["problem"] is None  # nothing is waiting
    station.send(Pong(count, end=count + 1))
    assert REMEDY in next_problem()


def test_a_program_that_acknowledges_only_the_last_of_a_batch_is_told(watched, station, monkeypatch):
    monkeypatch.setattr(parking, "EVENTS_MAX", 2)
    agent, next_problem = watched
    station.welcome()
    station.deliver(0, b"1", b"2", b"3", b"4")
    take(agent, 3)[-1].ack()
    assert REMEDY in next_problem()


@pytest.mark.parametrize("window", [2, 512], ids=["with unread events", "with room"])
def test_a_slow_handler_is_no_problem(watched, station, caplog, window):
    agent, _ = watched
    station.welcome(window_entries=window)
    station.deliver(0, b"1", b"2")
    assert agent.wait_for(lambda: agent.status["in_hand"] == 2, 10)
    take(agent, 1 if window == 2 else 2)
    assert not agent.wait_for(lambda: agent.status["problem"], 0.4)
    assert not caplog.messages


def test_close_warns_once(loaded, caplog):
    with loaded() as agent:
        take(agent, 3)[0].ack()
        agent.close()
    assert caplog.messages == [
        f"ada: unacknowledged events will come again; {REMEDY} (2 in all; the oldest is the message bob/7/2)"
    ]


def test_close_says_nothing_of_unread_events_or_those_of_a_block(loaded, caplog):
    agent = loaded()
    agent.receive(10).ack()
    with agent.reader():
        agent.receive(10)
        agent.close(acknowledge=False)
    assert not caplog.messages


def test_a_program_that_ends_without_close_is_warned(credential, station):
    program = "import sys; from roamcast.mh_agent import Agent; Agent(sys.argv[1]).receive(10)"
    with subprocess.Popen([sys.executable, "-c", program, credential], stderr=subprocess.PIPE, text=True) as process:
        station.welcome()
        station.deliver(0, b"1")
        assert REMEDY in process.communicate(timeout=30)[1]


def test_a_drain_names_the_missing_acknowledgements(loaded, caplog):
    drain = loaded().drain(0.5)
    count = len(list(drain))
    assert not drain.complete
    assert REMEDY in drain.problem and f"{count} in all; the oldest is the message bob/7/1" in drain.problem
    assert f"drain timed out: {drain.problem}" in caplog.text


def test_a_drain_names_what_else_it_has_waited_for(make_agent, station, caplog):
    agent = make_agent()
    station.expect(object)
    drain = agent.drain(0.1)
    assert (list(drain), drain.complete, drain.problem) == ([], False, "no station has answered yet")
    assert "drain timed out: no station" in caplog.text
    agent.resume()
    station.welcome()
    agent.send("bob", "unconfirmed")
    assert agent.wait_for(lambda: agent.status["state"] == "open", 10)
    drain = agent.drain(0.1)
    assert list(drain) == []
    assert "queued messages are not confirmed" in drain.problem
