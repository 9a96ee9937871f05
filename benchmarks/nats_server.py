"""Find nats-server, and run a private JetStream cluster of it on loopback."""

from __future__ import annotations

import subprocess
from collections.abc import Sequence
from pathlib import Path

from benchmarks.debian_packages import find_server
from benchmarks.nats_link import HOST
from examples.support.cluster import CommandFailed
from examples.support.relay import free_port

MISSING = (
    "nats-server was not found, so JetStream was not measured. Install it "
    "(Debian and Ubuntu: apt install nats-server; macOS: brew install nats-server) and put it on PATH."
)


def find() -> str | None:
    """Return the path of nats-server, or None."""
    return find_server("nats-server")


def version() -> str:
    """Return the server's name and version. Raises CommandFailed if it is not installed."""
    return subprocess.run([_program(), "--version"], capture_output=True, text=True).stdout.strip().replace(":", "")


def _program() -> str:
    if (program := find()) is None:
        raise CommandFailed(MISSING)
    return program


class Node:
    """One server with JetStream and default settings."""

    def __init__(self, workdir: Path, name: str) -> None:
        self.name = name
        self.port = free_port()
        self._route = f"nats://{HOST}:{free_port()}"
        self._workdir = workdir
        self._process: subprocess.Popen[bytes] | None = None

    def start(self, nodes: Sequence[Node]) -> None:
        """Start the server as a member of the cluster of `nodes`, without waiting for it."""
        command = [_program(), "--name", self.name, "--addr", HOST, "--port", str(self.port)]
        command += ["--jetstream", "--store_dir", str(self._workdir / self.name)]
        command += ["--cluster_name", "bench", "--cluster", self._route]
        command += ["--routes", ",".join(node._route for node in nodes if node is not self)]
        with (self._workdir / f"{self.name}.log").open("ab") as log:
            self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def signal(self, number: int) -> None:
        """Send a signal to the process."""
        if self._process is not None:
            self._process.send_signal(number)

    def kill(self) -> None:
        """Send SIGKILL and wait for the process to exit."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
