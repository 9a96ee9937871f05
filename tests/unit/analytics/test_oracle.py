"""Random histories against happened-before as a transitive closure, computed by brute force from what hosts did.

Some of it is sent on topics, to hosts that have subscribed at the beginning. Per host: the audit finds a violation of
order if and only if the closure has one, and every causal pair that it names is in the closure.
"""

from __future__ import annotations

import random
from dataclasses import dataclass, field
from itertools import combinations

import pytest

from roamcast.analytics.checks.report import Report
from roamcast.analytics.model.evidence import Segment
from roamcast.analytics.model.options import Sizes
from roamcast.middleware.model.rows import Kind
from tests.tiers import sample_size
from tests.unit.analytics import audit_events
from tests.unit.analytics.auditing import audit

BEGIN = 1_800_000_000_000_000
ORDER_KINDS = ("causal", "fifo_sender")
Message = tuple[int, int]


@dataclass
class Host:
    """A host, with what it received and sent, in order."""

    number: int
    events: list[tuple[str, Message]] = field(default_factory=list)
    pending: list[Message] = field(default_factory=list)
    topics: set[int] = field(default_factory=set)
    clock: int = 0
    sent: int = 0


class RandomHistory:
    """A random history. Hosts receive their pending messages in causal order or, sometimes, in any order."""

    def __init__(self, rng: random.Random, clock_is_right: bool = True) -> None:
        self.rng = rng
        self.hosts = [Host(slot << 32 | i) for i, slot in enumerate(rng.choices((1, 2, 3), k=rng.randint(2, 5)), 1)]
        self.facts: dict[Message, list[object]] = {}
        self.sender: dict[Message, Host] = {}
        self.clock_is_right = clock_is_right
        wild, mail = rng.choice((0.0, 0.02, 0.1, 0.5, 1.0)), rng.choice((0.0, 0.3, 0.7))
        topic = rng.choice((0.0, 0.0, 0.3, 0.7))
        for host in self.hosts if topic else ():
            for number in rng.sample((1, 2, 3), rng.randint(0, 3)):
                host.topics.add(number)
                self.enter(host, Kind.SUB, number, [host])
        for _ in range(rng.randint(5, 60)):
            host = rng.choice(self.hosts)
            if rng.random() < rng.choice((0.3, 0.6)):
                self.send(host, mail, topic)
            else:
                self.give(host, wild)
        if rng.random() < 0.7:
            for host in self.hosts:
                while host.pending:
                    self.give(host, wild)

    def send(self, host: Host, mail: float, topic: float) -> None:
        if self.rng.random() < topic:
            number = self.rng.randint(1, 3)
            self.enter(host, Kind.TOPIC, number, [other for other in self.hosts if number in other.topics])
        elif self.rng.random() < mail:
            to = self.rng.choice(self.hosts)
            self.enter(host, Kind.MAIL, to.number, [to])
        else:
            self.enter(host, Kind.BROADCAST, 0, self.hosts)

    def enter(self, host: Host, kind: Kind, addressee: int, audience: list[Host]) -> None:
        slot = self.rng.randint(1, 3)
        message = (slot, sum(1 for other, _ in self.facts if other == slot) + 1)
        host.sent += 1
        host.clock += self.rng.randint(1, 50)
        given = sum(1 for what, _ in host.events if what == "given")
        clock = host.clock if self.clock_is_right else self.rng.randint(1, 100)
        self.facts[message] = [
            kind, host.number, host.number & 0xFF, host.sent, BEGIN + clock, given, addressee
        ]  # fmt: skip
        self.sender[message] = host
        host.events.append(("sent", message))
        for other in audience:
            other.pending.append(message)

    def give(self, host: Host, wild: float) -> None:
        if not host.pending:
            return
        at = self.rng.randrange(len(host.pending)) if self.rng.random() < wild else 0
        message = host.pending.pop(at)
        host.events.append(("given", message))
        clock = self.facts[message][4]
        assert isinstance(clock, int)
        host.clock = max(host.clock, clock - BEGIN)

    def segments(self) -> list[Segment]:
        """As logs: one session per host, all from a spool, which can be in any order."""
        logs: dict[int, list[audit_events.Row]] = {1: [], 2: [], 3: []}
        for host in self.hosts:
            logs[1].append((BEGIN, "host", (host.number, f"h{host.number & 0xFF}")))
            logs[1].append((BEGIN, "member", (host.number, 0, 0, [0, 0, 0, 0])))
            given = [message for what, message in host.events if what == "given"]
            spool = [number for message in given for number in message]
            who = (host.number, host.number & 0xFF)
            logs[1].append((BEGIN, "session", (*who, 1, -len(given) - 1, 0, 0, 0, [0, 0, 0, 0], spool)))
            logs[1].append((BEGIN, "ack", (*who, 1, -1)))
        for position, ((slot, n), facts) in enumerate(self.facts.items(), 1):
            kind, number, incarnation, own, clock, given_before, to = facts
            host = self.sender[slot, n]
            count = sum(1 for what, _ in host.events if what == "given")
            taken = (1, int(str(given_before)) - count - 1)
            values = (position, slot, n, kind, number, incarnation, own, clock, *taken, to, 1, [])
            for log in logs.values():
                log.append((BEGIN + position, "order", values))
        return [s for slot, log in logs.items() for s in audit_events.segments(log, 1000, slot=slot, id=f"s{slot}")]

    def closure(self) -> dict[Message, set[Message]]:
        """Message -> all that happened before it."""
        past: dict[Message, set[Message]] = {}
        seen = {host.number: (set[Message](), 0) for host in self.hosts}
        for message in self.facts:  # in the order of sending: what was given had been sent
            host = self.sender[message]
            known, at = seen[host.number]
            while host.events[at] != ("sent", message):
                known = known | {host.events[at][1]} | past.get(host.events[at][1], set())
                at += 1
            past[message] = set(known)
            seen[host.number] = (known | {message}, at + 1)
        return past

    def violations(self) -> dict[str, set[tuple[Message, Message]]]:
        """Host -> pairs (x, y), x before y, of which it received y first. x may still be pending."""
        past = self.closure()
        found: dict[str, set[tuple[Message, Message]]] = {}
        for host in self.hosts:
            given = [message for what, message in host.events if what == "given"]
            pairs = {(x, y) for y, x in combinations(given, 2) if x in past[y]}
            pairs |= {(x, y) for y in given for x in host.pending if x in past[y]}
            found[f"h{host.number & 0xFF}"] = pairs
        return found


