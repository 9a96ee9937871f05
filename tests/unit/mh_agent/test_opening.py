"""The ways to open an agent."""

from __future__ import annotations

import asyncio
import queue
import sys
from types import SimpleNamespace

import pytest

from roamcast.mh_agent import AsyncAgent, LocalProtocolError, NotOpen
from roamcast.middleware.model.host_frames import Data


def test_an_agent_that_opens_suspended_makes_no_attempt_until_it_resumes(make_agent, station):
    statuses = queue.Queue()
    with make_agent(suspended=True, on_status=statuses.put) as agent:
        key = agent.send("bob", b"queued").key
        assert (statuses.get(timeout=10)["state"], agent.status["epoch"]) == ("off", 0)
    agent = make_agent(suspended=True)
    assert agent.receipt(key).state == "pending"
    agent.resume()
    assert station.welcome().epoch == 1
    assert station.expect(Data).body == b"queued"


def test_an_async_agent_is_opened_and_closed_by_calls(credential):
    async def main():
        agent = AsyncAgent(credential, suspended=True)
        with pytest.raises(NotOpen, match="open"):
            await agent.send("bob", b"early")
        first, second = await asyncio.gather(agent.open(), agent.open(), return_exceptions=True)
        assert first is agent and isinstance(second, LocalProtocolError)
        await agent.send("bob", b"x")
        async with agent:  # it is open already
            assert (agent.status["state"], agent.status["outbox"]) == ("off", 1)
        await agent.open()
        assert agent.status["outbox"] == 1
        await agent.close()

    asyncio.run(main())


def test_an_async_agent_that_is_closed_while_it_opens_releases_its_state(credential):
    async def main():
        agent = AsyncAgent(credential, suspended=True)
        opening = asyncio.create_task(agent.open())
        await asyncio.wait([opening], timeout=0)  # lets it begin
        await agent.close()
        async with AsyncAgent(credential, suspended=True):
            await opening

    asyncio.run(main())


@pytest.mark.parametrize(
    ("module", "question", "patched"),
    [("gevent.monkey", "is_module_patched", "threading"), ("eventlet.patcher", "is_monkey_patched", "thread")],
)
def test_green_threads_are_refused_with_a_remedy(make_agent, monkeypatch, module, question, patched):
    replaced = {"socket"}
    monkeypatch.setitem(sys.modules, module, SimpleNamespace(**{question: replaced.__contains__}))
    make_agent().close()
    replaced.add(patched)
    with pytest.raises(LocalProtocolError, match=rf"{module.partition('.')[0]}.*thread=False"):
        make_agent()
