"""Perform the core's network effects.

The agent's thread calls a `Link` under the agent's lock, except for `wait` and for closing it. Other threads may `wake`
it, and may send frames under that lock. `wait` therefore watches the socket's file descriptor and never uses the socket
itself. That descriptor signals changes only, and any use of the socket can consume the signal, so every use ends by
checking whether there is more to do.
"""

from __future__ import annotations

import contextlib
import math
import socket
from collections.abc import Container
from typing import Literal, cast

import zmq

from roamcast.mh_agent.network.connection import HOST_KEY_REFUSED, Connection
from roamcast.mh_agent.network.dialer import Dialer, Race, via_of
from roamcast.mh_agent.network.route_options import RouteOptions
from roamcast.mh_agent.network.uplink_queue import UplinkQueue
from roamcast.middleware.mobile_host.effects import Connect, ConnectionEvent, Disconnect, SendLive, SendUp
from roamcast.middleware.model.fragments import FRAGMENT_BYTES, Fragment, Reassembly, split
from roamcast.middleware.model.host_frames import (
    Data,
    DownFrame,
    TopicData,
    UpFrame,
)
from roamcast.middleware.model.runs import coalesce
from roamcast.transport.errors import DecodeError, UnknownKind
from roamcast.transport.identity.credential import Credential
from roamcast.transport.sockets.monitor import NO_HANDSHAKE
from roamcast.transport.wire.host import decode_down, encode_up

FRAMES_PER_READ = 512
POLITE_MS = 1_000
"""The time for which a closed socket may keep sending the last frames of a session."""
_READABLE, _WRITABLE = int(zmq.POLLIN), int(zmq.POLLOUT)  # operators on the flags themselves are slow


