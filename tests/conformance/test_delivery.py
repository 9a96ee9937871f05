"""Messages arrive exactly once and in order, across moves, cut links and killed servers."""

import pytest

from tests.conformance.agents import OWN_AGENTS
from tests.conformance.scene import next_message, read_through, send_all, texts
from tests.support.waiting import TIMEOUT_S, until

pytestmark = pytest.mark.in_ci("python", "node", "kotlin")


@pytest.mark.quick
def test_messages_travel_both_ways(scene, agent):
    peer, host = scene.peer(), scene.host()
    assert host.features == OWN_AGENTS.get(agent, host.features)
    bodies = ["grüße 雪".encode(), b"", bytes(range(256)), b"\xc1\x9eRC\xf7h\x0b\xd4 a reserved prefix", b"x" * 200_000]
    host.send(peer, *bodies)
    host.reaches(host.call("broadcast", body="to all"))
    received = [next_message(peer) for _ in range(len(bodies) + 1)]
    assert [(m.sender, m.body, m.mail) for m in received] == [
        *((host.name, body, True) for body in bodies),
        (host.name, b"to all", False),
    ]
    for body in bodies[:3] + bodies[4:]:
        peer.send(host.name, body, headers={"with": "a header"})
    peer.broadcast("bye")
    expected = [body.decode(errors="surrogateescape") for body in bodies[:3] + bodies[4:]]
    assert host.bodies_through("bye") == ["to all", *expected, "bye"]
    senders = [(event["sender"], event["mail"]) for event in host.events("message")]
    assert senders == [(host.name, False), *[(peer.name, True)] * 4, (peer.name, False)]
    host.close()


def test_bad_messages_are_reported_and_do_not_stop_the_others(scene):
    peer, host = scene.peer(), scene.host()
    first, lost = host.send(peer, "first"), host.send("nobody", "lost")
    assert host.error("send", to=peer.name, body="x" * 400_000) == "message-too-large"
    assert host.error("send", to="n" * 65, body="a") == "bad-addressee"
    assert host.error("move", station="mars") == "unknown-station"
    last = host.send(peer, "last")
    assert read_through(peer, "last") == ["first", "last"]
    host.reaches(last)
    host.reaches(lost, "refused")
    assert "nobody" in host.receipt(lost)["reason"], "the station's reason is passed on"
    assert host.receipt(first)["state"] == "stored"


@pytest.mark.in_ci("python", "node", "kotlin")
def test_moves_with_unacknowledged_messages_neither_lose_nor_repeat(scene):
    peer, host = scene.peer(), scene.host(acknowledge="manual")
    for turn, station in enumerate(["s2", "s1", "s2", "s1"]):
        start, middle, stop = turn * 20, turn * 20 + 10, turn * 20 + 20
        send_all(peer, host, texts("down", start, middle))
        newest = host.expect("message", body=f"down{middle - 1}")
        peer.send_many(host.name, texts("down", middle, stop))
        for body in texts("up", start, middle):
            host.ask("send", to=peer.name, body=body)
        host.ask("move", station=station)
        if turn % 2:  # between the two sessions, no cursor can express an acknowledgement
            host.ask_ack(through=newest)
        host.reaches(host.send(peer, *texts("up", middle, stop)))
        host.settle_at(station)
    assert host.bodies_through("down79") == texts("down", 0, 80)
    assert read_through(peer, "up79") == texts("up", 0, 80)


def test_a_backlog_larger_than_the_window_survives_a_station_crash(scene):
    peer, host = scene.peer(), scene.host()
    host.send(peer, *texts("up", 0, 10))
    peer.send(host.name, "down0")
    host.bodies_through("down0")
    scene.group.station("s1").kill()
    host.send(peer, *texts("up", 10, 20))
    send_all(peer, host, texts("down", 1, 120))
    scene.group.start()
    assert host.bodies_through("down119") == texts("down", 0, 120)
    assert read_through(peer, "up19") == texts("up", 0, 20)


def test_a_message_whose_confirmation_was_lost_is_not_sent_twice(scene):
    peer, host = scene.peer(), scene.host()
    for proxy in scene.group.links.select(host.name, None):
        proxy.blackhole(up=False)
    sent = host.send(peer, "up0")
    assert read_through(peer, "up0") == ["up0"]
    assert host.receipt(sent)["state"] == "pending"
    scene.cut(host)
    scene.group.restore()
    host.reaches(sent)
    host.send(peer, "up1")
    assert read_through(peer, "up1") == ["up1"]


@pytest.mark.needs("relay")
@pytest.mark.in_ci("python-relay", "node", "kotlin-relay")
def test_a_killed_relay_costs_only_a_reconnect(scene):
    peer, host = scene.peer(), scene.host(acknowledge="manual")
    send_all(peer, host, texts("down", 0, 10))
    host.bodies_through("down0")
    host.send(peer, *texts("up", 0, 10))
    scene.group.relay.kill()
    host.detached()
    host.send(peer, *texts("up", 10, 20))
    send_all(peer, host, texts("down", 10, 20))
    scene.group.start()
    assert host.bodies_through("down19") == texts("down", 0, 20)
    assert read_through(peer, "up19") == texts("up", 0, 20)


@pytest.mark.needs("suspend")
@pytest.mark.in_ci("python-relay", "node", "kotlin-relay")
def test_a_suspended_agent_holds_no_connection_and_queues_messages(scene):
    peer, host = scene.peer(), scene.host()
    host.call("suspend")
    proxies = scene.group.links.select(host.name, None)
    until(lambda: not any(proxy.connections for proxy in proxies), "the connections to end")
    sent = host.send(peer, "up")
    assert peer.send(host.name, "down").wait(TIMEOUT_S) == "stored"
    assert (host.station, host.receipt(sent)["state"], host.events("message")) == (None, "pending", [])
    host.call("resume")
    assert (host.bodies_through("down"), read_through(peer, "up")) == (["down"], ["up"])
    accepted = sum(proxy.accepted for proxy in proxies)
    host.call("network_changed")
    until(lambda: sum(proxy.accepted for proxy in proxies) > accepted, "a new connection")
    host.reaches(host.send(peer, "again"))


def test_a_sender_that_is_slowed_down_sends_nothing_twice(scene):
    peer, host = scene.peer(), scene.host()
    settings = scene.group.admin.settings
    for name, value in (("sender-byte-rate", "200kB"), ("quota-exempt", "nobody")):
        scene.callback(settings.set, name, settings.get(name).text)
        settings.set(name, value)
    scene.group.sync()
    bodies = [text * 50_000 for text in texts("up", 0, 4)] + texts("up", 4, 8)
    host.reaches(host.send(peer, *bodies))
    host.send(peer, "end")
    assert read_through(peer, "end") == [*bodies, "end"]
