"""A push gets its message within the 8 seconds that a phone allows, and a healthy connection is kept.

A link dies as it does behind a NAT: its connections drop all bytes, and neither end is told.
"""

from __future__ import annotations

import asyncio
import random
import re
import socket
import time

import pytest

from examples.support.link_profiles import WORST_CASE, LinkProfile
from roamcast.mh_agent import AsyncAgent
from roamcast.mss_station.testing.fault_proxy import Proxy
from tests.conformance.host import Host
from tests.conformance.scene import PUSH_S, Scene, fresh, next_message, send_all, texts
from tests.support.waiting import until

pytestmark = pytest.mark.needs("drain")

FORMS = pytest.mark.parametrize("form", ["catch_up", "drain"])


def links_of(scene: Scene, host: Host) -> list[Proxy]:
    """Return the proxies that the agent dials."""
    ends = ["relay"] if "relay" in host.features else ["s1", "s2"]
    return [link for end in ends for link in scene.group.links.select(host.name, end)]


def dials(links: list[Proxy]) -> int:
    return sum(link.accepted for link in links)


def connections_per_dial(agent: str) -> int:
    """The direct Python agent replaces a connection that is silent for its first moment by one through a tunnel."""
    return 2 if agent == "python" else 1


def swallow(links: list[Proxy]) -> None:
    """Kill the present connections, and the new ones until `heal`."""
    for link in links:
        link.drop_idle(0)


def heal(links: list[Proxy]) -> None:
    for link in links:
        link.heal()


def kill(links: list[Proxy]) -> None:
    """Kill the present connections only."""
    swallow(links)
    heal(links)


def shape(links: list[Proxy], profile: LinkProfile | None) -> None:
    for link in links:
        link.shape(profile)


def open_for(form: str, host: Host, **options: float) -> None:
    host.call("open", credential=host.credential, acknowledge="drain" if form == "drain" else "auto", **options)


def attached_for(form: str, scene: Scene, **options: float) -> Host:
    host = scene.enrolled()
    open_for(form, host, **options)
    host.settle_at("s1")
    return host


def assert_push_delivers(form: str, host: Host, bodies: list[str]) -> None:
    assert host.call(form, timeout=PUSH_S)["complete"]
    assert [event["body"] for event in host.events("message")] == bodies


def assert_mail_is_fetched(form: str, scene: Scene, host: Host) -> None:
    send_all(scene.peer(), host, bodies := texts("order", 0, 3))
    assert_push_delivers(form, host, bodies)


# ---- dead sessions ----


@pytest.mark.in_ci("python", "node", "kotlin")
@pytest.mark.parametrize("form", ["catch_up", pytest.param("drain", marks=pytest.mark.long)])
def test_a_push_replaces_an_idle_connection_that_has_died(scene, form):
    host = attached_for(form, scene)
    kill(links_of(scene, host))
    assert_mail_is_fetched(form, scene, host)


@pytest.mark.long
@FORMS
def test_a_push_replaces_a_connection_with_an_unanswered_message(scene, form):
    peer, host = scene.peer(), attached_for(form, scene)
    kill(links_of(scene, host))
    send_all(peer, host, ["order"])
    host.send(peer, "first", "second")
    assert_push_delivers(form, host, ["order"])
    assert [next_message(peer).text for _ in range(2)] == ["first", "second"]
    assert peer.receive(0.2) is None


@pytest.mark.long
def test_a_push_replaces_a_connection_that_was_slow_and_has_an_unanswered_ping(scene):
    host = scene.enrolled()
    shape(links := links_of(scene, host), LinkProfile(round_trip_s=2))
    open_for("catch_up", host, ping_idle=1)
    host.attached()
    shape(links, None)
    kill(links)
    host.wait(lambda: host.call("status")["problem"], "an overdue answer")
    assert_mail_is_fetched("catch_up", scene, host)


@pytest.mark.long
@pytest.mark.parametrize("seconds", [3, 13])
def test_a_push_replaces_a_connection_that_died_while_the_process_was_frozen(scene, seconds):
    """The agent notices only the longer freeze."""
    peer, host = scene.peer(), attached_for("catch_up", scene, ping_idle=2)
    kill(links_of(scene, host))
    send_all(peer, host, ["order"])
    host.freeze(seconds)
    assert_push_delivers("catch_up", host, ["order"])


@pytest.mark.long
def test_many_pushes_at_once_share_one_new_connection(scene):
    host = attached_for("catch_up", scene)
    kill(links := links_of(scene, host))
    before = dials(links)
    send_all(scene.peer(), host, ["order"])
    pushes = [host.ask("catch_up", timeout=PUSH_S) for _ in range(10)]
    assert all(host.answer(push)["complete"] for push in pushes)
    assert host.bodies_through("order") == ["order"]
    assert dials(links) == before + 1


@pytest.mark.long
@FORMS
def test_a_push_to_the_asynchronous_python_agent_replaces_a_dead_connection(group, form):
    async def push() -> tuple[bool, list[str]]:
        async with AsyncAgent(group.credential(name), via="direct") as agent:
            assert await agent.wait_for(lambda: agent.status["state"] == "open", 60)
            kill(group.links.select(name, None))
            with group.agent(fresh("peer"), "s2", via="direct") as peer:
                send_all(peer, name, ["order"])
            bodies = []

            async def read(events) -> None:
                async for event in events:
                    bodies.append(event.text)
                    await agent.ack(event)

            if form == "drain":
                await read(drain := agent.drain(PUSH_S))
                return drain.complete, bodies
            reader = asyncio.create_task(read(agent))
            is_complete = await agent.catch_up(PUSH_S)
            reader.cancel()
            return is_complete, bodies

    group.enrol(name := fresh("host"), "s1")
    assert asyncio.run(push()) == (True, ["order"])


