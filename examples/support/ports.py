"""Ports of servers that run outside a `LocalGroup`."""

from __future__ import annotations

import socket
from collections import deque

from roamcast.mss_station.system.ports import LOOPBACK, ReservedPort

RESERVED_MAX = 200

_reserved: deque[ReservedPort] = deque()


def free_port() -> int:
    """Return a free TCP port of 127.0.0.1, which stays reserved until `RESERVED_MAX` further calls."""
    _reserved.append(port := ReservedPort())
    if len(_reserved) > RESERVED_MAX:
        _reserved.popleft().close()
    return port.number


def is_listening(port: int) -> bool:
    """Return whether a server accepts connections at a port of 127.0.0.1."""
    with socket.socket() as probe:
        return probe.connect_ex((LOOPBACK, port)) == 0
