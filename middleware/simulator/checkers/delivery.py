"""The checker of causal, exactly-once delivery to applications.

It sees what applications send, receive and acknowledge, and nothing of the protocol. Happened-before is rebuilt from
program order alone: a message follows everything that its host sent or received earlier. The vectors here count
messages per sender and are independent of the protocol's vector timestamps.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from roamcast.middleware.simulator.checkers.chains import chain
from roamcast.middleware.simulator.checkers.history import Identity, Sent
from roamcast.middleware.simulator.checkers.lifetimes import Lifetimes
from roamcast.middleware.simulator.checkers.losses import Losses
from roamcast.middleware.simulator.checkers.resends import Resends
from roamcast.middleware.simulator.checkers.topic_names import configured
from roamcast.middleware.simulator.checkers.topics import TopicChecker
from roamcast.middleware.simulator.engine.result import Violation
from roamcast.middleware.simulator.engine.world import Event


class DeliveryChecker:
    """Receives application events through `observe` and raises Violation at the first incorrect one.

    Args:
        gaps_allowed: Whether hosts can expire in this run, so that gaps and unknown sessions are legitimate.
        losses: The record of what disappeared with lost stations, if stations can be lost in this run.
    """

    def __init__(self, gaps_allowed: bool, losses: Losses | None = None) -> None:
        self.messages: list[Sent] = []
        self.by_label: dict[str, Sent] = {}
        self.identities: list[Identity] = []
        self.current: dict[str, Identity] = {}
        self.gone: dict[str, int] = {}
        """Hosts that have ended their membership -> time."""
        self.deliveries = 0
        self._streams: list[list[Sent | None]] = []
        """By identity number: its messages in order; None for one that was carried over to a newer identity."""
        self.topics = TopicChecker(self.identities, self.by_label, self.is_gone)
        self._settled: dict[str, int] = {}
        """By host: the length of the prefix of `messages` that needs no further action there."""
        self._gaps_allowed = gaps_allowed
        self._warned: set[str] = set()
        """The hosts that have been notified of a gap or a lost state, or that were enrolled after a loss."""
        self.lives: Callable[[str], list[int]] = lambda host: []
        """Returns a host's `HostState.life` at each station."""
        self._life_when_sent: dict[str, int] = {}
        """By label: the lowest of the addressee's `lives` at the time of sending."""
        self.losses = losses
        self.resends: Resends | None = None
        """The record of messages that entered the log twice. Without it, none is excused as such."""
        self.lifetimes: Lifetimes | None = None
        """The rules for lifetimes, if messages can have one in this run."""
        self._rules: dict[str, Callable[..., None]] = {
            "member": self._member,
            "identity": self._new_identity,
            "boot": self._restarted,
            "sent": self._sent,
            "expires": self._expires,
            "delivered": self._delivered,
            "changed": self._changed,
            "value": self._value,
            "ended": self._ended,
            "not ended": self._not_ended,
            "permission": self._permission_changed,
            "refused": self._refused,
            "withheld": self._withheld,
            "gap": self._gap,
            "acked": self._acked,
            "receipt": self._receipt,
            "left": self._left,
        }

    def observe(self, event: Event) -> None:
        """Check one event: (time, kind, host, details...)."""
        self._rules[event[1]](event[0], *event[2:])

    # ---- hosts ----

    def _member(self, time: int, host: str) -> None:
        self._open(host, time, frozenset())
        if self.losses is not None and self.losses.is_any_lost:
            self._warned.add(host)

    def _open(self, host: str, excused_before: int, inherited: frozenset[str]) -> Identity:
        identity = Identity(host, len(self.identities), excused_before, inherited=inherited)
        self.identities.append(identity)
        self._streams.append([])
        self.current[host] = identity
        self._settled[host] = 0
        return identity

    def _new_identity(self, time: int, host: str, why: str, *carried: str) -> None:
        """Start a new incarnation. `carried` lists the messages of the old one that it sends again as its own."""
        old = self.current[host]
        if why != "wiped" and not self._gaps_allowed and host not in self.gone:
            reported = f"{host} was notified at {time} us that its session is unknown"
            raise Violation("state lost", [reported, "its state was never lost, and nothing can expire in this run"])
        inherited = old.inherited | {label for label, acked in old.delivered.items() if acked}
        identity = self._open(host, old.excused_before if old.first else time, frozenset(inherited))
        identity.first = False
        self.topics.inherit(old, identity, time)
        self._warned.add(host)
        identity.delivered = {label: False for label, acked in old.delivered.items() if not acked}
        identity.delivered_at = dict(old.delivered_at)
        for label in carried:
            message = self.by_label[label]
            self._streams[message.sender][message.index - 1] = None
            self._enter(identity, message)

    def _restarted(self, time: int, host: str) -> None:
        """Handle a process start: every message that was not durably acknowledged may be delivered again."""
        identity = self.current[host]
        identity.delivered = {label: True for label, acked in identity.delivered.items() if acked}
        identity.passed.clear()
        self.topics.restarted(identity)
        for message in self.messages:
            if message.host == host:
                message.forgotten = True

    def _left(self, time: int, host: str) -> None:
        self.gone[host] = time
        for message in self.messages:
            if message.to == host:
                message.known = None

    # ---- messages ----

    def _sent(
        self,
        time: int,
        host: str,
        label: str,
        to: str | None,
        known: bool | None,
        topic: str | None = None,
        kind: str = "send",
    ) -> None:
        identity = self.current[host]
        message = Sent(
            label=label,
            host=host,
            to=to,
            known=None if to in self.gone else known,
            time=time,
            sender=0,
            index=0,
            past={},
            topic=topic,
            kind=kind,
        )
        self.messages.append(message)
        self.by_label[label] = message
        if message.known and to is not None:
            self._life_when_sent[label] = min(self.lives(to), default=0)
        self._enter(identity, message)

    def _expires(self, time: int, host: str, label: str, end: int) -> None:
        self.by_label[label].expires = end

    def _enter(self, identity: Identity, message: Sent) -> None:
        stream = self._streams[identity.number]
        stream.append(message)
        message.sender, message.index = identity.number, len(stream)
        message.past = dict(identity.past)
        identity.past[identity.number] = len(stream)
        identity.log.append(("sent", message.label))

    def _changed(self, time: int, host: str, label: str, state: str) -> None:
        """Check a subscription change, which is ordered like a direct message from the host to itself."""
        self._delivered(time, host, label)
        self.topics.changed(self.current[host], self.by_label[label], state)

    def _value(self, time: int, host: str, label: str, stamp: tuple[int, int]) -> None:
        identity = self.current[host]
        message = self.by_label[label]
        if self.lifetimes is not None:
            self.lifetimes.delivered(message, host)
        self._check_past(identity, message)
        self._merge_past(identity, message)
        message.delivered_to_any = True
        self.topics.value(identity, message, stamp)

    def _not_ended(self, time: int, host: str) -> None:
        self.topics.not_ended(self.current[host])

    def _ended(self, time: int, host: str, topic: str) -> None:
        identity = self.current[host]
        lost = self.losses is not None and self.losses.may_have_gap(host)
        disputed = filter(self._is_disputed, self.topics.subs_sent(identity))
        self.topics.of(identity).may_end |= {sub.topic for sub in disputed}
        self.topics.ended(identity, topic, self._gaps_allowed or lost or not identity.first or host in self.gone)

    def _permission_changed(self, time: int, host: str, topic: str, what: str) -> None:
        if what == "receive":
            self.topics.permission_changed(host, topic)
            return
        for message in self.messages:
            is_on_topic = message.topic is not None and configured(message.topic) == topic
            if message.host == host and is_on_topic and not (message.stored or message.delivered_to_any):
                message.known = None

    def _delivered(self, time: int, host: str, label: str, stamp: tuple[int, int] = (0, 0)) -> None:
        message = self._record_delivery(time, host, label)
        identity = self.current[host]
        self._joined(identity, time)
        if message.to is not None and message.to != host:
            raise Violation(
                "wrong recipient",
                [f"{label} is a direct message from {message.host} to {message.to}", f"{host} received it"],
            )
        if message.known is False or (message.refused and not self._is_disputed(message)):
            raise Violation("refused and delivered", [f"{label} to {message.to} was refused, yet {host} received it"])
        if self.lifetimes is not None:
            self.lifetimes.delivered(message, host)
        if label in identity.skipped:
            self._out_of_order(identity, message, self.by_label[identity.skipped[label]])
        self._check_past(identity, message)
        message.delivered_to_any = True
        self.topics.delivered(identity, message, stamp)
        self._merge_past(identity, message)
        self.deliveries += 1

    def _merge_past(self, identity: Identity, message: Sent) -> None:
        past = identity.past
        for sender, count in message.past.items():
            if past.get(sender, 0) < count:
                past[sender] = count
        if past.get(message.sender, 0) < message.index:
            past[message.sender] = message.index

    def _record_delivery(self, time: int, host: str, label: str) -> Sent:
        """Check that the message exists and is not a duplicate, record its delivery, and return it."""
        if label not in self.by_label:
            raise Violation("never sent", [f"{host} received {label}, which nobody has sent"])
        identity = self.current[host]
        had_no_token = self.losses is not None and self.losses.had_no_token(host)
        if label in identity.delivered and not (had_no_token and self._was_resent_after_loss(label, host)):
            how = "acknowledged" if identity.delivered[label] else "not acknowledged"
            first = f"{host} had received {label} at {identity.delivered_at[label]} us (since {how})"
            raise Violation("twice", [first, f"{host} received it again at {time} us"])
        identity.delivered[label] = False
        identity.delivered_at[label] = time
        identity.log.append(("delivered", label))
        return self.by_label[label]

    def _check_past(self, identity: Identity, message: Sent) -> None:
        passed = identity.passed
        for sender, count in message.past.items():
            start = passed.get(sender, 0)
            if start < count:
                for before in self._streams[sender][start:count]:
                    if (
                        before is not None
                        and before.label not in identity.delivered
                        and before.to in (None, identity.host)
                    ):
                        is_due = self._must_receive(before, identity) and not self.is_gone(before)
                        if is_due and not self._is_refusal_under_way(before):
                            self._out_of_order(identity, before, message)
                        if self._is_unnoticed(before, identity):
                            skipped = f"{identity.host} received {message.label} without {before.label} or a gap"
                            raise Violation("loss not reported", [skipped, "only a lost station had it"])
                        identity.skipped[before.label] = message.label
                passed[sender] = count

    def _must_receive(self, message: Sent, identity: Identity) -> bool:
        """Return whether `message` must be delivered to this identity, provided that it entered the system."""
        if message.label in identity.inherited or message.time < identity.excused_before or identity.joining:
            return False
        if self.lifetimes is not None and self.lifetimes.may_skip(message):
            return False
        if message.topic is not None:
            return self.topics.must_receive(message, identity)
        return message.to is None or (message.to == identity.host and message.known is True)

    def is_gone(self, message: Sent) -> bool:
        """Return whether the message may have disappeared, with a lost station, its sender's session or a refusal."""
        if message.lost or (message.unknown and not message.stored and not message.delivered_to_any):
            return True
        if self._is_disputed(message):
            return True
        if self.losses is None:
            return False
        unreported = message.forgotten and not message.delivered_to_any and self.losses.may_have_gap(message.host)
        if self.resends is not None and self.resends.survives(message.label):
            return message.label in self.losses.bodies
        return unreported or self.losses.gone(message.label)

    def _is_unnoticed(self, message: Sent, identity: Identity) -> bool:
        """Return whether a stored message for this identity went with a lost station, and the host was not notified."""
        if self.losses is None or identity.host in self._warned or not message.stored or message.refused:
            return False
        is_due = message.label not in identity.delivered and self._must_receive(message, identity)
        return is_due and self.losses.gone(message.label) and self.is_gone(message) and not self._is_disputed(message)

    def _was_resent_after_loss(self, label: str, host: str) -> bool:
        """Return whether the message was resent, its first entry is lost, and `host` has been notified of a gap."""
        if self.resends is None or self.losses is None or not self.losses.may_lose_delivered:
            return False
        return host in self._warned and self.resends.was_resent(label) and self.losses.gone(label)

    def _is_disputed(self, message: Sent) -> bool:
        return self.resends is not None and self.resends.is_disputed(message.label)

    def _was_expired(self, label: str, addressee: str) -> bool:
        """Return whether any station has taken the addressee for expired since the message was sent."""
        before = self._life_when_sent.get(label, 0)
        return before % 2 == 1 or max(self.lives(addressee), default=0) > before

    def _is_refusal_under_way(self, message: Sent) -> bool:
        """Return whether a station has refused a direct message whose addressee had expired.

        The sender may miss REJECTED, and then learns of that from its stream. If it never does,
        `finish` reports the message as lost.
        """
        return (
            message.to is not None and self._is_only_refused(message) and self._was_expired(message.label, message.to)
        )

    def _is_only_refused(self, message: Sent) -> bool:
        return self.resends is not None and self.resends.is_refused(message.label)

    def _may_miss_refusal(self, message: Sent) -> bool:
        """Return whether a station has refused the message, and a gap in its sender's stream may hide that."""
        may_have_gap = self._gaps_allowed or (self.losses is not None and self.losses.may_have_gap(message.host))
        return may_have_gap and (self._is_only_refused(message) or self._is_disputed(message))

    def _refused(self, time: int, host: str, label: str, reference: object) -> None:
        """Check a refusal. Receipts are not acknowledged, so it may repeat, but only for the same entry `reference`."""
        message = self.by_label[label]
        if message.host != host:
            raise Violation(
                "refused to another", [f"{label} was sent by {message.host}", f"{host} was notified of a refusal"]
            )
        message.has_refusal = True
        if message.kind not in ("send", "retain"):
            return  # a refused subscription is also delivered in order, and checked there
        if message.known and message.to is not None and message.topic is None and self._was_expired(label, message.to):
            message.known = None
        mistaken = message.known is True if message.topic is None else not self.topics.refused(message)
        if mistaken or (message.to is None and message.topic is None):
            to = message.to or message.topic or "all"
            raise Violation("refused wrongly", [f"{label} of {host} to {to} was refused", "it could be delivered"])
        if message.delivered_to_any and not self._is_disputed(message):
            reported = f"{host} was notified that it is refused"
            raise Violation("refused and delivered", [f"{label} was delivered to {message.to}", reported])
        if message.refused_by not in (None, reference) and not (self.resends and self.resends.was_resent(label)):
            how = f"by {message.refused_by} and by {reference}"
            raise Violation("refused twice", [f"{label} of {host} was refused {how}"])
        message.refused = True
        message.refused_by = reference

    def _withheld(self, time: int, host: str, label: str) -> None:
        """Check the refusal of a message that never left its agent. Only the end of the membership allows that."""
        if host not in self.gone:
            raise Violation("refused wrongly", [f"{label} of {host} was refused unsent", f"{host} is still a member"])
        message = self.by_label[label]
        message.has_refusal = message.refused = True

    def _gap(self, time: int, host: str) -> None:
        identity = self.current[host]
        excused = self.losses is not None and self.losses.may_have_gap(host)
        self._warned.add(host)
        if not self._gaps_allowed and identity.first and host not in self.gone and not excused:
            if self.losses is not None and self.losses.may_notify_all:
                return  # the host keeps its backlog and its subscriptions, so nothing else is excused
            reported = f"{host} was notified of a gap at {time} us"
            raise Violation("gap without cause", [reported, "nothing can expire in this run"])
        self.topics.gap(identity)
        identity.excused_before = time
        identity.last_gap = time
        identity.joining = not identity.first

    def _joined(self, identity: Identity, time: int) -> None:
        if identity.joining:
            identity.joining = False
            identity.excused_before = time

    def _acked(self, time: int, host: str, label: str) -> None:
        identity = self.current[host]
        if label not in identity.delivered:
            raise Violation("acknowledged unseen", [f"{host} acknowledged {label} without having received it"])
        identity.delivered[label] = True

    def _receipt(self, time: int, host: str, label: str, what: str) -> None:
        message = self.by_label[label]
        if what == "stored":
            message.stored = True
            self._joined(self.current[host], time)
        elif what == "unknown":
            message.unknown = True
        elif what == "expired" and self.lifetimes is not None:
            self.lifetimes.unsent(message)
        elif what == "lost" and self._may_miss_refusal(message):
            message.lost = True
        elif what == "lost":
            if self.losses is not None and self.losses.copied and message.stored:
                raise Violation(
                    "acknowledged and lost", [f"{host} was notified that {label} is stored, then that it is lost"]
                )
            holders = [] if self.losses is None else self.losses.holders(label)
            if holders or self.losses is None:
                raise Violation(
                    "false loss report", [f"{host} was notified that {label} is lost", f"stations {holders} have it"]
                )
            message.lost = True

    # ---- end of the run ----

    def missing(self, hosts: Sequence[str]) -> tuple[str, str] | None:
        """Return (host, label) of a pending message that one of `hosts` has not durably acknowledged, or None."""
        for host in hosts:
            identity = self.current[host]
            at = self._settled[host]
            while at < len(self.messages) and self._is_settled(self.messages[at], identity, hosts):
                at += 1
            if self.losses is None:  # a message that seems lost may still turn up
                self._settled[host] = at
            if at < len(self.messages):
                return host, self.messages[at].label
        return None

    def _is_settled(self, message: Sent, identity: Identity, hosts: Sequence[str]) -> bool:
        if identity.delivered.get(message.label) or message.is_unsent:
            return True
        same = self.identities[message.sender] is self.current[message.host]
        sender_returned = same and message.host in hosts and not message.unknown
        mail = message.to is not None or message.topic is not None
        mail = mail and message.kind in ("send", "retain") and message.host == identity.host and not message.forgotten
        if mail and sender_returned and message.time >= identity.excused_before and not message.lost:
            if message.known is False:
                return message.refused
            settled = message.refused or message.delivered_to_any or message.topic is not None
            settled = settled or (self.lifetimes is not None and self.lifetimes.may_skip(message))
            if message.known is None and message.to in self.current and not self._gaps_allowed:
                addressee = self.current[message.to]
                missed = not addressee.first or message.time < addressee.last_gap
                return settled or message.to not in hosts or missed
        certain = message.stored or message.delivered_to_any or sender_returned
        return not (certain and self._must_receive(message, identity)) or self.is_gone(message)

    def reset_missing(self) -> None:
        """Make `missing` start from the beginning: an uncertain message may have been delivered to someone since."""
        self._settled = dict.fromkeys(self._settled, 0)

    def finish(self, hosts: Sequence[str]) -> None:
        """Check that `hosts`, the hosts that came back, have received all their messages and loss reports."""
        self.reset_missing()
        found = self.missing(hosts)
        if found is None:
            if unreported := self.unreported(hosts):
                raise Violation("loss not reported", [unreported, "only a lost station had it"])
            return
        host, label = found
        message = self.by_label[label]
        kind = f"a direct message to {message.to}" if message.to else f"{message.kind} on {message.topic}"
        kind = "a broadcast" if message.to is None and message.topic is None else kind
        why = "its receipt is 'stored'" if message.stored else "its sender came back"
        if message.delivered_to_any:
            why = "another host received it" if message.to is None else "it was delivered before"
        state = (
            "received it but could not acknowledge it" if label in self.current[host].delivered else "never received it"
        )
        raise Violation(
            "lost",
            [
                f"{label} is {kind}, sent by {message.host} at {message.time} us; {why}",
                f"{host} must receive everything sent since {self.current[host].excused_before} us",
                f"{host} {state}",
            ],
        )

    def unreported(self, hosts: Sequence[str]) -> str | None:
        """Describe the first loss that its recipient or the holder of its receipt was not told of, or return None."""
        for message in self.messages:
            for host in hosts:
                if self._is_unnoticed(message, self.current[host]):
                    return f"{host} has received neither {message.label} nor a gap"
            ours = self.identities[message.sender] is self.current[message.host] and message.host in hosts
            bodies = set() if self.losses is None else self.losses.bodies
            has_failed = message.lost or message.has_refusal  # the first failure is final
            reported = message.forgotten or has_failed or message.label in bodies or self._is_disputed(message)
            if message.stored and ours and not reported and self.is_gone(message):
                return f"{message.host} was notified that {message.label} is stored, and not that it is lost"
            if message.stored and ours and not reported and self._is_only_refused(message):
                return f"{message.host} was notified that {message.label} is stored, and not that it was refused"
        return None

    def _out_of_order(self, identity: Identity, first: Sent, second: Sent) -> None:
        """Raise the violation that `second` came before `first`, unless the entry that it depended on is lost."""
        if self._was_resent_after_loss(first.label, identity.host):
            return
        steps = chain(self.identities, self.by_label, first, second)
        if first.label in identity.delivered:
            time = identity.delivered_at[first.label]
            end = f"{identity.host} received {second.label} first and {first.label} at {time} us"
        else:
            end = f"{identity.host} received {second.label} without {first.label}"
        raise Violation("order", [f"{first.label} before {second.label} because {', '.join(steps)}", end])
