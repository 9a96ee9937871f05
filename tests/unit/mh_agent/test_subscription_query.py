"""`subscriptions` of Agent and AsyncAgent against a scripted station."""

from __future__ import annotations

import asyncio

import pytest

from roamcast.mh_agent import Agent, AgentClosed, AsyncAgent
from roamcast.middleware.model.host_frames import Ping, Pong


def test_an_offline_agent_times_out_and_a_closed_one_refuses(credential):
    with Agent(credential, suspended=True) as agent, pytest.raises(TimeoutError, match="needs a connection"):
        agent.subscriptions(timeout=0)
    with pytest.raises(AgentClosed):
        agent.subscriptions()


def test_an_async_agent_gets_the_answer_to_its_query(credential, station):
    def answer():
        station.welcome()
        while not (query := station.expect(Ping).query):
            station.send(Pong(-1))
        station.send(Pong(-1, query=query, topics=("news", "pos.*")))

    async def ask():
        async with AsyncAgent(credential) as agent:
            return (await asyncio.gather(agent.subscriptions(), asyncio.to_thread(answer)))[0]

    assert asyncio.run(ask()) == ["news", "pos.*"]
