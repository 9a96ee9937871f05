"""Check, from the application logs alone, that every message was delivered exactly once and in causal order.

Each host's program order and "sent before delivered" define happened-before. A replay gives every message a vector
clock with one counter per host, and one pass over each host's deliveries then finds the violations. The cost is
proportional to log lines times hosts.

- **lost**: a recipient (every member, or the addressee) never acknowledged a message. If the sender cannot know
  whether it was sent (killed inside the call, or receipt `unknown`), it is due everywhere as soon as one host has it.
  subscriptions.py defines what is due to the subscribers of a topic.
- **duplicated**: a message was delivered twice. A message that was unacknowledged when its process ended is delivered
  again and counts once. If the process ended inside the acknowledgement, it may or may not be delivered again.
- **out of order**: m was delivered before x although x happened before m. If x never comes, it is lost instead.
  Retained messages are checked for order too, but count neither as deliveries nor as duplicates.
- **unexpected**: delivered to a host that was not a recipient or not subscribed; or never sent, or refused.
- **diverged**: subscribers end with different retained messages, or timestamps are inconsistent (retained.py).
- **unreported revocations**: a permission was revoked, and the host never learned that its subscription had ended.

These are counted but are not violations, because the application was notified:

- **missed**, **repeated**: lost or duplicated at a host that received a Discontinuity or StateLost.
- **lost with a station**: stored only at a station that was then lost; the sender has a `lost` receipt. Hosts of that
  station may have received it.

presence.py checks Presence events. losses.py narrows these excuses for a run that knows which stations it has lost.

``python examples/demo/checker.py LOG...`` prints the verdict for a set of logs, and exits with 0 or 1.
"""

from __future__ import annotations

import sys
from collections import deque
from collections.abc import Sequence
from functools import cached_property
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from examples.demo.deliveries import Deliveries
from examples.demo.history import Event, History, load
from examples.demo.losses import Loss, Losses
from examples.demo.ordering import Order
from examples.demo.presence import Presence, find_offline_from_peers
from examples.demo.retained import RetainedMessages
from examples.demo.subscriptions import Subscriptions
from examples.demo.verdict import CheckState, Message, Verdict

FATES = {"unknown": "doubt", "refused": "refused", "lost": "lost"}
"""Receipt outcome -> the fate of the message. Any other outcome means "sent"."""


def check(history: History, members: Sequence[str] | None = None, losses: Sequence[Loss] | None = None) -> Verdict:
    """Check a history, and return the verdict.

    Args:
        history: the hosts' events in program order.
        members: the hosts that must receive every broadcast; by default all that have a log.
        losses: all losses of stations in the run. With None, a notification excuses every loss at its host.
    """
    checker = _Checker(history, members, losses)
    checker.find_messages()
    checker.find_clocks()
    for host in checker.hosts:
        checker.walk(host)
    checker.find_lost()
    checker.walk_topics(history)
    if losses is not None:
        checker.losses.check_notifications()
    return checker.verdict


