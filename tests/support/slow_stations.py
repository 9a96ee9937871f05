"""Transfers between real stations over links of 1 s round trip and 256 kbit/s. Hosts have fast links.

Measure them with ``.venv/bin/python -m tests.support.slow_stations [SCENARIO ...]``.
"""

from __future__ import annotations

import json
import os
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from examples.support.cluster import Cluster, Station
from examples.support.commands import station_command
from examples.support.link_profiles import LinkProfile
from roamcast.mh_agent import Agent, Message
from roamcast.mss_station.config.stored import read_configuration
from tests.support.waiting import until

BYTES_PER_S = 32_000
SLOW = LinkProfile(round_trip_s=1, up_bits_per_s=8 * BYTES_PER_S, down_bits_per_s=8 * BYTES_PER_S)
LARGEST = 256 << 10
TIMEOUT_S = 240


@dataclass
class Transfer:
    """What one transfer cost on the links that lead to its receiver."""

    payload_bytes: int
    """The payload that the receiver lacked when the transfer began."""
    wire_bytes: int = 0
    seconds: float = 0.0
    connections: int = 0


class Group:
    """Running stations, with the hosts ada and bob enrolled at s1 and s2. Links are fast until `slow_down`."""

    def __init__(self, stack: ExitStack, home: Path, stations: int = 2) -> None:
        self._stack = stack
        self.cluster = Cluster(home, stations, later=1)
        stack.callback(self.cluster.close)
        self.cluster.enrol(["ada", "bob"])
        self.cluster.start()
        self.s1, self.s2 = self.cluster.stations[:2]

    def slow_down(self) -> None:
        """Shape all links between stations, and let the stations link again over them."""
        running = [station for station in self.cluster.stations if station.running]
        until(lambda: all(links(station) == len(running) - 1 for station in running), "linked")
        for proxy in self.cluster.links.of_stations.values():
            proxy.shape(SLOW)
            proxy.cut()
        until(lambda: not any(map(links, running)), "unlinked")
        until(lambda: all(links(station) == len(running) - 1 for station in running), "linked again", 60)

    def agent(self, name: str) -> Agent:
        agent = self._stack.enter_context(Agent(self.cluster.credentials[name]))
        until(lambda: agent.status["state"] == "open", f"{name} attached")
        return agent

    def leave_backlog_for_bob(self, bodies: list[bytes]) -> Agent:
        """Leave `bodies` in bob's backlog on the disk of every station, and return its suspended agent."""
        bob = self.agent("bob")
        bob.suspend()
        send(self.agent("ada"), "bob", bodies)
        size = sum(map(len, bodies))
        for station in self.cluster.stations:
            until(lambda station=station: station.status()["backlog"]["bytes"] >= size, f"backlog at {station.id}")
        return bob

    @contextmanager
    def measure(self, receiver: Station, payload_bytes: int) -> Iterator[Transfer]:
        proxies = [proxy for (_, to), proxy in self.cluster.links.of_stations.items() if to == receiver.id]
        transfer = Transfer(payload_bytes)
        wire_bytes = sum(proxy.bytes_up for proxy in proxies)
        connections = sum(proxy.accepted for proxy in proxies)
        began = time.monotonic()
        yield transfer
        transfer.seconds = time.monotonic() - began
        time.sleep(4)  # retransmissions would be queued behind the payload
        transfer.wire_bytes = sum(proxy.bytes_up for proxy in proxies) - wire_bytes
        transfer.connections = sum(proxy.accepted for proxy in proxies) - connections


def links(station: Station) -> int:
    return len(station.linked_peers())


def random_bodies(count: int, size: int) -> list[bytes]:
    return [os.urandom(size) for _ in range(count)]


def send(agent: Agent, to: str, bodies: list[bytes]) -> None:
    for start in range(0, len(bodies), 20):
        receipts = [agent.send(to, body) for body in bodies[start : start + 20]]
        assert receipts[-1].wait(TIMEOUT_S) == "stored"


def expect(agent: Agent, bodies: list[bytes]) -> None:
    end = time.monotonic() + TIMEOUT_S
    for number, body in enumerate(bodies):
        event = agent.receive(max(0, end - time.monotonic()))
        assert isinstance(event, Message), f"{number} of {len(bodies)} messages arrived"
        assert event.body == body
        event.ack()


def stream(group: Group, count: int, size: int, both_ways: bool = False) -> Transfer:
    ada, bob = group.agent("ada"), group.agent("bob")
    bodies = random_bodies(count, size)
    group.slow_down()
    with group.measure(group.s2, count * size) as transfer:
        send(ada, "bob", bodies)
        if both_ways:
            send(bob, "ada", bodies)
            expect(ada, bodies)
        expect(bob, bodies)
    return transfer


