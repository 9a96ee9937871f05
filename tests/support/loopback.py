"""Connections to servers on loopback, such as the benchmarks' baselines."""

from __future__ import annotations

import socket
import ssl
import subprocess
import time
from functools import cache
from pathlib import Path

HOST = "127.0.0.1"
READY_S_MAX = 60.0


def wait_listening(server: subprocess.Popen[bytes], port: int) -> bool:
    """Wait until `port` accepts connections. Return False if the server exits or takes too long."""
    deadline = time.monotonic() + READY_S_MAX
    while server.poll() is None and time.monotonic() < deadline:
        with socket.socket() as probe:
            if probe.connect_ex((HOST, port)) == 0:
                return True
        time.sleep(0.02)
    return False


@cache
def tls_context(workdir: Path) -> ssl.SSLContext:
    """Return a client's TLS context for the certificates in `workdir`."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(workdir / "broker.crt")
    context.load_cert_chain(workdir / "client.crt", workdir / "client.key")
    return context