def compare(wild: RandomHistory, report: Report) -> tuple[int, int]:
    """Hold a report against the closure. Returns how many hosts were not in order, and pairs named."""
    truth = wild.violations()
    rows = [row for row in report.findings.to_pylist() if row["severity"] == "violation" and row["host"]]
    ordered = [row for row in rows if row["kind"] in ORDER_KINDS]
    skipped = {row["host"] for row in rows if row["kind"] == "missing"}
    named = {(row["host"], (row["slot"], row["n"]), (row["other_slot"], row["other_n"])) for row in ordered}
    for host, x, y in named:
        assert (x, y) in truth[host], f"{host}: {x} before {y} is not in the closure"
    for host, pairs in truth.items():
        reported = any(row["host"] == host for row in ordered)
        assert reported == bool(pairs) or (pairs and host in skipped), (
            f"{host}: audit {reported}, closure {sorted(pairs)}"
        )
    return sum(map(bool, truth.values())), len(named)


def test_the_closure_and_the_audit_agree(seed: int) -> None:
    rng = random.Random(seed)
    wrong = pairs = clean = 0
    histories = sample_size(full=8, long=60, soak=300)
    for _ in range(histories):
        wild = RandomHistory(rng)
        found = compare(wild, audit(wild.segments()))
        wrong, pairs = wrong + found[0], pairs + found[1]
        clean += len(wild.hosts) - found[0]
    print(f"{wrong} hosts out of order, {clean} in order, {pairs} pairs named")
    assert wrong > histories / 3 and clean > histories / 3


@pytest.mark.long
def test_a_wrong_clock_is_reported_and_hides_nothing(seed: int) -> None:
    rng = random.Random(seed)
    reported = wrong = 0
    histories = sample_size(full=4, long=30, soak=150)
    for _ in range(histories):
        wild = RandomHistory(rng, clock_is_right=False)
        report = audit(wild.segments())
        reported += "clock_not_extension" in report.findings.column("kind").to_pylist()
        wrong += compare(wild, report)[0]
    assert reported > histories / 3 and wrong > histories / 3


@pytest.mark.full("limit0")
@pytest.mark.long
@pytest.mark.parametrize("limit", [{"suspects_max": 1}, {"search_max": 3}])
def test_what_exceeds_the_search_budget_is_undecided(seed: int, limit: dict[str, int]) -> None:
    rng = random.Random(seed)
    unverified = 0
    while unverified < 3:
        wild = RandomHistory(rng)
        report = audit(wild.segments(), sizes=Sizes(**limit))
        clean = {row["host"] for row in report.hosts.to_pylist() if row["verdict"] == "clean"}
        assert not any(wild.violations()[host] for host in clean)
        unverified += "order_unverified" in report.findings.column("kind").to_pylist()
