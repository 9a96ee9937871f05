"""The events that subscribers get when a topic is closed or removed, with real stations."""

from __future__ import annotations

import pytest

from roamcast.mh_agent import Agent, Message
from roamcast.mss_station.testing import LocalGroup, wait_for

PATIENCE_S = 60


@pytest.fixture
def group():
    with LocalGroup(2, hosts=["ada", "bob"], topics=["room"]) as group:
        yield group


def publish_to_an_absent_member(group):
    """Store a message for Bob, who is offline. Return the agent of its sender."""
    ada = group.agent("ada", "s1")
    with Agent(group.credential("bob")) as bob, bob.reader():
        bob.subscribe("room")
        assert bob.receive(PATIENCE_S).state == "subscribed"
        bob.send("ada", "joined")
        assert ada.receive(PATIENCE_S).body == b"joined"
    assert ada.broadcast("last words", topic="room").wait(PATIENCE_S) == "stored"
    return ada


def next_new(agent):
    while (event := agent.receive(PATIENCE_S)).redelivered:
        pass
    return event


def is_waiting(group, name):
    return name in [host.name for host in group.admin.hosts.waiting()]


def test_removing_a_topic_tells_an_absent_member_that_messages_are_discarded(group):
    ada = publish_to_an_absent_member(group)
    group.admin.topics.remove("room")
    group.sync()
    ada.send("bob", "afterwards")
    with Agent(group.credential("bob")) as bob:
        ended, message = sorted([next_new(bob), next_new(bob)], key=lambda event: isinstance(event, Message))
    assert (ended.topic, ended.state) == ("room", "ended") and "discarded" in ended.reason
    assert message.body == b"afterwards"


def test_a_closed_topic_still_delivers_what_is_stored(group):
    ada = publish_to_an_absent_member(group)
    group.admin.topics.revoke("room", "send", ["*"])
    group.sync()
    assert ada.broadcast("too late", topic="room").wait(PATIENCE_S) == "refused"
    wait_for(lambda: is_waiting(group, "bob"), "bob to be listed as waiting", PATIENCE_S)
    with Agent(group.credential("bob")) as bob:
        assert next_new(bob).body == b"last words"
        group.admin.topics.remove("room")
        assert bob.receive(PATIENCE_S).state == "ended"
