"""Work out when a host was subscribed, and which topic messages it therefore had to receive.

Between a `subscribed` event and the next change, a message on the topic is required if both of these hold:

- It certainly follows the subscription. Either it happened after a message that this host sent after calling
  subscribe(), or after a message that this host received after the `subscribed` event. The second argument needs that
  event to be acknowledged in the session that delivered it; otherwise another station may repeat both in another order.
- It certainly precedes the end: it happened before a message that the host received before the end. After a
  revocation only deliveries before the operator's command count, because later messages may have been withheld.

Other messages on the topic are optional during that time, and none is allowed outside it. After a kill, an
unacknowledged change may or may not have taken effect: both outcomes are allowed, and fewer messages are required.
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from examples.demo.history import Event
from examples.demo.verdict import CheckState, Message


@dataclass(slots=True)
class Interval:
    """The time from a `subscribed` event to the next change."""

    topic: str
    since: int
    first: dict[int, int]
    """Sender -> the index of its first message that is known to follow the subscription."""
    is_unacknowledged: bool = True
    """Whether the `subscribed` event is still unacknowledged."""
    is_acked_in_session: bool = False
    """Whether that event was acknowledged in the session that delivered it."""
    revoked: bool = False
    past: list[int] | None = None
    """The vector clock of everything delivered before the end; None while the interval is open."""


@dataclass(slots=True)
class State:
    """The possible values of "subscribed" for one topic, as far as the host's log determines them."""

    may_be: set[bool] = field(default_factory=lambda: {False})
    acknowledged: set[bool] = field(default_factory=lambda: {False})
    """The possible values if the latest change is unacknowledged and does not take effect."""
    interval: Interval | None = None


class Subscriptions:
    """The check of one host's subscriptions.

    Args:
        case: all messages, with their clocks.
        host: the host to check.
        counted: the messages that this host has acknowledged.
        revoked: topic -> the times at which the operator began to revoke the permission to receive.
        attached: (time, epoch) of the host's sessions. If empty, the whole run counts as one session.
    """

    def __init__(
        self,
        case: CheckState,
        host: str,
        counted: Container[str],
        revoked: Mapping[str, Sequence[int]],
        attached: Sequence[tuple[int, int]],
    ) -> None:
        self._case = case
        self._host = host
        self._number = case.hosts.index(host)
        self._counted = counted
        self._revoked = revoked
        self._attached = attached
        self._states: dict[str, State] = {}
        self._over: list[Interval] = []
        self._past = [0] * len(case.hosts)
        self._own = 0
        """The number of messages that the host has sent so far."""
        self._own_at_subscribe: dict[str, int] = {}
        """Topic -> the value of `_own` at the latest call of subscribe()."""

    def walk(self, events: Sequence[Event]) -> None:
        """Replay `events`, and report messages that were delivered without a subscription."""
        last = {event.uid: i for i, event in enumerate(events) if event.kind == "delivered"}
        for i, event in enumerate(events):
            match event.kind:
                case "start" | "end":
                    self._end_boot()
                case "call" | "sent" if event.uid in self._case.messages:
                    self._own = max(self._own, self._case.messages[event.uid].index)
                case "request" if event.state == "in":
                    self._own_at_subscribe[event.topic] = self._own
                case "change":
                    self._change(event)
                case "change_acked":
                    self._acknowledge(event)
                case "lost":
                    self._reincarnate()
                case "delivered" | "retained" if event.uid in self._case.messages:
                    counts = event.kind == "delivered" and last[event.uid] == i and event.uid in self._counted
                    self._deliver(event, self._case.messages[event.uid], counts)
        for interval in self._open():
            self._cut(interval, events[-1].t)
            if interval.revoked:
                self._case.verdict.unreported += 1
                self._case.verdict.witness(f"{self._host} never learned of its revocation on {interval.topic}")

    def required(self) -> Iterator[Message]:
        """Yield the topic messages that the host had to receive."""
        for interval in (*self._over, *self._open()):
            for message in self._case.on_topic.get(interval.topic, ()):
                before_end = interval.past is None or interval.past[message.sender] >= message.index
                if message.clock and message.follows(interval.first) and before_end:
                    yield message

    @property
    def at_the_end(self) -> list[str]:
        """The topics to which the host is certainly subscribed when its log ends."""
        return [interval.topic for interval in self._open() if not (interval.revoked or interval.is_unacknowledged)]

    def _open(self) -> list[Interval]:
        return [state.interval for state in self._states.values() if state.interval is not None]

    def _change(self, event: Event) -> None:
        now = event.state == "subscribed"
        for topic in [event.topic] if event.topic else [*self._states]:
            state = self._states.setdefault(topic, State())
            state.may_be = {now}
            if state.interval is not None and (not now or state.interval.revoked):
                self._close(state.interval, event.t)
                state.interval = None
            if now and state.interval is None:
                asked = self._own_at_subscribe.get(topic, self._own)
                state.interval = Interval(topic, event.t, {self._number: asked + 1})

    def _acknowledge(self, event: Event) -> None:
        for state in [self._states[event.topic]] if event.topic else self._states.values():
            state.acknowledged = set(state.may_be)
            interval = state.interval
            if interval is not None and interval.is_unacknowledged:
                interval.is_unacknowledged = False
                before = [epoch for t, epoch in self._attached if t < interval.since]
                interval.is_acked_in_session = not self._attached or event.epoch in before

    def _end_boot(self) -> None:
        """Allow for an unacknowledged change to be delivered again, or not."""
        for state in self._states.values():
            state.may_be |= state.acknowledged
            state.acknowledged = set(state.may_be)
            if state.interval is not None and state.interval.is_unacknowledged:
                state.interval = None

    def _reincarnate(self) -> None:
        """Make all subscriptions uncertain: the new incarnation inherits those that its station knew of."""
        for state in self._states.values():
            state.may_be = {True, False}
            if state.interval is not None:
                self._close(state.interval, 0)
                state.interval = None

    def _deliver(self, event: Event, message: Message, counts: bool) -> None:
        for interval in self._open():
            self._cut(interval, event.t)
        if event.topic and True not in self._states.get(event.topic, State()).may_be:
            verdict = self._case.verdict
            verdict.unexpected += 1
            verdict.witness(f"{self._host} received {message.uid} on {event.topic} while it was not subscribed")
        if counts and message.clock:
            self._past = [max(a, b) for a, b in zip(self._past, message.clock, strict=True)]
            for interval in self._open():
                if interval.is_acked_in_session:
                    interval.first.setdefault(message.sender, message.index)

    def _cut(self, interval: Interval, now: int) -> None:
        """Freeze the interval's end at a revocation: later deliveries prove nothing about what was required."""
        if not interval.revoked and any(interval.since < t <= now for t in self._revoked.get(interval.topic, ())):
            interval.revoked = True
            interval.past = list(self._past)

    def _close(self, interval: Interval, now: int) -> None:
        self._cut(interval, now)
        if interval.past is None:
            interval.past = list(self._past)
        self._over.append(interval)
