"""Authenticate CURVE connections with ZAP (ZeroMQ RFC 27), inside the station's poll loop.

For each handshake, libzmq asks over inproc whether the client's key is allowed. The reply is the connection's User-Id,
or status 400. A malformed request gets 400 or no reply, in which case its handshake times out. If the poll loop stops,
no connection is accepted.

The reply also assigns a random routing id, in the property "Identity". A client must not choose its own: it could pick
the ROUTER's next automatic id, which aborts libzmq (4.3.5 and older) with an assertion, or the id of another client's
former connection. Our id overrides the client's only if libzmq has already read the client's when the reply arrives,
so replies are delayed briefly.
"""

from __future__ import annotations

import secrets
import struct
import time
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final

import zmq
from zmq.utils import z85

from roamcast.transport.sockets.context import HANDSHAKE_MS

ENDPOINT: Final = "inproc://zeromq.zap.01"
VERSION: Final = b"1.0"
REPORT_S: Final = 10.0
KEY_BYTES: Final = 32
ADDRESS_CHARS_MAX: Final = 64
ANSWERS_MAX: Final = 512
REPLY_DELAY_S: Final = 0.0005
"""The time for libzmq's thread to read the client's routing id. That takes a microsecond, unless it is descheduled."""
ID_BYTES: Final = 8
IN_ORDER_S: Final = 10.0

TRY_LATER: Final = ""
Allow = Callable[[str, str, str], str | None]
"""(domain, client key in Z85, client address) -> the User-Id, TRY_LATER, or None to refuse the key."""

Resume = Callable[[bool], None]
"""Answers a postponed request: with the decision of `Allow` if the argument is true, and otherwise with TRY_LATER."""

Report = Callable[[str, int, str, str], None]
"""Called with the domain, the number of refusals since the last report, and the key and address of the latest."""


class ZapResponder:
    """The ZAP handler. Create it before any socket binds; poll `socket`, then call `answer`.

    Args:
        allow: decides on each key.
        report: notified of refusals, at most once in ten seconds for each domain.
        clock: returns monotonic seconds.
        paced: the domain whose requests wait for `admit`, if any.
    """

    def __init__(
        self,
        context: zmq.Context[zmq.Socket[bytes]],
        allow: Allow,
        report: Report,
        clock: Callable[[], float] = time.monotonic,
        paced: str | None = None,
    ) -> None:
        self._paced = None if paced is None else paced.encode()
        self.waiting: deque[tuple[float, list[bytes]]] = deque()
        """The requests of the paced domain with their times of arrival, oldest first."""
        self.postpones: Callable[[str, Resume], bool] = lambda key, resume: False
        """Returns whether it takes over a request of the paced domain, because the key cannot be judged yet."""
        self._allow = allow
        self._report = report
        self._clock = clock
        self._unreported: dict[str, int] = {}
        self._report_at: dict[str, float] = {}
        self.refused: dict[str, int] = {}
        """Refusals by domain, since the start."""
        self.socket = context.socket(zmq.ROUTER)
        self.socket.setsockopt(zmq.LINGER, 0)
        self.socket.bind(ENDPOINT)

    def answer(self) -> int:
        """Read up to ANSWERS_MAX requests, and answer those that are not paced. Return the number read."""
        replies: list[list[bytes]] = []
        requests = 0
        while requests < ANSWERS_MAX:
            try:
                parts = self.socket.recv_multipart(zmq.NOBLOCK)
            except zmq.Again:
                break
            requests += 1
            if len(parts) > 4 and parts[1] == b"" and parts[4] == self._paced:
                self.waiting.append((self._clock(), parts))
            elif len(parts) >= 4 and parts[1] == b"":
                replies.append(self._reply(parts))
        self._send(replies)
        return requests

    @property
    def longest_wait_s(self) -> float:
        """The time for which the oldest request has waited; 0 if none waits."""
        return self._clock() - self.waiting[0][0] if self.waiting else 0.0

    def admit(self, count: int) -> None:
        """Answer waiting requests until `count` are accepted. Drop those whose handshake has timed out.

        They are answered in order, unless the oldest has waited for `IN_ORDER_S`. Then the newest go first, or an
        overloaded station would answer only clients that are about to give up.
        """
        replies: list[list[bytes]] = []
        now = self._clock()
        while self.waiting and self.waiting[0][0] <= now - HANDSHAKE_MS / 1_000:
            self.waiting.popleft()
        while self.waiting and count > 0 and len(replies) < ANSWERS_MAX:
            _, parts = self.waiting.popleft() if self.longest_wait_s < IN_ORDER_S else self.waiting.pop()
            if (key := _key_of(parts[2:])) is not None and self.postpones(key, partial(self._resume, parts)):
                continue
            replies.append(self._reply(parts))
            count -= replies[-1][4] == b"200"
        self._send(replies)

    def _resume(self, parts: list[bytes], is_decidable: bool) -> None:
        self._send([self._reply(parts, is_decidable=is_decidable)])

    def _reply(self, parts: list[bytes], *, is_decidable: bool = True) -> list[bytes]:
        return [parts[0], b"", VERSION, parts[3], *_reply_fields(self._user(parts[2:], is_decidable))]

    def _send(self, replies: list[list[bytes]]) -> None:
        if any(reply[4] == b"200" for reply in replies):
            time.sleep(REPLY_DELAY_S)
        for reply in replies:
            self.socket.send_multipart(reply, zmq.NOBLOCK)

    def close(self) -> None:
        """Close the handler. No handshake succeeds afterwards."""
        self.socket.close()

    def _user(self, request: list[bytes], is_decidable: bool) -> str | None:
        """Decide on a request: [version, request id, domain, address, routing id, mechanism, key]. See `Allow`."""
        domain = request[2].decode("ascii", "replace") if len(request) > 2 else ""
        if (key := _key_of(request)) is None:
            self._count(domain, "", "malformed request")
            return None
        address = request[3].decode("ascii", "replace")[:ADDRESS_CHARS_MAX]
        user = self._allow(domain, key, address) if is_decidable else TRY_LATER
        if not user:
            self._count(domain, key, address)
        return user

    def _count(self, domain: str, key: str, address: str) -> None:
        self.refused[domain] = self.refused.get(domain, 0) + 1
        self._unreported[domain] = self._unreported.get(domain, 0) + 1
        now = self._clock()
        if now >= self._report_at.get(domain, now):
            self._report_at[domain] = now + REPORT_S
            self._report(domain, self._unreported.pop(domain), key, address)


def _key_of(request: list[bytes]) -> str | None:
    """Return the client's key in Z85, or None if the request is malformed."""
    if len(request) != 7 or request[0] != VERSION or request[5] != b"CURVE" or len(request[6]) != KEY_BYTES:
        return None
    return str(z85.encode(request[6]).decode())


def _reply_fields(user: str | None) -> tuple[bytes, bytes, bytes, bytes]:
    """Return the status code, status text, User-Id and connection metadata of a reply."""
    if user is None:
        return (b"400", b"refused", b"", b"")
    if user == TRY_LATER:
        return (b"500", b"try again later", b"", b"")  # not 300: libzmq would leave the client waiting for its timeout
    name = b"Identity"
    value = secrets.token_hex(ID_BYTES).encode()
    return (b"200", b"", user.encode(), struct.pack(">B8sI", len(name), name, len(value)) + value)
