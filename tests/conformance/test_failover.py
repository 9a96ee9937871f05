"""Three stations: causal order between hosts of different agents, and a dead station."""

import pytest

from tests.conformance.scene import new_group, next_message, read_through, send_all, texts

pytestmark = pytest.mark.in_ci("python", "node", "kotlin")


@pytest.fixture(scope="module")
def shared():
    with new_group(3) as group:
        yield group


@pytest.mark.in_ci("python", "kotlin")
def test_a_chain_of_answers_keeps_its_order_at_every_host(scene):
    """Each message answers the one before, and a slow link lets it overtake that one on the way to the third host."""
    peer, near, far = scene.peer("s1"), scene.host("s2"), scene.host("s3")
    for link in scene.group.links.select("s1", "s3"):
        link.slow(0.1)
        scene.callback(link.slow)
    chain, seen = texts("link", 0, 12), []
    for turn, station in enumerate(["s1", "s3", "s2", "s1"]):
        question, answer, comment = chain[turn * 3 : turn * 3 + 3]
        peer.broadcast(question)
        near.bodies_through(question)
        near.ask("move", station=station)
        near.call("broadcast", body=answer)
        far.bodies_through(answer)
        far.call("broadcast", body=comment)
        seen += read_through(peer, comment)
    assert seen == near.bodies_through(chain[-1]) == far.bodies_through(chain[-1]) == chain


def test_a_host_carries_on_while_its_station_is_dead(scene):
    peer, host = scene.peer(), scene.host(acknowledge="manual")
    send_all(peer, host, texts("down", 0, 10))
    host.bodies_through("down9")
    host.ack(through=host.expect("message", body="down4"))
    host.reaches(host.send(peer, *texts("up", 0, 5)))
    host.settle_at("s1")
    host.send(peer, *texts("up", 5, 10))
    scene.group.station("s1").kill()
    host.send(peer, *texts("up", 10, 15))
    host.attached(but="s1")
    send_all(peer, host, texts("down", 10, 20))
    assert host.bodies_through("down19") == texts("down", 0, 20)
    assert read_through(peer, "up14") == texts("up", 0, 15)

    scene.group.start()
    host.settle_at("s1")
    host.send(peer, "end")
    peer.send(host.name, "end")
    assert (host.bodies_through("end"), read_through(peer, "end")) == ([*texts("down", 0, 20), "end"], ["end"])


@pytest.mark.needs("topics")
def test_a_new_process_resumes_at_another_station_with_its_subscription(scene):
    topic, peer, host = scene.topic(), scene.peer(), scene.host(acknowledge="manual")
    host.call("subscribe", topic=topic)
    host.expect("subscription", state="subscribed")
    peer.broadcast_many(texts("down", 0, 6), topic)
    host.bodies_through("down5")
    host.settle_at("s1")
    scene.cut(host)
    host.ack(through=host.expect("message", body="down2"))
    host.send(peer, "up")
    host.kill()
    scene.group.station("s1").kill()
    scene.group.restore()
    peer.broadcast_many(texts("down", 6, 10), topic)
    host = scene.again(host)
    host.attached(but="s1")
    assert host.bodies_through("down9") == texts("down", 3, 10)
    assert next_message(peer).text == "up"
    assert {event["kind"] for event in host.printed("event")} == {"message"}


@pytest.mark.long
@pytest.mark.needs("hold")
def test_unread_messages_survive_a_move(scene):
    peer, host = scene.peer(), scene.host()
    scene.cut(host)  # so that the messages arrive together
    host.call("hold")
    send_all(peer, host, texts("down", 0, 5))
    scene.group.restore()
    host.bodies_through("down0")
    host.settle_at("s3" if host.attached() == "s2" else "s2")
    host.call("release")
    peer.send(host.name, "end")
    assert host.bodies_through("end") == [*texts("down", 0, 5), "end"]


@pytest.mark.long
def test_a_sender_leaves_a_silent_station(scene):
    peer, host = scene.peer(), scene.host()
    scene.group.cut(host.name, "s1", silent=True)
    host.reaches(host.send(peer, "up"))
    scene.group.restore()
    host.send(peer, "end")
    assert read_through(peer, "end") == ["up", "end"]
