"""Minimal hosts for load generation, so that a benchmark measures the station and not the agents.

`StationHost` speaks the host link. Like an agent, it acknowledges every 128 messages, after a quarter of the window's
bytes, or after 1 s; it pings every 5 s and counts lost frames. All hosts receive the same broadcast frames, so a frame
is decoded once and then recognised by its first bytes. `BareHost` talks to the bare relay.
Each body starts with its send time in monotonic nanoseconds.
"""

from __future__ import annotations

import math
import struct
import time
from abc import ABC, abstractmethod
from collections import OrderedDict
from dataclasses import dataclass, field
from typing import Any

import zmq

from benchmarks.rig.relay import HELLO
from roamcast.middleware.model.fragments import Fragment, Reassembly
from roamcast.middleware.model.host_frames import (
    PROTOCOL_VERSION,
    Ack,
    Data,
    Hello,
    LinkOptions,
    Msg,
    Ping,
    Pong,
    Progress,
    TopicData,
    Uack,
    UpFrame,
    Welcome,
)
from roamcast.middleware.model.rows import Kind
from roamcast.transport.codec import decode_down, encode_up
from roamcast.transport.identity.curve import CurveKeys
from roamcast.transport.sockets.context import set_client

PING_S = 5.0
ACK_S = 1.0
STAMP = struct.Struct(">Q")
HEAD_BYTES = 24
"""Length of a MSG frame's prefix that includes `prev` and `last`, and so identifies a broadcast frame."""

FRAMES_KNOWN_MAX = 256


@dataclass(slots=True)
class Parsed:
    """The decoded fields of a MSG frame, cached for all hosts that receive it."""

    prev: int
    last: int
    sent_ns: list[int]
    header_bytes: int
    """Frame size minus bodies, sender names and topic names."""


@dataclass(slots=True)
class Counts:
    """Totals over all hosts of one fleet."""

    deliveries: int = 0
    frames: int = 0
    bytes: int = 0
    header_bytes: int = 0
    acks: int = 0
    lost: int = 0
    """Frames whose `prev` did not match the host's cursor."""
    other: list[str] = field(default_factory=list)
    latencies_us: dict[str, list[float]] = field(default_factory=dict)


class LightHost(ABC):
    """A DEALER socket with counters; the base of both kinds of host."""

    queue_frames = 1_000
    """Send high-water mark of the socket."""

    def __init__(self, context: zmq.Context[zmq.Socket[bytes]], host_spec: dict[str, Any], counts: Counts) -> None:
        """Connect as `host_spec` specifies: endpoint, key (None disables CURVE), public, secret and label."""
        self.counts = counts
        self.socket = context.socket(zmq.DEALER)
        self.socket.setsockopt(zmq.LINGER, 0)
        if host_spec["key"] is not None:
            set_client(self.socket, CurveKeys(host_spec["public"], host_spec["secret"]), host_spec["key"])
        self.socket.setsockopt(zmq.IMMEDIATE, 1)
        self.socket.setsockopt(zmq.SNDHWM, self.queue_frames)
        self.socket.connect(host_spec["endpoint"])
        self.label: str = host_spec["label"]
        self.latencies: list[float] | None = None
        self.greeted = False
        self.open = False

    def greet(self) -> None:
        """Try to send the first frame. `greeted` stays false until the connection accepts it."""
        try:
            self.socket.send(self.hello(), zmq.NOBLOCK)
            self.greeted = True
        except zmq.Again:
            return

    @abstractmethod
    def hello(self) -> bytes:
        """Return the first frame to send."""

    @abstractmethod
    def receive(self, data: bytes) -> None:
        """Handle an incoming frame."""

    @abstractmethod
    def publish(self, body: bytes, topic: str | None = None, to: str | None = None) -> None:
        """Send a broadcast, a message on `topic`, or a direct message to `to`."""

    def note(self, sent_ns: list[int]) -> None:
        """Record the latencies of messages with these send times, if this host is sampled."""
        if self.latencies is not None:
            now = time.monotonic_ns()
            self.latencies += [(now - sent) / 1_000 for sent in sent_ns]


class BareHost(LightHost):
    """A host of the bare relay."""

    def hello(self) -> bytes:
        """Return the frame that registers this host with the relay."""
        return HELLO

    def receive(self, data: bytes) -> None:
        """Handle a message, or the reply to `hello`."""
        if not self.open:
            self.open = data == HELLO
            return
        counts = self.counts
        counts.deliveries += 1
        counts.frames += 1
        counts.bytes += len(data)
        if self.latencies is not None:
            self.note([STAMP.unpack_from(data)[0]])

    def publish(self, body: bytes, topic: str | None = None, to: str | None = None) -> None:
        """Send a broadcast; the relay has no topics or direct messages."""
        self.socket.send(body)


