"""A station keeps the queues of its hosts within connection-memory-max, and agents lose nothing by that."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, suppress

import pytest

from roamcast.mh_agent import Agent
from roamcast.middleware.model.host_frames import Ping
from roamcast.middleware.model.settings import MIB
from roamcast.mss_station import Admin
from roamcast.mss_station.net import guard, guard_schedule
from roamcast.mss_station.net.connection import Connection
from roamcast.mss_station.net.hosts import PARTS_MAX
from roamcast.mss_station.runtime.engine import Engine
from roamcast.transport.wire.host import encode_up
from tests.integration.station.conftest import PATIENCE_S, Group, RawHost, until
from tests.integration.station.raw_connections import PART, assert_served, closed
from tests.support.kernels import needs_byte_counts
from tests.support.wire_hosts import MORE, WireHost

pytestmark = [
    pytest.mark.usefixtures("short_timers"),
    needs_byte_counts,
]
PING = encode_up(Ping(1, 0))
Connect = Callable[..., WireHost]


@pytest.fixture
def group(make_group: Callable[[int], Group], monkeypatch: pytest.MonkeyPatch) -> Group:
    # The test process has freed memory, and need not grow.
    monkeypatch.setattr(guard_schedule, "GROWTH_BYTES", -1 << 40)
    group = make_group(1)
    group.configure("connection-memory-max", "32MiB")
    group.configure("quota-exempt", "nobody")
    for name, value in (("sender-byte-rate", "1GiB"), ("sender-rate", "0"), ("sender-backlog-max", "0")):
        group.configure(name, value)
    group.start("s1")
    return group


@pytest.fixture(autouse=True)
def bystander(group: Group) -> Iterator[RawHost]:
    """A host that must keep its session."""
    host = group.host(group.enrol("bystander"), 1)
    host.attach()
    yield host
    assert_served(host)


@pytest.fixture
def connect(group: Group) -> Iterator[Connect]:
    """A function that returns a connection of a host, once the station has answered its first frame."""
    with ExitStack() as stack:

        def connect(name: str) -> WireHost:
            credential = group.path(f"{name}.toml")
            host = stack.enter_context(closing(WireHost(credential if credential.exists() else group.enrol(name))))
            host.send(PING)
            assert host.tcp.recv(1)
            return host

        yield connect


def connection_of(engine: Engine, name: str) -> Connection:
    return next(each for each in engine.hosts._guard._open.values() if each.client == f"host {name!r}")


def test_the_largest_connection_is_closed_and_named(group: Group, connect: Connect, caplog) -> None:
    largest = connect("largest")
    largest.send(PART, 6, MORE)
    for index in range(5):
        connect(f"smaller{index}").send(PART, 5, MORE)
    largest.wait_closed()
    assert until(lambda: closed(group.running["s1"])) == {"memory": 1}
    assert "'largest' at 127.0.0.1, on the port for hosts: its queues did not fit into settings/conn" in caplog.text


def test_small_frames_count_at_their_size_in_memory_even_while_the_loop_is_held_up(
    group: Group, connect: Connect
) -> None:
    station, eve = group.running["s1"], connect("eve")
    frames = eve.seal(PING, 60_000)
    assert len(frames) < 3 * MIB

    def stall(engine: Engine) -> str | None:
        port, key = engine.hosts._guard, connection_of(engine, "eve").user.partition("/")[2]
        with suppress(ConnectionError):
            eve.tcp.sendall(frames)
        eve.wait_closed()
        until(lambda: port.monitor.catch_up() or port.ended_queues.users)
        return port._auth_state.__self__.allow("hosts", key, "")

    assert station.call(stall) == "", "its next handshake must be put off"
    assert closed(station) == {"memory": 1}
    until(lambda: station.call(lambda engine: not engine.hosts._guard.ended_queues.by_channel))
    connect("eve")


def test_an_unfinished_message_is_closed_before_a_larger_burst(group: Group, connect: Connect) -> None:
    station, ann, names = group.running["s1"], connect("ann"), [f"eve{index}" for index in range(6)]
    for name in names:
        connect(name).send(PART, 4, MORE)
    until(lambda: station.call(lambda engine: all(connection_of(engine, name).is_stuck for name in names)))
    frames = ann.seal(PING, 44_000)

    def stall(engine: Engine) -> bool:
        ann.tcp.sendall(frames)
        until(lambda: any(connection_of(engine, name).is_too_large for name in (*names, "ann")))
        return connection_of(engine, "ann").is_too_large

    assert not station.call(stall)


def test_an_unfinished_message_is_closed_long_before_the_budget_is_used(group: Group, connect: Connect) -> None:
    station, eve = group.running["s1"], connect("eve")
    Admin(group.path("s1")).settings.set("connection-memory-max", "512MiB")
    with suppress(ConnectionError):
        eve.send(PART, 9, MORE)
    eve.wait_closed()
    assert until(lambda: closed(station)) == {"unfinished": 1}


def test_handshake_properties_count(group: Group, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(guard, "HANDSHAKE_BYTES_MAX", MIB)  # as if no measurement fell into the handshake
    properties = [b"X-%x:1" % number for number in range(21_000)]
    with suppress(ConnectionError), closing(WireHost(group.enrol("eve"), properties=properties)) as eve:
        eve.send(PING)
        eve.wait_closed()
    assert until(lambda: closed(group.running["s1"])) == {"memory": 1}


def test_a_host_that_never_reads_is_closed(group: Group, connect: Connect) -> None:
    station = group.running["s1"]
    connect("eve")

    def write(engine: Engine) -> None:
        channel = connection_of(engine, "eve").channel
        for _ in range(60):
            engine.hosts.deliver([channel], PART)

    station.call(write)
    assert until(lambda: closed(station)) == {"memory": 1}


def test_a_message_of_very_many_parts_bans_its_host(group: Group, connect: Connect) -> None:
    eve, other = connect("eve"), connect("eve")
    with closing(WireHost(group.path("eve.toml"))) as spare:
        eve.send(b"", 3 * PARTS_MAX, MORE)
        eve.send(b"")
        for each in (eve, other):
            each.wait_closed()
        spare.send(PING)
        spare.wait_closed()
    assert closed(group.running["s1"]) == {"banned": 3}
    with pytest.raises(ConnectionError):
        connect("eve")


def test_an_agent_that_is_closed_loses_nothing(group: Group) -> None:
    station, bodies = group.running["s1"], [bytes([number]) * 200_000 for number in range(14)]
    with Agent(group.enrol("ann")) as ann:
        until(lambda: ann.status["state"] == "open")

        def stall(engine: Engine) -> list:
            receipts = [ann.send("ann", body) for body in bodies]
            until(lambda: connection_of(engine, "ann").is_too_large)
            return receipts

        receipts = station.call(stall)
        for body in bodies:
            message = ann.receive(PATIENCE_S)
            assert message.body == body
            message.ack()
        assert {receipt.wait(PATIENCE_S) for receipt in receipts} == {"stored"}
    assert closed(station)["memory"] >= 1


@pytest.mark.parametrize("bystander", [None])
def test_growth_in_a_stall_that_no_connection_explains_closes_all(group: Group, connect: Connect, caplog) -> None:
    station, idle = group.running["s1"], connect("idle")
    station.call(lambda engine: engine.hosts._guard.enforce_budget(31 * MIB))
    assert "the station is held up" not in caplog.text
    station.call(lambda engine: engine.hosts._guard.enforce_budget(40 * MIB))
    idle.wait_closed()
