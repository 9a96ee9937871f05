"""The proxy of the wake-up benchmark counts the round trips that depend on each other."""

import socket
import socketserver
import threading
from contextlib import closing

import pytest

from benchmarks.wake_up.flights import QUIET_S, FlightCounter
from tests.support.loopback import HOST
from tests.support.waiting import TIMEOUT_S, until

pytestmark = pytest.mark.full


class Echo(socketserver.BaseRequestHandler):
    def handle(self):
        while data := self.request.recv(100):
            self.request.sendall(data)


@pytest.fixture
def counter():
    with socketserver.ThreadingTCPServer((HOST, 0), Echo) as server:
        threading.Thread(target=server.serve_forever, args=(QUIET_S,)).start()
        with closing(FlightCounter(server.server_address[1])) as counter:
            yield counter
        server.shutdown()


def dial(counter):
    return socket.create_connection(counter.server_address, TIMEOUT_S)


def exchange(connection):
    connection.sendall(b"?")
    assert connection.recv(100) == b"?"


def test_each_answer_and_each_later_connection_counts(counter):
    with dial(counter) as first:
        exchange(first)
        exchange(first)
        assert counter.round_trips == 3
        with dial(counter) as second:
            exchange(second)
    assert counter.round_trips == 5


def test_connections_that_race_each_other_count_once(counter):
    with dial(counter) as first, dial(counter) as second:
        until(lambda: len(counter.connections) == 2, "both connections")
        exchange(first)
        exchange(second)
    assert counter.round_trips == 2