class _Checker:
    """The steps of one check, and the tables that they share."""

    def __init__(self, history: History, members: Sequence[str] | None, losses: Sequence[Loss] | None) -> None:
        self.events = history.events
        self.hosts = sorted(set(history.events) | set(members or ()))
        self.members = frozenset(self.hosts if members is None else members)
        self.number = {host: i for i, host in enumerate(self.hosts)}
        self.case = CheckState(self.hosts, sent_by=[[] for _ in self.hosts])
        self.messages = self.case.messages
        self.sent_by = self.case.sent_by
        self.verdict = self.case.verdict
        self.counted: dict[str, dict[str, int]] = {}
        self.knows_losses = losses is not None
        self.losses = Losses(self.case, self.events, losses or ())

    def find_messages(self) -> None:
        """Create a message for every `call` or `sent` line, and derive its fate from the later lines."""
        for host in self.hosts:
            mine = self.sent_by[self.number[host]]
            for event in self.events.get(host, ()):
                if event.kind not in ("call", "sent", "failed", "receipt"):
                    continue
                message = self.messages.get(event.uid)
                if message is None:
                    number = self.number[host]
                    message = Message(event.uid, number, len(mine) + 1, event.to, event.t, event.topic, event.retain)
                    self.messages[event.uid] = message
                    mine.append(message)
                    if message.topic:
                        self.case.on_topic.setdefault(message.topic, []).append(message)
                if event.kind == "sent" and message.fate == "doubt":
                    message.fate, message.receipt = "sent", "pending"
                elif event.kind == "failed":
                    message.fate = "failed"
                elif event.kind == "receipt":
                    message.fate = FATES.get(event.outcome, "sent")
                    message.receipt = event.outcome
                    if event.outcome == "stored" and message.stored_at is None:
                        message.stored_at = event.t
        self.verdict.messages = sum(m.fate in ("sent", "doubt") for m in self.messages.values())

    def find_clocks(self) -> None:
        """Assign vector clocks by replaying all hosts. A host pauses at a delivery until its send has been replayed."""
        known = [[0] * len(self.hosts) for _ in self.hosts]
        place = [0] * len(self.hosts)
        waiting: dict[str, list[int]] = {}
        ready = deque(range(len(self.hosts)))
        while True:
            while ready:
                self._replay(ready.popleft(), known, place, waiting, ready)
            stuck = [host for hosts in waiting.values() for host in hosts]
            if not stuck:
                return
            host = min(stuck)  # a delivery before its send: the logs contain a causal cycle
            event = self.events[self.hosts[host]][place[host]]
            self.verdict.out_of_order += 1
            self.verdict.witness(f"{self.hosts[host]} received {event.uid} before it was sent (a causal cycle)")
            waiting[event.uid].remove(host)
            place[host] += 1
            ready.append(host)

    def _replay(
        self, host: int, known: list[list[int]], place: list[int], waiting: dict[str, list[int]], ready: deque[int]
    ) -> None:
        events = self.events.get(self.hosts[host], [])
        mine = known[host]
        while place[host] < len(events):
            event = events[place[host]]
            message = self.messages.get(event.uid)
            if message is not None and event.kind in ("call", "sent") and not message.clock:
                mine[host] = message.index
                message.clock = list(mine)
                ready.extend(waiting.pop(event.uid, ()))
            elif message is not None and event.kind in ("delivered", "retained"):
                if not message.clock:
                    waiting.setdefault(event.uid, []).append(host)
                    return
                known[host] = mine = [max(a, b) for a, b in zip(mine, message.clock, strict=True)]
            place[host] += 1

    def is_recipient(self, message: Message, host: str) -> bool:
        """Return whether `host` may receive `message`. Subscriptions are checked separately."""
        if message.fate in ("failed", "refused"):
            return False
        if message.topic:
            return True
        return host in self.members if message.to is None else message.to == host

    def walk(self, host: str) -> None:
        """Count the deliveries of one host, and check each against its causal predecessors."""
        events = self.events.get(host, [])
        delivered = [self.messages.get(event.uid) for event in events if event.kind == "delivered"]
        order = Order(
            self.sent_by, [message for message in delivered if message is not None and self.is_recipient(message, host)]
        )
        deliveries = Deliveries()
        unexpected: dict[str, None] = {}
        repeatable: set[str] = set()
        for event in events:
            message = self.messages.get(event.uid)
            if event.kind in ("start", "end"):
                order.forget(self.messages[uid] for uid in deliveries.end_boot())
            elif event.kind in ("acking", "acked"):
                deliveries.acknowledge(event)
            elif event.kind == "gap":
                self.verdict.gaps += 1
            elif event.kind == "lost":
                repeatable = deliveries.received()
            elif event.kind not in ("delivered", "retained"):
                continue
            elif message is None or not self.is_recipient(message, host) or message.topic != event.topic:
                unexpected[event.uid] = None
            elif event.kind == "retained":
                if not message.retain:
                    unexpected[event.uid] = None
                self._report_overtaking(host, event, order.missing_before(message, but_on=message.topic))
            else:
                order.forget(self.messages[uid] for uid in deliveries.settle(event.uid))
                earlier = order.deliver(message)
                if deliveries.deliver(event):
                    self._report_overtaking(host, event, earlier)
                elif event.uid in repeatable:
                    self.verdict.repeated += 1
                else:
                    self.verdict.duplicated += 1
                    self.verdict.witness(f"{host} received {event.uid} twice: {deliveries.describe_duplicate(event)}")
        deliveries.end_boot()
        deliveries.settle("")
        self.counted[host] = deliveries.counted
        for uid in unexpected:
            self.verdict.unexpected += 1
            known = self.messages.get(uid)
            why = "which nobody sent"
            if known is not None:
                why = f"which {self.hosts[known.sender]} sent to {known.audience} ({known.fate})"
            self.verdict.witness(f"{host} received {uid}, {why}")

    def _report_overtaking(self, host: str, event: Event, earlier: Message | None) -> None:
        if earlier is not None and not self.losses.was_warned(host, earlier, event.t):
            message = self.messages[event.uid]
            self.verdict.out_of_order += 1
            self.verdict.witness(
                f"{host} received {message.uid} before {earlier.uid}, "
                f"which happened before it: {self.chain(earlier, message)}"
            )

    def find_lost(self) -> None:
        """Report missing broadcasts and direct messages, and compute the totals."""
        for host in self.hosts:
            counted = self.counted[host]
            latencies = [t - self.messages[uid].t for uid, t in counted.items()]
            self.verdict.latencies_us[host] = latencies
            self.verdict.deliveries += len(counted)
            self.verdict.on_topics += sum(bool(self.messages[uid].topic) for uid in counted)
            for message in self.messages.values():
                if not message.topic and self.is_recipient(message, host):
                    self._require(message, host)

    def _require(self, message: Message, host: str) -> None:
        """Classify `message` as lost, missed or lost with a station, unless `host` has it or nobody need have it."""
        if message.uid in self.counted[host] or (message.fate == "doubt" and message.uid not in self.seen):
            return
        if self.knows_losses and (why_required := self.losses.why_required(host, message)):
            self.verdict.lost += 1
            self.verdict.witness(f"{self._describe_loss(message, host, self.counted[host])}; {why_required}")
        elif message.fate == "lost":
            self.verdict.gone += 1
        elif any(event.kind in ("gap", "lost") for event in self.events.get(host, ())):
            self.verdict.missed += 1
        else:
            self.verdict.lost += 1
            self.verdict.witness(self._describe_loss(message, host, self.counted[host]))

    @cached_property
    def seen(self) -> set[str]:
        """The messages that at least one host has acknowledged."""
        return {uid for counted in self.counted.values() for uid in counted}

    def walk_topics(self, history: History) -> None:
        """Check subscriptions, retained messages and presence."""
        values = RetainedMessages(self.case, history.attached, self.losses)
        renewed = {host for host, events in self.events.items() if any(event.kind == "lost" for event in events)}
        offline_from_peers = find_offline_from_peers(self.events.values())
        for host in self.hosts:
            events = self.events.get(host, [])
            revoked = {topic: times for (name, topic), times in history.revoked.items() if name == host}
            attached = history.attached.get(host, ())
            subscribed = Subscriptions(self.case, host, self.counted[host], revoked, attached)
            subscribed.walk(events)
            for message in subscribed.required():
                if self.is_recipient(message, host):
                    self._require(message, host)
            values.walk(host, events, subscribed.at_the_end)
            Presence(self.case, host, renewed, offline_from_peers).walk(events)
        values.compare()

    def _describe_loss(self, message: Message, host: str, counted: dict[str, int]) -> str:
        text = f"{host} never received {message.uid} of {self.hosts[message.sender]} (to {message.audience})"
        for later in self.sent_by[message.sender][message.index :]:
            if later.uid in counted:
                return f"{text}, but it received {later.uid}, which the same host sent later"
        return f"{text}, nor anything that host sent later"

    def chain(self, first: Message, last: Message) -> str:
        """Describe the chain of events by which `first` happened before `last`."""
        steps = [f"{self.hosts[last.sender]} sent {last.uid}"]
        while first.sender != last.sender:
            sender = self.hosts[last.sender]
            events = (event for event in self.events[sender] if event.kind in ("delivered", "retained"))
            delivered = (self.messages[event.uid] for event in events if event.uid in self.messages)
            last = next(m for m in delivered if m.clock and m.clock[first.sender] >= first.index)
            steps += [f"{sender} received {last.uid}", f"{self.hosts[last.sender]} sent {last.uid}"]
        if last is not first:
            steps.append(f"{self.hosts[first.sender]} sent {first.uid}")
        return ", then ".join(reversed(steps))


def main(arguments: Sequence[str]) -> int:
    """Check the log files named in `arguments`. Return 0 for a good verdict, 1 for a bad one, 2 for a usage error."""
    if not arguments:
        print("usage: checker.py LOG...", file=sys.stderr)
        return 2
    verdict = check(load(Path(argument) for argument in arguments))
    for witness in verdict.witnesses:
        print(witness)
    print(f"messages {verdict.messages}, deliveries {verdict.deliveries}: {verdict.line()}")
    return 0 if verdict.good else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
