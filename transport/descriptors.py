"""Look at descriptors that another part of the process owns, and may close or reuse at any time."""

from __future__ import annotations

import os
import socket
import stat
import struct
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

TCP_COUNTS: Final = struct.Struct("=120xQQ")
"""`tcpi_bytes_acked` and `tcpi_bytes_received` in Linux's `struct tcp_info`."""


@contextmanager
def borrowed_socket(descriptor: int) -> Iterator[socket.socket]:
    """Yield a socket object for a TCP connection, without duplicating or closing its descriptor. Raises OSError."""
    connection = socket.socket(socket.AF_INET, socket.SOCK_STREAM, 0, descriptor)
    try:
        yield connection
    finally:
        connection.detach()


def tcp_counts(connection: socket.socket) -> tuple[int, int]:
    """Return the bytes that the other end has acknowledged and sent, where Linux has them. Raises OSError."""
    try:
        return TCP_COUNTS.unpack(connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, TCP_COUNTS.size))
    except (AttributeError, struct.error) as error:
        raise OSError("this system does not count a connection's bytes") from error


def identity_of(descriptor: int) -> object:
    """Return a value that changes when the number is given to another file or connection. Raises OSError.

    macOS gives TCP sockets no inode, so a connection is known there by its two addresses.
    """
    status = os.fstat(descriptor)
    if status.st_ino or not stat.S_ISSOCK(status.st_mode):
        return status.st_dev, status.st_ino
    with borrowed_socket(descriptor) as connection:
        return connection.getsockname(), connection.getpeername()
