"""Push notifications that overlap each other or an open app: `catch_up` and simultaneous drains, at a real station."""

from __future__ import annotations

import asyncio
import itertools
import threading
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import nullcontext

import pytest

from roamcast.mh_agent import Agent, AgentClosed, AgentEnded, AsyncAgent
from roamcast.mss_station.testing import LocalGroup
from tests.support.waiting import TIMEOUT_S, until

TEXTS = ["question", "answer", "thanks"]
OVERTAKING_S = 0.3
"""The time that a test gives a faulty agent to go ahead."""
_numbers = itertools.count()


@pytest.fixture(scope="module")
def group():
    with LocalGroup(proxies=False) as group:
        yield group


@pytest.fixture(scope="module")
def office(group):
    return group.agent("office")


@pytest.fixture
def credential(group, office):
    """The credential of a new host, for which TEXTS wait."""
    name = f"phone{next(_numbers)}"
    file = group.credential(name)
    assert office.send_many(name, TEXTS)[-1].wait(TIMEOUT_S) == "stored"
    return file


@pytest.fixture
def pool():
    with ThreadPoolExecutor(4) as pool:
        yield pool


class App:
    """An app whose handler of the question blocks until `go` is set."""

    def __init__(self, agent):
        self.agent, self.saved, self.replies = agent, [], []
        self.busy, self.go = threading.Event(), threading.Event()

    def read(self, events, error=None):
        with self.agent.reader():
            for event in events:
                if event.text == "question":
                    self.busy.set()
                    assert self.go.wait(TIMEOUT_S)
                if error is not None:
                    raise error
                self.saved.append(event.text)
                self.replies.append(self.agent.reply(event, "saved"))

    def drain(self, error=None):
        self.read(events := self.agent.drain(TIMEOUT_S), error)
        return events.complete

    def hold_up(self, calls):
        assert self.busy.wait(TIMEOUT_S)
        assert not wait(calls, OVERTAKING_S).done
        self.go.set()
        return [call.result() for call in calls]

    @property
    def state(self):
        return self.agent.status["state"]


@pytest.fixture
def app(credential, pool):
    with Agent(credential, suspended=True) as agent:
        app = App(agent)
        yield app
        app.go.set()


@pytest.mark.parametrize("opened", ["before", "meanwhile", "never"])
def test_catch_up_waits_for_the_reader_and_leaves_the_link_as_the_app_wants_it(app, pool, opened):
    pool.submit(app.read, app.agent)
    if opened == "before":
        app.agent.resume()
    pushes = [pool.submit(app.agent.catch_up, TIMEOUT_S) for _ in range(2)]
    assert app.busy.wait(TIMEOUT_S)
    if opened == "meanwhile":
        app.agent.resume()
    assert app.hold_up(pushes) == [True, True]
    assert app.saved == TEXTS and [reply.state for reply in app.replies] == ["stored"] * 3
    assert app.state == ("off" if opened == "never" else "open")


def test_catch_up_waits_for_a_parked_event(app, pool):
    for _ in range(2):
        pool.submit(app.read, app.agent)
    push = pool.submit(app.agent.catch_up, TIMEOUT_S)
    until(lambda: app.agent.status["parked"], "the question is parked")
    assert app.hold_up([push]) == [True]


def test_catch_up_completes_in_an_app_that_never_stops_sending(app, pool):
    def echo():
        for event in app.agent:
            app.agent.send(app.agent.name, "again")
            event.ack()

    pool.submit(echo)
    assert app.agent.catch_up(TIMEOUT_S)


def test_the_other_ends_of_catch_up(app, pool, caplog):
    agent = app.agent
    assert not agent.catch_up(0.01) and app.state == "off"
    push = pool.submit(agent.catch_up, 10 * TIMEOUT_S)
    until(lambda: agent.status["in_hand"], "events have arrived")
    until(lambda: not agent.catch_up(0.01) and "waiting for a reader" in caplog.text, "the cause is logged")
    agent.suspend()
    assert not push.result(TIMEOUT_S) and app.state == "off"
    with pytest.raises(TypeError, match="seconds"):
        agent.catch_up(None)
    agent.leave(TIMEOUT_S)
    with pytest.raises(AgentEnded, match="left"):
        agent.catch_up()
    agent.close()
    with pytest.raises(AgentClosed):
        agent.catch_up()


@pytest.mark.parametrize("error", [None, OSError("disk full")], ids=["slow handler", "failing handler"])
def test_drains_in_threads_keep_the_order_and_all_complete(app, pool, error):
    first = pool.submit(app.drain, error)
    assert app.busy.wait(TIMEOUT_S)
    assert app.hold_up([pool.submit(app.drain) for _ in range(2)]) == [True, True]
    assert first.exception() is error and (error or first.result())
    assert (app.saved, app.state) == (TEXTS, "off")


def test_a_drain_that_times_out_does_not_end_another(app, pool):
    first = pool.submit(app.drain)
    assert app.busy.wait(TIMEOUT_S)
    assert not list(app.agent.drain(0.1)) and app.state != "off"
    assert app.hold_up([first]) == [True]
    assert (app.saved, app.state) == (TEXTS, "off")


