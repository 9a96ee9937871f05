"""The part of the delivery checker that covers subscriptions and retained messages.

A host must receive a topic message if the message certainly follows its SUB and the subscription has not ended. A
message certainly follows the SUB if it causally follows the call of `subscribe`, or any message that the host received
after the SUB. Nothing is delivered outside a subscription. A wildcard counts as a subscription to each member of its
family. See docs/internals/subscriptions.md.

A new identity must keep each subscription that its predecessor certainly had and that had reached every station. It may
keep one whose change was still under way, and must not have any other.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NoReturn, Protocol

from roamcast.middleware.simulator.checkers.history import Identity, Sent
from roamcast.middleware.simulator.checkers.topic_names import configured, covering
from roamcast.middleware.simulator.engine.result import Violation

Stamp = tuple[int, int]
SENT_KINDS = ("send", "retain")
INHERITED = ""
"""The label of an inherited subscription in `TopicState.changes`."""


class PermissionHistory(Protocol):
    """The true permissions of a run."""

    ever_denied: set[tuple[str, str]]
    """(host, configured topic) for each permission to receive that was ever revoked."""

    def certain(self, host: str, topic: str, what: str) -> tuple[bool, int]:
        """Return whether `what` ("send" or "receive") is allowed, and the time from which all stations agree."""


@dataclass(slots=True)
class Subscription:
    """A subscription, as the application sees it."""

    sub: Sent
    first_after_sub: dict[int, int] = field(default_factory=dict)
    """Identity number -> index of its first message that was delivered after the SUB."""
    is_certain: bool = True
    """Whether the subscription certainly still exists: no permission change or gap can have ended it."""
    inherited_at: int | None = None
    """If an earlier identity made it, a time at which every station had it. No retained message comes with it."""
    values: dict[str, str] = field(default_factory=dict)
    """Topic -> label of the retained message that came with the subscription."""
    fresh: set[str] = field(default_factory=set)
    """The topics in `values` that the current process has received."""


Change = tuple[str, str, Subscription | None]


@dataclass(slots=True)
class TopicState:
    """The topic state of one identity."""

    subs: dict[str, Subscription] = field(default_factory=dict)
    changes: list[Change] = field(default_factory=list)
    """(label, topic, resulting subscription) of each change, used to rebuild `subs` after a restart."""
    newest: dict[str, tuple[Stamp, str]] = field(default_factory=dict)
    """Topic -> (timestamp, label) of the newest retained message received."""
    retained: dict[str, list[Sent]] = field(default_factory=dict)
    ended_upto: int = 0
    """SUBs up to this index among the identity's own messages are void."""
    may_end: set[str | None] = field(default_factory=set)
    """Topics that may end without a revocation: a SUB was disputed, or sent before the end of all subscriptions."""
    before_ends: list[tuple[dict[str, Subscription], list[Change], int, set[str]]] = field(default_factory=list)
    """The values of `subs`, `changes`, `ended_upto` and `may_have` before each end of a subscription."""
    may_replay_earlier: set[str] = field(default_factory=set)
    """Topics for which the replay after a restart may begin before an unsubscription that was acknowledged late."""

    may_have: set[str] = field(default_factory=set)
    """Topics that the identity may or may not have inherited, and has not changed since."""

    def covering(self, topic: str) -> list[Subscription]:
        """Return the subscriptions that cover a message on `topic`."""
        return [self.subs[name] for name in covering(topic) if name in self.subs]


