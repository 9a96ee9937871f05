"""A mobile host for directed tests: a real agent core, its disk, its connection and an application."""

from __future__ import annotations

from collections.abc import Callable
from copy import deepcopy
from random import Random
from typing import TYPE_CHECKING, Any

from roamcast.middleware.mobile_host import effects as fx
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.mobile_host.state import AgentImage
from roamcast.middleware.model.host_frames import DownFrame, Hello, UpFrame
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND

if TYPE_CHECKING:
    from tests.unit.middleware.failover.group import Group


def label(delivery: fx.Delivery) -> str:
    """Return a message's body, `=body` for the retained message of a new subscription, or the name of an event."""
    match delivery:
        case fx.Delivered(kind=Kind.SUB):
            return f"+{delivery.topic}"
        case fx.Delivered(kind=Kind.UNSUB | Kind.NOSUB):
            return f"-{delivery.topic}"
        case fx.Delivered(retained=True):
            return f"={delivery.body.decode()}"
        case fx.Delivered() | fx.LiveDelivered():
            return delivery.body.decode()
    return type(delivery).__name__


class Device:
    """One host. Its commands return once all frames that they cause have been delivered; no time passes."""

    def __init__(self, net: Group, name: str, number: int, *, boots: int = 0) -> None:
        self.net = net
        self.name = name
        self.number = number
        self.disk = AgentImage()
        self.deliveries: list[fx.Delivery] = []
        """Everything that the application has been given, in all processes."""
        self.receipts: dict[int, str] = {}
        """The last state of each outgoing message, by sequence number."""
        self.hellos: list[int] = []
        """The slot of each station that was sent a HELLO."""
        self.acknowledges = True
        """Whether the application acknowledges each delivery at once."""
        self.reach = set(net.slots)
        """The stations that accept this host's connections."""
        self.misses: tuple[type, ...] = ()
        """The types of the frames that are lost, in either direction."""
        self.is_ephemeral = False
        self.may_end = False
        """Whether the test allows the agent to end. `ended` is then the code."""
        self.ended: str | None = None
        self.channel = 0
        self._connection: int | None = None
        self._boots = boots

    # ---- the application ----

    @property
    def got(self) -> list[str]:
        """The labels of all deliveries."""
        return [label(delivery) for delivery in self.deliveries]

    @property
    def station(self) -> int | None:
        """The slot of the open session's station."""
        status = self.core.status()
        return int(status["station"]) if status["state"] == "open" else None

    def send(self, body: str, to: str | None = None) -> None:
        self.do(lambda core: core.submit(body.encode(), to, Kind.BROADCAST if to is None else Kind.MAIL))

    def send_live(self, body: str, to: str) -> None:
        self.do(lambda core: core.send_live(body.encode(), SECOND // 2, to, Kind.MAIL))

    def publish(self, body: str, topic: str = "t", *, retain: bool = False) -> None:
        self.do(lambda core: core.submit(body.encode(), topic, Kind.RETAINED if retain else Kind.TOPIC))

    def subscribe(self, topic: str = "t") -> None:
        self.do(lambda core: core.submit(b"", topic, Kind.SUB))

    def unsubscribe(self, topic: str = "t") -> None:
        self.do(lambda core: core.submit(b"", topic, Kind.UNSUB))

    def acknowledge(self) -> None:
        """Acknowledge all deliveries so far, and later ones at once."""
        self.acknowledges = True
        if self.deliveries:
            self.do(lambda core: core.ack(self.deliveries[-1].token))

    def move(self, slot: int) -> None:
        """Attach at this station, and let no other accept the host."""
        self.reach = {slot}
        self.do(lambda core: core.move(slot))

    def suspend(self) -> None:
        self.do(AgentCore.suspend)

    def boot(self, slot: int) -> None:
        """Start a new process from the disk, in place of the running one, and attach at `slot`."""
        self._disconnect()
        self._boots += 1
        self.core = AgentCore(
            name=self.name,
            stations=[(str(slot), slot, f"tcp://station-{slot}:1", b"") for slot in self.net.slots],
            enrolled_at=self.number >> 32,
            image=deepcopy(self.disk),
            settings=AgentSettings(),
            rng=Random(self.number * 100 + self._boots),
            ephemeral=self.is_ephemeral,
        )
        self.do(lambda core: core.move(slot))

    def do(self, call: Callable[[AgentCore], Any]) -> None:
        """Run a command, and deliver the frames that it causes."""
        self.tick(call)
        self.net.deliver()

    # ---- the driver ----

    def tick(self, call: Callable[[AgentCore], Any] = lambda core: None) -> None:
        """Run one tick, then give the application what has arrived."""
        self.core.begin(self.net.now)
        call(self.core)
        self.core.expire()
        self._perform()
        while (delivery := self.core.take()) is not None:
            if isinstance(delivery, fx.Ended):
                assert self.may_end, delivery
                self.ended = delivery.code
                break
            self.deliveries.append(delivery)
            if self.acknowledges and not isinstance(delivery, fx.LiveDelivered):
                self.core.ack(delivery.token)
        self._perform()

    def receive(self, channel: int, frame: DownFrame) -> None:
        """Queue a frame from a station."""
        if not isinstance(frame, self.misses):
            self._input(channel, lambda core: core.receive(frame))

    def closed(self, channel: int) -> None:
        """Queue the end of a connection behind its frames."""
        self._input(channel, lambda core: core.link_lost("closed by the station"))

    def _input(self, channel: int, call: Callable[[AgentCore], Any]) -> None:
        self.net.radio.append(lambda: self.tick(call) if channel == self.channel else None)

    def _perform(self) -> None:
        for effect in self.core.flush():
            match effect:
                case fx.Save(facts):
                    for fact in facts:
                        self.disk.apply(fact)
                case fx.Connect() if effect.connection != self._connection:
                    self._connect(effect)
                case fx.Disconnect():
                    self._disconnect()
                case fx.SendUp(frame):
                    self._transmit(frame)
                case fx.Receipt(numbers=numbers, state=state):
                    self.receipts |= dict.fromkeys(numbers, state)

    def _connect(self, effect: fx.Connect) -> None:
        net = self.net
        self._disconnect()
        self._connection = effect.connection
        self.channel = net.connect(self, effect.slot)
        is_refused = effect.slot not in net.cores or effect.slot not in self.reach
        if is_refused or effect.slot in net.frozen:
            del net.links[self.channel]
        if is_refused or effect.slot not in net.frozen:  # a frozen station never completes the handshake
            event = fx.ConnectionEvent(effect.connection, "failed" if is_refused else "established")
            self._input(self.channel, lambda core: core.connection_changed(event))

    def _disconnect(self) -> None:
        channel, self.channel, self._connection = self.channel, 0, None
        self.net.radio.append(lambda: self.net.lost(channel) if channel in self.net.links else None)

    def _transmit(self, frame: UpFrame) -> None:
        channel = self.channel
        if isinstance(frame, self.misses) or channel not in self.net.links:
            return
        if isinstance(frame, Hello):
            self.hellos.append(self.net.links[channel][0])
        self.net.radio.append(lambda: self.net.up(channel, frame))
