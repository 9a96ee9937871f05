"""Host and station drivers that also carry live messages and report them to the checker."""

from __future__ import annotations

from roamcast.middleware.errors import LocalProtocolError
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.effects import Delivered, LiveDelivered, Notice
from roamcast.middleware.model.effects import Broadcast, Effect, SendLive
from roamcast.middleware.model.host_frames import DownFrame, LiveMsg
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.station_frames import LiveCast
from roamcast.middleware.simulator.engine.links import Connection
from roamcast.middleware.simulator.nodes.host import HostNode
from roamcast.middleware.simulator.nodes.station import StationNode


def label_in(body: bytes) -> str:
    """Return the label of a message, the first word of its body."""
    return body.partition(b" ")[0].decode()


class LiveHost(HostNode):
    """A host whose application also sends and receives live messages."""

    def send_live(self, label: str, to: str | None, is_topic: bool, deadline: int) -> None:
        """Send a live message, if the host is attached."""
        if self.core is None or self.frozen_until > self._world.now:
            return

        deadline = max(1, deadline)

        def call(core: AgentCore) -> None:
            try:
                kind = Kind.TOPIC if is_topic else Kind.BROADCAST
                reason = core.send_live(label.encode() + b" .", deadline, to, kind).reason
            except LocalProtocolError as error:
                reason = type(error).__name__
            if reason:
                self._trace.note("rejected", self.name, label, reason)
                return
            self._trace.report("live sent", self.name, label, to, is_topic, deadline)

        self.act(call, pump=False)
        self.act(None)

    def receive(self, connection: Connection, frame: DownFrame) -> None:
        """Pass a frame to the core. For a live message, first report the latest time at which it may be delivered."""
        if isinstance(frame, LiveMsg) and connection is self.connection:
            self._receive(lambda core: self._receive_live(core, connection, frame))
        else:
            super().receive(connection, frame)

    def _receive_live(self, core: AgentCore, connection: Connection, frame: LiveMsg) -> None:
        if connection is self.connection:
            self._trace.report("live received", self.name, label_in(frame.body), self._world.now + frame.left)
            core.receive(frame)

    def _consume(self, event: Delivered | LiveDelivered | Notice) -> str | None:
        if isinstance(event, LiveDelivered):
            self._trace.report("live delivered", self.name, label_in(event.body))
            return None
        return super()._consume(event)


class LiveStationNode(StationNode):
    """A station that reports its live messages, and adds loss and delay to their frames."""

    live_loss = 0.0
    """Probability that a live frame to a peer is lost."""
    live_slow = 0.0
    """Probability that it is delayed by up to delta."""

    def step(self, by: int) -> None:
        """Step the station's clock by `by` microseconds."""
        self._skew += by

    def ahead_of(self, other: LiveStationNode) -> int:
        """Return the lead of this station's clock over that of `other`."""
        return self._skew - other._skew

    def _perform(self, effect: Effect) -> None:
        match effect:
            case SendLive(channels, frame):
                self.disk.sync()
                self._trace.report("live forwarded", self.slot, label_in(frame.body))
                for channel in channels:
                    if channel not in self._full:
                        self._send_host(channel, frame)
                return
            case Broadcast(LiveCast() as cast):
                self.disk.sync()
                self._trace.report("live accepted", self.slot, label_in(cast.body))
                for peer in self.core.station.fifo.peers if self.core is not None else ():
                    self._cast(peer, cast)
                return
        super()._perform(effect)

    def _cast(self, peer: int, cast: LiveCast) -> None:
        if self._rng.random() >= self.live_loss:
            slow = self._rng.random() < self.live_slow
            delay = self._rng.randint(0, cast.delta) if slow else 0
            self._world.after(delay, self._wired.send, self.slot, peer, cast)
