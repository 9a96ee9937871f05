"""A direct connection passes through a tunnel only if its station is far."""

from __future__ import annotations

import random
import socket
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing

import pytest

from roamcast.mh_agent import Agent
from roamcast.mh_agent.network import dialer, direct
from roamcast.mh_agent.network.dialer import Dialer
from roamcast.mh_agent.network.route_options import RouteOptions
from roamcast.mss_station.testing import LocalGroup
from roamcast.mss_station.testing.fault_proxy import Proxy
from roamcast.transport.identity.credential import read_credential
from roamcast.transport.sockets.monitor import NO_HANDSHAKE, UNREACHABLE
from roamcast.transport.web_link import GREETING
from tests.support.waiting import TIMEOUT_S, until

pytestmark = pytest.mark.full

DELAY_S = 0.15


@pytest.fixture(scope="module")
def group() -> Iterator[LocalGroup]:
    with LocalGroup(settings={"presence": "on"}) as group:
        yield group


@pytest.fixture
def name(request) -> str:
    return f"host{random.Random(request.node.name).getrandbits(32)}"


@pytest.fixture
def link(group, name) -> Proxy:
    group.enrol(name)
    (link,) = group.links.select(name, "s1")
    return link


@pytest.fixture
def connect(group) -> Iterator:
    """A function that dials a listener of the test."""
    credential = read_credential(group.credential("dialler"))
    source = Dialer(credential, RouteOptions(), lambda: None)
    with ExitStack() as stack:
        stack.callback(source.release)
        yield lambda port: stack.enter_context(
            closing(source.connect("s1", f"tcp://127.0.0.1:{port}", credential.stations[0].key))
        )


def tunnels() -> int:
    return sum(thread.name == "roamcast tunnel" for thread in threading.enumerate())


def echo(agent: Agent, body: bytes = b"echo") -> None:
    agent.send(agent.name, body)
    event = agent.receive(TIMEOUT_S)
    event.ack()
    assert event.body == body


def test_a_far_station_is_reached_through_a_tunnel_that_ends_with_the_session(group, name, link):
    link.slow(DELAY_S)
    with group.agent(name) as agent:
        echo(agent, random.Random(1).randbytes(200_000))
        assert (tunnels(), agent.status["via"]) == (1, "direct")
        link.cut()
        echo(agent)
        agent.suspend()
        assert not tunnels()


def test_a_near_station_gets_one_connection_and_no_tunnel_even_once_it_is_slow(group, name, link, monkeypatch):
    with monkeypatch.context() as patient:
        patient.setattr(direct, "ANSWER_S", TIMEOUT_S)
        agent = group.agent(name)
    with agent:
        echo(agent)
        assert (tunnels(), link.accepted) == (0, 1)
        link.slow(DELAY_S)
        link.cut()
        echo(agent)
        assert not tunnels()
        agent.suspend()  # the device may wake on another network
        agent.resume()
        echo(agent)
        assert tunnels() == 1


def test_a_tunnel_that_gets_a_quick_answer_hands_the_station_back_to_libzmq(group, name, link, monkeypatch):
    monkeypatch.setattr(dialer, "NEAR_S", TIMEOUT_S)
    link.slow(DELAY_S)
    with group.agent(name) as agent:
        echo(agent)
        until(lambda: not tunnels(), "the end of the tunnel")
        assert link.accepted >= 3
        echo(agent)


@pytest.mark.skipif(not hasattr(socket, "TCP_INFO"), reason="only Linux tells whether a station has answered")
def test_a_station_that_greets_at_once_keeps_its_connection_during_a_slow_handshake(connect, monkeypatch):
    monkeypatch.setattr(direct, "ANSWER_S", 0)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        (connection := connect(listener.getsockname()[1])).advance()
        with listener.accept()[0] as accepted:
            accepted.sendall(GREETING[:10])
            accepted.recv(11, socket.MSG_WAITALL)  # libzmq sends its eleventh byte once it has read these ten
            connection.advance()
            assert (tunnels(), connection.pending_reason) == (0, NO_HANDSHAKE)


def test_a_tunnel_reports_a_refused_connection_as_libzmq_does(connect, monkeypatch):
    monkeypatch.setattr(direct, "ANSWER_S", 0)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        (connection := connect(listener.getsockname()[1])).advance()
        accepted, _ = listener.accept()
    with accepted:
        until(lambda: connection.advance() or connection.failure, "the failure")
    assert connection.failure == UNREACHABLE
