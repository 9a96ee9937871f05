"""The cost of one small message on a quiet connection: packets, IP bytes and radio time. Linux only."""

from __future__ import annotations

import os
import socket
import struct
import threading
import time
from collections.abc import Sequence
from contextlib import ExitStack, closing, suppress
from itertools import pairwise
from typing import NamedTuple

from benchmarks.clients import Client
from benchmarks.links.servers import FIXED, MOBILE, Server
from benchmarks.links.trial import STEP_LIMIT_S, TrialFailed
from benchmarks.rig.child import Json

BODY = bytes(128)
QUIET_S = 45.0
"""The pause after attaching, and the time for which each message is observed. It outlasts the pings after traffic."""
SAMPLE_S = 0.1
RADIO_TAIL_S = 10.0
"""The time for which a modelled radio stays on after a packet."""
HEADER_BYTES = 52
"""IPv4, and TCP with timestamps."""
TCP_INFO = struct.Struct("120xQQII")
"""`bytes_acked`, `bytes_received`, `segs_out` and `segs_in` of Linux's `struct tcp_info`."""


class Counts(NamedTuple):
    """The traffic of a connection so far, in both directions."""

    packets: int
    payload_bytes: int


def counts(connection: socket.socket) -> Counts:
    acked, received, out, incoming = TCP_INFO.unpack(
        connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, TCP_INFO.size)
    )
    return Counts(out + incoming, acked + received)


def connection_to(port: int) -> socket.socket:
    """Return a duplicate of this process's only TCP connection to a local port."""
    for name in os.listdir("/proc/self/fd"):
        with suppress(OSError), socket.fromfd(int(name), socket.AF_INET, socket.SOCK_STREAM) as candidate:
            if candidate.getpeername()[1:2] == (port,):
                return candidate.dup()
    raise TrialFailed(f"no connection to port {port}")


def radio_seconds(packet_times: Sequence[float]) -> float:
    """Return the time for which the radio is on, given the ascending times of packets."""
    gaps = [later - earlier for earlier, later in pairwise(packet_times)]
    return sum(min(gap, RADIO_TAIL_S) for gap in gaps) + RADIO_TAIL_S * bool(packet_times)


def measure(server: Server, cancelled: threading.Event, quiet_s: float = QUIET_S) -> Json:
    """Return the cost of a lone send and of a lone receive at the mobile client. Raises TrialFailed."""
    with ExitStack() as stack:
        clients = {name: stack.enter_context(closing(server.client(name))) for name in (FIXED, MOBILE)}
        limit = time.monotonic() + STEP_LIMIT_S
        while not all(client.is_attached() and client.is_settled() for client in clients.values()):
            if cancelled.wait(SAMPLE_S) or time.monotonic() > limit:
                raise TrialFailed("the clients did not attach")
        cancelled.wait(quiet_s)
        connection = stack.enter_context(connection_to(int(server.proxy.endpoint.rpartition(":")[2])))
        return {
            step: _observe(connection, clients[sender], receiver, clients[receiver], cancelled, quiet_s)
            for step, sender, receiver in (("send", MOBILE, FIXED), ("receive", FIXED, MOBILE))
        }


def _observe(
    connection: socket.socket, sender: Client, to: str, receiver: Client, cancelled: threading.Event, seconds: float
) -> Json:
    first = last = counts(connection)
    packet_times = []
    sender.send(to, BODY)
    if receiver.receive(STEP_LIMIT_S) != BODY:
        raise TrialFailed("the message did not arrive")
    started = time.monotonic()
    while time.monotonic() < started + seconds:
        if (now := counts(connection)) != last:
            packet_times.append(time.monotonic())
            last = now
        if cancelled.wait(SAMPLE_S):
            raise TrialFailed("cancelled")
    packets = last.packets - first.packets
    ip_bytes = last.payload_bytes - first.payload_bytes + HEADER_BYTES * packets
    return {"packets": packets, "ip_bytes": ip_bytes, "radio_seconds": radio_seconds(packet_times)}
