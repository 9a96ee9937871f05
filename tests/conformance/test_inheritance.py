"""Subscriptions belong to the host: a new state inherits them, lists them and can end them."""

import shutil

import pytest

from tests.conformance.processes import Command
from tests.conformance.scene import send_all
from tests.support.waiting import TIMEOUT_S


def subscribe(host, *topics):
    for topic in topics:
        host.call("subscribe", topic=topic)
        host.expect("subscription", topic=topic, state="subscribed")


def publish(peer, topic, body):
    assert peer.publish(topic, body).wait(TIMEOUT_S) == "stored"


def listed(host):
    return host.call("subscriptions")["topics"]


@pytest.mark.needs("topics")
def test_a_new_state_gets_the_waiting_and_later_messages_of_its_subscriptions(scene):
    topic, family = scene.topic(), scene.topic(".<host>")
    peer, host = scene.peer("s1"), scene.host(acknowledge="manual")
    publish(peer, topic, "too early")
    subscribe(host, topic, f"{family}.*")
    host.close()
    publish(peer, topic, "waiting")
    publish(peer, f"{family}.{peer.name}", "position")
    send_all(peer, host, ["direct"])
    host = scene.again(host, state=scene.new_state())
    host.expect("state-lost")
    host.settle_at("s2")
    publish(peer, topic, "later")
    assert host.bodies_through("later") == ["waiting", "position", "direct", "later"]
    host.call("unsubscribe", topic=topic)
    host.expect("subscription", topic=topic, state="unsubscribed")
    publish(peer, topic, "too late")
    send_all(peer, host, ["end"])
    assert host.bodies_through("end")[4:] == ["end"]


@pytest.mark.needs("topics", "listing")
@pytest.mark.in_ci("python", "node", "kotlin")
def test_the_list_has_the_inherited_subscriptions_and_all_earlier_changes(scene):
    first, second, family, host = scene.topic(), scene.topic(), scene.topic(".<host>"), scene.host()
    assert listed(host) == []
    subscribe(host, first, f"{family}.*")
    host.close()
    host = scene.again(host, state=scene.new_state())
    assert listed(host) == sorted([first, f"{family}.*"])
    scene.cut(host)
    for do, topic in (("unsubscribe", first), ("subscribe", second), ("subscribe", "missing")):
        host.call(do, topic=topic)
    query = host.ask("subscriptions")
    scene.group.restore()
    assert host.answer(query)["topics"] == sorted([second, f"{family}.*"])
    scene.group.admin.topics.remove(second)
    host.expect("subscription", topic=second, state="ended")
    assert listed(host) == [f"{family}.*"]
    scene.group.admin.hosts.revoke(host.name)
    assert (host.end(), host.error("subscriptions")) == ("revoked", "ended")


@pytest.mark.needs("topics", "listing")
def test_an_old_copy_of_the_state_lists_the_subscriptions_of_the_later_one(scene):
    if not isinstance(scene.launcher, Command):
        pytest.skip("a tab's state is not a directory")
    first, second, host, copy = scene.topic(), scene.topic(), scene.host(), scene.new_state()
    subscribe(host, first)
    host.close()
    shutil.copytree(host.state, copy)
    host = scene.again(host)
    host.call("unsubscribe", topic=first)
    subscribe(host, second)
    host.close()
    old = scene.again(host, state=copy)
    old.wait(lambda: old.printed("ended") or old.events("state-lost"), "the agent to notice the old state")
    if old.printed("ended"):
        old = scene.again(host, state=scene.new_state())
    assert listed(old) == [second]