class Link:
    """The current connection, and those whose handshakes continue beside it.

    Frames are sent on the current connection only, and wait in `queue` until it is established.
    """

    def __init__(self, credential: Credential, route_options: RouteOptions) -> None:
        self.dialer = Dialer(credential, route_options, self.wake)
        self._connections: dict[int, Connection | Race] = {}
        self._reported: dict[int, ConnectionEvent] = {}
        self._open: Connection | Race | None = None
        self.queue = UplinkQueue()
        self.is_key_refused = False
        """Set when a station refuses the host's key. The driver clears it during a session."""
        self._has_work = False
        """The socket has frames to read, or room for waiting ones, and its descriptor will not signal that."""
        self._steady_poller: zmq.Poller | None = None
        """The poller while the only connection is established and has had no event."""
        self._monitor_descriptor = 0
        self._reassembly = Reassembly()
        self._wakeup_reader, self._wakeup_writer = socket.socketpair()
        self._wakeup_reader.setblocking(False)
        self._wakeup_writer.setblocking(False)

    @property
    def via(self) -> Literal["direct", "relay"] | None:
        """The current connection's way to its station; None unless it is established."""
        return via_of(self._open)

    def wake(self) -> None:
        """End the current or the next `wait`."""
        with contextlib.suppress(OSError):  # a name lookup may finish after `close`
            self._wakeup_writer.send(b"!")

    def next_wakeup(self) -> int | None:
        """Return the time by which `read` must be called, whatever `wait` sees; None if there is none."""
        return 1 if self._has_work else self.queue.live_until

    def wait(self, milliseconds: int | None) -> None:
        """Wait for frames, room for them, a change of a connection, or `wake`. None sets no time limit."""
        limit_ms = math.inf if milliseconds is None else milliseconds
        if (poller := self._steady_poller) is None:
            poller = self._new_poller()
            for number, connection in self._connections.items():
                due_s = connection.register(poller) if number in self._reported else 0
                limit_ms = min(limit_ms, 1_000 * due_s)
        for ready, _ in poller.poll(None if limit_ms == math.inf else math.ceil(limit_ms)):
            if ready == self._monitor_descriptor:
                self._steady_poller = None
            elif ready == self._wakeup_reader.fileno():
                with contextlib.suppress(BlockingIOError):
                    self._wakeup_reader.recv(64)

    def _new_poller(self) -> zmq.Poller:
        poller = zmq.Poller()
        poller.register(self._wakeup_reader.fileno(), zmq.POLLIN)
        if self._open is not None and self._open.descriptors is not None:
            poller.register(self._open.descriptors.dealer, zmq.POLLIN)
        return poller

    def read(self) -> tuple[list[ConnectionEvent], list[DownFrame], str | None]:
        """Advance all connections, and send what waits.

        Returns:
            The events of handshakes, the frames received, and why the current connection was lost (None if it was not).
        """
        events = self._advance() if self._steady_poller is None else []
        frames: list[DownFrame] = []
        self._has_work = False
        if self._open is None or (dealer := self._open.dealer) is None:
            return events, frames, None
        lost = self._open.failure
        try:
            while len(frames) < FRAMES_PER_READ or lost:
                self._decode(dealer.recv(zmq.NOBLOCK), frames)
            self._has_work = True
        except zmq.Again:
            pass
        except DecodeError as error:
            lost = f"bad frame: {error.reason}"
        if lost is None:
            self._push()
        else:
            self._close_except([number for number, one in self._connections.items() if one is not self._open])
        return events, frames, lost

    def perform(self, effects: list[Connect | Disconnect | SendUp]) -> None:
        """Perform the effects in order. Dropped live messages are reported in `queue`."""
        frames: list[UpFrame] = []
        for effect in effects:
            if type(effect) is SendUp:
                frames.append(effect.frame)
                continue
            self._send_together(frames)
            if isinstance(effect, SendLive):
                self._send_live(effect)
            elif isinstance(effect, Connect):
                self._close_except((effect.connection, *effect.keep))
                if effect.connection not in self._connections:
                    key = effect.key.decode(errors="replace")
                    self._connections[effect.connection] = self.dialer.connect(effect.station, effect.endpoint, key)
                if not effect.is_spare:
                    self._select(self._connections[effect.connection])
            elif isinstance(effect, Disconnect):
                self._close_except(effect.keep, POLITE_MS if effect.polite else 0)
                self._select(None)
        self._send_together(frames)

    def _send_together(self, frames: list[UpFrame]) -> None:
        """Send or queue `frames` in runs, and empty the list."""
        if not frames:
            return
        if self._open is not None:
            for frame in coalesce(frames):
                self.queue.frames += self._encode(frame)
            self._push()
        frames.clear()

    def _encode(self, frame: UpFrame) -> list[bytes]:
        """Return the encoded frame, or its fragments."""
        data = encode_up(frame)
        if len(data) > FRAGMENT_BYTES and isinstance(frame, Data | TopicData):
            return list(map(encode_up, split(data)))
        return [data]

    def release_sockets(self) -> None:
        """Close all connections and the context: a suspended application may lose its sockets."""
        self._close_except(())
        self.dialer.release()

    def close(self) -> None:
        """Close everything."""
        self.release_sockets()
        self._wakeup_reader.close()
        self._wakeup_writer.close()

    @property
    def _dealer(self) -> zmq.Socket[bytes] | None:
        return None if self._open is None else self._open.dealer

    def _advance(self) -> list[ConnectionEvent]:
        events = []
        for number, connection in list(self._connections.items()):
            in_use = connection is self._open and connection.dealer is not None
            connection.advance()
            if in_use:
                continue  # `read` reports its loss, after its last frames
            if connection.failure is not None:
                self.is_key_refused |= connection.failure == HOST_KEY_REFUSED
                events.append(ConnectionEvent(number, "failed", connection.failure))
                self._close_except(self._connections.keys() - {number})
                continue
            if connection.dealer is None:
                reason = connection.pending_reason
                event = ConnectionEvent(number, "pending", reason, is_accepted=reason == NO_HANDSHAKE)
            else:
                event = ConnectionEvent(number, "established", round_trips=connection.round_trips)
            if event != self._reported.get(number):
                self._reported[number] = event
                events.append(event)
        current = self._open
        if len(self._connections) == 1 and current is not None and current.descriptors and current.failure is None:
            self._monitor_descriptor = current.descriptors.monitor
            self._steady_poller = self._new_poller()
            self._steady_poller.register(self._monitor_descriptor, zmq.POLLIN)
        return events

    def _decode(self, data: bytes, frames: list[DownFrame]) -> None:
        """Append the frame and, after a last fragment, the frame that it completes. Raises DecodeError."""
        try:
            frame = decode_down(data)
            frames.append(frame)
            if isinstance(frame, Fragment):
                try:
                    whole = self._reassembly.add(frame)
                except ValueError as error:
                    raise DecodeError(0, str(error)) from error
                if whole is not None:
                    frames.append(decode_down(whole))
        except UnknownKind:  # of a newer minor version
            pass

    def _send_live(self, effect: SendLive) -> None:
        if self._dealer is None:
            self.queue.drop(effect, "not-attached")
        else:
            self.queue.add_live(effect)
            self._push()

    def _select(self, connection: Connection | Race | None) -> None:
        if connection is not self._open:
            self._open = connection
            self.queue.clear()
            self._has_work = connection is not None
            self._reassembly = Reassembly()

    def _close_except(self, keep: Container[int], linger_ms: int = 0) -> None:
        self._steady_poller = None
        for number in [number for number in self._connections if number not in keep]:
            connection = self._connections.pop(number)
            self._reported.pop(number, None)
            connection.close(linger_ms)
            if connection is self._open:
                self._select(None)

    def _push(self) -> None:
        if self.queue and (dealer := self._dealer) is not None:
            self.queue.push(dealer)
            events = cast(int, dealer.get(zmq.EVENTS))
            self._has_work = bool(events & _READABLE or (events & _WRITABLE and self.queue))
