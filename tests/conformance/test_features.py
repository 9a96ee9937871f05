"""Topics, presence, headers, replies, lifetimes and live messages."""

import itertools
import time

import pytest

from roamcast.mh_agent import Live, Presence, Subscription
from tests.conformance.scene import next_message, read_through, send_all, texts
from tests.support.waiting import TIMEOUT_S, until

HEADERS = {"lang": "ja", "題": "<雪>", "__proto__": "text", "empty": ""}


def subscribe(host, topic):
    host.call("subscribe", topic=topic)
    host.expect("subscription", topic=topic, state="subscribed")


def publish(peer, topic, body, **options):
    assert peer.publish(topic, body, **options).wait(TIMEOUT_S) == "stored"


def messages_through(host, last):
    host.bodies_through(last)
    return [(event["topic"], event["body"], event["retained"]) for event in host.events("message")]


def outlast(seconds):
    """Let a lifetime pass. The margin covers the error of an agent's estimate of the station's clock."""
    time.sleep(seconds + 0.5)


@pytest.mark.needs("topics")
def test_a_subscription_outlasts_a_kill_and_a_move_and_ends_on_request(scene):
    topic, peer, host = scene.topic(), scene.peer("s1"), scene.host(acknowledge="manual")
    publish(peer, topic, "too early")
    subscribe(host, topic)
    publish(peer, topic, "first")
    assert messages_through(host, "first") == [(topic, "first", False)]
    host.ack()
    host.kill()
    publish(peer, topic, "while away")
    host = scene.again(host)
    host.settle_at("s2")
    host.call("broadcast", topic=topic, body="own")
    host.bodies_through("own")
    host.call("unsubscribe", topic=topic)
    host.expect("subscription", topic=topic, state="unsubscribed")
    publish(peer, topic, "too late")
    peer.send(host.name, "end")
    assert sorted(host.bodies_through("end")) == ["end", "own", "while away"]
    assert [event["body"] for event in host.events("message", own=True)] == ["own"]
    assert not host.events("subscription", state="subscribed")


@pytest.mark.needs("topics")
def test_retained_messages_follow_the_subscription(scene):
    topic, peer, host = scene.topic(), scene.peer("s1"), scene.host()
    for body in ("older", "newer"):
        host.call("broadcast", topic=topic, body=body, retain=True)
    subscribe(host, topic)
    assert messages_through(host, "newer") == [(topic, "newer", True)]
    assert [event["kind"] for event in host.printed("event")] == ["subscription", "message"]
    peer.subscribe(topic)
    assert isinstance(peer.receive(TIMEOUT_S), Subscription)
    assert ((message := next_message(peer)).text, message.retained) == ("newer", True)
    host.call("broadcast", topic=topic, body="", retain=True)
    host.call("subscribe", topic=topic)
    host.call("broadcast", topic=topic, body="end")
    assert messages_through(host, "end")[1:] == [(topic, "", False), (topic, "end", False)]


@pytest.mark.needs("topics")
def test_permissions_refuse_and_end_subscriptions(scene):
    peer, host = scene.peer(), scene.host()
    topic = scene.topic(send=[peer.name])
    host.call("subscribe", topic="missing")
    host.expect("subscription", topic="missing", state="refused")
    host.reaches(host.call("broadcast", topic=topic, body="forbidden"), "refused")
    subscribe(host, topic)
    scene.group.admin.topics.remove(topic)
    host.expect("subscription", topic=topic, state="ended")
    host.settle_at("s2")
    peer.send(host.name, "end")
    assert host.bodies_through("end") == ["end"]
    assert [event["state"] for event in host.events("subscription")] == ["refused", "subscribed", "ended"]


@pytest.mark.needs("topics")
def test_a_wildcard_brings_each_retained_message_once_across_a_kill(scene):
    family, host = scene.topic(".<host>"), scene.host(acknowledge="manual")
    peers = [scene.peer("s1") for _ in range(3)]
    retained = [(f"{family}.{peer.name}", peer.name * 5_000, True) for peer in peers]
    for peer, (topic, body, _) in zip(peers, retained, strict=True):
        publish(peer, topic, body, retain=True)
    subscribe(host, f"{family}.*")
    assert messages_through(host, retained[-1][1]) == retained
    host.ack(through=host.events("message")[0])
    host.kill()

    host = scene.again(host)
    publish(peers[0], retained[0][0], "moved")
    assert messages_through(host, "moved") == [*retained[1:], (retained[0][0], "moved", False)]
    host.reaches(host.call("broadcast", topic=retained[0][0], body="not mine"), "refused")
    host.call("broadcast", topic=f"{family}.{host.name}", body="mine")
    host.expect("message", topic=f"{family}.{host.name}", body="mine")


