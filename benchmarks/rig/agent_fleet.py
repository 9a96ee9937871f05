"""Many real agent cores with real sockets in one process: `python -m benchmarks.rig.agent_fleet FILE.json`.

They have the default settings and the newest host link, so they ping, time out, back off and redial as deployed agents
do. They keep no state file, and learn of no station but their first.
"""

from __future__ import annotations

import gc
import heapq
import json
import random
import selectors
import sys
import time
from collections import Counter, deque
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import cast

import zmq

from benchmarks.rig.child import Json, serve
from roamcast.mh_agent.network.link import POLITE_MS
from roamcast.middleware.mobile_host.attachment import Phase
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.effects import Connect, ConnectionEvent, Disconnect, Receipt, SendUp
from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.mobile_host.state import AgentImage
from roamcast.middleware.model.fragments import FRAGMENT_BYTES, Fragment, Reassembly, split
from roamcast.middleware.model.host_frames import Data, TopicData, UpFrame, Welcome
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.runs import coalesce
from roamcast.middleware.model.settings import SECOND
from roamcast.transport.identity.curve import CurveKeys
from roamcast.transport.sockets.agent import connect_host
from roamcast.transport.sockets.context import new_context
from roamcast.transport.sockets.monitor import NO_HANDSHAKE, UP, LinkMonitor
from roamcast.transport.sockets.station import raise_limits
from roamcast.transport.wire.host import decode_down, encode_up

_EVENTS, _NOBLOCK = int(zmq.EVENTS), int(zmq.NOBLOCK)
_READABLE, _WRITABLE = int(zmq.POLLIN), int(zmq.POLLOUT)  # operators on the flags themselves are slow


def _is_readable(socket: zmq.Socket[bytes]) -> bool:
    return bool(cast(int, socket.get(_EVENTS)) & _READABLE)


def now() -> int:
    """Return the monotonic time in microseconds."""
    return time.monotonic_ns() // 1_000


class Host:
    """One agent core and its connections."""

    def __init__(self, fleet: AgentFleet, host_spec: Json) -> None:
        self._fleet = fleet
        self._keys = CurveKeys(host_spec["public"], host_spec["secret"])
        self.core = AgentCore(
            name=host_spec["name"],
            stations=[("s1", host_spec["slot"], host_spec["endpoint"], host_spec["key"].encode())],
            enrolled_at=host_spec["slot"],
            image=AgentImage(),
            settings=AgentSettings(),
            rng=random.Random(host_spec["name"]),
        )
        self.due: int | None = None
        self.is_open = False
        self.has_events = False
        """Whether a monitor must be read."""
        self._reassembly = Reassembly()
        self._connections: dict[int, tuple[zmq.Socket[bytes], LinkMonitor]] = {}
        self._established: set[int] = set()
        self._current = 0
        self._unsent: list[bytes] = []
        self._sent_at: deque[int] = deque()

    def send(self, to: str, body: bytes) -> None:
        """Send a direct message."""
        self._sent_at.append(sent_at := now())
        self.core.begin(sent_at)
        self.core.submit(body, to=to, kind=Kind.MAIL)
        if self.perform():
            self.step()

    def step(self) -> None:
        """Run ticks until nothing is left to read, because ZeroMQ's descriptors signal only changes."""
        while True:
            self.core.begin(now())
            self.core.start()
            lost = self._read_monitors() if self.has_events else None
            self._read_frames()
            if lost is not None:
                self.core.link_lost(lost)
            self.core.expire()
            if not self.perform():
                break
        if self.is_open != (self.core.phase is Phase.OPEN):
            self.is_open = not self.is_open
            self._fleet.counts["sessions" if self.is_open else "sessions_lost"] += 1

    def _read_monitors(self) -> str | None:
        """Report the handshakes to the core. Return why the current connection was lost, or None."""
        self.has_events = False
        lost = None
        for number, (_, monitor) in list(self._connections.items()):
            before = monitor.reason
            for change in monitor.changes():
                if change == UP:
                    self._fleet.counts["handshakes"] += 1
                    self._established.add(number)
                    self.core.connection_changed(ConnectionEvent(number, "established"))
                elif number == self._current and number in self._established:
                    lost = change
                else:
                    self.core.connection_changed(ConnectionEvent(number, "failed", change))
                    self._close(number)
                    break
            if monitor.reason == NO_HANDSHAKE != before:
                self.core.connection_changed(ConnectionEvent(number, "pending", monitor.reason, is_accepted=True))
        return lost

    def _read_frames(self) -> None:
        for number, (dealer, _) in self._connections.items():
            if number != self._current or number not in self._established:
                dealer.get(_EVENTS)  # or its descriptor stays readable, and the loop spins
        if self._current not in self._established:
            return
        dealer = self._connections[self._current][0]
        while _is_readable(dealer):
            frame = decode_down(dealer.recv(_NOBLOCK))
            if isinstance(frame, Fragment) and (whole := self._reassembly.add(frame)) is not None:
                self.core.receive(frame)
                frame = decode_down(whole)
            self.core.receive(replace(frame, stations=()) if isinstance(frame, Welcome) else frame)

    def perform(self) -> bool:
        """Perform the tick's effects. Return whether there may be input that no descriptor will signal."""
        frames: list[UpFrame] = []
        for effect in self.core.flush():
            if isinstance(effect, SendUp):
                frames.append(effect.frame)
            elif isinstance(effect, Receipt) and effect.state == "stored":
                for _ in effect.numbers:
                    self._fleet.confirmation_s.append((now() - self._sent_at.popleft()) / SECOND)
            elif isinstance(effect, Connect):
                if effect.connection != self._current:
                    frames.clear()
                self._select(effect.connection, effect.keep)
                if effect.connection not in self._connections:
                    self._open(effect)
                self.has_events = True
            elif isinstance(effect, Disconnect):
                if effect.polite and self._current in self._established:
                    self._take_leave(frames)
                frames.clear()
                self._select(0, effect.keep)
        if frames:
            self._encode(frames)
        if not self._unsent or self._current not in self._established:
            return self.has_events
        dealer = self._connections[self._current][0]
        with suppress(zmq.Again):
            while self._unsent:
                dealer.send(self._unsent[0], _NOBLOCK)
                del self._unsent[0]
        events = cast(int, dealer.get(_EVENTS))
        return self.has_events or bool(events & _READABLE or (events & _WRITABLE and self._unsent))

    def _take_leave(self, frames: list[UpFrame]) -> None:
        """Close the current connection, but let the session's last frames leave."""
        self._encode(frames)
        with suppress(zmq.Again):
            for data in self._unsent:
                self._connections[self._current][0].send(data, _NOBLOCK)
        self._close(self._current, POLITE_MS)

    def _encode(self, frames: list[UpFrame]) -> None:
        """Queue the frames, in runs and fragments if the station accepts those."""
        options = self.core.session.options
        for frame in coalesce(frames) if len(frames) > 1 and options is not None and options.runs else frames:
            data = encode_up(frame)
            if len(data) > FRAGMENT_BYTES and options is not None and isinstance(frame, Data | TopicData):
                self._unsent += map(encode_up, split(data))
            else:
                self._unsent.append(data)

    def _select(self, current: int, keep: tuple[int, ...]) -> None:
        if current != self._current:
            self._current = current
            self._unsent.clear()
            self._reassembly = Reassembly()
        for number in self._connections.keys() - {current, *keep}:
            self._close(number)

    def _open(self, effect: Connect) -> None:
        self._fleet.counts["dials"] += 1
        dealer, monitor = connect_host(self._fleet.context, effect.endpoint, self._keys, effect.key.decode())
        self._connections[effect.connection] = dealer, monitor
        for socket in (dealer, monitor.socket):
            self._fleet.selector.register(socket.fileno(), selectors.EVENT_READ, (self, socket is not dealer))

    def _close(self, number: int, linger_ms: int = 0) -> None:
        dealer, monitor = self._connections.pop(number)
        self._established.discard(number)
        for socket in (dealer, monitor.socket):
            self._fleet.selector.unregister(socket.fileno())
        monitor.close()
        dealer.close(linger_ms)

    def close(self) -> None:
        """Close all connections."""
        self._select(0, ())


