"""Lightweight hosts that send and receive live messages, at stations and at bare relays.

A live body starts with its send time in monotonic nanoseconds and the number of the sender's station. When the socket's
queue is full, a live message is dropped and counted, while a durable frame waits.
"""

from __future__ import annotations

import struct
import time
from collections import Counter, OrderedDict, deque
from dataclasses import dataclass, field
from typing import Any

import zmq

from benchmarks.rig.child import Json
from benchmarks.rig.figures import percentiles_ms
from benchmarks.rig.light_host import BareHost, Counts, Parsed, StationHost
from roamcast.middleware.mobile_host.live_age import LiveAge
from roamcast.middleware.model.host_frames import LiveData, LiveMsg, LiveRefused
from roamcast.transport.codec import decode_down, encode_up
from roamcast.transport.sockets.agent import HOST_QUEUE_FRAMES
from roamcast.transport.wire.host import DOWN

LIVE_MSG = DOWN.mark(LiveMsg)
LIVE_REFUSED = DOWN.mark(LiveRefused)
HEAD = struct.Struct(">QB")
MARK = b"\xf5\x00live\x00\xf5"
"""A marker after the body's head, by which the head is located in an encoded frame."""

RESOLUTION_US = 1.0
"""Resolution of timestamps."""

DECODED_MAX = 512
PLACEHOLDER = HEAD.pack(0, 0) + MARK
"""The start of a prepared frame's body. Each send replaces its head."""


class ReaderLag:
    """An upper bound on the time that a frame lay unread because the measuring process was busy."""

    def __init__(self) -> None:
        self._woken = time.monotonic_ns()
        self._busy = 0

    def begin_wait(self) -> None:
        """Record that the process starts to wait for input."""
        self._busy = time.monotonic_ns() - self._woken

    def end_wait(self) -> None:
        """Record that the wait has ended."""
        self._woken = time.monotonic_ns()

    def lag_us(self, now: int) -> float:
        """Return the busy time of this and the previous loop iteration in microseconds. `now` is in monotonic ns."""
        return (self._busy + now - self._woken) / 1_000


@dataclass(slots=True)
class LiveStats:
    """Counts and latencies of the live messages that one fleet received."""

    lag: ReaderLag
    deadline_us: int = 0
    """Deadline of the messages in the current round."""
    records_latency: bool = True
    """Whether to record latencies."""
    delivered: int = 0
    after_gap: int = 0
    """Messages that followed a lost frame, which an agent would drop."""
    expired: int = 0
    """Messages that expired in transit, which an agent would drop."""
    refused: Counter[str] = field(default_factory=Counter)
    ages_us: dict[bool, list[float]] = field(default_factory=lambda: {True: [], False: []})
    """Times from send call to arrival, keyed by whether the sender is at the same station."""
    past_us: list[float] = field(default_factory=list)
    """Arrival times relative to the deadline, which counts from the station's acceptance. Negative means in time."""
    late_us: list[float] = field(default_factory=list)
    """Positive values of `past_us` after subtracting the reader's lag and the minimum transit time."""

    def note(self, sent_ns: int, is_same: bool, accepted_us: int | None = None, transit_min_us: int = 0) -> None:
        """Record the arrival of a live message.

        Args:
            sent_ns: Send time, in monotonic nanoseconds.
            is_same: Whether the sender is at the receiver's station.
            accepted_us: UTC time at which the station accepted the message; None for a bare relay.
            transit_min_us: Minimum transit time to this host so far, which a real host cannot know.
        """
        self.delivered += 1
        now = time.monotonic_ns()
        age = (now - sent_ns) / 1_000
        self.ages_us[is_same].append(age)
        past = (
            age - self.deadline_us if accepted_us is None else time.time_ns() / 1_000 - accepted_us - self.deadline_us
        )
        self.past_us.append(past)
        if past > 0 and (certain := past - RESOLUTION_US - transit_min_us - self.lag.lag_us(now)) > 0:
            self.late_us.append(certain)

    def summary(self) -> Json:
        """Return the counts and the percentiles in milliseconds."""
        return {
            "given": self.delivered,
            "unfit": self.after_gap,
            "aged": self.expired,
            "refused": dict(self.refused),
            "one": _ms(self.ages_us[True]),
            "two": _ms(self.ages_us[False]),
            "older": sum(age > self.deadline_us for ages in self.ages_us.values() for age in ages),
            "past": {"count": sum(past > 0 for past in self.past_us), "most_ms": max(self.past_us, default=0) / 1_000},
            "late": {"count": len(self.late_us), "most_ms": max(self.late_us, default=0) / 1_000},
        }


def _ms(ages_us: list[float]) -> Json:
    return {"count": len(ages_us), **percentiles_ms(ages_us), "most": max(ages_us, default=0.0) / 1_000}


