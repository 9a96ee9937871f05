"""Waits and assertions on an agent's receipts, its messages and a refused key."""

from __future__ import annotations

from roamcast.mh_agent import Agent, Message
from tests.support.waiting import TIMEOUT_S, until


def texts(agent, last="end"):
    """Return the texts of the messages before `last`."""
    found = []
    while (event := agent.receive(TIMEOUT_S)) is not None:
        event.ack()
        if isinstance(event, Message):
            if event.text == last:
                return found
            found.append(event.text)
    raise AssertionError(found)


def stored(*receipts):
    assert {receipt.wait(TIMEOUT_S) for receipt in receipts} == {"stored"}


def wait_replicated(stations):
    """Wait until each station has delivered what the others have. A drain covers only what its own station has."""

    def delivered(station):
        return {stream["origin"]: stream["delivered"] for stream in station.status()["streams"]}

    wanted = [each for station in stations for each in delivered(station).items()]
    for station in stations:
        until(lambda s=station: all(delivered(s).get(origin, 0) >= n for origin, n in wanted), f"{station.id} has all")


def bodies(agent):
    return [event.body for event in drained(agent) if isinstance(event, Message)]


def drained(agent):
    """Return the events of a drain, and acknowledge them."""
    with agent.reader():
        return list(agent.drain(TIMEOUT_S))


def take(agent, timeout=TIMEOUT_S):
    """Return the next event or None, and acknowledge it."""
    with agent.reader():
        return agent.receive(timeout)


def assert_refused(credential):
    """Assert that the station which enrolled the host, and which its agent tries first, refuses the key."""
    with Agent(credential, state=None) as agent:
        until(lambda: "unknown key" in (agent.status["problem"] or ""), f"the key in {credential} is refused")
