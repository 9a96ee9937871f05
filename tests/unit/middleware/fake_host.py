"""A scripted host that replaces the agent in tests of the station core."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

from roamcast.middleware.model.host_frames import (
    JOINED_AT,
    PROTOCOL_VERSION,
    Ack,
    Data,
    DownFrame,
    Hello,
    LiveData,
    LiveMsg,
    Msg,
    Ping,
    ResumeToken,
    TopicData,
    Uack,
    Unsubscribed,
    UpFrame,
    Welcome,
)
from roamcast.middleware.model.rows import SUBSCRIPTION_KINDS, HostId, Kind, MessageId, Vector, merged
from roamcast.middleware.model.settings import SECOND

if TYPE_CHECKING:
    from tests.unit.middleware.conftest import Net

MARKERS = {Kind.SUB: b"+", Kind.UNSUB: b"-", Kind.NOSUB: b"!", Kind.ONLINE: b"on ", Kind.OFFLINE: b"off "}
GAP = b"<gap>"  # marks a discontinuity in Host.got


class Host:
    """A host that tracks an agent's state and checks the frames that it receives. It acts only when a test calls it.

    Its application takes every message at once, and acknowledges in `ack`. With a resume token, a new session therefore
    repeats nothing, unless the host has called `restart`.
    """

    def __init__(self, net: Net, name: str, number: int, incarnation: int) -> None:
        self.net = net
        self.name = name
        self.number = number
        self.incarnation = incarnation
        self.ping_s = 240
        self.epoch = 0
        self.last = number >> 32
        self.last_epoch = 0
        self.cursor = 0
        self.received_to = 0
        self.own = 0
        self.outbox: dict[int, tuple[str | None, bytes]] = {}
        self.last_change = 0
        """The sequence number of the last SUB or UNSUB."""
        self.token: ResumeToken | None = None
        """The resume token, once it is valid."""
        self.proof = b""
        """The newest proof of a station's state."""
        self._reached: Vector = ()
        """The vector at `received_to`; empty in a session without a grant."""
        self._past: Vector = ()
        self._repeatable: set[MessageId] = set()
        """The delivered messages that the token does not cover, because of a `restart`."""
        self.channel = 0
        self.misses: tuple[type, ...] = ()
        """The frame types that are lost on the way to this host."""
        self.received: list[DownFrame] = []
        """The frames received on the current connection."""
        self.got: list[bytes] = []
        """The deliveries to the application, in order: a body, or a marker.

        `MARKERS` precede a topic's name. '=' marks a retained message, '*' a live one, and '~' an ended subscription.
        """
        self.acknowledged: dict[MessageId, bool] = {}  # has a key for every delivered message
        self.ended: list[tuple[int, int, str]] = []  # the reported ends of subscriptions

    @property
    def host_id(self) -> HostId:
        return HostId(self.number, self.incarnation)

    # ---- up ----

    def hello(self, slot: int, **changes: Any) -> list[DownFrame]:
        """Send HELLO, with `changes` to its fields, on a new connection. Return the immediate answers."""
        self.epoch += 1
        self.channel = self.net.connect(self, slot)
        self.received = []
        first_unacked = min(self.outbox, default=self.own + 1)
        frame = Hello(
            PROTOCOL_VERSION,
            self.name,
            self.incarnation,
            False,
            self.epoch,
            self.last,
            self.last_epoch,
            self.cursor,
            first_unacked,
            self.ping_s,
            self.token,
            proof=self.proof,
            unchanged_from=0 if self.token is None else self.last_change + 1,
        )
        return self.transmit(replace(frame, **changes))

    def attach(self, slot: int, **changes: Any) -> Welcome:
        """Send HELLO, let the stations complete any handoff, and return the WELCOME."""
        self.hello(slot, **changes)
        self.net.deliver()
        return self.last_frame(Welcome)

    def arrive(self, slot: int) -> None:
        """Attach and acknowledge everything that arrives."""
        self.attach(slot)
        self.ack()
        self.net.deliver()

    def transmit(self, frame: UpFrame) -> list[DownFrame]:
        """Send one frame on the current connection. Return the frames received in the same tick."""
        before = len(self.received)
        self.net.up(self.channel, frame)
        return self.received[before:]

    def ack(self) -> list[DownFrame]:
        """Acknowledge everything received. A new message arrives only after `Net.deliver`, with its second copy."""
        self.cursor = self.received_to
        for frame in self.frames(Msg):
            self.acknowledged.update({(item.slot, item.n): True for _, item in frame.entries})
        self._validate()
        if self.token is not None:
            self.acknowledged.update({ident: True for ident in self.acknowledged if ident not in self._repeatable})
            self.token = replace(self.token, acked=self.token.given)
        return self.transmit(Ack(self.last_epoch, self.cursor, self._acked))

    def ping(self) -> list[DownFrame]:
        """Send a PING, which acknowledges nothing new."""
        return self.transmit(Ping(self.last_epoch, self.cursor, self._acked))

    @property
    def _acked(self) -> Vector:
        return () if self.token is None else self.token.acked

    def send(self, body: bytes, to: str | None = None) -> list[DownFrame]:
        """Queue and send a new message."""
        self.own += 1
        self.outbox[self.own] = (to, body)
        return self.transmit(Data(self.last_epoch, self.own, self.received_to, to, body))

    def publish(self, kind: Kind, topic: str, body: bytes = b"") -> list[DownFrame]:
        """Queue and send a message on a topic, a SUB or an UNSUB."""
        self.own += 1
        self.outbox[self.own] = (None, body)
        if kind in SUBSCRIPTION_KINDS:
            self.last_change = self.own
        return self.transmit(TopicData(self.last_epoch, self.own, self.received_to, kind, topic, body))

    def live(
        self, body: bytes, to: str | None = None, *, topic: bool = False, deadline: int = SECOND, tag: int = 0
    ) -> list[Any]:
        """Send a live message."""
        return self.transmit(LiveData(self.last_epoch, self.own, to, topic, deadline, body, tag))

    def write(self, *bodies: bytes, to: str | None = None) -> None:
        """Send messages, deliver them to all stations, and acknowledge what has come back."""
        for body in bodies:
            self.send(body, to)
        self.net.deliver()
        self.ack()
        self.net.deliver()

    def busy(self, seconds: int) -> None:
        """Advance the time while the host sends messages to itself."""
        for _ in range(seconds // 2):
            self.write(b"-", to=self.name)
            self.net.run(2 * SECOND)

    def resend(self) -> None:
        """Retransmit the outbox."""
        for number, (to, body) in list(self.outbox.items()):
            self.transmit(Data(self.last_epoch, number, self.received_to, to, body))

    def restart(self) -> None:
        """Continue as a new process, whose next session repeats what has not been acknowledged."""
        if self.token is not None:
            self.token = replace(self.token, given=self.token.acked)
            self._repeatable = {ident for ident, is_acknowledged in self.acknowledged.items() if not is_acknowledged}

    def renew(self) -> None:
        """Lose all state and become a new incarnation."""
        self.__init__(self.net, self.name, self.number, self.incarnation + 1)  # type: ignore[misc]

    def cut(self) -> None:
        """Break the connection, so that the station notices."""
        self.net.lost(self.channel)

    # ---- down ----

    def receive(self, channel: int, frame: DownFrame) -> None:
        if channel != self.channel or isinstance(frame, self.misses):
            return
        self.received.append(frame)
        self.proof = getattr(frame, "proof", b"") or self.proof
        match frame:
            case Welcome() if frame.epoch == self.epoch:
                self.last, self.last_epoch, self.cursor, self.received_to = (
                    self.net.links[channel][0],
                    frame.epoch,
                    frame.at,
                    frame.at,
                )
                self._stored(frame.last_number)
                if frame.gap:
                    self.got.append(GAP)
                self._ended(frame.ended)
                self._granted(frame)
            case Msg(prev, last, entries):
                assert prev == self.received_to, f"{self.name} is at {self.received_to}, but the frame follows {prev}"
                self.received_to = last
                behind_sub = False
                for position, item in entries:
                    if position == prev and behind_sub:
                        self.got.append(b"=" + item.body)
                        continue
                    assert prev < position <= last, f"entry at {position} in a frame of ({prev}, {last}]"
                    prev, behind_sub = position, item.kind is Kind.SUB
                    ident = (item.slot, item.n)
                    assert not self.acknowledged.get(ident), (
                        f"{self.name} has acknowledged {ident} {item.body!r} before"
                    )
                    is_repeat = ident in self.acknowledged and ident not in self._repeatable
                    assert self.token is None or not is_repeat, f"the token of {self.name} covers {ident} {item.body!r}"
                    self._repeatable.discard(ident)
                    if position >= 0:
                        self._pass(*ident)
                    if ident not in self.acknowledged:
                        self.acknowledged[ident] = False
                        marked = MARKERS[item.kind] + item.topic.encode() if item.kind in MARKERS else item.body
                        self.got.append(marked if item.kind is not Kind.REFUSED else b"refused")
                for _, slot, n in frame.skipped:
                    self._pass(slot, n)
            case LiveMsg(last=last):
                assert last == self.received_to, (
                    f"{self.name} is at {self.received_to}, but the live message follows {last}"
                )
                self.got.append(b"*" + frame.body)
                self._advance(frame.past)
            case Unsubscribed():
                self._ended(frame.ended)
                self._advance(frame.past)
            case Uack():
                self._stored(frame.last_number)

    def _granted(self, frame: Welcome) -> None:
        if frame.grant is None:
            self.token, self._reached, self._past = None, (), ()
            return
        self._reached = frame.grant.base
        self._advance(frame.grant.past)
        if all(self.acknowledged.values()):
            self._validate()

    def _validate(self) -> None:
        """Start using a granted token, unless a spool has yet to be acknowledged."""
        if self.token is None and self._reached and (self.cursor >= -1 or self.cursor == JOINED_AT):
            self.token = ResumeToken(self._reached, self._reached, self._past)

    def _pass(self, slot: int, n: int) -> None:
        """Move past the log entry (slot, n), in a session with a grant."""
        if self._reached:
            self._reached = merged(self._reached, (*[0] * slot, n))
            self._advance(self._reached)

    def _advance(self, past: Vector) -> None:
        self._past = merged(self._past, past)
        if self.token is not None:
            self.token = ResumeToken(self.token.acked, merged(self.token.given, self._reached), self._past)

    def _ended(self, ended: tuple[tuple[int, int, str], ...]) -> None:
        news = [one for one in ended if one not in self.ended or not one[2]]
        self.ended += news
        self.got += [b"~" + topic.encode() for _, _, topic in news]

    def _stored(self, last_number: int) -> None:
        self.outbox = {number: what for number, what in self.outbox.items() if number > last_number}

    def entries(self) -> list[bytes]:
        """Return the bodies of all entries received on the current connection."""
        return [item.body for frame in self.frames(Msg) for _, item in frame.entries]

    def frames(self, kind: type) -> list[Any]:
        return [frame for frame in self.received if isinstance(frame, kind)]

    def last_frame(self, kind: type) -> Any:
        """Return the last frame of this type on the current connection."""
        assert self.frames(kind), f"{self.name} received {self.received}"
        return self.frames(kind)[-1]
