"""A driver for `AgentCore` with a simulated application. The host can be killed, frozen or out of coverage."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from random import Random
from typing import Any

from roamcast.middleware.errors import LocalProtocolError
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.effects import (
    AgentEffect,
    Connect,
    Delivered,
    Disconnect,
    Discontinuity,
    Ended,
    LiveDelivered,
    Notice,
    Receipt,
    Report,
    Run,
    Save,
    SendUp,
    StateLost,
    SubscriptionEnded,
)
from roamcast.middleware.mobile_host.lifetimes import Instant, Lifetime
from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.mobile_host.state import AgentImage, NewIncarnation
from roamcast.middleware.model.host_frames import DownFrame, UpFrame
from roamcast.middleware.model.payloads import has_properties
from roamcast.middleware.model.reports import REPORTER
from roamcast.middleware.model.reports import Report as ArrivalReport
from roamcast.middleware.model.rows import PRESENCE_KINDS, SUBSCRIPTION_KINDS, Item, Kind, MessageId, numbers_of
from roamcast.middleware.simulator.engine.disk import Disk
from roamcast.middleware.simulator.engine.items import with_request
from roamcast.middleware.simulator.engine.links import Connection, RadioNet, StationSide
from roamcast.middleware.simulator.engine.world import Trace, World
from roamcast.middleware.simulator.nodes.application import STATES, Behaviour


def listing(slot: int) -> tuple[str, int, str, bytes]:
    """Return a station's (id, slot, endpoint, key). Keys differ, or an agent would take one station for another."""
    return f"s{slot}", slot, "", b"%d" % slot


class _Killed(Exception):
    """Unwinds the current step when the process is killed."""


