"""The sender, a station and the recipient are killed in the middle of a pack. Each message still arrives once."""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from roamcast.mh_agent import Agent
from roamcast.middleware.model.packs import ID_STEP
from roamcast.mss_station.testing import LocalGroup
from tests.conformance.agents import ADAPTERS
from tests.conformance.host import Host
from tests.conformance.processes import PythonAdapter
from tests.conformance.scene import Scene, new_group, next_message, send_all, send_together, texts

pytestmark = [pytest.mark.packs, pytest.mark.in_ci("python", "node", "kotlin")]


@pytest.fixture(scope="module")
def shared() -> Iterator[LocalGroup]:
    with new_group(3) as group:
        yield group


def start_of_a_pack(scene: Scene, peer: Agent, bodies: list[str], **options: float) -> Host:
    """Return a new host whose application has read only the first message of a pack."""
    host = scene.host(acknowledge="manual")
    host.call("hold")
    send_together(peer, host, bodies, **options)
    assert host.bodies_through(bodies[0]) == bodies[:1]
    return host


def test_the_peers_of_the_suite_send_packs_among_single_messages(group: LocalGroup, tmp_path: Path) -> None:
    with Scene(group, PythonAdapter(ADAPTERS / "python_agent.py", "direct"), tmp_path) as scene:
        sender, recipient = scene.peer(), scene.peer()
        send_all(sender, recipient, texts("m", 0, 8))
        assert [next_message(recipient).id[1] // ID_STEP for _ in range(8)] == [0, 2, 1, 0, 0, 2, 1, 0]


def test_a_killed_recipient_continues_within_a_pack(scene: Scene) -> None:
    peer, host = scene.peer(), scene.host(acknowledge="manual")
    send_together(peer, host, [*"abcdef"])
    host.bodies_through("f")
    host.finish("d", "a", "c")
    host.kill()
    host = scene.again(host)
    send_together(peer, host, ["end"])
    assert host.bodies_through("end") == [*"bef", "end"], "a pack continues behind the acknowledged messages"


@pytest.mark.needs("hold")
def test_a_pack_continues_at_another_station(scene: Scene) -> None:
    peer = scene.peer()
    host = start_of_a_pack(scene, peer, texts("m", 0, 120))
    host.settle_at("s1")
    scene.group.station("s1").kill()
    host.attached(but="s1")
    host.call("release")
    send_all(peer, host, texts("m", 120, 130))
    assert host.bodies_through("m129") == texts("m", 0, 130)


@pytest.mark.needs("topics")
def test_a_new_process_continues_a_topics_pack_at_another_station(scene: Scene) -> None:
    topic, peer, host = scene.topic(), scene.peer(), scene.host(acknowledge="manual")
    host.call("subscribe", topic=topic)
    host.call("ack", event=host.expect("subscription", state="subscribed")["event"])
    peer.broadcast_many([*"abcdef"], topic, ttl=600)
    host.bodies_through("f")
    host.settle_at("s1")
    host.finish("e", "b")
    host.kill()
    scene.group.station("s1").kill()
    host = scene.again(host)
    host.attached(but="s1")
    peer.broadcast("end", topic)
    assert host.bodies_through("end") == [*"acdf", "end"]


@pytest.mark.needs("hold")
def test_the_rest_of_a_pack_expires_while_its_recipient_is_dead(scene: Scene) -> None:
    peer, ttl = scene.peer(), 5
    host = start_of_a_pack(scene, peer, [*"abc"], ttl=ttl)
    host.ack()
    host.kill()
    time.sleep(ttl + 0.5)
    send_together(peer, host, [*"xyz"], ttl=600)
    assert scene.again(host).bodies_through("z") == [*"xyz"]


def test_a_killed_sender_resends_its_packs_at_another_station(scene: Scene, tmp_path: Path) -> None:
    """The station stores two packs and refuses one between them. It dies with the sender, which has heard nothing."""
    host = scene.host("s2", acknowledge="manual")
    with Scene(scene.group, PythonAdapter(ADAPTERS / "python_agent.py", "direct"), tmp_path) as senders:
        sender = senders.host("s1")
        for proxy in scene.group.links.select(sender.name, None):
            proxy.blackhole(up=False)
        calls = [(host.name, [*"abcd"]), ("nobody", [*"no"]), (host.name, [*"efgh"])]
        keys = [sender.call("send_many", to=to, bodies=bodies)["keys"] for to, bodies in calls]
        host.bodies_through("h")
        host.finish("b", "f", "a")
        sender.kill()
        scene.group.station("s1").kill()
        host.kill()
        scene.group.restore()

        sender, host = senders.again(sender), scene.again(host)
        sender.reaches(sender.send(host, "end"))
        assert host.bodies_through("end") == [*"cdegh", "end"]
        assert [event["key"] for event in host.events("message")[:2]] == keys[0][2:]
        for key in keys[1]:
            sender.wait(lambda key=key: sender.call("receipt", key=key)["state"] == "refused", "each refusal")