class LiveStationHost(StationHost):
    """A station's host that, like an agent, accepts a live message only in order and within its deadline."""

    queue_frames = HOST_QUEUE_FRAMES

    def __init__(
        self,
        context: zmq.Context[zmq.Socket[bytes]],
        host_spec: dict[str, Any],
        counts: Counts,
        frames: OrderedDict[bytes, Parsed],
        ack_at: OrderedDict[StationHost, float],
        live: LiveStats,
        decoded: OrderedDict[bytes, LiveMsg],
    ) -> None:
        """Share with the fleet the statistics `live` and the cache of `decoded` live frames."""
        super().__init__(context, host_spec, counts, frames, ack_at)
        self._live = live
        self._decoded = decoded
        self._waiting: deque[bytes] = deque()
        """Durable frames that the socket has not accepted yet."""
        self._frame = b"", b""
        self._made_for: tuple[int, int, int, str | None] | None = None
        self._station = int(self.label)
        self._age = LiveAge()

    def receive(self, data: bytes) -> None:
        """Handle a LIVE_MSG, recognised by its type code, and pass other frames to the base class."""
        if not data.startswith(LIVE_MSG, 1):
            super().receive(data)
        elif self._live.records_latency:
            self._note(self._decoded.get(data) or self._decode(data))
        else:
            self._live.delivered += 1

    def _decode(self, data: bytes) -> LiveMsg:
        frame = decode_down(data)
        assert isinstance(frame, LiveMsg)
        self._decoded[data] = frame
        if len(self._decoded) > DECODED_MAX:
            self._decoded.popitem(last=False)
        return frame

    def _note(self, frame: LiveMsg) -> None:
        if frame.last != self._cursor:
            self._live.after_gap += 1
            return
        if self._age.observe(time.time_ns() // 1_000, frame.at) > frame.left:
            self._live.expired += 1
            return
        sent_ns, station = HEAD.unpack_from(frame.body)
        self._live.note(sent_ns, station == self._station, frame.id[0], self._age.base_delay)

    def _parse(self, head: bytes, data: bytes) -> Parsed | None:
        if data.startswith(LIVE_REFUSED, 1):
            refused = decode_down(data)
            assert isinstance(refused, LiveRefused)
            self._live.refused[refused.code] += 1
            return None
        return super()._parse(head, data)

    def publish_live(self, body_bytes: int, deadline_us: int, to: str | None = None) -> bool:
        """Send a live message, to all or to `to`, after any waiting frames. Return whether the socket accepted it."""
        if not self.push():
            return False
        key = self._number, body_bytes, deadline_us, to
        if key != self._made_for:
            body = PLACEHOLDER.ljust(body_bytes, b".")
            frame = LiveData(epoch=1, number=self._number, to=to, is_topic=False, deadline=deadline_us, body=body)
            head, _, tail = encode_up(frame).partition(PLACEHOLDER)
            self._frame = (head, MARK + tail)
            self._made_for = key
        head, tail = self._frame
        try:
            self.socket.send(head + HEAD.pack(time.monotonic_ns(), self._station) + tail, zmq.NOBLOCK)
        except zmq.Again:
            return False
        return True

    def send_frame(self, data: bytes) -> None:
        """Queue a frame, and send it as soon as the socket accepts it."""
        self._waiting.append(data)
        self.push()

    def push(self) -> bool:
        """Send waiting frames, and return whether none remain."""
        while self._waiting:
            try:
                self.socket.send(self._waiting[0], zmq.NOBLOCK)
            except zmq.Again:
                return False
            self._waiting.popleft()
        return True


class LiveBareHost(BareHost):
    """A host of a bare relay."""

    queue_frames = HOST_QUEUE_FRAMES

    def __init__(
        self, context: zmq.Context[zmq.Socket[bytes]], host_spec: dict[str, Any], counts: Counts, live: LiveStats
    ) -> None:
        super().__init__(context, host_spec, counts)
        self._live = live
        self._station = int(self.label)

    def receive(self, data: bytes) -> None:
        """Handle a message, or the reply to `hello`."""
        if not self.open:
            super().receive(data)
        elif self._live.records_latency:
            sent_ns, station = HEAD.unpack_from(data)
            self._live.note(sent_ns, station == self._station)
        else:
            self._live.delivered += 1

    def publish_live(self, body_bytes: int, deadline_us: int, to: str | None = None) -> bool:
        """Broadcast a message, and return whether the socket accepted it. The relay ignores deadline and addressee."""
        body = (HEAD.pack(time.monotonic_ns(), self._station) + MARK).ljust(body_bytes, b".")
        try:
            self.socket.send(body, zmq.NOBLOCK)
        except zmq.Again:
            return False
        return True

    def push(self) -> bool:
        """Return True: this host never queues frames."""
        return True