class HostNode:
    """One mobile host: the agent's process, its state file, its radio and its application.

    Messages are identified by labels, which are also the first word of their bodies. The node reports what the
    application sends, receives and acknowledges to the trace, and so to the checker.
    """

    def __init__(
        self,
        world: World,
        trace: Trace,
        radio: RadioNet,
        stations: Mapping[int, StationSide],
        name: str,
        number: int,
        settings: AgentSettings,
        behaviour: Behaviour,
        disk: Disk[AgentImage],
        rng: Random,
    ) -> None:
        self.name = name
        self.number = number
        self.boot = 0
        self.frozen_until = 0
        self.radio_on = True
        self.vanished = False
        self.left = False
        """Whether the membership has ended, at the host's request or by a revocation."""
        self.is_revoked = False
        self._wants_to_leave = False
        self.began_without_token = False
        """Whether the stations have withheld the host's resume token at first."""
        self.kill_in: int | None = None
        """If set, the process is killed after this many more effects."""
        self.behaviour = behaviour
        self.disk = disk
        self.core: AgentCore | None = None
        self.connection: Connection | None = None
        self.kills = 0
        self._world = world
        self._trace = trace
        self._radio = radio
        self._stations = stations
        self._enrolled = tuple(map(listing, stations))
        self._settings = settings
        self._rng = rng
        self._zero = 0
        self._timer_at: int | None = None
        self._labels: dict[int, str] = {}
        """Sequence number -> label, for the current incarnation."""
        self._former: dict[int, dict[int, str]] = {}
        """The labels of earlier incarnations, by the low 32 bits of the incarnation."""
        self.peers: Mapping[str, HostNode] = {}
        self.presence: dict[str, bool] = {}
        """The last presence state that the application received for each other host."""
        self._held: list[tuple[int, str | None]] = []
        """(token, label) of each event that is consumed but not acknowledged."""
        self._unsaved_ends: list[MessageId] = []
        """Subscriptions whose end the application received in this tick and that the agent has not saved yet."""
        self._take_at = 0
        self._ack_timer = False

    @property
    def home(self) -> int:
        """Slot of the station that enrolled the host."""
        return self.number >> 32

    def _instant(self) -> Instant:
        """Read the clocks. Every start is a reboot, and the wall clock is decades wrong."""
        return Instant(str(self.boot), self._world.now - self._zero, self._world.now)

    # ---- process ----

    def start(self) -> None:
        """Start the process on the state that its disk holds."""
        self.boot += 1
        self._zero = self._world.now - self._rng.randint(0, 1_000_000_000)
        self._timer_at = None
        self._held = []
        self._unsaved_ends = []
        self._take_at = 0
        self._ack_timer = False
        self.kill_in = None
        self._trace.report("boot", self.name)
        self.core = self._new_core()
        self.act(lambda core: core.start())
        if self._wants_to_leave:
            self.act(lambda core: core.leave())

    def _new_core(self) -> AgentCore:
        return AgentCore(
            name=self.name,
            stations=self._enrolled,
            enrolled_at=self.home,
            image=self.disk.load(),
            settings=self._settings,
            rng=Random(self._rng.random()),
            opened=self._instant(),
        )

    def kill(self) -> None:
        """Kill the agent's process, as with SIGKILL."""
        if self.core is None:
            return
        self.core = None
        self.kills += 1
        self.frozen_until = 0
        self._trace.note("kill", self.name)
        if self.connection is not None:
            self._radio.close(self.connection)
            self.connection = None
        self.disk.crash()

    def wipe(self) -> None:
        """Kill the process and delete its state, as if the application were reinstalled."""
        self.kill()
        self._former[self.disk.state.incarnation & 0xFFFFFFFF] = self._labels
        self.disk.reset(type(self.disk.state)())
        self._labels = {}
        self._trace.report("identity", self.name, "wiped")

    def known_stations(self) -> set[int]:
        """Return the slots of all stations that the agent would try."""
        return {slot for _, slot, _, _ in (*self._enrolled, *self.disk.state.stations)}

    def provision(self, stations: tuple[tuple[str, int, str, bytes], ...]) -> None:
        """Kill the process and give it a credential that lists other stations. Its state is kept."""
        self.kill()
        self._enrolled = stations

    def leave(self) -> None:
        """End the host's membership. The application repeats the request after each restart."""
        self._end_membership()
        self._wants_to_leave = True
        self.act(lambda core: core.leave())

    def revoke(self) -> None:
        """Note that an operator has ended the membership. The application does not know, and keeps running."""
        self._end_membership()
        self.is_revoked = True

    def _end_membership(self) -> None:
        if not self.left:
            self.left = True
            self._trace.report("left", self.name)

    # ---- radio ----

    def covered(self, slot: int) -> bool:
        """Return whether the radio is on; it then reaches every station."""
        return self.radio_on

    def set_radio(self, on: bool) -> None:
        """Move into or out of coverage."""
        self.radio_on = on
        self._trace.note("radio", self.name, "on" if on else "off")
        if not on and self.connection is not None:
            self._radio.break_(self.connection)

    def linked(self, connection: Connection) -> None:
        """Handle a completed handshake."""
        self._later(lambda: self._linked(connection))

    def _linked(self, connection: Connection) -> None:
        if connection is self.connection:
            self.act(None)

    def cut(self, connection: Connection, reason: str) -> None:
        """Handle the notification that a connection broke."""
        self._later(lambda: self._cut(connection, reason))

    def _cut(self, connection: Connection, reason: str) -> None:
        if connection is self.connection:
            self.connection = None
            self.act(lambda core: core.link_lost(reason))

    def receive(self, connection: Connection, frame: DownFrame) -> None:
        """Pass a frame to the core, unless it arrived on an earlier connection."""
        if connection is self.connection:
            self._receive(lambda core: core.receive(frame))

    def _receive(self, call: Callable[[AgentCore], None]) -> None:
        """Run `call`, which passes a frame to the core. A token is saved before the application sees the frame."""
        self.act(call, pump=False)
        self.act(None)

    def _later(self, action: Callable[[], None], boot: int | None = None) -> None:
        """Run `action` now, or at the end of a freeze. It is dropped if the process restarts first."""
        boot = self.boot if boot is None else boot
        if self.frozen_until > self._world.now:
            self._world.at(self.frozen_until, self._later, action, boot)
        elif boot == self.boot:
            action()

    # ---- application ----

    def submit(
        self,
        label: str,
        body: bytes,
        to: str | None,
        known: bool | None,
        ttl: int = 0,
        asks: bool = False,
        more: int = 0,
    ) -> None:
        """Send a broadcast or a direct message. It counts as sent once it is durable at the host.

        `known` is the expected outcome; see `Sent.known` in `checkers/history.py`. A `ttl` of 0 is none. The same call
        sends `more` further messages, whose labels have a dot and a number added.
        """
        self._enter(label, (with_request(body) if asks else body, to, Kind.BROADCAST), ttl, more, to, known)

    def publish(
        self, label: str, what: str, topic: str, body: bytes, known: bool | None, ttl: int = 0, more: int = 0
    ) -> None:
        """Perform the operation `what` on a topic: "send", "retain", "sub" or "unsub".

        The checker treats "sub" and "unsub" as direct messages from the host to itself.
        """
        to = self.name if what in ("sub", "unsub") else None
        kind = {"send": Kind.TOPIC, "retain": Kind.RETAINED, "sub": Kind.SUB, "unsub": Kind.UNSUB}[what]
        self._enter(label, (body, topic, kind), ttl, more, to, known, topic, what)

    def _enter(self, label: str, message: tuple[bytes, str | None, Kind], ttl: int, more: int, *details: Any) -> None:
        if self.core is None or self.frozen_until > self._world.now:
            return
        accepted: list[Callable[[], None]] = []
        payload, to, kind = message
        labels = [label, *(f"{label}.{index}" for index in range(1, more + 1))]
        bodies = [payload.replace(label.encode(), each.encode(), 1) for each in labels]

        def call(core: AgentCore) -> None:
            try:
                numbers = core.submit_many(bodies, to, kind, Lifetime(ttl, self._instant()) if ttl else None)
            except LocalProtocolError as error:
                self._trace.note("rejected", self.name, label, type(error).__name__)
                return
            for number, each in zip(numbers, labels, strict=True):
                self._labels[number] = each
                accepted.append(partial(self._trace.report, "sent", self.name, each, *details))
                if has_properties(payload):
                    accepted.append(partial(self._trace.report, "asks", self.name, each))
                if ttl:
                    accepted.append(partial(self._trace.report, "expires", self.name, each, self._world.now + ttl))

        self.act(call, accepted, pump=False)
        self.act(None)

    def act(
        self,
        call: Callable[[AgentCore], Any] | None,
        durable: list[Callable[[], None]] | None = None,
        pump: bool = True,
    ) -> None:
        """Run one step: apply `call`, fire due timers, let the application consume (if `pump`), perform the effects.

        The callbacks in `durable` run when the writes of the step are durable.
        """
        core = self.core
        if core is None:
            return
        if self.frozen_until > self._world.now:
            self._later(lambda: self.act(call, durable, pump))
            return
        done: list[Callable[[], None]] = [] if durable is None else durable
        core.begin(self._world.now - self._zero)
        if call is not None:
            call(core)
        core.expire()
        if pump:
            self._pump(core, done)
        try:
            self._perform(core.flush(), [self._unsaved_ends.clear, *done])
        except _Killed:
            self.kill()
            # a real driver delivers an end only after saving it
            for _ in set(self._unsaved_ends) - self.disk.state.ended.keys():
                self._trace.report("not ended", self.name)
            return
        deadline = core.next_deadline()
        if deadline is not None:
            self._wake(max(deadline + self._zero, self._world.now + 1))

    def _pump(self, core: AgentCore, done: list[Callable[[], None]]) -> None:
        """Let the application consume and acknowledge events, as far as its behaviour allows."""
        if self._take_at > self._world.now:
            return
        behaviour = self.behaviour
        room = behaviour.take_max
        while room:
            taken = core.take(room)
            if taken is None or isinstance(taken, Ended):
                break
            for event in taken if isinstance(taken, Run) else (taken,):
                self._held.append((event.token, self._consume(event)))
                room -= 1
        else:
            if behaviour.take_gap:
                self._take_at = self._world.now + behaviour.take_gap
                self._world.at(self._take_at, self._again, self.boot)
        surplus = len(self._held) - behaviour.lag
        if surplus > 0:
            self._acknowledge(core, surplus, done)
        if self._held and not self._ack_timer:
            self._ack_timer = True
            self._world.after(max(behaviour.ack_delay, 1), self._ack_rest, self.boot)

    def _consume(self, event: Delivered | LiveDelivered | Notice) -> str | None:
        """Report a consumed event to the checker. Return the label to acknowledge, if any."""
        match event:
            case Delivered(kind=kind) if kind in PRESENCE_KINDS:
                self.presence[event.sender] = kind is Kind.ONLINE
                self._trace.note("presence", self.name, event.sender, kind.name)
            case Delivered(kind=kind) if kind in SUBSCRIPTION_KINDS:
                label = self._labels[event.number]
                self._trace.report("changed", self.name, label, STATES[kind])
                return label
            case Delivered() if event.sender == REPORTER:
                outcome, incarnation32, numbers, _ = ArrivalReport.unpack(event.body)
                for number in numbers:
                    self._trace.report("outcome", self.name, self._label(incarnation32, number), outcome.value)
            case Delivered():
                label = event.body.partition(b" ")[0].decode() or self.peers[event.sender].label_of(event)
                stamp = (event.hlc, event.id[0])
                if event.retained:
                    self._trace.report("value", self.name, label, stamp)
                    return None
                self._trace.report("delivered", self.name, label, stamp)
                return label
            case SubscriptionEnded(topic=topic):
                self._unsaved_ends.append(event.sub)
                self._trace.report("ended", self.name, topic)
            case Discontinuity():
                self._trace.report("gap", self.name)
            case StateLost():
                self._trace.note("state lost", self.name)
        return None

    def label_of(self, event: Delivered) -> str:
        """Return the label of a message from this host that has no body."""
        return self._label(event.incarnation32, event.number)

    def labels_in(self, item: Item) -> list[str]:
        """Return the labels of this host's messages in an entry."""
        return [self._label(item.incarnation32, number) for number in numbers_of(item.number, item.count)]

    def _label(self, incarnation32: int, number: int) -> str:
        if incarnation32 == self.disk.state.incarnation & 0xFFFFFFFF:
            return self._labels[number]
        return self._former.get(incarnation32, {}).get(number, "")

    def _acknowledge(self, core: AgentCore, count: int, done: list[Callable[[], None]]) -> None:
        token = self._held[count - 1][0]
        labels = [label for _, label in self._held[:count] if label is not None]
        del self._held[:count]
        core.ack(token)
        done.extend(partial(self._trace.report, "acked", self.name, label) for label in labels)

    def _again(self, boot: int) -> None:
        if boot == self.boot:
            self.act(None)

    def _ack_rest(self, boot: int) -> None:
        if boot != self.boot or self.core is None:
            return
        if self.frozen_until > self._world.now:
            self._world.at(self.frozen_until, self._ack_rest, boot)
            return
        self._ack_timer = False
        if self._held:
            done: list[Callable[[], None]] = []
            self.act(lambda core: self._acknowledge(core, len(self._held), done), done)

    # ---- effects ----

    def _perform(self, effects: list[AgentEffect], done: list[Callable[[], None]]) -> None:
        renewed = self._identity(effects)
        done = self._expired(effects) + renewed + done
        if not any(isinstance(effect, Save) for effect in effects):
            self._durable(done)
        for effect in effects:
            self._maybe_kill()
            match effect:
                case Save(facts):
                    self.disk.write(facts, partial(self._durable, done))
                    done = []
                    self._maybe_kill()
                    self.disk.sync()
                case Connect():
                    self._connect(effect)
                case Disconnect():
                    self._disconnect(effect)
                case SendUp(frame):
                    self._send(frame)
                case Receipt(number, state, message_id):
                    if state == "refused":
                        self._report_refusal(self._labels[number], message_id)
                    elif state in ("stored", "lost") or (state == "unknown" and not renewed):
                        for each in effect.numbers:
                            self._trace.report("receipt", self.name, self._labels[each], state)
                case Report(event):
                    self._trace.note("report", self.name, event)

    def _report_refusal(self, label: str, message_id: MessageId | None) -> None:
        self._trace.report("refused", self.name, label, message_id)

    def _expired(self, effects: list[AgentEffect]) -> list[Callable[[], None]]:
        """Return callbacks that report the messages which have expired unsent. A later process learns that too."""
        numbers = [effect.number for effect in effects if isinstance(effect, Receipt) and effect.state == "expired"]
        return [partial(self._trace.report, "receipt", self.name, self._labels[n], "expired") for n in numbers]

    def _connect(self, effect: Connect) -> None:
        if self.connection is not None:
            self._radio.close(self.connection)
        self.connection = self._radio.connect(self, self._stations[effect.slot])
        self._trace.note("connect", self.name, effect.slot, self.connection.number)

    def _disconnect(self, effect: Disconnect) -> None:
        if self.connection is not None:
            self._radio.close(self.connection)
            self.connection = None

    def _send(self, frame: UpFrame) -> None:
        if self.connection is not None:
            self._radio.send_up(self.connection, frame)

    def _identity(self, effects: list[AgentEffect]) -> list[Callable[[], None]]:
        """If the agent starts a new incarnation in this step, return a callback that reports it once it is durable."""
        facts = [fact for effect in effects if isinstance(effect, Save) for fact in effect.facts]
        if not self.disk.state.incarnation or not any(isinstance(fact, NewIncarnation) for fact in facts):
            return []
        receipts = [effect for effect in effects if isinstance(effect, Receipt)]
        label = self._labels
        before = self.disk.state.incarnation & 0xFFFFFFFF
        unknown = [label[receipt.number] for receipt in receipts if receipt.state == "unknown"]
        carried = {receipt.became: label[receipt.number] for receipt in receipts if receipt.state == "renumbered"}

        def change() -> None:
            for label in unknown:
                self._trace.report("receipt", self.name, label, "unknown")
            self._former[before] = self._labels
            self._labels = carried
            self._trace.report("identity", self.name, "unknown here", *carried.values())

        return [change]

    def _durable(self, done: list[Callable[[], None]]) -> None:
        for action in done:
            action()

    def _maybe_kill(self) -> None:
        if self.kill_in is not None:
            self.kill_in -= 1
            if self.kill_in < 0:
                raise _Killed
        if self.behaviour.kill_per_effect and self._rng.random() < self.behaviour.kill_per_effect:
            raise _Killed

    def _wake(self, time: int) -> None:
        if self._timer_at is None or time < self._timer_at or self._timer_at <= self._world.now:
            self._timer_at = time
            self._world.at(time, self._timer, self.boot, time)

    def _timer(self, boot: int, time: int) -> None:
        if boot != self.boot or time != self._timer_at or self.core is None:
            return
        self._timer_at = None
        self.act(None)