class AgentFleet:
    """The hosts, and the loop that drives them."""

    def __init__(self, host_specs: list[Json]) -> None:
        self.context = new_context()
        raise_limits(self.context)
        self.selector = selectors.DefaultSelector()
        self.counts: Counter[str] = Counter()
        self.confirmation_s: list[float] = []
        """The time from each message's `send` to its receipt."""
        self.hosts = [Host(self, host_spec) for host_spec in host_specs]
        self._timers = [(0, index) for index in range(len(host_specs))]
        self._indexes = {host: index for index, host in enumerate(self.hosts)}
        for host in self.hosts:
            host.due = 0
        gc.freeze()  # collections of the generator's own objects would appear as the station's delay

    def run(self, seconds: float) -> Json:
        """Drive the hosts for `seconds`. Return the counts since the start, and the number of open sessions."""
        self.drive(seconds)
        return {**self.counts, "open": sum(host.is_open for host in self.hosts)}

    def drive(self, seconds: float) -> None:
        """Drive the hosts for `seconds`, and at least once."""
        end = now() + round(seconds * SECOND)
        while True:
            time_now = now()
            until = min(end, self._timers[0][0]) if self._timers else end
            ready: dict[Host, None] = {}
            for key, _ in self.selector.select(max(0, until - time_now) / SECOND):
                host, is_monitor = key.data
                host.has_events |= is_monitor
                ready[host] = None
            while self._timers and self._timers[0][0] <= now():
                due, index = heapq.heappop(self._timers)
                if (host := self.hosts[index]).due == due:
                    host.due = None
                    if (host.core.next_deadline() or 0) > due:
                        self._schedule(host)
                    else:
                        ready[host] = None
            for host in ready:
                self._step(host)
            if now() >= end:
                return

    def send(self, host: Host, to: str, body: bytes) -> None:
        """Send a direct message from one of the hosts."""
        host.send(to, body)
        self._schedule(host)

    def _step(self, host: Host) -> None:
        host.step()
        self._schedule(host)

    def _schedule(self, host: Host) -> None:
        """Set the host's timer. An earlier one is kept, because every message moves the deadline twice."""
        if (deadline := host.core.next_deadline()) is not None and (host.due is None or deadline < host.due):
            host.due = deadline
            heapq.heappush(self._timers, (deadline, self._indexes[host]))

    def close(self) -> None:
        """Close all sockets."""
        for host in self.hosts:
            host.close()
        self.selector.close()
        self.context.destroy(linger=0)


def main(arguments: list[str]) -> None:
    """Serve until stdin ends."""
    fleet = AgentFleet(json.loads(Path(arguments[0]).read_text())["hosts"])
    serve({"hello": dict, "run": fleet.run})
    fleet.close()


if __name__ == "__main__":
    main(sys.argv[1:])
