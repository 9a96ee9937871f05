"""The mark of tests that need the byte counts of a real Linux kernel."""

from __future__ import annotations

import fcntl
import socket
import sys
import termios

import pytest


def _is_linux_kernel() -> bool:
    """Tell Linux from gVisor without the station's own trial, whose failure must not skip any test."""
    try:
        with socket.socket() as unconnected:
            fcntl.ioctl(unconnected, termios.TIOCOUTQ, bytes(4))
    except OSError:
        return False
    return sys.platform == "linux"


needs_byte_counts = pytest.mark.skipif(not _is_linux_kernel(), reason="needs a Linux kernel, for its byte counts")
