"""The choice of connections to close, and the fate of the frames that ended connections leave behind."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from roamcast.middleware.model.settings import MIB
from roamcast.mss_station.net.connection import Connection
from roamcast.mss_station.net.ended_queues import UNMEASURED_BYTES, EndedQueue, EndedQueues
from roamcast.mss_station.net.memory_budget import excess


@pytest.mark.parametrize(
    ("sizes", "ended_queues", "resident", "closed"),
    [
        pytest.param("a25 b25 c25 d25", 0, 999, "", id="fits"),
        pytest.param("a20 b24 c22 d23 e21 f19", 0, 999, "b24 d23", id="the largest go"),
        pytest.param("a10 a11 a9 b25", 0, 999, "a11", id="one key has a quarter"),
        pytest.param("a15 a14 b25 c25 d25", 0, 999, "a15", id="a key above its share goes first"),
        pytest.param("a3 b2", 200, 999, "a3", id="small ones do not make room for the queues of ended ones"),
        pytest.param("a20 b24 c22 d23 e21 f19", 0, 100, "", id="the whole process fits"),
    ],
)
def test_the_connections_that_a_budget_of_100_mib_closes(sizes, ended_queues, resident, closed):
    connections = {Connection(None, 0, user=each[0], size=int(each[1:]) * MIB): each for each in sizes.split()}
    chosen = excess(connections, 100 * MIB, ended_queues * MIB, resident * MIB)
    assert [connections[each] for each in chosen] == closed.split()


@pytest.mark.parametrize(("tcp", "served"), [(None, 4_096), (SimpleNamespace(is_open=False), 256)])
def test_only_the_first_frames_of_an_ended_connection_are_served_and_its_key_waits_for_the_rest(tcp, served):
    ended_queues = EndedQueues()
    ended_queues.add(b"channel", EndedQueue("eve", tcp=tcp))
    assert not ended_queues.users
    assert [ended_queues.take(b"channel", 40) for _ in range(5_000)] == [True] * served + [False] * (5_000 - served)
    assert ended_queues.retire(10, is_socket_empty=False) == []
    assert (ended_queues.users, ended_queues.size) == ({"eve"}, UNMEASURED_BYTES)
    ended_queues.messages += 100  # of other hosts, which keep the socket from ever being empty
    assert ended_queues.retire(10, is_socket_empty=False) == [b"channel"]
    assert (ended_queues.users, ended_queues.size) == (set(), 0)


def test_a_queue_can_grow_until_libzmq_has_closed_its_connection():
    ended_queues, tcp = EndedQueues(), SimpleNamespace(is_open=True)
    ended_queues.add(b"channel", EndedQueue("eve", tcp=tcp))
    assert ended_queues.retire(0, is_socket_empty=True) == []
    tcp.is_open = False
    assert ended_queues.retire(0, is_socket_empty=True) == [b"channel"]