class TopicChecker:
    """Checks topic events for the delivery checker, whose records of identities and messages it shares."""

    def __init__(
        self, identities: Sequence[Identity], by_label: Mapping[str, Sent], is_gone: Callable[[Sent], bool]
    ) -> None:
        self._identities = identities
        self._by_label = by_label
        self._is_gone = is_gone
        self._seen: dict[int, TopicState] = {}
        self.permissions: PermissionHistory | None = None
        self.replicated: Callable[[str], list[set[str]]] = lambda host: []
        """Returns the topics to which a host is subscribed according to each station."""
        self.values = 0
        """Number of retained messages that were delivered with a subscription."""

    def of(self, identity: Identity) -> TopicState:
        """Return the topic state of an identity."""
        return self._seen.setdefault(identity.number, TopicState())

    def _fail(self, rule: str, *witness: str) -> NoReturn:
        raise Violation(rule, list(witness))

    def inherit(self, old: Identity, new: Identity, time: int) -> None:
        """Pass the subscriptions of the identity `old` on to its successor."""
        before, seen = self.of(old), self.of(new)
        stations = self.replicated(old.host)
        sent = (self._by_label[label] for what, label in old.log if what == "sent")
        unseen = [one for one in sent if one.kind not in SENT_KINDS and not old.delivered.get(one.label)]
        for topic, subscription in before.subs.items():
            is_changing = any(one.topic == topic and one.label not in old.delivered for one in unseen)
            if subscription.is_certain and not is_changing and all(topic in topics for topics in stations):
                seen.subs[topic] = Subscription(subscription.sub, inherited_at=time)
                seen.changes.append((INHERITED, topic, seen.subs[topic]))
        requested = {one.topic or "" for one in unseen if one.kind == "sub"}
        seen.may_have = requested.union(before.subs, before.may_have, *stations) - seen.subs.keys()
        seen.may_end = before.may_end | seen.may_have

    # ---- deliveries ----

    def must_receive(self, message: Sent, identity: Identity) -> bool:
        """Return whether a topic message or a subscription change must be delivered to this identity."""
        if message.kind not in SENT_KINDS:
            same = message.sender == identity.number
            ended = message.index <= self.of(identity).ended_upto
            return same and (message.kind == "unsub" or (self._stays(message) and not ended))
        entered = message.delivered_to_any or (message.known is True and not message.refused)
        subscriptions = self.of(identity).covering(message.topic or "")
        return entered and any(
            subscription.is_certain and self._follows(message, subscription, identity) for subscription in subscriptions
        )

    def _follows(self, message: Sent, subscription: Subscription, identity: Identity) -> bool:
        """Return whether a message certainly follows the SUB of a subscription."""
        past = message.past
        sub = subscription.sub
        if subscription.inherited_at is not None:  # the identity's stream may begin before the SUB, which it omits
            return past.get(sub.sender, 0) >= sub.index or message.time > subscription.inherited_at
        if past.get(sub.sender, 0) >= sub.index and sub.sender == identity.number:
            return True
        return any(past.get(sender, 0) >= index for sender, index in subscription.first_after_sub.items())

    def _stays(self, sub: Sent) -> bool:
        """Return whether no permission change can have ended this SUB since it was sent."""
        if self.permissions is None or sub.topic is None:
            return True
        _, since = self.permissions.certain(sub.host, sub.topic, "receive")
        return sub.time >= since

    def delivered(self, identity: Identity, message: Sent, stamp: Stamp) -> None:
        """Check a delivery. A topic message is allowed only between a SUB and the end of that subscription."""
        seen = self.of(identity)
        if message.kind in SENT_KINDS and message.topic:
            subscriptions = seen.covering(message.topic)
            if not subscriptions and not (seen.may_replay_earlier | seen.may_have).isdisjoint(covering(message.topic)):
                return
            if not subscriptions:
                what = f"{identity.host} received {message.label} on {message.topic}"
                self._fail("not subscribed", what, "it is not subscribed there")
            if any(subscription.values.get(message.topic) == message.label for subscription in subscriptions):
                self._fail("retained twice", f"{message.label} already came with the subscription of {identity.host}")
            if message.kind == "retain":
                self._know(seen, message, stamp)
        for subscription in seen.subs.values():
            subscription.first_after_sub.setdefault(message.sender, message.index)

    def _know(self, seen: TopicState, message: Sent, stamp: Stamp) -> None:
        topic = message.topic or ""
        seen.retained.setdefault(topic, []).append(message)
        seen.newest[topic] = max(seen.newest.get(topic, ((0, 0), "")), (stamp, message.label))

    def changed(self, identity: Identity, message: Sent, state: str) -> None:
        """Record a delivered subscription change: "subscribed", "unsubscribed" or "refused"."""
        seen = self.of(identity)
        topic = message.topic or ""
        seen.subs.pop(topic, None)
        seen.may_replay_earlier.discard(topic)
        seen.may_have.discard(topic)
        subscription = None
        if state == "subscribed":
            subscription = seen.subs[topic] = Subscription(message, is_certain=self._stays(message))
        seen.changes.append((message.label, topic, subscription))

    def refused(self, message: Sent) -> bool:
        """Return whether the refusal of a topic message may be correct."""
        what = "send" if message.kind in SENT_KINDS else "receive"
        return message.known is not True or not self._unchanged(message, what)

    def _unchanged(self, message: Sent, what: str) -> bool:
        if self.permissions is None or message.topic is None:
            return True
        return message.time >= self.permissions.certain(message.host, message.topic, what)[1]

    def value(self, identity: Identity, message: Sent, stamp: Stamp) -> None:
        """Check a retained message that is delivered with a subscription."""
        seen = self.of(identity)
        topic = message.topic or ""
        self.values += 1
        if message.kind != "retain":
            self._fail(
                "not retained", f"{message.label} was sent without retain; {identity.host} received it as retained"
            )
        own = (one for one in seen.covering(topic) if one.inherited_at is None)
        subscription = max(own, key=lambda subscription: subscription.sub.index, default=None)
        if subscription is None:
            self._fail("not subscribed", f"{identity.host} received the retained message {message.label} of {topic}")
        if topic in subscription.fresh and subscription.sub.topic != topic:
            self._fail("retained twice", f"the wildcard of {identity.host} had brought a retained message of {topic}")
        for known in seen.retained.get(topic, ()):
            older = known.past.get(message.sender, 0) >= message.index and known is not message
            if older and known.label in identity.delivered and not self._is_gone(known):
                newer = f"{known.label} follows it, and {identity.host} had already received that"
                self._fail("stale retained message", f"{message.label} came as the retained message of {topic}", newer)
        subscription.values[topic] = message.label
        subscription.fresh.add(topic)
        self._know(seen, message, stamp)

    def ended(self, identity: Identity, topic: str, excused: bool) -> None:
        """Check a notification that the subscription to `topic` has ended, or all of them if `topic` is empty."""
        seen = self.of(identity)
        seen.before_ends.append((dict(seen.subs), list(seen.changes), seen.ended_upto, set(seen.may_have)))
        if not topic:
            if not excused:
                self._fail("ended without cause", f"{identity.host} was notified that all its subscriptions have ended")
            seen.subs.clear()
            seen.changes.clear()
            seen.may_have.clear()
            seen.ended_upto = identity.past.get(identity.number, 0)
            seen.may_end |= {sub.topic for sub in self.subs_sent(identity)}
            return
        is_denied = self.permissions is None or (identity.host, configured(topic)) in self.permissions.ever_denied
        if not is_denied and topic not in seen.may_end:
            self._fail(
                "ended without cause", f"{identity.host} was notified that its subscription to {topic} has ended"
            )
        seen.subs.pop(topic, None)
        seen.may_have.discard(topic)
        seen.changes = [change for change in seen.changes if change[1] != topic]

    def subs_sent(self, identity: Identity) -> list[Sent]:
        """Return the SUBs that the identity has sent so far."""
        sent = (self._by_label[label] for what, label in identity.log if what == "sent")
        return [message for message in sent if message.kind == "sub"]

    def not_ended(self, identity: Identity) -> None:
        """Undo the last `ended`, because the process was killed before the agent had saved it."""
        seen = self.of(identity)
        seen.subs, seen.changes, seen.ended_upto, seen.may_have = seen.before_ends.pop()

    def permission_changed(self, host: str, topic: str) -> None:
        """Mark a host's subscriptions as uncertain because its permission on a configured topic has changed."""
        for identity in self._identities:
            for name, subscription in self.of(identity).subs.items():
                if identity.host == host and configured(name) == topic:
                    subscription.is_certain = False

    def gap(self, identity: Identity) -> None:
        """Mark all subscriptions as uncertain, because they may have been discarded along with messages."""
        for subscription in self.of(identity).subs.values():
            subscription.is_certain = False

    def restarted(self, identity: Identity) -> None:
        """Handle a process start: unacknowledged subscription changes are delivered again."""
        seen = self.of(identity)
        seen.may_replay_earlier = {topic for label, topic, _ in seen.changes if label != INHERITED}
        seen.changes = [one for one in seen.changes if one[0] == INHERITED or identity.delivered.get(one[0])]
        subs: dict[str, Subscription] = {}
        for _, topic, subscription in seen.changes:
            subs.pop(topic, None)
            if subscription is not None:
                subs[topic] = subscription
                subscription.fresh.clear()
        seen.subs = subs

    # ---- end of the run ----

    def successor(self, topic: str, label: str) -> str | None:
        """Return a retained message on `topic` that some host has received and that causally follows `label`."""
        message = self._by_label[label]
        received = (known for seen in self._seen.values() for known in seen.retained.get(topic, ()))
        later = (known for known in received if known.past.get(message.sender, 0) >= message.index)
        return next((known.label for known in later if known is not message and not self._is_gone(known)), None)

    def differing(
        self, identity: Identity, values: dict[str, tuple[Stamp, bool]], resent: Collection[str] = ()
    ) -> str | None:
        """Describe a topic whose retained message the host lacks, or return None.

        `values`: topic -> (stamp, cleared). For the topics in `resent`, only the clock of a stamp is compared, because
        the message has entered the log at two stations.
        """
        seen = self.of(identity)
        for topic, (stamp, cleared) in values.items():
            if not any(one.is_certain and one.inherited_at is None for one in seen.covering(topic)):
                continue
            known, label = seen.newest.get(topic, ((0, 0), "none"))
            message = self._by_label.get(label)
            if message is not None and self._is_gone(message):
                continue  # it disappeared with a lost station
            known_timestamp, _ = known
            timestamp, _ = stamp
            is_same = known_timestamp == timestamp if topic in resent else known == stamp
            if not is_same and not (cleared and known < stamp):
                return f"{identity.host} has {label} {known} as newest of {topic}; stations have {stamp}"
        return None