# ---- dead attempts and pauses ----


@pytest.mark.long
@FORMS
@pytest.mark.parametrize("where", ["first-hop", "station"])
def test_a_push_overtakes_handshakes_that_hang(scene, agent, form, where):
    """Through a relay, either the WebSocket's handshake hangs or the station's."""
    host = attached_for(form, scene)
    stations = [link for end in ("s1", "s2") for link in scene.group.links.select(host.name, end)]
    swallow(links := links_of(scene, host) if where == "first-hop" else stations)
    before = dials(links)
    host.call("network_changed")
    until(lambda: dials(links) > before + connections_per_dial(agent), "a dial of each station")
    heal(links)
    assert_mail_is_fetched(form, scene, host)


@pytest.mark.long
@FORMS
@pytest.mark.parametrize("fault", ["hanging", "refused"])
def test_a_push_joins_a_job_that_is_stuck(scene, form, fault):
    """After 22 s the pauses are at their longest, or the agent has just renewed its hanging handshakes."""
    peer, host = scene.peer(), attached_for(form, scene)
    links = links_of(scene, host)
    if fault == "hanging":
        swallow(links)
        host.call("network_changed")
    else:
        scene.cut(host)
    send_all(peer, host, ["order"])
    job = host.ask(form, timeout=60)
    time.sleep(22)
    heal(scene.group.links.select(host.name, None))
    assert_push_delivers(form, host, ["order"])
    assert host.answer(job)["complete"]


@pytest.mark.long
@FORMS
def test_a_cold_start_passes_a_silent_station(scene, form):
    host = attached_for(form, scene)
    host.close()
    swallow(scene.group.links.select(host.name, "s1"))
    send_all(scene.peer(), host, ["order"])
    open_for(form, again := scene.adapter(host))
    assert_push_delivers(form, again, ["order"])


@pytest.mark.long
@pytest.mark.needs("relay")
def test_a_cold_start_passes_a_silent_relay(scene):
    host = attached_for("drain", scene)
    host.close()
    send_all(scene.peer(), host, ["order"])
    with socket.create_server(("127.0.0.1", 0)) as silent:
        first = f'"ws://127.0.0.1:{silent.getsockname()[1]}", '
        host.credential, count = re.subn(r"relays = \[", lambda match: match[0] + first, host.credential)
        assert count == 1
        open_for("drain", again := scene.adapter(host))
        assert_push_delivers("drain", again, ["order"])


# ---- healthy links ----


@pytest.mark.long
@FORMS
@pytest.mark.parametrize("round_trip_s", [0, 2])
def test_a_push_keeps_a_healthy_connection(scene, form, round_trip_s):
    host = attached_for(form, scene)
    shape(links := links_of(scene, host), LinkProfile(round_trip_s=round_trip_s))
    before = dials(links)
    send_all(scene.peer(), host, ["order"])
    assert host.call(form, timeout=30)["complete"]
    assert host.bodies_through("order") == ["order"]
    assert dials(links) == before


@pytest.mark.long
@pytest.mark.needs("hold")
def test_a_push_keeps_the_connection_while_the_handler_is_busy(scene):
    host = attached_for("catch_up", scene)
    before = dials(links := links_of(scene, host))
    host.call("hold")
    send_all(scene.peer(), host, ["slow", "order"])
    assert not host.call("catch_up", timeout=PUSH_S)["complete"]
    host.call("release")
    assert_push_delivers("catch_up", host, ["slow", "order"])
    assert dials(links) == before


@pytest.mark.long
@pytest.mark.parametrize("direction", ["down", "up"])
def test_pushes_do_not_disturb_a_long_transfer_on_a_narrow_link(scene, seed, direction):
    """The first fragment shows after 2.7 s. A relay passes it down in two messages, each as large as a fragment."""
    body = random.Random(seed).randbytes(10_000).hex()
    peer, host = scene.peer(), attached_for("catch_up", scene)
    down_rate = 24_000 if "relay" in host.features else 12_000
    shape(links := links_of(scene, host), LinkProfile(up_bits_per_s=12_000, down_bits_per_s=down_rate))
    before = dials(links)
    if direction == "down":
        send_all(peer, host, [body])
    else:
        host.send(peer, body)
    host.wait(lambda: host.call("catch_up", timeout=1)["complete"], "a complete catch-up")
    assert (host.bodies_through(body) if direction == "down" else [next_message(peer).text]) == [body]
    assert dials(links) == before


@pytest.mark.long
def test_short_calls_in_a_loop_let_a_slow_handshake_finish(scene, agent):
    host = attached_for("catch_up", scene)
    scene.cut(host)
    send_all(scene.peer(), host, ["order"])
    shape(links := links_of(scene, host), WORST_CASE)
    heal(scene.group.links.select(host.name, None))
    before, started = dials(links), time.monotonic()
    host.call("network_changed")
    host.wait(lambda: not host.call("catch_up", timeout=0.2)["complete"] and host.station, "a session")
    assert dials(links) - before <= connections_per_dial(agent) * (2 + (time.monotonic() - started) / 3)
    assert host.bodies_through("order") == ["order"]
