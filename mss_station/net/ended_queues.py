"""The frames that libzmq still queues from connections that have ended.

Only reading frees them. The station serves the first ones, so that a host makes progress however often its connection
is closed, and discards the others undecoded. None of those was acknowledged, so an agent sends them again.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from roamcast.middleware.model.fragments import FRAGMENT_BYTES
from roamcast.middleware.model.settings import MIB
from roamcast.mss_station.net.connection import MEMORY_PER_BYTE
from roamcast.transport.sockets.accepted import Accepted

SERVED_BYTES: Final = 16 * MIB
"""The amount that is served after a client has closed. A frame counts as at least a fragment."""
SERVED_BYTES_WHEN_CLOSED: Final = MIB
"""The same after the station has closed. It includes at least one whole message."""
UNMEASURED_BYTES: Final = 8 * MIB
"""The least size of a long queue. Its connection may have begun and ended between two measurements."""
ROUNDS: Final = 3
"""libzmq takes one message from each queue in turn. A queue from which none has come in this many rounds is empty."""


@dataclass(slots=True)
class EndedQueue:
    """The queue of one connection. `tcp` is the connection if the station has closed it."""

    user: str
    size: float = 0
    tcp: Accepted | None = None
    is_long: bool = False
    seen_at: int = 0
    """The value of `EndedQueues.messages` at its latest frame."""
    read: int = 0


class EndedQueues:
    """The queues of one socket's ended connections."""

    def __init__(self) -> None:
        self.by_channel: dict[bytes, EndedQueue] = {}
        self.messages = 0
        """The messages that were read from the socket. The guard counts them."""
        self.users: set[str] = set()
        """The User-Ids with a long queue. They must not connect until it is empty."""
        self.size = 0
        """The memory of all queues at the last `retire`."""

    def add(self, channel: bytes, ended_queue: EndedQueue) -> None:
        """Follow the queue of a connection that has ended."""
        ended_queue.seen_at = self.messages
        self.by_channel[channel] = ended_queue
        self.size += int(ended_queue.size)
        if ended_queue.is_long:
            self.users.add(ended_queue.user)

    def take(self, channel: bytes, size: int) -> bool:
        """Account for a frame of `size` bytes on the wire. Return whether it is to be served."""
        ended_queue = self.by_channel[channel]
        ended_queue.seen_at = self.messages
        ended_queue.size -= MEMORY_PER_BYTE * size
        ended_queue.read += size if size > FRAGMENT_BYTES else FRAGMENT_BYTES
        if ended_queue.read <= (SERVED_BYTES if ended_queue.tcp is None else SERVED_BYTES_WHEN_CLOSED):
            return True
        if not ended_queue.is_long:
            ended_queue.is_long = True
            self.users.add(ended_queue.user)
        return False

    def rounds_ago(self, connections: int) -> int:
        """Return a value of `messages` since which every queue with a whole message has been read from."""
        return self.messages - ROUNDS * (connections + len(self.by_channel))

    def retire(self, connections: int, *, is_socket_empty: bool) -> list[bytes]:
        """Forget the queues that are empty, and return their channels. `connections` are open."""
        before = self.rounds_ago(connections)
        empty = [
            channel
            for channel, each in self.by_channel.items()
            if (is_socket_empty or each.seen_at < before) and not (each.tcp and each.tcp.is_open)
        ]
        for channel in empty:
            del self.by_channel[channel]
        rest = self.by_channel.values()
        self.users = {each.user for each in rest if each.is_long}
        self.size = int(sum(max(each.size, UNMEASURED_BYTES if each.is_long else 0) for each in rest))
        return empty
