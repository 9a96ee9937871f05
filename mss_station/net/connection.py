"""An accepted connection, and an upper bound of the memory that its queues take in libzmq and in the kernel."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from roamcast.transport.limits import UP_FRAME_BYTES_MAX
from roamcast.transport.sockets.accepted import Accepted, SocketCounters

MEMORY_PER_BYTE: Final = 4.5
"""A frame of 36 bytes on the wire takes 160 in libzmq. Unread bytes count as such frames, as their sizes are hidden."""
MEMORY_PER_HANDSHAKE_BYTE: Final = 32
"""libzmq keeps a client's handshake properties twice until the connection ends. One of 7 bytes then takes 224."""
USUAL_HANDSHAKE_BYTES: Final = 1 << 10


@dataclass(slots=True, eq=False)
class Connection:
    """An open connection. `channel` and `user`, its User-Id, are empty until its first frame."""

    tcp: Accepted
    since: int
    """The time at which it was accepted, in monotonic microseconds."""
    channel: bytes = b""
    user: str = ""
    read: int = 0
    """The size on the wire of the frames that the station has read."""
    handshake: int = UP_FRAME_BYTES_MAX
    """An upper bound of the bytes by which its handshake exceeded the usual size. The station never reads those bytes,
    so the bound is the least input that was ever unread."""
    size: int = 0
    """Its memory at the last measurement."""
    is_too_large: bool = False
    """Whether the memory budget has shut it down."""
    is_exempt: bool = False
    """Whether its host had no quota on bytes at the first frame."""
    is_stuck: bool = False
    """Whether its unread input is known to be an unfinished multipart message, which no agent sends."""
    backed_up: tuple[int, int] | None = None
    """The values of `read` and of the socket's count of messages at the time when more than one largest frame became
    unread; None while less is unread."""
    displaced: dict[bytes, int] | None = None
    """By channel, the `read` of earlier connections whose late frames have arrived under this descriptor."""

    @property
    def client(self) -> str:
        """The client, as the log names it."""
        kind, _, name = self.user.partition(":")
        if kind in ("host", "station"):
            return f"{kind} {name.partition('/')[0]!r}"
        return "a joining station" if kind else "an unidentified client"

    @property
    def size_after_end(self) -> int:
        """The memory that outlasts the connection. libzmq frees an unfinished message at once."""
        return 0 if self.is_stuck else self.size

    def input_size(self, intake: SocketCounters) -> int:
        """Return the most memory that the unread input can take, once libzmq has taken all of it."""
        unread = max(0, intake.taken - self.read - USUAL_HANDSHAKE_BYTES)
        handshake = min(self.handshake, unread)
        if intake.is_authenticated:
            self.handshake = handshake
        return int(MEMORY_PER_BYTE * (unread + intake.waiting)) + MEMORY_PER_HANDSHAKE_BYTE * handshake
