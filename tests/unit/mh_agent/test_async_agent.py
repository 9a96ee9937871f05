"""AsyncAgent: order of calls, cancellation, several tasks, and a loop that never waits for the disk."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import os
import threading

import pytest

from roamcast.mh_agent import Agent, AgentClosed, AsyncAgent
from roamcast.middleware.model.host_frames import Data, Detach, Ping, Pong, Uack


def in_loop(test):
    @functools.wraps(test)
    def run(**fixtures):
        asyncio.run(asyncio.wait_for(test(**fixtures), 60))

    return run


@pytest.fixture
def loaded(credential, station):
    """Open an agent for which the messages 1 to `count` wait."""

    @contextlib.asynccontextmanager
    async def open_agent(count=3, **options):
        async with AsyncAgent(credential, **options) as agent:
            station.welcome()
            station.deliver(0, *(b"%d" % n for n in range(1, count + 1)))
            await agent.wait_for(lambda: agent.status["in_hand"] == count)
            yield agent

    return open_agent


@in_loop
async def test_async_agent_has_every_member_of_agent(credential):
    assert inspect.signature(AsyncAgent) == inspect.signature(Agent)
    async with AsyncAgent(credential) as agent:
        for name in dir(agent.agent):
            if not name.startswith("_") and callable(member := getattr(agent, name)):
                assert inspect.signature(member).parameters == inspect.signature(getattr(agent.agent, name)).parameters
        assert agent.name == agent.status["name"] == "ada"
    with pytest.raises(AgentClosed):
        await agent.send("bob", b"x")


@in_loop
async def test_overlapping_calls_keep_their_order(credential, saved_state):
    bodies = [b"%d" % n for n in range(200)]
    async with AsyncAgent(credential) as agent:
        await asyncio.gather(*(agent.send("bob", body) for body in bodies), agent.close(0))
    assert [body for _, body, _ in saved_state().outbox.values()] == bodies


@in_loop
async def test_flush_ignores_later_messages_and_does_not_delay_them(loaded, station):
    async with loaded() as agent:
        await agent.send("bob", b"1")
        flushed = asyncio.create_task(agent.flush())
        later = await asyncio.create_task(agent.send("bob", b"2"))
        station.send(Uack(1, station.expect(Data).number, 1, 1))
        assert await flushed
        assert await asyncio.gather(agent.wait(later), agent.close(0)) == ["pending", None]


@in_loop
async def test_the_loop_runs_while_the_disk_is_busy(loaded, monkeypatch):
    steps = threading.Barrier(2, timeout=10)
    async with loaded() as agent:
        with monkeypatch.context() as patch:
            patch.setattr(os, "fsync", lambda _: (steps.wait(), steps.wait()))
            calls = asyncio.gather(agent.send("bob", b"x"), agent.receive(), agent.flush(0))
            await asyncio.to_thread(steps.wait)
        assert agent.status["state"] == "open"
        steps.wait()
        assert (await calls)[1].body == b"1"
        await agent.close(0)


@in_loop
async def test_a_cancelled_receive_loses_and_reorders_nothing(loaded, saved_state):
    async def cancel_after_the_event_was_taken(left):
        call = asyncio.create_task(agent.receive())
        with agent.agent._driver.lock:  # the call starts, but cannot finish yet
            await asyncio.wait([call], timeout=0)
        while agent.agent.status["in_hand"] != left:  # keeps the loop from seeing the result
            pass
        call.cancel()

    async with loaded() as agent:
        with agent.reader():
            await cancel_after_the_event_was_taken(2)
            assert (await agent.receive()).body == b"1"
            await cancel_after_the_event_was_taken(1)
    assert saved_state().cursor == 1


@in_loop
async def test_tasks_acknowledge_in_any_order(loaded, saved_state, parked_bodies):
    async def read_the_rest():
        await agent.ack([await asyncio.wait_for(agent.receive(), 10), await asyncio.wait_for(anext(agent), 10)])

    async with loaded() as agent:
        first = await asyncio.wait_for(agent.receive(), 10)
        await asyncio.create_task(read_the_rest())
        assert (saved_state().cursor, parked_bodies()) == (3, [b"1"])
        await agent.ack(first)
        assert (saved_state().cursor, parked_bodies()) == (3, [])


@in_loop
async def test_a_task_does_not_acknowledge_what_an_earlier_task_left(loaded, saved_state, parked_bodies):
    async def handle():
        if (event := await agent.receive()).body != b"1":
            await agent.ack(event)

    async with loaded(acknowledge="manual") as agent:
        for _ in range(3):
            await asyncio.create_task(handle())
    assert (saved_state().cursor, parked_bodies()) == (3, [b"1"])


@in_loop
async def test_overlapping_receives_do_not_acknowledge_each_other(loaded, saved_state):
    async with loaded() as agent:
        with agent.reader():
            events = await asyncio.gather(agent.receive(), agent.receive())
            assert [event.body for event in events] == [b"1", b"2"] and saved_state().cursor < 1
    assert saved_state().cursor == 2


@pytest.mark.parametrize("ending", ["raises", "cancelled"])
@in_loop
async def test_the_event_of_a_failed_task_comes_again_with_a_block(loaded, saved_state, ending):
    async def read():
        with agent.reader():
            await agent.receive()
            if ending == "raises":
                raise ValueError
            asyncio.current_task().cancel()
            await asyncio.Future()

    async with loaded() as agent:
        with contextlib.suppress(ValueError, asyncio.CancelledError):
            await asyncio.create_task(read())
        event = await agent.receive()
        assert event.body == b"1"
        await agent.ack(event)
        await asyncio.gather(read(), return_exceptions=True)
    assert saved_state().cursor == 1


@in_loop
async def test_close_during_an_exception_does_not_acknowledge(loaded, saved_state):
    async with loaded() as agent:
        with pytest.raises(ValueError):
            try:
                async for _ in agent:
                    raise ValueError
            finally:
                await asyncio.shield(agent.close())
    assert saved_state().cursor < 1


@in_loop
async def test_drain(loaded, station, saved_state):
    def answer():
        while isinstance(station.expect(Ping | Detach), Ping):
            station.send(Pong(3, end=3))

    async with loaded() as agent:
        answering = asyncio.create_task(asyncio.to_thread(answer))
        events = agent.drain()
        with agent.reader():
            assert [event.body async for event in events] == [b"1", b"2", b"3"]
        assert (events.complete, agent.status["state"], saved_state().cursor) == (True, "off", 3)
        await answering
        events = agent.drain(0.01)
        assert [event async for event in events] == []
        assert (events.complete, events.problem) == (False, "no station has answered yet")


@in_loop
async def test_on_status_can_be_a_coroutine_that_closes_the_agent(credential):
    async def on_status(status):
        await agent.close()

    async with AsyncAgent(credential, on_status=on_status) as agent:
        assert [event async for event in agent] == []


@in_loop
async def test_a_cancelled_open_releases_the_state(credential):
    steps = threading.Barrier(2, timeout=10)

    class Store:
        def load(self):
            steps.wait()
            steps.wait()
            return b""

        def append(self, data):
            pass

        def close(self):
            steps.wait()

    opening = asyncio.create_task(AsyncAgent(credential, state=Store()).__aenter__())
    await asyncio.to_thread(steps.wait)
    opening.cancel()
    await asyncio.wait([opening])
    steps.wait()
    steps.wait()


@in_loop
async def test_overlapping_receives_get_events_in_the_order_of_the_calls(loaded, station):
    async with loaded(0) as agent:
        for start in range(0, 200, 5):
            calls = asyncio.gather(*(agent.receive() for _ in range(5)))
            for position in range(start, start + 5):
                await asyncio.to_thread(station.deliver, position, b"%d" % position)
            assert [int(event.body) for event in await calls] == list(range(start, start + 5))


@in_loop
async def test_a_receive_after_a_waiting_one_keeps_its_timeout(loaded, station):
    async with loaded(0) as agent:
        first = asyncio.ensure_future(agent.receive())
        assert await asyncio.ensure_future(agent.receive(0.05)) is None
        station.deliver(0, b"1")
        assert (await first).body == b"1"
