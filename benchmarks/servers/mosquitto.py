"""Find the mosquitto broker, and run a private instance of it on loopback with TLS."""

from __future__ import annotations

import getpass
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from examples.support.commands import CommandFailed
from examples.support.debian_packages import environment_for, find_server
from examples.support.ports import free_port
from roamcast.middleware.model.settings import Settings
from tests.support.certificates import write_certificates
from tests.support.loopback import HOST, wait_listening

WINDOW = Settings().window_entries
"""Unacknowledged messages, as in Roamcast. MQTT's default of 20 would handicap it on long links."""

MISSING = (
    "mosquitto was not found, so Roamcast cannot be compared with it. Install it "
    "(Debian and Ubuntu: apt install mosquitto; macOS: brew install mosquitto) and put it on PATH."
)


class Broker(NamedTuple):
    """A running broker."""

    port: int
    pid: int


def find() -> str | None:
    return find_server("mosquitto")


def version() -> str:
    """Return the broker's name and version. Raises CommandFailed if it is not installed."""
    done = subprocess.run([_program(), "-h"], capture_output=True, text=True, env=environment_for("mosquitto"))
    return done.stdout.partition("\n")[0].replace(" version", "")


@contextmanager
def running(workdir: Path) -> Iterator[Broker]:
    """Run a broker that keeps messages in memory only. Its certificates are in `workdir`."""
    port = free_port()
    write_certificates(workdir)
    settings = [
        f"user {getpass.getuser()}",
        f"max_inflight_messages {WINDOW}",
        "max_queued_messages 100000",
        "set_tcp_nodelay true",
        f"listener {port} {HOST}",
        "tls_version tlsv1.3",
        "cafile client.crt",
        "certfile broker.crt",
        "keyfile broker.key",
        "require_certificate true",
        "use_identity_as_username true",
    ]
    (workdir / "mosquitto.conf").write_text("\n".join(settings) + "\n")
    command = [_program(), "-c", "mosquitto.conf"]
    log, environment = workdir / "mosquitto.log", environment_for("mosquitto")
    with (
        log.open("wb") as errors,
        subprocess.Popen(command, cwd=workdir, stderr=errors, env=environment, start_new_session=True) as broker,
    ):
        try:
            if not wait_listening(broker, port):
                raise CommandFailed(f"mosquitto did not start (version 2.0 or later is needed):\n{log.read_text()}")
            yield Broker(port, broker.pid)
        finally:
            broker.kill()


def _program() -> str:
    if (program := find()) is None:
        raise CommandFailed(MISSING)
    return program
