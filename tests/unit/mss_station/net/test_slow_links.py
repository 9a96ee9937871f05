"""The broadcast with default timers over slow links, in virtual time: real ports and codec, simulated lines."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from itertools import permutations
from typing import Any

import pytest

from roamcast.middleware.fifo_broadcast.core import FifoEntity
from roamcast.middleware.model.message_table import MessageTable
from roamcast.middleware.model.rows import Kind, Row
from roamcast.middleware.model.settings import MS, SECOND, Settings
from roamcast.middleware.model.station_frames import Claims, DataBatch
from roamcast.middleware.model.view import View
from roamcast.middleware.model.writes import DurableState
from roamcast.middleware.peer_link.core import Links
from roamcast.middleware.peer_link.effects import Identity, Member
from roamcast.mss_station.runtime.dispatch import Dispatcher
from roamcast.mss_station.system.failpoints import KillPoint
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.sockets.monitor import CLOSED, UP
from tests.support.peer_ports import make_peer_port

SLOTS = (1, 2, 3)
BYTES_PER_S = 32_000
FRAMING_BYTES = 42
STEP = 20 * MS
LARGEST = 256 << 10
BACKLOGS = [(1, LARGEST), (12, LARGEST), (200, 10_000), (5_000, 300)]


class Line:
    """One direction of a TCP connection with 1 s of round trip."""

    def __init__(self) -> None:
        self.bytes = 0
        self._free_at = 0
        self._queue: deque[tuple[int, bytes]] = deque()

    def carry(self, sent: list[bytes], now: int) -> Iterator[bytes]:
        """Accept the sent frames, and yield those that arrive now."""
        for data in sent:
            self.bytes += len(data) + FRAMING_BYTES
            self._free_at = max(now, self._free_at) + (len(data) + FRAMING_BYTES) * SECOND // BYTES_PER_S
            self._queue.append((self._free_at + SECOND // 2, data))
        sent.clear()
        while self._queue and self._queue[0][0] <= now:
            yield self._queue.popleft()[1]


class Node:
    """The broadcast of one station, driven in the same order as the engine drives it."""

    def __init__(self, slot: int, router: Any, make_connection: Callable[[], Any]) -> None:
        self.router = router
        self.connections = {peer: make_connection() for peer in SLOTS if peer != slot}
        self.fifo = FifoEntity(slot, View(SLOTS), Settings(), MessageTable(SLOTS, DurableState()))
        self.discards = False
        members = [Member(peer, f"s{peer}", peer) for peer in self.connections]
        links = Links(Identity("g", f"s{slot}", slot, slot, slot, 1), members, {}, lambda _: 0, False)
        metrics = Metrics()
        self.port = make_peer_port(router, links, metrics, slot_of=lambda id: int(id[1]))
        for peer, connection in self.connections.items():
            self.port.add(peer, *connection)
        self.fifo.timing.round_trips = self.port.round_trips
        self._outputs = Dispatcher(None, self.port, metrics, KillPoint(), ignore)

    def tick(self, now: int) -> None:
        fifo, port = self.fifo, self.port
        effects = []

        def feed(slot: int, frame: Any) -> None:
            fifo.hear(slot, now)
            if isinstance(frame, Claims):
                fifo.receive_claims(slot, frame, now)
            elif not isinstance(frame, DataBatch):
                effects.extend(fifo.receive_nack(slot, frame))
            elif not self.discards:
                fifo.receive_data(slot, frame, now)

        for peer in self.connections:
            port.watch_dealer(peer, now)
            port.drain_dealer(peer, now, 0, feed)
        port.drain(1_000, now, 0, feed)
        port.run_timers(now, 0)
        while port.transferring:
            slot = port.transferring.pop()
            fifo.hear(slot, now)
            fifo.timing.transfer_at[slot] = now
        self._outputs.perform([*effects, *fifo.pump(now), *fifo.tick(now, 0)], False)
        port.flush(now)


def ignore(*_: object) -> None:
    pass


class Network:
    """Three stations, with a forward and a reverse line for each connection."""

    def __init__(self, nodes: dict[int, Node]) -> None:
        self.nodes = nodes
        self.now = 0
        self.lines = {pair: (Line(), Line()) for pair in permutations(SLOTS, 2)}

    def step(self) -> None:
        self.now += STEP
        for (source, target), (forward, reverse) in self.lines.items():
            dealer, router = self.nodes[source].connections[target][0], self.nodes[target].router
            channel = b"\0%04d" % source
            for data in forward.carry(dealer.sent, self.now):
                router.arrive(channel, f"station:s{source}", data)
            for data in reverse.carry([data for to, data in router.sent if to == channel], self.now):
                dealer.arrive(data)
            assert not self.nodes[source].port.links.is_unresponsive(target), "a working link was given up"
        for node in self.nodes.values():
            node.router.sent.clear()
            node.tick(self.now)

    def run(self, seconds: int) -> None:
        for _ in range(seconds * SECOND // STEP):
            self.step()

    def assert_transfer(self, count: int, size: int, slack_s: int = 0) -> None:
        """Station 2 gets the rows of station 1 within 1.3 times the line time and the bytes of their payload."""
        lines = [self.lines[source, 2][0] for source in (1, 3)]
        before = sum(line.bytes for line in lines)
        end = self.now + (1.3 * count * size / BYTES_PER_S + slack_s) * SECOND
        fifo = self.nodes[2].fifo
        while fifo.table.origins[1].stored < count:
            self.step()
            assert self.now < end, "too slow"
            assert fifo.is_live(1, self.now), "a sending station counts as down"
        self.run(5)
        assert sum(line.bytes for line in lines) - before < 1.3 * count * size, "too many bytes"

    def write(self, slot: int, count: int, size: int) -> None:
        for row in rows(slot, count, size):
            self.nodes[slot].fifo.accept_own(row, self.now)

    def miss(self, count: int, size: int) -> None:
        """Stations 1 and 3 have rows that never reached station 2."""
        self.write(1, count, size)
        self.nodes[3].fifo.receive_data(1, DataBatch(1, rows(1, count, size)), self.now)
        self.nodes[1].fifo._forwarding.sent = count


def rows(slot: int, count: int, size: int) -> tuple[Row, ...]:
    return tuple(
        Row(slot, n, (), n, Kind.BROADCAST, 1, 1, n, (1, 0), 0, bytes(size), size) for n in range(1, count + 1)
    )


@pytest.fixture
def network(router: Any, make_connection: Callable[[], Any]) -> Network:
    return Network({slot: Node(slot, type(router)(), make_connection) for slot in SLOTS})


@pytest.mark.quick("senders0-1-262144")
@pytest.mark.full("senders1-200-10000")
@pytest.mark.long
@pytest.mark.parametrize(("count", "size"), BACKLOGS)
@pytest.mark.parametrize("senders", [(1,), (1, 2)])
def test_a_backlog_takes_its_line_time(network: Network, senders: tuple[int, ...], count: int, size: int) -> None:
    network.run(7)
    for slot in senders:
        network.write(slot, count, size)
    network.assert_transfer(count, size)


@pytest.mark.quick("1-262144")
@pytest.mark.full
@pytest.mark.parametrize(("count", "size"), BACKLOGS)
def test_missed_rows_are_fetched_once(network: Network, count: int, size: int) -> None:
    network.run(7)
    network.miss(count, size)
    network.assert_transfer(count, size)


def test_the_timers_alone_flood_the_link(network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("roamcast.middleware.peer_link.in_transit.InTransit.without_copies", lambda self, frame: frame)
    network.run(7)
    network.miss(1, LARGEST)
    with pytest.raises(AssertionError, match="too many bytes"):
        network.assert_transfer(1, LARGEST, slack_s=60)


def test_frames_lost_with_a_connection_are_retransmitted(network: Network) -> None:
    network.run(7)
    network.nodes[3].discards = True
    network.write(1, 1, LARGEST)
    network.run(4)
    network.lines[1, 2] = (Line(), Line())
    network.nodes[1].connections[2][1].events = [CLOSED, UP]
    network.assert_transfer(1, LARGEST, slack_s=7)


def test_frames_discarded_by_the_receiver_are_retransmitted(network: Network) -> None:
    network.run(7)
    network.nodes[2].discards = network.nodes[3].discards = True
    network.write(1, 1, LARGEST)
    network.run(9)
    network.nodes[2].discards = False
    network.assert_transfer(1, LARGEST, slack_s=3)


def test_fragments_wait_while_the_socket_is_full(network: Network) -> None:
    network.run(7)
    dealer = network.nodes[1].connections[2][0]
    dealer.full = True
    network.write(1, 1, LARGEST)
    network.run(1)
    dealer.full = False
    network.assert_transfer(1, LARGEST)


def test_a_link_that_stops_in_mid_frame_is_given_up(network: Network) -> None:
    network.run(7)
    network.write(1, 4, LARGEST)
    network.run(4)
    for pair in ((1, 2), (2, 1)):
        network.lines[pair][0].carry = lambda sent, now: ()
    with pytest.raises(AssertionError, match="given up"):
        network.run(25)