class StationHost(LightHost):
    """A host of a station."""

    def __init__(
        self,
        context: zmq.Context[zmq.Socket[bytes]],
        host_spec: dict[str, Any],
        counts: Counts,
        frames: OrderedDict[bytes, Parsed],
        ack_at: OrderedDict[StationHost, float],
    ) -> None:
        """Share with the fleet a cache of `frames` by prefix, and the acknowledgement deadlines `ack_at`."""
        super().__init__(context, host_spec, counts)
        self.name: str = host_spec["name"]
        self._last: int = host_spec["slot"]
        self._incarnation: int = host_spec["incarnation"]
        self._frames = frames
        self._ack_at = ack_at
        self._cursor = self._acked = 0
        self._number = 0
        self._reassembly = Reassembly()
        self._ack_every = 128
        self._ack_bytes = math.inf
        self._unacked_bytes = 0
        self.head_bytes: int | None = HEAD_BYTES
        """Length of the prefix that identifies a frame; None uses the whole frame."""

    def hello(self) -> bytes:
        """Return the HELLO of a host that attaches for the first time."""
        hello = Hello(
            version=PROTOCOL_VERSION,
            name=self.name,
            incarnation=self._incarnation,
            ephemeral=False,
            epoch=1,
            last=self._last,
            last_epoch=0,
            cursor=0,
            first_unacked=1,
            ping_s=240,
        )
        return encode_up(hello)

    def receive(self, data: bytes) -> None:
        """Handle a frame, decoding it only if it is not in the cache."""
        head = data[: self.head_bytes]
        parsed = self._frames.get(head) or self._parse(head, data)
        if parsed is None:
            return
        if parsed.prev != self._cursor:
            self.counts.lost += 1
            return
        self._cursor = parsed.last
        counts = self.counts
        counts.deliveries += len(parsed.sent_ns)
        counts.frames += 1
        counts.bytes += len(data)
        counts.header_bytes += parsed.header_bytes
        if self.latencies is not None:
            self.note(parsed.sent_ns)
        self._unacked_bytes += len(data)
        if self._cursor - self._acked >= self._ack_every or self._unacked_bytes >= self._ack_bytes:
            self.acknowledge()
        elif self not in self._ack_at:
            self._ack_at[self] = time.monotonic() + ACK_S

    def _parse(self, head: bytes, data: bytes) -> Parsed | None:
        frame = decode_down(data)
        if isinstance(frame, Msg):
            items = [item for _, item in frame.entries]
            content = sum(len(item.body) + len(item.sender.encode()) + len(item.topic.encode()) for item in items)
            sent = [STAMP.unpack_from(item.body)[0] for item in items]
            parsed = Parsed(frame.prev, frame.last, sent, len(data) - content)
            self._frames[head] = parsed
            if len(self._frames) > FRAMES_KNOWN_MAX:
                self._frames.popitem(last=False)
            return parsed
        if isinstance(frame, Fragment):
            if (whole := self._reassembly.add(frame)) is not None:
                self.receive(whole)
        elif isinstance(frame, Welcome):
            self.open = True
            self._cursor = self._acked = frame.at
            self._ack_every = min(256, frame.window_entries // 4)
            self.acknowledge()
        elif isinstance(frame, LinkOptions):
            self._ack_bytes = frame.window_bytes / 4
        elif not isinstance(frame, (Uack, Pong, Progress)):
            self.counts.other.append(str(frame))
        return None

    def acknowledge(self) -> None:
        """Acknowledge everything received."""
        self._ack_at.pop(self, None)
        self._acked, self._unacked_bytes = self._cursor, 0
        self.counts.acks += 1
        self.send_frame(encode_up(Ack(1, self._cursor)))

    def ping(self) -> None:
        """Send a PING, which also acknowledges."""
        self._ack_at.pop(self, None)
        self._acked, self._unacked_bytes = self._cursor, 0
        self.counts.acks += 1
        self.send_frame(encode_up(Ping(1, self._cursor)))

    def publish(self, body: bytes, topic: str | None = None, to: str | None = None) -> None:
        """Send one DATA frame."""
        self._number += 1
        frame: UpFrame = Data(1, self._number, self._cursor, to, body)
        if topic is not None:
            frame = TopicData(1, self._number, self._cursor, Kind.TOPIC, topic, body)
        self.send_frame(encode_up(frame))

    def send_frame(self, data: bytes) -> None:
        """Send a frame, blocking while the socket's queue is full."""
        self.socket.send(data)
