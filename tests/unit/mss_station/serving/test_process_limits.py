"""The undocumented limits of asyncio and websockets still have their effect in the installed versions.

Each test also runs without its function, to show that the function makes the difference.
"""

from __future__ import annotations

import asyncio
import ssl
import tracemalloc
from asyncio import sslproto
from contextlib import closing
from pathlib import Path

import pytest
from websockets import http11
from websockets.asyncio.server import ServerConnection, serve

from roamcast.mss_station.serving.listeners import read_certificate
from roamcast.mss_station.serving.process_limits import TLS_BUFFER_BYTES, allow_header_lines, shrink_tls_buffers
from tests.support.certificates import write_certificates
from tests.support.loopback import HOST

KIB = 1 << 10
TIMEOUT_S = 60.0
SWITCHING_PROTOCOLS = b"HTTP/1.1 101"


@pytest.fixture(autouse=True)
def library_defaults(monkeypatch: pytest.MonkeyPatch) -> None:
    """Begin with the libraries' own values, which an earlier test's relay may have changed. Restore both afterwards."""
    monkeypatch.setattr(sslproto.SSLProtocol, "max_size", 256 * KIB)
    monkeypatch.setattr(http11, "MAX_LINE_LENGTH", 8 * KIB)


async def largest_block_of_a_tls_connection(folder: Path) -> int:
    """Return the largest block of memory that an idle TLS connection holds. It must also carry a long message."""
    message = bytes(16 * TLS_BUFFER_BYTES)
    accepted: asyncio.Queue[tuple[asyncio.StreamReader, asyncio.StreamWriter]] = asyncio.Queue()
    server_tls = read_certificate(folder / "broker.crt", folder / "broker.key")
    client_tls = ssl.create_default_context(cafile=folder / "broker.crt")
    server = await asyncio.start_server(lambda *streams: accepted.put_nowait(streams), HOST, 0, ssl=server_tls)
    async with asyncio.timeout(TIMEOUT_S), server:
        tracemalloc.start()
        try:
            _, client = await asyncio.open_connection(*server.sockets[0].getsockname(), ssl=client_tls)
            reader, writer = await accepted.get()
            blocks = tracemalloc.take_snapshot().filter_traces([tracemalloc.Filter(True, "*/asyncio/*")]).traces
        finally:
            tracemalloc.stop()
        client.write(message)
        assert await reader.readexactly(len(message)) == message
        for end in (client, writer):
            end.close()
        await asyncio.gather(client.wait_closed(), writer.wait_closed())
    return max(block.size for block in blocks)


def test_a_tls_connection_has_a_small_buffer(tmp_path: Path) -> None:
    write_certificates(tmp_path)
    assert asyncio.run(largest_block_of_a_tls_connection(tmp_path)) >= 256 * KIB
    shrink_tls_buffers()
    assert asyncio.run(largest_block_of_a_tls_connection(tmp_path)) < 2 * TLS_BUFFER_BYTES


async def accepts_cookie(size: int) -> bool:
    """Return whether a server of websockets accepts a request whose header `Cookie` has `size` bytes."""

    async def ignore(connection: ServerConnection) -> None:
        await connection.wait_closed()

    request = (
        f"GET / HTTP/1.1\r\nHost: {HOST}\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
        "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n"
        f"Cookie: {'a' * size}\r\n\r\n"
    )
    async with asyncio.timeout(TIMEOUT_S), serve(ignore, HOST, 0) as server:
        reader, writer = await asyncio.open_connection(*server.sockets[0].getsockname())
        with closing(writer):
            writer.write(request.encode())
            try:
                return (await reader.readline()).startswith(SWITCHING_PROTOCOLS)
            except ConnectionResetError:  # the server has closed without reading the whole request
                return False


def test_a_long_header_line_is_accepted_only_within_the_allowed_size() -> None:
    assert asyncio.run(accepts_cookie(4 * KIB))
    assert not asyncio.run(accepts_cookie(16 * KIB))
    allow_header_lines(32 * KIB)
    assert asyncio.run(accepts_cookie(16 * KIB))
    assert not asyncio.run(accepts_cookie(32 * KIB + 1))


def test_the_limit_on_header_lines_is_never_lowered() -> None:
    allow_header_lines(1 * KIB)
    assert asyncio.run(accepts_cookie(4 * KIB))