@pytest.mark.needs("presence", "suspend")
def test_presence_is_reported_in_both_directions(scene):
    peer, host = scene.peer("s1"), scene.host()
    subscribe(host, Presence.topic(peer.name))
    host.expect("presence", host=peer.name, online=True)
    peer.subscribe(Presence.topic(host.name))

    def sees(online):
        until(lambda: getattr(peer.receive(TIMEOUT_S), "online", None) is online, f"the host to be {online=}")

    sees(online=True)
    host.call("suspend")
    sees(online=False)
    host.call("resume")
    sees(online=True)
    peer.close()
    host.expect("presence", host=peer.name, online=False)
    assert not host.events("message")


def test_headers_and_replies_survive_a_kill(scene):
    peer, host = scene.peer(), scene.host()
    request = peer.send(host.name, "question", headers=HEADERS)
    question = host.expect("message")
    assert (question["headers"], question["in_reply_to"]) == (HEADERS, None)
    assert question["key"] == [str(part) for part in request.key]
    assert host.error("send", to=peer.name, body="", headers={"large": "x" * 9_000}) == "bad-headers"
    scene.cut(host)
    sent = host.call("reply", key=question["key"], body="answer", headers=HEADERS)
    host.kill()
    scene.group.restore()
    host = scene.again(host)
    answer = next_message(peer)
    assert (answer.text, answer.headers, answer.in_reply_to) == ("answer", HEADERS, request.key)
    peer.reply(answer, b"\xc1\x9eRC\xf7h\x0b\xd4")
    thanks = host.expect("message", in_reply_to=sent["key"])
    assert (thanks["body"].encode(errors="surrogateescape"), thanks["headers"]) == (b"\xc1\x9eRC\xf7h\x0b\xd4", {})


def test_expired_messages_are_neither_sent_nor_delivered(scene):
    peer, host = scene.peer(), scene.host()
    scene.cut(host)
    expired, lasting = host.send(peer, "expired", ttl=0.2), host.send(peer, "lasting", ttl=3_600)
    receipt = peer.send_many(host.name, texts("expired", 0, 120), ttl=1)[-1]
    assert receipt.wait(TIMEOUT_S) in ("stored", "expired")
    send_all(peer, host, ["lasting"], ttl=3_600)
    outlast(1)
    scene.group.restore()
    message = next_message(peer)
    assert message.text == "lasting" and 3_400 < message.expires_at - message.time < 3_600
    assert host.bodies_through("lasting") == ["lasting"]
    assert host.expect("message")["expires_at"] == pytest.approx(time.time() + 3_600, abs=200)
    host.reaches(expired, "expired")
    host.reaches(lasting)


@pytest.mark.needs("live")
def test_live_messages_are_sent_now_or_never(scene):
    """Any one of them may be dropped on a busy machine, so each side sends until one has arrived."""
    peer, host, numbers = scene.peer("s1"), scene.host(acknowledge="manual"), itertools.count()
    host.send(peer, "durable")
    peer.send(host.name, "durable")
    assert read_through(peer, "durable") == ["durable"]
    up = until(lambda: host.send(peer, "up", deadline=30) and peer.receive(0.5), "a live message from the host")
    assert isinstance(up, Live) and (up.sender, up.text, up.mail) == (host.name, "up", True)
    host.wait(lambda: peer.send(host.name, f"down{next(numbers)}", 30) and host.events("live"), "a live message")
    assert [event["kind"] for event in host.printed("event")[:2]] == ["message", "live"]
    assert host.expect("live")["sender"] == peer.name

    scene.cut(host)
    host.reaches(host.send(peer, "offline", deadline=30), "dropped")
    host.kill()
    scene.group.restore()
    host = scene.again(host)
    host.send(peer, "end")
    while (text := peer.receive(TIMEOUT_S).text) != "end":
        assert text == "up"
    assert host.bodies_through("durable") == ["durable"] and not host.events("live")
