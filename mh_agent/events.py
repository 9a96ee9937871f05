"""The events that an application receives, and their conversion from the protocol core's deliveries.

Every field has a default, so that a test can make an event from keywords: `Message(sender="ada", body="hello")`. The
`ack` of such an event does nothing. Applications may pass fields by position, so each class adds new ones last.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Literal

from roamcast.middleware.mobile_host import effects
from roamcast.middleware.mobile_host.effects import Delivered, LiveDelivered, Notice, Run
from roamcast.middleware.model.message_keys import key_text
from roamcast.middleware.model.packs import ID_STEP
from roamcast.middleware.model.payloads import is_bare, split
from roamcast.middleware.model.rows import PRESENCE_KINDS, PRESENCE_PREFIX, Kind, MessageId
from roamcast.middleware.model.settings import SECOND
from roamcast.transport.wire.properties import MessageKey, decode_properties

_MAIL = Kind.MAIL  # a direct message, not station mail
SubscriptionState = Literal["subscribed", "unsubscribed", "refused", "ended"]
"""The values of `Subscription.state`."""
_SUBSCRIPTION_STATES: dict[Kind, SubscriptionState] = {
    Kind.SUB: "subscribed",
    Kind.UNSUB: "unsubscribed",
    Kind.NOSUB: "refused",
}


def _no_agent(_token: object) -> None:
    """Acknowledge a live event, or one that a test has made."""


@dataclass(slots=True)
class _Acknowledgeable:
    _acknowledge: Callable[[Any], None] = field(default=_no_agent, repr=False, compare=False)
    _token: Any = field(default=0, repr=False, compare=False)

    def __post_init__(self) -> None:
        if isinstance(self._acknowledge, str):
            raise TypeError(f"pass the fields of {type(self).__name__} as keywords")

    def ack(self) -> None:
        """Say that this event is done, so that it is not delivered again, even if the process is killed.

        This covers no other event. Any thread may call it, in any order and more than once. In asyncio code use
        `AsyncAgent.ack`. A live event needs no acknowledgement, and the call does nothing.

        Raises:
            LocalProtocolError: a `reader` block of another thread or task has already acknowledged the event.
            StateWriteError: the state could not be written. The acknowledgement is saved when writing works again.
            AgentClosed: the agent is closed.
        """
        self._acknowledge(self._token)


class _WithBody(_Acknowledgeable):
    __slots__ = ("body",)
    body: bytes

    def __post_init__(self) -> None:
        if type(self.body) is not bytes or not self.body:
            super().__post_init__()
            self.body = self.body.encode() if isinstance(self.body, str) else bytes(self.body)

    @property
    def text(self) -> str:
        """The body as text. Raises UnicodeDecodeError if it is not UTF-8."""
        return self.body.decode()


@dataclass(slots=True)
class Message(_WithBody):
    """A durable message: a broadcast, a direct message, or a message on a topic.

    Attributes:
        sender: The name of the sending host.
        body: The payload. On a topic, an empty body may mean that the retained message was cleared.
        own: Whether this host sent the message. A sender receives its own broadcasts, in their place in the order.
        mail: Whether it is a direct message to this host.
        id: The slot of the station that accepted the message, and a number that is unique there, but gives no order. It
            is the same at every host, unless the message was resent in a failover; see `key`.
        topic: The topic, or None for a broadcast or a direct message.
        retained: Whether it is the topic's retained message, delivered because this host subscribed. It may be older
            than messages that were already received.
        stamp: On a topic, a hybrid timestamp (microseconds) and a station slot. The message with the largest stamp is
            the topic's newest, and every host agrees on that. The slot only breaks ties; it can differ between hosts
            if the message was resent in a failover.
        key: The message's identity, always the same at every host and in the sender's `Receipt.key`: the sender's name,
            its incarnation (`status["incarnation"]` as a number), and its sequence number for the message.
        headers: The headers that the sender passed; empty if there are none.
        in_reply_to: The `key` of the message that this one answers, if it was sent with `Agent.reply`; otherwise None.
        redelivered: Whether the application may have been given this event before, without acknowledging it.
        time: When a station accepted the message, by that station's clock, in seconds like `time.time()`. None if the
            station is too old to report it.
        expires_at: When the message's `ttl` ends, by the same clock; None if it has none.
    """

    sender: str = ""
    body: bytes = b""
    own: bool = False
    mail: bool = False
    id: MessageId = (0, 0)
    topic: str | None = None
    retained: bool = False
    stamp: tuple[int, int] = (0, 0)
    key: MessageKey = field(default=("", 0, 0), compare=False)
    headers: dict[str, str] = field(default_factory=dict)
    in_reply_to: MessageKey | None = None
    redelivered: bool = field(default=False, compare=False, kw_only=True)
    time: float | None = field(default=None, compare=False, kw_only=True)
    expires_at: float | None = field(default=None, compare=False, kw_only=True)

    @property
    def key_text(self) -> str:
        """`key` as `SENDER/INCARNATION/NUMBER`, as in the bridge's tables. Use it as a reply's `idempotency_key`."""
        return key_text(self.key)

    if TYPE_CHECKING:  # the generated constructor, whose `body` may also be text

        def __init__(
            self,
            _acknowledge: Callable[[Any], None] = ...,
            _token: Any = ...,
            sender: str = ...,
            body: bytes | str = ...,
            own: bool = ...,
            mail: bool = ...,
            id: MessageId = ...,
            topic: str | None = ...,
            retained: bool = ...,
            stamp: tuple[int, int] = ...,
            key: MessageKey = ...,
            headers: dict[str, str] = ...,
            in_reply_to: MessageKey | None = ...,
            *,
            redelivered: bool = ...,
            time: float | None = ...,
            expires_at: float | None = ...,
        ) -> None: ...


@dataclass(slots=True)
class Subscription(_Acknowledgeable):
    """A change of one of this host's subscriptions. The topic's messages are delivered while it is `subscribed`.

    Attributes:
        topic: The topic. An empty string with the state `ended` means all topics.
        state: One of

            - `subscribed`: messages on the topic follow.
            - `unsubscribed`: `Agent.unsubscribe` has taken effect.
            - `refused`: the station refused the subscription; see `reason`.
            - `ended`: the permission was revoked or the topic removed. All subscriptions end if the host was away for
              too long, and they may end if its station is lost. Subscribe again if you still need them. Messages that
              had not yet arrived are discarded, even if their sender has the receipt `stored`.

        reason: The station's explanation of a refusal. For `ended`, a note that messages may have been discarded.
            Otherwise empty.
        redelivered: As in `Message`.
    """

    topic: str = ""
    state: SubscriptionState = "subscribed"
    reason: str = ""
    redelivered: bool = field(default=False, compare=False, kw_only=True)


@dataclass(slots=True)
class Presence(_Acknowledgeable):
    """A host has attached or gone away. Subscribe to `Presence.topic(host)` to receive these events.

    Attributes:
        host: The name of the host.
        online: Whether it is attached to a station.
        attempt: The host's count of its attempts to attach. It increases with every new session.
        retained: Whether this is the host's state at the time of subscribing, rather than a change.
        stamp: As `Message.stamp`.
        redelivered: As in `Message`.
    """

    host: str = ""
    online: bool = True
    attempt: int = 0
    retained: bool = False
    stamp: tuple[int, int] = (0, 0)
    redelivered: bool = field(default=False, compare=False, kw_only=True)

    @staticmethod
    def topic(host: str) -> str:
        """Return the name of the topic that reports a host's presence, or with `"*"` that of all hosts.

        Args:
            host: The name of the host.
        """
        return PRESENCE_PREFIX + host


@dataclass(slots=True)
class Live(_WithBody):
    """A live message, which was sent with a deadline. It is delivered at most once and needs no acknowledgement.

    Attributes:
        sender: The name of the sending host.
        body: The payload.
        mail: Whether it is a direct message to this host.
        topic: The topic, or None for a broadcast or a direct message.
        id: The message's identity, the same at every host: the hybrid timestamp (microseconds) and the slot of the
            station that accepted it.
        headers: As in `Message`.
        in_reply_to: As in `Message`.
        redelivered: Always false.
    """

    sender: str = ""
    body: bytes = b""
    mail: bool = False
    topic: str | None = None
    id: tuple[int, int] = (0, 0)
    headers: dict[str, str] = field(default_factory=dict)
    in_reply_to: MessageKey | None = None
    redelivered: bool = field(default=False, compare=False, kw_only=True)

    if TYPE_CHECKING:  # as in `Message`

        def __init__(
            self,
            _acknowledge: Callable[[Any], None] = ...,
            _token: Any = ...,
            sender: str = ...,
            body: bytes | str = ...,
            mail: bool = ...,
            topic: str | None = ...,
            id: tuple[int, int] = ...,
            headers: dict[str, str] = ...,
            in_reply_to: MessageKey | None = ...,
            *,
            redelivered: bool = ...,
        ) -> None: ...


@dataclass(slots=True)
class _Notice(_Acknowledgeable):
    redelivered: bool = field(default=False, compare=False, kw_only=True)


class Discontinuity(_Notice):
    """Messages for this host were discarded at this point in the stream.

    The host was away for longer than the stations keep messages, or the station that stored them was lost.
    """


class StateLost(_Notice):
    """The agent's state was lost or rolled back, and the host continues as a new incarnation.

    The host keeps its subscriptions, which `Agent.subscriptions` lists, and the messages that wait for it. Messages
    around this point in the stream may be missing or duplicated.
    """


Event = Message | Live | Subscription | Presence | Discontinuity | StateLost
"""Any event that `Agent.receive` returns. Every event has the method `ack` and the attribute `redelivered`."""

_ENDED_REASON = "any messages that had not yet arrived are discarded"


def event_of(
    delivery: Delivered | LiveDelivered | Notice, acknowledge: Callable[[Any], None] = _no_agent, token: object = 0
) -> Event:
    """Convert a delivery of the core to an event, whose `ack` calls `acknowledge` with `token`."""
    if type(delivery) is LiveDelivered:
        mail = delivery.kind is _MAIL
        live = Live(acknowledge, token, delivery.sender, delivery.body, mail, delivery.topic or None, delivery.id)
        return live if is_bare(live.body) else _unpacked(live)
    if type(delivery) is not Delivered:
        if isinstance(delivery, effects.SubscriptionEnded):
            return Subscription(acknowledge, token, delivery.topic, "ended", _ENDED_REASON)
        return (Discontinuity if isinstance(delivery, effects.Discontinuity) else StateLost)(acknowledge, token)
    kind = delivery.kind
    sender = delivery.sender
    body = delivery.body
    if kind in _SUBSCRIPTION_STATES:
        reason = body.decode(errors="replace")
        return Subscription(acknowledge, token, delivery.topic, _SUBSCRIPTION_STATES[kind], reason)
    stamp = (delivery.hlc, delivery.id[0])
    if kind in PRESENCE_KINDS:
        return Presence(acknowledge, token, sender, kind is Kind.ONLINE, delivery.number, delivery.retained, stamp)
    key = (sender, delivery.incarnation32, delivery.number)
    topic = delivery.topic or None
    # Positional, because keywords would add about 1 us to every message.
    message = Message(
        acknowledge, token, sender, body, delivery.own, kind is _MAIL, delivery.id, topic, delivery.retained, stamp, key
    )
    message.time, message.expires_at = delivery.time / SECOND or None, delivery.expires / SECOND or None
    return message if is_bare(body) else _unpacked(message)


def messages_of(
    run: Run, acknowledge: Callable[[Any], None], tokens: Sequence[object], redelivered: int
) -> list[Message]:
    """Return what `event_of` would for each message of a run, and flag the first `redelivered` of them."""
    first = run.first
    sender, incarnation32, number, own, hlc = first.sender, first.incarnation32, first.number, first.own, first.hlc
    (slot, n), mail, topic = first.id, first.kind is _MAIL, first.topic or None
    time, expires_at = first.time / SECOND or None, first.expires / SECOND or None
    messages = []
    for step, body in enumerate(run.bodies):
        id, stamp, key = (slot, n - step * ID_STEP), (hlc and hlc + step, slot), (sender, incarnation32, number + step)
        message = Message(acknowledge, tokens[step], sender, body, own, mail, id, topic, False, stamp, key)
        message.time, message.expires_at, message.redelivered = time, expires_at, step < redelivered
        messages.append(message if is_bare(body) else _unpacked(message))
    return messages


def _unpacked[T: (Message, Live)](event: T) -> T:
    """Split the payload in the event's `body`."""
    properties, event.body = split(event.body)
    event.headers, event.in_reply_to = decode_properties(properties)
    return event
