"""Find the mosquitto broker, and run a private instance of it on loopback with TLS."""

from __future__ import annotations

import getpass
import ipaddress
import os
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from benchmarks.debian_packages import find_server, unpacked
from examples.support.cluster import READY_S_MAX, CommandFailed
from examples.support.relay import free_port
from roamcast.middleware.model.settings import Settings

HOST = "127.0.0.1"
WINDOW = Settings().window_entries
"""Unacknowledged messages, as in Roamcast. MQTT's default of 20 would handicap it on long links."""

MISSING = (
    "mosquitto was not found, and the link benchmark compares Roamcast with it. Install it "
    "(Debian and Ubuntu: apt install mosquitto; macOS: brew install mosquitto) and put it on PATH."
)


def find() -> str | None:
    return find_server("mosquitto")


def version() -> str:
    """Return the broker's name and version. Raises CommandFailed if it is not installed."""
    done = subprocess.run([_program(), "-h"], capture_output=True, text=True, env=_environment())
    return done.stdout.partition("\n")[0].replace(" version", "")


@contextmanager
def running(workdir: Path) -> Iterator[int]:
    """Run a broker and yield its port. Clients find broker.crt, client.crt and client.key in `home`."""
    port = free_port()
    for name in ("broker", "client"):
        _write_certificate(workdir, name)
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
    log = workdir / "mosquitto.log"
    with log.open("wb") as errors, subprocess.Popen(command, cwd=workdir, stderr=errors, env=_environment()) as broker:
        try:
            deadline = time.monotonic() + READY_S_MAX
            while not _listens(port):
                if broker.poll() is not None or time.monotonic() > deadline:
                    raise CommandFailed(f"mosquitto did not start (version 2.0 or later is needed):\n{log.read_text()}")
                time.sleep(0.02)
            yield port
        finally:
            broker.kill()


def _program() -> str:
    if (program := find()) is None:
        raise CommandFailed(MISSING)
    return program


def _environment() -> dict[str, str]:
    if not Path(_program()).is_relative_to(unpacked("mosquitto")):
        return dict(os.environ)
    libraries = {str(library.parent) for library in unpacked("mosquitto").rglob("*.so*")}
    return {**os.environ, "LD_LIBRARY_PATH": os.pathsep.join(sorted(libraries))}


def _listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) == 0


def _write_certificate(workdir: Path, name: str) -> None:
    """Write a self-signed P-256 certificate. The peer pins it, as with CURVE keys, so no chain is sent."""
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
    certificate = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(datetime.now(UTC) - timedelta(days=1))
        .not_valid_after(datetime.now(UTC) + timedelta(days=1))
        .add_extension(x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address(HOST))]), critical=False)
        .sign(key, hashes.SHA256())
    )
    (workdir / f"{name}.crt").write_bytes(certificate.public_bytes(Encoding.PEM))
    (workdir / f"{name}.key").write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