def catch_up(group: Group, count: int, size: int) -> Transfer:
    ada, bob = group.agent("ada"), group.agent("bob")
    bob.suspend()
    group.s2.stop()
    bodies = random_bodies(count, size)
    send(ada, "bob", bodies)
    for (source, target), proxy in group.cluster.links.of_stations.items():
        if "s2" in (source, target):
            proxy.shape(SLOW)
    group.s2.spawn()
    until(lambda: links(group.s2), "linked", 60)
    with group.measure(group.s2, count * size) as transfer:
        bob.resume()
        expect(bob, bodies)
    return transfer


def handoff(group: Group) -> Transfer:
    """Move a host from s2 to s1, and measure until it has received the backlog that was waiting for it."""
    bodies = random_bodies(10, LARGEST)
    bob = group.leave_backlog_for_bob(bodies)
    group.slow_down()
    with group.measure(group.s1, 0) as transfer:
        bob.move("s1")
        bob.resume()
        expect(bob, bodies)
    assert bob.status["station"] == "s1"
    return transfer


def retirement(group: Group) -> Transfer:
    """Retire the station of an absent host whose backlog is waiting, and measure until that station has exited."""
    bodies = random_bodies(10, LARGEST)
    bob = group.leave_backlog_for_bob(bodies)
    group.slow_down()
    with group.measure(group.s1, 0) as transfer:
        station_command("stations", "retire", group.s1.directory, "s2")
        assert group.s2.wait_end(TIMEOUT_S) == 0
    bob.resume()
    expect(bob, bodies)
    return transfer


def snapshot(group: Group) -> Transfer:
    ada = group.agent("ada")
    group.slow_down()
    joining = group.cluster.join(group.s1)
    assert joining.has_joined(TIMEOUT_S)
    bodies = random_bodies(8, LARGEST)
    send(ada, "bob", bodies)
    joining.spawn()
    until(lambda: links(joining), "linked", 60)
    with group.measure(joining, len(bodies) * LARGEST) as transfer:
        until(joining.serves, "the new station serves", TIMEOUT_S)
    return transfer


def configuration(group: Group) -> Transfer:
    count = 60
    members = [f"{number:060}" for number in range(250)]
    group.slow_down()
    with group.measure(group.s2, count * sum(map(len, members))) as transfer:
        for number in range(count):
            station_command("host-groups", "set", group.s1.directory, f"g{number}", *members)
        listing = ("host-groups", "list", group.s2.directory, "--json")
        until(lambda: time.sleep(0.5) or len(json.loads(station_command(*listing))) == count, "all groups", TIMEOUT_S)
    return transfer


def station_mail(group: Group) -> Transfer:
    count = 8
    group.slow_down()
    with group.measure(group.s2, count * LARGEST) as transfer:
        for _ in range(count):
            station_command("mail", "send", group.s1.directory, "s2", "x" * LARGEST)
        until(lambda: group.s2.status()["mail"]["inbox"]["mails"] == count, "all mail", TIMEOUT_S)
    return transfer


def key_rotation(group: Group) -> Transfer:
    old = read_configuration(group.s1.directory)[0].info.key
    ada, bob = group.agent("ada"), group.agent("bob")
    group.slow_down()
    with group.measure(group.s2, 0) as transfer:
        station_command("keys", "rotate", group.s1.directory)
        until(lambda: "keys_rotated" in group.s1.output(), "new keys in use", TIMEOUT_S)
        for sender, name, receiver in ((ada, "bob", bob), (bob, "ada", ada)):
            send(sender, name, [b"after"])
            expect(receiver, [b"after"])
    assert read_configuration(group.s1.directory)[0].info.key != old
    return transfer


SCENARIOS: dict[str, tuple[int, Callable[[Group], Transfer]]] = {
    "message": (2, lambda group: stream(group, 1, LARGEST)),
    "both-ways": (3, lambda group: stream(group, 10, LARGEST, both_ways=True)),
    "small-messages": (3, lambda group: stream(group, 5_000, 200)),
    "catch-up-large": (3, lambda group: catch_up(group, 10, LARGEST)),
    "catch-up-small": (3, lambda group: catch_up(group, 5_000, 200)),
    "handoff": (2, handoff),
    "snapshot": (2, snapshot),
    "configuration": (2, configuration),
    "station-mail": (2, station_mail),
    "retirement": (2, retirement),
    "key-rotation": (2, key_rotation),
}
"""By name: the number of stations, and the transfer."""


def main() -> None:
    for name in sys.argv[1:] or SCENARIOS:
        stations, scenario = SCENARIOS[name]
        with tempfile.TemporaryDirectory() as home, ExitStack() as stack:
            transfer = scenario(Group(stack, Path(home), stations))
        line_s = transfer.wire_bytes / BYTES_PER_S
        print(
            f"{name}: payload {transfer.payload_bytes:,} bytes, wire {transfer.wire_bytes:,} bytes, "
            f"line time {line_s:.1f} s, took {transfer.seconds:.1f} s, new connections {transfer.connections}",
            flush=True,
        )


if __name__ == "__main__":
    main()
