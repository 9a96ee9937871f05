"""Connections made with an invitation's one-time key. They carry Join frames and the answers, and nothing else."""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable
from typing import Any, Final, NamedTuple

import zmq

from roamcast.middleware.model.join_frames import Join, Joined, JoinRefused
from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.net.auth import has_chosen_id
from roamcast.mss_station.net.rate_limit import DropList, TokenBuckets
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.errors import DecodeError, OtherVersion
from roamcast.transport.wire.join import decode_join, encode_join_answer

BAD_FRAMES_MAX: Final = 4
"""The number of invalid frames after which a connection is ignored."""

CHANNELS_MAX: Final = 256
JOINS_BURST: Final = 8
JOIN_INTERVAL: Final = SECOND
"""The rate limit per key. A joining station repeats its Join every few seconds."""


class JoinRequest(NamedTuple):
    """A Join frame, with the channel for the answer and the one-time key that it arrived under."""

    channel: bytes
    key: str
    join: Join
    station: str | None = None
    """The id of the station whose own key was used instead of a one-time key. It asks to be replaced."""


class JoinPort:
    """The traffic with joining stations.

    Args:
        send: Sends bytes to a channel without blocking, and returns whether it succeeded.
    """

    def __init__(self, metrics: Metrics, send: Callable[[Any, bytes], bool]) -> None:
        self.requests: deque[JoinRequest] = deque()
        """The valid requests. The sponsor service empties this queue after every poll."""
        self._metrics = metrics
        self._send = send
        self._bad: dict[bytes, int] = {}
        self._dropped = DropList(CHANNELS_MAX)
        self._joins = TokenBuckets()

    def receive(self, channel: bytes, key: str, part: zmq.Frame, surplus: bool, now: int) -> None:
        """Validate and queue a message that arrived under the one-time `key`. `surplus` means it had extra parts."""
        if channel in self._dropped:
            self._metrics.count("frames_dropped")
            return
        if surplus or has_chosen_id(channel, part):
            self._refuse(channel, "the message has more than one part, or the client chose its own routing id")
            return
        try:
            frame = decode_join(part.bytes)
        except DecodeError as error:
            if isinstance(error, OtherVersion):
                self.answer(channel, JoinRefused(error.code, error.text, False))
            self._refuse(channel, error.text)
            return
        if self._joins.take(key, now, JOINS_BURST, JOIN_INTERVAL):
            self.requests.append(JoinRequest(channel, key, frame))
        else:
            self._metrics.count("reject.join-rate")

    def receive_replacement(self, channel: bytes, station: str, data: bytes, now: int) -> bool:
        """Queue a Join that arrived under the link key of `station`. Return False if `data` is another frame."""
        try:
            frame = decode_join(data)
        except DecodeError:
            return False
        key = f"station:{station}"
        if self._joins.take(key, now, JOINS_BURST, JOIN_INTERVAL):
            self.requests.append(JoinRequest(channel, key, frame, station))
        return True

    def _refuse(self, channel: bytes, why: str) -> None:
        self._metrics.count("reject.bad-join")
        self._metrics.line(logging.WARNING, "bad_join", why)
        if len(self._bad) >= CHANNELS_MAX:
            self._bad.clear()
        self._bad[channel] = self._bad.get(channel, 0) + 1
        if self._bad[channel] >= BAD_FRAMES_MAX:
            del self._bad[channel]
            self._dropped.add(channel, answer=False)

    def answer(self, channel: bytes, frame: Joined | JoinRefused) -> None:
        """Answer a Join on its channel. If the answer is lost, the joining station asks again."""
        self._send(channel, encode_join_answer(frame))
