"""Per-connection state of the host link: the partly received frame, and frames that wait for room in the socket.

A fragmented frame cannot be withdrawn once it is begun, and its fragments may outnumber the socket's queue. Frames
that the socket does not accept wait here, in order. The delivery window bounds the messages among them.
"""

from __future__ import annotations

import errno
from collections import defaultdict, deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from heapq import heappop, heappush
from typing import Final

import zmq

from roamcast.middleware.model.fragments import Reassembly
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.transport.sockets.accepted import wire_bytes

SNDMORE_NOBLOCK: Final = int(zmq.SNDMORE | zmq.NOBLOCK)
BACKLOG_FRAMES_MAX: Final = 1_024
"""The longest backlog. It bounds the replies queued for a host that keeps sending and never reads."""
CHANNELS_PER_HOST: Final = 4
"""A ROUTER does not report closed connections, so only the newest of each host are remembered."""
PROGRESS_INTERVAL: Final = 100 * MS
"""The minimum time between two fragments reported to the core; each report costs a tick and a reply."""
RETRY_FIRST: Final = MS
RETRY_MAX: Final = 2 * SECOND


@dataclass(slots=True)
class Backlog:
    """The frames that wait for one connection. Times are monotonic microseconds."""

    frames: deque[zmq.Frame]
    retry_at: int = 0
    retry_delay: int = RETRY_FIRST


class HostStreams:
    """The connections on which an agent has asked for a session.

    Args:
        socket: The ROUTER for hosts.
        on_closed: Called with a channel whose connection turns out to be closed.
        written: The bytes that the socket has accepted, by channel.
    """

    def __init__(
        self, socket: zmq.Socket[bytes], on_closed: Callable[[bytes], None], written: defaultdict[bytes, int]
    ) -> None:
        self.channels: dict[bytes, Reassembly] = {}
        self.backlogs: dict[bytes, Backlog] = {}
        self.live_paused: set[bytes] = set()
        """The channels whose agents have paused live messages."""
        self._socket = socket
        self._written = written
        self._on_closed = on_closed
        self._by_host: dict[int, list[bytes]] = {}
        self._progress_at: dict[bytes, int] = {}
        self._retries: list[tuple[int, bytes]] = []

    def open(self, channel: bytes, host: int) -> None:
        """Start fragmenting on a channel."""
        self.live_paused.discard(channel)
        if channel in self.channels:
            return
        recent = self._by_host[host] = [each for each in self._by_host.get(host, ()) if each in self.channels]
        recent.append(channel)
        self.channels[channel] = Reassembly()
        if len(recent) > CHANNELS_PER_HOST:
            self._lose(recent[0])

    def close(self, channel: bytes) -> None:
        """Forget a channel and discard its backlog."""
        self.channels.pop(channel, None)
        self.backlogs.pop(channel, None)
        self._progress_at.pop(channel, None)
        self.live_paused.discard(channel)

    def progress_due(self, channel: bytes, now: int) -> bool:
        """Return whether to report a fragment that has just arrived."""
        if now < self._progress_at.get(channel, now):
            return False
        self._progress_at[channel] = now + PROGRESS_INTERVAL
        return True

    def send(self, channel: bytes, frames: Iterable[zmq.Frame]) -> bool:
        """Send or queue all frames. Return False, and accept none, if the channel's backlog is full."""
        backlog = self.backlogs.get(channel)
        if backlog is None:
            self.backlogs[channel] = Backlog(deque(frames))
        elif len(backlog.frames) >= BACKLOG_FRAMES_MAX:
            return False
        else:
            backlog.frames.extend(frames)
        self.flush(channel)
        if backlog is None and channel in self.backlogs:
            heappush(self._retries, (0, channel))
        return True

    def flush(self, channel: bytes) -> None:
        """Move as much of a channel's backlog into the socket as it accepts."""
        backlog = self.backlogs[channel]
        frames = backlog.frames
        try:
            while frames:
                self._socket.send(channel, SNDMORE_NOBLOCK)
                self._socket.send(frame := frames.popleft(), 0, False)
                self._written[channel] += wire_bytes(len(frame))
                backlog.retry_delay = RETRY_FIRST
        except zmq.Again:
            return
        except zmq.ZMQError as error:
            if error.errno != errno.EHOSTUNREACH:
                raise
            self._lose(channel)
        else:
            del self.backlogs[channel]

    def backlog_bytes(self, channel: bytes) -> int:
        """Return the size of a channel's backlog. Safe from another thread."""
        backlog = self.backlogs.get(channel)
        return 0 if backlog is None else sum(map(len, backlog.frames.copy()))

    def retry(self, now: int) -> None:
        """Flush the backlogs that are due, with exponential backoff for those that make no progress."""
        while self._retries and self._retries[0][0] <= now:
            due, channel = heappop(self._retries)
            backlog = self.backlogs.get(channel)
            if backlog is None or backlog.retry_at != due:
                continue
            backlog.retry_delay = min(2 * backlog.retry_delay, RETRY_MAX)
            self.flush(channel)
            if channel in self.backlogs:
                backlog.retry_at = now + backlog.retry_delay
                heappush(self._retries, (backlog.retry_at, channel))

    def next_retry(self) -> int | None:
        """Return when `retry` is due; None if nothing waits."""
        return self._retries[0][0] if self._retries else None

    def _lose(self, channel: bytes) -> None:
        self.close(channel)
        self._on_closed(channel)
