"""A drain ends at the position that the station names, and yields to the application's later calls."""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from roamcast.mh_agent import Agent, AsyncAgent
from roamcast.middleware.model.host_frames import Data, Grant, Ping, Pong, Uack
from tests.unit.mh_agent.token_sessions import NOON, deliver, grant


def drain_with_agent(credential, call):
    with Agent(credential, suspended=True) as agent:
        events, bodies = agent.drain(60), []
        for event in events:
            bodies.append(event.body)
            call(agent)
            event.ack()
        return bodies, events.complete, agent.status["state"]


def drain_with_async_agent(credential, call):
    async def main():
        async with AsyncAgent(credential, suspended=True) as agent:
            events, bodies = agent.drain(60), []
            async for event in events:
                bodies.append(event.body)
                if (result := call(agent)) is not None:
                    await result
                await agent.ack(event)
            return bodies, events.complete, agent.status["state"]

    return asyncio.run(main())


@pytest.fixture(params=[drain_with_agent, drain_with_async_agent])
def start_drain(request, credential, station):
    """Start a drain whose handler makes a call, and wait for its first PING."""
    with ThreadPoolExecutor(1) as pool:

        def start(call=lambda agent: None):
            drain = pool.submit(request.param, credential, call)
            station.welcome()
            station.expect(Ping)
            return drain

        yield start


def answer_until_done(station, drain, sent, end):
    """Answer every PING, and return the cursor of the last."""
    cursor = None
    while not drain.done():
        if station.socket.poll(20) and isinstance(frame := station.expect(object), Ping):
            cursor = frame.cursor
            station.send(Pong(sent, end=end))
    return cursor


def test_a_drain_waits_for_the_named_position_and_no_further(start_drain, station):
    drain = start_drain()
    for _ in range(3):  # a silent station, which is fetching a body
        station.send(Pong(0, end=2))
        station.expect(Ping)
    station.deliver(0, b"1", b"2", b"later")
    station.send(Pong(3, end=9))
    assert answer_until_done(station, drain, 3, 9) == 2
    assert drain.result() == ([b"1", b"2"], True, "off")


def test_a_drain_sends_what_its_handler_has_queued(start_drain, station):
    def reply(agent):
        sending = agent.send("bob", b"reply")
        return sending if isinstance(agent, AsyncAgent) else None

    drain = start_drain(reply)
    station.send(Pong(0, end=1))
    station.deliver(0, b"1")
    epoch = station.expect(Data).epoch
    station.send(Pong(1, end=1), Pong(1, end=1), Pong(1, end=1))
    assert not wait([drain], 0.2).done
    station.send(Uack(epoch, 1, 1, 1))
    answer_until_done(station, drain, 1, 1)
    assert drain.result() == ([b"1"], True, "off")


def test_resume_during_a_drain_leaves_the_agent_attached(start_drain, station):
    drain = start_drain(lambda agent: agent.resume())
    station.deliver(0, b"1")
    station.send(Pong(1, end=1))
    answer_until_done(station, drain, 1, 1)
    assert drain.result() == ([b"1"], True, "open")


def test_suspend_ends_a_drain_at_once(start_drain, station, caplog):
    drain = start_drain(lambda agent: agent.suspend())
    station.deliver(0, b"1", b"2")
    assert drain.result(30) == ([b"1"], False, "off")
    assert "timed out" not in caplog.text


@pytest.mark.full
@pytest.mark.parametrize("call", ["drain", "catch_up"])
def test_an_event_of_an_earlier_session_is_awaited(make_agent, station, call):
    def drain(timeout):
        events = agent.drain(timeout)
        return not list(events) and events.complete

    agent = make_agent()
    grant(station)
    deliver(station, b"slow")
    event = agent.receive(60)
    agent.suspend()
    with ThreadPoolExecutor(1) as pool:
        push = pool.submit(drain if call == "drain" else agent.catch_up, 60)
        station.welcome(at=-1, grant=Grant((0, 4, 1), (0, 4, 1), 0), reading=NOON)
        for _ in range(20):
            if station.socket.poll(30) and isinstance(station.expect(object), Ping):
                station.send(Pong(-1, end=-1))
        assert not push.done()
        event.ack()
        answer_until_done(station, push, -1, -1)
        assert push.result()
