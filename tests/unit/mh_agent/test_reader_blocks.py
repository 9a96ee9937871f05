"""A `reader` block acknowledges the events that its code has finished, and no others."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from roamcast.mh_agent import Agent, AgentClosed, AsyncAgent, LocalProtocolError
from roamcast.mh_agent.delivery.receiving import Receiver


def take(agent):
    with agent.reader():
        return agent.receive(10)


def test_the_end_of_a_block_acknowledges(loaded, saved_state):
    agent = loaded()
    with agent.reader():
        agent.receive_many(2, 10)
        assert saved_state().cursor == 0
    assert saved_state().cursor == 2


def test_a_block_acknowledges_nothing_in_manual_mode(loaded, saved_state):
    with loaded(acknowledge="manual") as agent:
        take(agent)
    assert saved_state().cursor == 0


@pytest.mark.parametrize("mode", ["auto", "manual"])
def test_the_event_of_a_failed_block_comes_again_although_the_error_is_caught(loaded, saved_state, mode):
    agent = loaded(acknowledge=mode)
    with contextlib.suppress(ValueError), agent.reader():
        raise ValueError(agent.receive(10))
    assert saved_state().cursor == 0
    again = take(agent)
    assert (again.body, again.redelivered) == (b"1", True)


def test_a_failed_block_wakes_a_waiting_reader(make_agent, station):
    agent = make_agent()
    station.welcome()
    station.deliver(0, b"1")
    with ThreadPoolExecutor(1) as pool:
        with contextlib.suppress(ValueError), agent.reader():
            agent.receive(10)
            other = pool.submit(take, agent)
            raise ValueError
        assert other.result().body == b"1"


def test_an_inner_block_leaves_the_outer_event_unfinished(loaded, saved_state, parked_bodies):
    agent = loaded()
    with agent.reader():
        agent.receive(10)
        take(agent)
        assert (saved_state().cursor, parked_bodies()) == (2, [b"1"])
    assert parked_bodies() == []


def test_a_block_covers_the_threads_that_fetch_for_it(loaded, saved_state):
    agent = loaded()

    async def fail_at_the_second():
        with agent.reader():
            await asyncio.to_thread(agent.receive, 10)
            await asyncio.to_thread(agent.receive, 10)
            raise ValueError

    with pytest.raises(ValueError):
        asyncio.run(fail_at_the_second())
    agent.close()
    assert saved_state().cursor == 1


def test_an_event_that_arrives_after_its_block_is_not_lost(make_agent, station, monkeypatch):
    agent = make_agent()
    station.welcome()
    waiting, poll = threading.Event(), Receiver.poll
    monkeypatch.setattr(Receiver, "poll", lambda *arguments: (waiting.set(), poll(*arguments))[1])
    with ThreadPoolExecutor(1) as pool:
        with agent.reader():
            abandoned = pool.submit(contextvars.copy_context().run, agent.receive, 10)
            assert waiting.wait(10)
        station.deliver(0, b"1")
        assert abandoned.result().body == b"1"
    assert take(agent).body == b"1"


@pytest.mark.parametrize("error", [ValueError, KeyboardInterrupt, SystemExit])
@pytest.mark.parametrize("events", [iter, lambda agent: agent.drain()], ids=["iteration", "drain"])
def test_close_during_an_exception_does_not_acknowledge(loaded, saved_state, error, events):
    agent = loaded()
    with pytest.raises(error), agent.reader():
        try:
            for event in events(agent):
                if event.body == b"2":
                    raise error
        finally:
            agent.close()
    assert saved_state().cursor == 1


def test_close_acknowledges_despite_an_exception_that_is_older_than_the_event(loaded, saved_state):
    agent = loaded()
    try:
        raise ValueError
    except ValueError:
        with agent.reader():
            agent.receive(10)
            agent.close()
    assert saved_state().cursor == 1


def test_a_block_does_not_acknowledge_what_was_received_outside(loaded, saved_state, parked_bodies):
    agent = loaded()
    agent.receive(10)
    take(agent)
    assert (saved_state().cursor, parked_bodies()) == (2, [b"1"])


def test_close_does_not_acknowledge_for_a_busy_block(loaded, saved_state):
    agent = loaded()
    with agent.reader(), ThreadPoolExecutor(1) as pool:
        agent.receive(10)
        pool.submit(agent.close, 0).result()
    assert saved_state().cursor == 0


def test_close_lets_a_block_finish(loaded, saved_state, monkeypatch):
    monkeypatch.setattr("roamcast.mh_agent.runtime.HANDLER_GRACE_S", 10)
    agent = loaded()
    closer = threading.Thread(target=contextvars.Context().run, args=[agent.close])
    with agent.reader():
        for _ in agent:
            closer.start()
            assert agent.wait_for(lambda: agent._runtime.receiver.closing, 10)
    closer.join()
    assert saved_state().cursor == 1


class Closer:
    def __init__(self, agent):
        self.agent = agent

    def __call__(self, *_):
        self.agent.close()


@pytest.mark.parametrize(
    "handler_of",
    [lambda agent: lambda *_: agent.close(), Closer, lambda agent: functools.partial(Closer(agent), 1)],
    ids=["function", "object", "partial"],
)
def test_close_in_a_signal_handler_does_not_acknowledge(loaded, saved_state, handler_of):
    agent = loaded()
    previous = signal.signal(signal.SIGUSR1, handler_of(agent))
    try:
        with agent.reader():
            for _ in agent:
                signal.raise_signal(signal.SIGUSR1)
    finally:
        signal.signal(signal.SIGUSR1, previous)
    assert saved_state().cursor == 0


def test_a_failed_consumer_of_a_delegating_generator_acknowledges_nothing(credential, station, saved_state):
    def events():
        with Agent(credential) as agent, agent.reader():
            station.welcome()
            station.deliver(0, b"1", b"2")
            assert agent.wait_for(lambda: agent.status["in_hand"] == 2, float("inf"))
            yield from agent

    with pytest.raises(ValueError, match="handler"):
        for event in events():
            if event.body == b"2":
                raise ValueError("handler")
    assert saved_state().cursor == 1


PASSED = r'already acknowledged .* receive outside a block, or pass acknowledge="manual"'


@pytest.mark.parametrize("step", [lambda agent: agent.receive(10), lambda agent: None], ids=["receive", "end"])
def test_the_ack_of_a_worker_for_a_passed_event_fails_in_both_places(loaded, saved_state, step):
    agent = loaded()
    with ThreadPoolExecutor(1) as pool, pytest.raises(LocalProtocolError, match=PASSED), agent.reader():
        first, _ = agent.receive(10), agent.receive(10)
        assert isinstance(pool.submit(first.ack).exception(), LocalProtocolError)
        step(agent)
    assert saved_state().cursor == 1
    assert take(agent).body == b"2"


def test_that_error_wakes_a_block_that_waits(make_agent, station):
    agent = make_agent()
    station.welcome()
    station.deliver(0, b"1")

    def work(event):
        assert agent.wait_for(lambda: not agent.status["unacknowledged"], 10)
        agent.ack([event])

    with ThreadPoolExecutor(1) as pool, pytest.raises(LocalProtocolError, match=PASSED), agent.reader():
        pool.submit(work, agent.receive(10))
        agent.receive(60)


def test_that_error_reaches_the_next_block_of_a_loop_and_the_log(loaded, caplog):
    agent = loaded()
    with ThreadPoolExecutor(1) as pool:
        assert isinstance(pool.submit(take(agent).ack).exception(), LocalProtocolError)
        assert pool.submit(take, agent).result().body == b"2"
    assert "already acknowledged" in caplog.text
    with pytest.raises(LocalProtocolError, match=PASSED):
        take(agent)


def test_close_raises_that_error_if_no_block_follows(loaded, caplog):
    with pytest.raises(LocalProtocolError, match=PASSED), loaded() as agent, ThreadPoolExecutor(1) as pool:
        with agent.reader():
            events = agent.receive_many(3, 10)
        for event in events:
            pool.submit(event.ack)
    [line] = caplog.messages
    assert line.endswith("(the message bob/7/1)")


def test_a_timely_ack_and_one_of_the_block_itself_are_no_error(loaded, saved_state):
    agent = loaded()
    with ThreadPoolExecutor(1) as pool, agent.reader():
        first = agent.receive(10)
        pool.submit(first.ack).result()
        second, _ = agent.receive(10), agent.receive(10)
        pool.submit(first.ack).result()
        second.ack()
    assert saved_state().cursor == 3


def test_the_caller_that_passes_an_event_counts_as_its_block(credential, station):
    async def main():
        async def job():
            first, _ = await agent.receive(10), await agent.receive(10)
            await agent.ack(first)

        async with AsyncAgent(credential) as agent:
            await asyncio.to_thread(station.welcome)
            station.deliver(0, b"1", b"2", b"3")
            with agent.reader():
                await asyncio.create_task(job())
            with pytest.raises(LocalProtocolError, match=PASSED), agent.reader():
                held = await agent.receive(10)
                await asyncio.create_task(asyncio.to_thread(agent.agent.receive, 0))
                await agent.ack(held)

    asyncio.run(main())


def test_a_receive_that_is_still_queued_does_not_give_back_what_its_block_has_finished(
    credential, station, saved_state
):
    async def main():
        async with AsyncAgent(credential) as agent:
            await asyncio.to_thread(station.welcome)
            station.deliver(0, b"1")
            busy = threading.Event()
            with agent.reader():
                early = agent.receive(0)  # so it does not pass the event below
                await agent.receive(10)
                agent._submit(busy.wait, 10)
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(early, 0.01)
            busy.set()
            assert await agent.receive(0) is None

    asyncio.run(main())
    assert saved_state().cursor == 1


def test_a_block_passes_nothing_after_close(loaded):
    agent = loaded()
    with agent.reader():
        event = agent.receive(10)
        agent.close(acknowledge=False)
    with ThreadPoolExecutor(1) as pool:
        assert type(pool.submit(event.ack).exception()) is AgentClosed


def test_the_ack_of_another_task_for_a_passed_event_fails_in_both_places(credential, station):
    async def main():
        async def work(event):
            await agent.ack(event)

        async with AsyncAgent(credential) as agent:
            await asyncio.to_thread(station.welcome)
            station.deliver(0, b"1", b"2")
            with pytest.raises(LocalProtocolError, match=PASSED), agent.reader():
                first, _ = await agent.receive(10), await agent.receive(10)
                await asyncio.wait_for(agent.ack(first), 10)
                [error] = await asyncio.gather(work(first), return_exceptions=True)
                assert isinstance(error, LocalProtocolError)

    asyncio.run(main())


def test_close_can_decline_to_acknowledge(loaded, saved_state):
    agent = loaded()
    with agent.reader():
        agent.receive(10)
        agent.receive(10)
        agent.close(acknowledge=False)
    assert saved_state().cursor == 1


def test_async_agent_has_blocks_and_can_decline_to_acknowledge(credential, station, saved_state):
    async def main():
        async with AsyncAgent(credential) as agent:
            await asyncio.to_thread(station.welcome)
            station.deliver(0, b"1", b"2")

            async def fetch():
                return await agent.receive(10)

            with contextlib.suppress(ValueError), agent.reader():
                raise ValueError(await asyncio.create_task(fetch()))
            with agent.reader():
                assert (await asyncio.create_task(fetch())).body == b"1"
            await agent.receipts()
            assert saved_state().cursor == 1
            with agent.reader():
                assert (await fetch()).body == b"2"
                await agent.close(acknowledge=False)

    asyncio.run(main())
    assert saved_state().cursor == 1
