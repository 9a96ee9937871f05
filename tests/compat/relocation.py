"""Move a recorded group to ports that are free now.

Stations get new addresses in station.toml, as an operator would set them. Credentials, agent state and the invitation
are patched without Roamcast's code: only the digits of a port and the checksum over them change.
"""

from __future__ import annotations

import base64
import re
import struct
import tomllib
import zlib
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path

from examples.support.ports import free_port
from tests.compat.deployment import Deployment, free_endpoint, wait

ENDPOINT = re.compile(rb"tcp://127\.0\.0\.1:\d{5}")
PUBLISH_PORT = re.compile(rb"publish-port = \d+")
STATE_MAGIC = b"roamcast agent state 1\n"
RECORD_HEAD = struct.Struct(">II")
TOKEN_PREFIX = b"rci1."

Patch = Callable[[bytes], bytes]


def relocate(home: Path) -> None:
    replacements: dict[bytes, bytes] = defaultdict(lambda: free_endpoint().encode())

    def patch(data: bytes) -> bytes:
        return ENDPOINT.sub(lambda found: replacements[found[0]], data)

    for path in home.rglob("*.toml"):
        path.write_bytes(PUBLISH_PORT.sub(lambda _: b"publish-port = %d" % free_port(), patch(path.read_bytes())))
    for path in home.glob("*.state"):
        path.write_bytes(_patch_state(path.read_bytes(), patch))
    for path in home.glob("*.token"):
        path.write_bytes(_patch_token(path.read_bytes(), patch))
    peers = endpoints(home, "stations")
    for station in peers:
        set_routes(home / station, {peer: endpoint for peer, endpoint in peers.items() if peer != station})


def start_relocated(group: Deployment) -> None:
    """Relocate a recorded group and start all its stations."""
    relocate(group.home)
    addresses = endpoints(group.home, "hosts")
    group.start(*addresses)

    def knows_new_addresses(station: str) -> bool:
        listing = group.admin(f"stations list {station} --json")
        return all(address in listing for address in addresses.values())

    wait(lambda: all(map(knows_new_addresses, addresses)), "the stations know each other's new address")


def endpoints(home: Path, key: str) -> dict[str, str]:
    """Return the `hosts` or `stations` endpoint of every station."""
    return {path.parent.name: tomllib.loads(path.read_text())[key] for path in home.glob("*/station.toml")}


def set_routes(directory: Path, routes: dict[str, str]) -> None:
    path = directory / "station.toml"
    settings = path.read_text().partition("[routes]")[0]
    path.write_text(settings + "[routes]\n" + "".join(f'{peer} = "{route}"\n' for peer, route in routes.items()))


def _patch_state(data: bytes, patch: Patch) -> bytes:
    patched = data[: len(STATE_MAGIC)]
    while len(patched) < len(data):
        length, _ = RECORD_HEAD.unpack_from(data, len(patched))
        start = len(patched) + RECORD_HEAD.size
        payload = patch(data[start : start + (length & 0x7FFF_FFFF)])  # the top bit marks a short acknowledgement
        patched += RECORD_HEAD.pack(length, zlib.crc32(payload)) + payload
    return patched


def _patch_token(token: bytes, patch: Patch) -> bytes:
    data = base64.urlsafe_b64decode(token.removeprefix(TOKEN_PREFIX) + b"==")
    content = patch(data[6:])
    head = struct.pack(">HI", len(content), zlib.crc32(content))
    return TOKEN_PREFIX + base64.urlsafe_b64encode(head + content).rstrip(b"=")
