"""The checker of the common causal order of live and durable messages, based on application events alone.

Happened-before covers both kinds and is rebuilt from program order; the causal past of a message is a bit set. Of two
ordered messages of which at least one is live, the earlier is never delivered after the later. A live message is
delivered at most once, only to its audience, and before its deadline. Retained messages that come with a subscription
are outside this order.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from roamcast.middleware.simulator.checkers.topic_names import covering
from roamcast.middleware.simulator.engine.result import Violation
from roamcast.middleware.simulator.engine.world import Event


@dataclass(slots=True)
class Message:
    """A live or durable message."""

    label: str
    host: str
    bit: int
    past: int
    live: bool
    to: str | None = None
    """The addressed host or topic."""
    is_topic: bool = False
    deadline: int = 0
    accepted: int | None = None
    """The time at which a station accepted it."""


@dataclass(slots=True)
class Identity:
    """One identity of a host. The integers are bit sets of messages."""

    seen: int = 0
    """All messages that it sent or received, and their predecessors."""
    passed: int = 0
    """The predecessors of the messages that it received."""
    passed_by_live: int = 0
    """The predecessors of the live messages that it received."""
    delivered: int = 0
    subs: set[str] = field(default_factory=set)
    requested: set[str] = field(default_factory=set)
    """The topics that any identity of the host has asked for, and so the most that a new one can inherit."""
    latest_delivery: dict[str, int] = field(default_factory=dict)
    """Label of each live message that has arrived -> the latest time at which it may be delivered."""


class LiveOrder:
    """Receives the same events as the delivery checker, and the live ones too. Raises Violation."""

    def __init__(self, skew: int) -> None:
        self._skew = skew
        """Maximum difference between two stations' clocks, including timestamps that run ahead of a clock."""
        self.sent = 0
        self.accepted = 0
        self.delivered = 0
        self._messages: dict[str, Message] = {}
        self._by_bit: list[Message] = []
        self._identities: dict[str, Identity] = {}
        self._rules: dict[str, Callable[..., None]] = {
            "member": self._begin,
            "identity": self._new_identity,
            "sent": self._sent,
            "delivered": self._delivered,
            "changed": self._changed,
            "value": self._value,
            "ended": self._ended,
            "live sent": self._live_sent,
            "live accepted": self._accepted,
            "live forwarded": self._forwarded,
            "live received": self._received,
            "live delivered": self._live_delivered,
        }

    def listener(self, checker: Callable[[Event], None]) -> Callable[[Event], None]:
        """Return a trace listener that feeds this checker, and passes all events that are not live to `checker`."""

        def listen(event: Event) -> None:
            if not event[1].startswith("live "):
                checker(event)
            rule = self._rules.get(event[1])
            if rule is not None:
                rule(event[0], *event[2:])

        return listen

    # ---- hosts ----

    def _begin(self, time: int, host: str) -> None:
        self._identities[host] = Identity()

    def _new_identity(self, time: int, host: str, why: str, *carried: str) -> None:
        old = self._identities[host]
        identity = self._identities[host] = Identity(subs=set(old.requested), requested=old.requested)
        for label in carried:
            self._enter(identity, self._messages[label])

    # ---- durable messages ----

    def _enter(self, identity: Identity, message: Message) -> None:
        message.past = identity.seen
        identity.seen |= message.bit

    def _new(self, label: str, host: str, live: bool) -> Message:
        message = Message(label, host, 1 << len(self._by_bit), 0, live)
        self._by_bit.append(message)
        self._messages[label] = message
        self._enter(self._identities[host], message)
        return message

    def _sent(self, time: int, host: str, label: str, *more: object) -> None:
        message = self._new(label, host, False)
        message.to = str(more[2]) if len(more) > 2 and more[2] is not None else None
        if message.to is not None and more[3:] == ("sub",):
            self._identities[host].requested.add(message.to)

    def _delivered(self, time: int, host: str, label: str, *more: object) -> None:
        identity = self._identities[host]
        message = self._messages[label]
        if identity.passed_by_live & message.bit and not identity.delivered & message.bit:
            self._inverted(host, message)
        self._record_delivery(identity, message)

    def _record_delivery(self, identity: Identity, message: Message) -> None:
        identity.seen |= message.bit | message.past
        identity.passed |= message.past
        identity.delivered |= message.bit

    def _changed(self, time: int, host: str, label: str, state: str) -> None:
        self._delivered(time, host, label)
        topic = self._messages[label].to or ""
        if state == "subscribed":
            self._identities[host].subs.add(topic)
        else:
            self._identities[host].subs.discard(topic)

    def _value(self, time: int, host: str, label: str, *more: object) -> None:
        identity = self._identities[host]
        message = self._messages[label]
        identity.seen |= message.bit | message.past

    def _ended(self, time: int, host: str, topic: str) -> None:
        subs = self._identities[host].subs
        subs.difference_update([topic] if topic else list(subs))

    # ---- live messages ----

    def _live_sent(self, time: int, host: str, label: str, to: str | None, is_topic: bool, deadline: int) -> None:
        message = self._new(label, host, True)
        message.to = to
        message.is_topic = is_topic
        message.deadline = deadline
        self.sent += 1

    def _accepted(self, time: int, slot: int, label: str) -> None:
        message = self._messages[label]
        if message.accepted is not None:
            raise Violation("live twice", [f"station {slot} accepts {label} again"])
        message.accepted = time
        self.accepted += 1

    def _forwarded(self, time: int, slot: int, label: str) -> None:
        message = self._messages[label]
        accepted = message.accepted
        if accepted is None or time > accepted + message.deadline + self._skew:
            raise Violation(
                "live late", [f"station {slot} forwards {label} at {time} us; it was accepted at {accepted}"]
            )

    def _received(self, time: int, host: str, label: str, latest_delivery: int) -> None:
        self._identities[host].latest_delivery[label] = latest_delivery

    def _live_delivered(self, time: int, host: str, label: str) -> None:
        identity = self._identities[host]
        message = self._messages[label]
        if identity.delivered & message.bit:
            raise Violation("live twice", [f"{host} received {label} again at {time} us"])
        if message.host == host or (message.to not in (None, host) and not message.is_topic):
            raise Violation(
                "live wrong recipient", [f"{label} of {message.host} to {message.to} was delivered to {host}"]
            )
        if message.is_topic and identity.subs.isdisjoint(covering(message.to or "")):
            raise Violation("live wrong recipient", [f"{host} is not subscribed to {message.to}, and received {label}"])
        if time > identity.latest_delivery[label]:
            raise Violation(
                "live late", [f"{host} received {label} at {time}, not by {identity.latest_delivery[label]} us"]
            )
        if identity.passed & message.bit:
            self._inverted(host, message)
        self._record_delivery(identity, message)
        identity.passed_by_live |= message.past
        self.delivered += 1

    def _inverted(self, host: str, message: Message) -> None:
        identity = self._identities[host]
        after = [one.label for one in self._by_bit if identity.delivered & one.bit and one.past & message.bit]
        what = "live " if message.live else ""
        raise Violation("live order", [f"{host} received {what}{message.label} after {after}, which happened after it"])
