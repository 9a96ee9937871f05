"""What happens to an app on a phone, judged by what the applications at both ends see."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from roamcast.mh_agent import Agent, Message, StateLost
from roamcast.mss_station.testing import LocalGroup
from tests.support.waiting import TIMEOUT_S


@pytest.fixture(scope="module", params=["off", "on"], ids=["plain", "failover"])
def group(request: pytest.FixtureRequest) -> Iterator[LocalGroup]:
    with LocalGroup(1, topics=["news"], settings={"failover": request.param}) as group:
        yield group


def enrol(group: LocalGroup, name: str):
    """Return an open office, and the credential of a phone that has had a session."""
    with group.agent(name) as phone:
        assert phone.send(name, "first session").wait(TIMEOUT_S) == "stored"
        phone.receive(TIMEOUT_S)
    return group.agent(f"{name}-office"), group.credential(name)


def messages_until(agent: Agent, last: str) -> list[Message]:
    found: list[Message] = []
    while not found or found[-1].text != last:
        event = agent.receive(TIMEOUT_S)
        assert event is not None, found
        if isinstance(event, Message):
            found.append(event)
    return found


def test_a_drain_completes_on_a_topic_that_is_never_silent(group):
    office, credential = enrol(group, "busy")
    with Agent(credential) as phone:
        assert phone.subscribe("news").wait(TIMEOUT_S) == "stored"
    backlog = [str(number) for number in range(700)]  # more than a window
    office.broadcast_many(backlog, "news")
    assert office.flush(TIMEOUT_S)
    with Agent(credential, suspended=True) as phone:
        events, texts = phone.drain(TIMEOUT_S), []
        for event in events:
            if isinstance(event, Message):
                texts.append(event.text)
                if len(texts) > 690:
                    office.publish("news", "later").wait(TIMEOUT_S)
        assert events.complete and texts[:700] == backlog and phone.status["state"] == "off"
        office.publish("news", "last")
        phone.resume()
        rest = messages_until(phone, "last")
    assert len(texts) + len(rest) == 700 + (len(texts) - 690) + 1


def test_a_restored_state_sends_nothing_twice_and_confuses_no_keys(group):
    office, credential = enrol(group, "restored")
    state = credential.with_suffix(".state")
    with Agent(credential, suspended=True) as phone:
        payment = phone.send(office.name, "pay 10").key
    backup = state.read_bytes()
    with Agent(credential) as phone:
        order_a = phone.send(office.name, "order A")
        assert order_a.wait(TIMEOUT_S) == "stored"
    state.write_bytes(backup)
    with Agent(credential, suspended=True) as phone:
        order_b = phone.send(office.name, "order B")
        phone.resume()
        assert isinstance(phone.receive(TIMEOUT_S), StateLost)
        seen = messages_until(office, "order B")
        assert [(one.text, one.key) for one in seen] == [
            ("pay 10", payment),
            ("order A", order_a.key),
            ("order B", order_b.key),
        ]
        assert order_b.key != order_a.key
        assert [phone.receipt(key).state for key in (payment, order_a.key)] == ["unknown", "unknown"]
