"""Find nats-server, and run private JetStream servers or clusters on loopback."""

from __future__ import annotations

import json
import shutil
import subprocess
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path

from benchmarks.rig.child import Json
from examples.support.commands import CommandFailed
from examples.support.debian_packages import NATS_SERVER, find_server, nats_can_sync, nats_is_at_least, nats_version
from examples.support.ports import free_port
from tests.support.loopback import HOST, wait_listening

START_ATTEMPTS = 3
PUBLISHED_VERSION = (2, 15)
"""The version with which `docs/performance.md` compares."""
MISSING = (
    "nats-server was not found, so JetStream was not measured. Install it "
    "(Debian and Ubuntu: apt install nats-server; macOS: brew install nats-server) and put it on PATH."
)


def named(path: str) -> str:
    """Convert the argument of `--nats-server`. It must be absolute, because a server starts in its own directory."""
    return str(Path(path).absolute())


def find() -> str | None:
    """Return the path of nats-server, or None."""
    return find_server(NATS_SERVER)


def find_synced() -> str | None:
    """Return the path of nats-server if it can sync every write, and otherwise None."""
    program = find()
    return program if program is not None and nats_can_sync(program) else None


def version(program: str | None = None) -> str:
    """Return the name and version of `program`, or of the installed server. Raises CommandFailed if there is none."""
    program = program or _program()
    if (number := nats_version(program)) is None:
        raise CommandFailed(f"{program} does not run, or is not nats-server. Check it with `{program} --version`.")
    return f"nats-server {number}"


def caveats(program: str | None) -> list[str]:
    """Return a note for a report if `program` is old enough to make Roamcast look better than it is."""
    if not nats_can_sync(program) or nats_is_at_least(program, PUBLISHED_VERSION):
        return []
    newer = ".".join(map(str, PUBLISHED_VERSION))
    return [f"Three synced servers can be many times faster with nats-server {newer}. Name one with --nats-server."]


def _program() -> str:
    if (program := find()) is None:
        raise CommandFailed(MISSING)
    return program


def start_with_retries[T](stack: ExitStack, workdir: Path, start: Callable[[ExitStack], T]) -> T:
    """Create `workdir` and call `start`, whose servers then end with `stack`. Begin again if it raises TimeoutError.

    A new cluster sometimes does not form, because its routes collide.
    """
    for _ in range(START_ATTEMPTS):
        shutil.rmtree(workdir, ignore_errors=True)
        workdir.mkdir()
        with suppress(TimeoutError), ExitStack() as attempt:
            started = start(attempt)
            stack.push(attempt.pop_all())
            return started
    raise CommandFailed("JetStream did not create its streams in time; try a less busy machine")


class Node:
    """One server with JetStream.

    Args:
        workdir: The directory for its store, configuration and log.
        name: The server's name.
        program: The path of nats-server. The default is the installed one.
        tls: Use the certificates in `workdir` on all connections.
        synced: Sync every write to disk. By default the server does so every two minutes.
    """

    def __init__(
        self, workdir: Path, name: str, program: str | None = None, *, tls: bool = False, synced: bool = False
    ) -> None:
        self.name = name
        self.port = free_port()
        self._route = f"{HOST}:{free_port()}"
        self._workdir = workdir
        self._log = workdir / f"{name}.log"
        self._program = program or _program()
        self._tls = tls
        self._synced = synced
        self._process: subprocess.Popen[bytes] | None = None

    def start(self, nodes: Sequence[Node]) -> None:
        """Start the server, without waiting for it. It forms a cluster with the others of `nodes`, if any."""
        file = self._workdir / f"{self.name}.conf"
        file.write_text(json.dumps(self._configuration([node for node in nodes if node is not self]), indent=1))
        command = [self._program, "--config", file.name]
        with self._log.open("ab") as log:
            self._process = subprocess.Popen(
                command, cwd=self._workdir, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
            )

    def _configuration(self, others: Sequence[Node]) -> Json:
        config: Json = {"server_name": self.name, "listen": f"{HOST}:{self.port}"}
        config["jetstream"] = {"store_dir": self.name} | ({"sync_interval": "always"} if self._synced else {})
        identity = {"cert_file": "broker.crt", "key_file": "broker.key", "verify": True}
        if self._tls:
            config["tls"] = identity | {"ca_file": "client.crt"}
        if others:
            routes = [f"nats://{node._route}" for node in others]
            config["cluster"] = {"name": "bench", "listen": self._route, "routes": routes}
            if self._tls:
                config["cluster"]["tls"] = identity | {"ca_file": "broker.crt"}
        return config

    def wait_ready(self) -> int:
        """Wait until the server accepts clients, and return its process id. Raises CommandFailed if it does not."""
        if self._process is None or not wait_listening(self._process, self.port):
            raise CommandFailed(f"nats-server did not start:\n{self._log.read_text(errors='replace')[-3000:]}")
        return self._process.pid

    def signal(self, number: int) -> None:
        """Send a signal to the process."""
        if self._process is not None:
            self._process.send_signal(number)

    def kill(self) -> None:
        """Send SIGKILL and wait for the process to exit."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
