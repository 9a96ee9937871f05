"""Forward one WebSocket to a station.

The station's side is a bare socket. A stream of asyncio would add a buffer, and would discard the station's last
frames, such as a refusal, when a write fails.
"""

from __future__ import annotations

import asyncio
import socket
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from websockets.asyncio.connection import Connection
from websockets.exceptions import ConnectionClosed

from roamcast.transport.identity.endpoints import host_of
from roamcast.transport.web_link import ANSWER_BYTES, DOWN_BYTES_MAX, KERNEL_BUFFER_BYTES, Close, is_initiate

CONNECT_S: Final = 5.0
"""For all addresses of a station together."""
STATION_S: Final = 30.0
"""For each answer in the handshake. A station that has just restarted may have thousands to give."""
INITIATE_S: Final = 15.0
"""For the client's answer: one round trip of the slowest link, with a stall."""


@dataclass(slots=True)
class Traffic:
    """The bytes that have been forwarded after handshakes."""

    up: int = 0
    down: int = 0


class Unreachable(Exception):
    """A station accepts no connection, or does not answer. The text is for the operator."""


async def forward(web: Connection, endpoint: str, opening: bytes, traffic: Traffic) -> Close:
    """Connect the client to the station at `endpoint` until either ends, and return the code to close with.

    Raises:
        Unreachable: The station was not reached.
        ConnectionClosed: The WebSocket has ended.
    """
    with await _connect(endpoint) as station:
        if (failure := await _shake_hands(web, station, opening)) is not None:
            return failure
        up = asyncio.create_task(_upward(web, station, traffic))
        down = asyncio.create_task(_downward(station, web, traffic))
        try:
            done, _ = await asyncio.wait((up, down), return_when=asyncio.FIRST_COMPLETED)
            if up not in done:
                down.result()
                return Close.ENDED
            return up.result()
        finally:
            up.cancel()
            down.cancel()
            await asyncio.gather(up, down, return_exceptions=True)


async def _connect(endpoint: str) -> socket.socket:
    loop = asyncio.get_running_loop()
    host, port = host_of(endpoint), endpoint.rpartition(":")[2]
    try:
        async with asyncio.timeout(CONNECT_S):
            try:  # a numeric address need not wait for a thread behind slow lookups
                found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)
            except socket.gaierror:
                found = await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM)
            for family, *_, address in found[:-1]:
                with suppress(OSError):
                    return await asyncio.wait_for(_connect_to(family, address), CONNECT_S / len(found))
            return await _connect_to(found[-1][0], found[-1][4])
    except (OSError, UnicodeError) as error:
        raise Unreachable(str(error) or f"no connection within {CONNECT_S:g} s") from error


async def _connect_to(family: int, address: tuple[object, ...]) -> socket.socket:
    station = socket.socket(family)
    try:
        station.setblocking(False)
        station.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        station.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option in (socket.SO_RCVBUF, socket.SO_SNDBUF):
            station.setsockopt(socket.SOL_SOCKET, option, KERNEL_BUFFER_BYTES)
        await asyncio.get_running_loop().sock_connect(station, address)
    except BaseException:
        station.close()
        raise
    return station


async def _shake_hands(web: Connection, station: socket.socket, opening: bytes) -> Close | None:
    """Forward CURVE's handshake. Return None if the station has admitted the client.

    Later messages of the client wait meanwhile, because libzmq closes a connection that sends any before READY.
    """
    answer = await _ask(station, opening, ANSWER_BYTES)
    if len(answer) < ANSWER_BYTES:
        if not answer:  # a station greets before it reads
            raise Unreachable("the connection was closed without a greeting")
        return Close.WRONG_KEY
    await web.send(answer)
    try:
        async with asyncio.timeout(INITIATE_S):
            initiate = await web.recv()
    except TimeoutError:
        return Close.TOO_SLOW
    if isinstance(initiate, str):
        return Close.TEXT
    if not is_initiate(initiate):
        return Close.BAD_OPENING
    head = await _ask(station, initiate, 2)
    if len(head) < 2:
        return Close.ENDED
    await web.send(head + (command := await _ask(station, b"", head[1])))
    return None if command.startswith(b"\x05READY") else Close.ENDED


async def _ask(station: socket.socket, question: bytes, size: int) -> bytes:
    """Send `question`, and return `size` bytes of the answer, or fewer if the station closes. Raises Unreachable."""
    loop, answer = asyncio.get_running_loop(), b""
    try:
        async with asyncio.timeout(STATION_S):
            with suppress(OSError):
                if question:
                    await loop.sock_sendall(station, question)
                while len(answer) < size and (more := await loop.sock_recv(station, size - len(answer))):
                    answer += more
    except TimeoutError:
        raise Unreachable(f"no answer within {STATION_S:g} s") from None
    return answer


async def _upward(web: Connection, station: socket.socket, traffic: Traffic) -> Close:
    loop = asyncio.get_running_loop()
    while isinstance(data := await web.recv(), bytes):
        traffic.up += len(data)
        with suppress(OSError):  # `_downward` ends the connection, after the station's last frames
            await loop.sock_sendall(station, data)
    return Close.TEXT


async def _downward(station: socket.socket, web: Connection, traffic: Traffic) -> None:
    loop = asyncio.get_running_loop()
    try:
        with suppress(OSError):
            while data := await loop.sock_recv(station, DOWN_BYTES_MAX):
                traffic.down += len(data)
                await web.send(data)
                if len(data) == DOWN_BYTES_MAX:
                    await asyncio.sleep(0)  # neither call above waits while there is data and room
    except ConnectionClosed:
        await asyncio.sleep(CONNECT_S)  # `_upward` ends the connection, after the client's last frames