def test_a_handler_that_outlasts_its_drain_is_not_overtaken(app, pool):
    def push():
        while not app.busy.is_set():
            app.agent.resume()
            until(lambda: app.agent.status["in_hand"], "events have arrived")
            app.read(app.agent.drain(0.1))

    first = pool.submit(push)
    assert app.busy.wait(TIMEOUT_S)
    app.read(app.agent.drain(OVERTAKING_S))
    app.go.set()
    first.result()
    assert app.drain() and app.saved == TEXTS


def test_a_drain_still_suspends_an_open_app(app):
    app.agent.resume()
    app.go.set()
    assert app.drain() and app.state == "off"


@pytest.mark.parametrize("sign", ["same thread", "acknowledged", "dropped", "overdue"])
def test_a_loop_that_was_left_does_not_block_later_drains(app, pool, sign):
    app.agent.resume()
    until(lambda: app.agent.status["in_hand"], "events have arrived")
    left, question = until(
        lambda: (event := next(events := app.agent.drain(0.2 if sign == "overdue" else 1e6), None)) and (events, event),
        "a drain yields the question",
    )
    if sign == "acknowledged":
        question.ack()
    elif sign == "dropped":
        del left
    elif sign == "overdue":
        until(lambda: pool.submit(app.read, app.agent.drain(0.5)).result() or app.saved, "a drain gets past it")
    assert app.drain() if sign == "same thread" else pool.submit(app.drain).result()
    assert (app.saved, app.state) == (TEXTS[1:], "off")
    if sign == "acknowledged":  # it had only paused
        assert (list(left), left.complete, app.state) == ([], True, "off")


def test_a_drain_that_is_kept_after_break_does_not_block_later_drains(app, pool):
    def leave_loop():
        app.agent.resume()
        until(lambda: app.agent.status["in_hand"], "events have arrived")
        for _ in (events := app.agent.drain(0.2)):
            return events
        return None

    kept = until(leave_loop, "a drain yields the question")
    until(lambda: pool.submit(app.read, app.agent.drain(0.5)).result() or app.saved, "a drain gets past it")
    assert app.saved[0] == "answer" and not kept.complete


async def save(events, saved, agent=None):
    """Save the texts. Without `agent`, a block must acknowledge the events."""
    async for event in events:
        await asyncio.sleep(OVERTAKING_S if event.text == "question" else 0)
        saved.append(event.text)
        if agent is not None:
            await agent.ack(event)


@pytest.mark.parametrize("block", [nullcontext, AsyncAgent.reader], ids=["ack", "one block"])
def test_drains_in_tasks_keep_the_order_and_all_complete(credential, block):
    async def run():
        async with AsyncAgent(credential, suspended=True) as agent:
            saved, drains = [], [agent.drain(TIMEOUT_S) for _ in range(3)]
            with block(agent):
                await asyncio.gather(*(save(drain, saved, agent if block is nullcontext else None) for drain in drains))
            assert (saved, [drain.complete for drain in drains], agent.status["state"]) == (TEXTS, [True] * 3, "off")

    asyncio.run(run())


def test_a_task_that_outlasts_its_drain_is_not_overtaken(credential):
    async def run():
        async with AsyncAgent(credential) as agent:
            saved = []
            while not saved:
                await agent.resume()
                assert await agent.wait_for(lambda: agent.status["in_hand"] > 0, TIMEOUT_S)
                async for event in agent.drain(0.1):
                    await asyncio.create_task(save(agent.drain(OVERTAKING_S), saved, agent))
                    saved.append(event.text)
                    await agent.ack(event)
            await save(agent.drain(TIMEOUT_S), saved, agent)
            assert saved == TEXTS

    asyncio.run(run())


@pytest.mark.parametrize("held", [0, 1], ids=["while attaching", "in its handler"])
def test_a_cancelled_drain_passes_its_turn_on(credential, held):
    async def run():
        async with AsyncAgent(credential, suspended=True) as agent:
            saved, first, second = [], agent.drain(1e6), agent.drain(TIMEOUT_S)

            async def hang():
                with agent.reader():
                    await anext(first)
                    await asyncio.Future()

            task = asyncio.create_task(hang())
            while agent.status["state"] == "off" or agent.status["unacknowledged"] - agent.status["in_hand"] < held:
                await asyncio.sleep(0.001)
            task.cancel()
            await save(second, saved, agent)
            assert (saved, second.complete, agent.status["state"]) == (TEXTS, True, "off")

    asyncio.run(run())


def test_catch_up_in_asyncio(credential):
    async def run():
        async with asyncio.TaskGroup() as tasks, AsyncAgent(credential, suspended=True) as agent:
            cancelled = tasks.create_task(agent.catch_up(1e6))
            assert await agent.wait_for(lambda: agent.status["in_hand"] > 0, TIMEOUT_S)
            cancelled.cancel()
            assert await agent.wait_for(lambda: agent.status["state"] == "off", TIMEOUT_S)
            saved = []
            tasks.create_task(save(agent, saved, agent))
            assert await asyncio.gather(agent.catch_up(TIMEOUT_S), agent.catch_up(TIMEOUT_S)) == [True, True]
            assert (saved, agent.status["state"]) == (TEXTS, "off")
            await agent.resume()
            assert await agent.catch_up(TIMEOUT_S) and agent.status["state"] == "open"

    asyncio.run(run())
