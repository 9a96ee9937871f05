"""The script's actions, and operators' and applications' views. Times are seconds since the start of the run."""

from __future__ import annotations

import math
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

NEVER = math.inf
SIGN_UP = "hosts enrol"


@dataclass
class Span:
    start: float
    end: float = NEVER

    def overlaps(self, other: Span) -> bool:
        return self.start <= other.end and other.start <= self.end

    def __contains__(self, moment: float) -> bool:
        return self.start <= moment <= self.end

    def __str__(self) -> str:
        return f"{self.start:.1f} to {self.end:.1f} s"


@dataclass
class Account:
    """A host as the successful changes have left it."""

    key: str
    enrolled_at: float
    former_keys: list[str] = field(default_factory=list)
    erasure: Span | None = None
    is_forgotten: bool = False
    """Whether the time to forget the erased host has passed."""


@dataclass
class Answer:
    """A station's final answer to a request about one host."""

    host: str
    station: str
    span: Span
    by_command: bool = False
    number: int | None = None
    refusal: str = ""


@dataclass
class Sent:
    """A message to the host `to` or on `topic`. Its body is its place in `History.sent`."""

    sender: str
    span: Span
    """From the call to the receipt."""
    to: str | None = None
    topic: str | None = None
    state: str = "pending"
    """That of its receipt, or `abandoned` if it was pending when the script replaced the device."""
    reason: str = ""


@dataclass
class Delivery:
    host: str
    message: int
    device: int = 0
    """The number of the host's rekeys so far."""
    at: float = 0.0


@dataclass
class Notice:
    """Any other event: the state of a subscription, `Discontinuity`, `StateLost` or `AgentEnded`."""

    host: str
    kind: str
    span: Span
    """From the request, if there was one, to the event."""
    topic: str = ""
    device: int = 0


@dataclass
class Readiness:
    """The first `ready` of a station after its start, and the hosts of its peers that it lacked afterwards."""

    station: str
    span: Span
    is_new: bool
    lacking: list[str]


@dataclass
class Attempt:
    """One try of a request."""

    command: str
    station: str
    span: Span
    error: str = ""


@dataclass
class Trial:
    """A time in which one station has a fault, and the others must serve."""

    name: str
    healthy: list[str]
    span: Span
    """From just before the fault to just before its healing."""
    measured: Span = field(default_factory=lambda: Span(NEVER))
    """The time of the full fault. Whatever began before its end must be complete by the end of `span`."""
    exempt: list[str] = field(default_factory=list)
    """The hosts that stay at a slow station."""
    awaited: list[tuple[str, str, str]] = field(default_factory=list)
    """The notices that are due, each as host, topic and kind."""
    stayed_ready: bool = False
    """Whether a station with a wrong clock has failed to step aside."""


@dataclass
class Inventory:
    """The configuration of a station at the end, as its API lists it."""

    hosts: dict[str, dict]
    groups: dict[str, set[str]]
    receivers: dict[str, set[str]]
    admitted: list[str] = field(default_factory=list)
    """The hosts whose erased or replaced key has passed its handshake."""


@dataclass
class History:
    began: float = field(default_factory=time.monotonic)

    accounts: dict[str, Account] = field(default_factory=dict)
    groups: dict[str, set[str]] = field(default_factory=dict)
    receivers: dict[str, set[str]] = field(default_factory=dict)
    """The `receive` list of each topic."""
    permitted: dict[str, set[str]] = field(default_factory=dict)
    """The hosts that were allowed to receive each topic at some time."""
    withdrawals: dict[tuple[str, str], Span] = field(default_factory=dict)
    """By host and topic, the change that has withdrawn the permission. None is granted again."""

    syncs: list[Span] = field(default_factory=list)
    """At the end of each, all stations had the changes from before its start."""
    isolations: list[Span] = field(default_factory=list)
    """The times in which the script left a running station without any peer."""
    downtimes: dict[str, list[Span]] = field(default_factory=dict)
    trials: list[Trial] = field(default_factory=list)

    attempts: list[Attempt] = field(default_factory=list)
    answers: list[Answer] = field(default_factory=list)
    readiness: list[Readiness] = field(default_factory=list)
    sent: list[Sent] = field(default_factory=list)
    deliveries: list[Delivery] = field(default_factory=list)
    notices: list[Notice] = field(default_factory=list)
    is_drained: bool = False
    """Whether all hosts were given the time to fetch their messages at the end."""
    inventories: dict[str, Inventory] = field(default_factory=dict)

    def now(self) -> float:
        return time.monotonic() - self.began

    def since(self, start: float) -> Span:
        return Span(start, self.now())

    @contextmanager
    def isolation(self) -> Iterator[None]:
        self.isolations.append(span := Span(self.now()))
        yield
        span.end = self.now()

    def readers(self, topic: str) -> set[str]:
        """Return the hosts that may receive a topic now. The script's lists name only host groups."""
        return set().union(*(self.groups.get(group.removeprefix("@"), ()) for group in self.receivers[topic]))

    def due_deliveries(self) -> Iterator[tuple[str, int]]:
        """Yield each stored message's number with its addressee, or with each host that had subscribed before."""
        subscribers: dict[str, dict[str, float]] = defaultdict(dict)
        for notice in self.notices:
            if notice.kind == "subscribed" and notice.host in self.permitted[notice.topic]:
                subscribers[notice.topic].setdefault(notice.host, notice.span.end)
        for number, sent in enumerate(self.sent):
            if sent.state == "stored" and sent.to:
                yield sent.to, number
            elif sent.state == "stored":
                yield from ((host, number) for host, at in subscribers[sent.topic].items() if at < sent.span.start)

    def attempts_in(self, trial: Trial) -> list[Attempt]:
        """Return the attempts that began at a healthy station during a trial."""
        return [each for each in self.attempts if each.station in trial.healthy and each.span.start in trial.span]

    def describe(self, number: int) -> str:
        sent = self.sent[number]
        return f"message {number} from {sent.sender} to {sent.to or sent.topic}, {sent.span}"

    def note_permissions(self, change: Span) -> None:
        """Record who has gained or lost a topic by a change of `groups` or `receivers`."""
        for topic in self.receivers:
            readers = self.readers(topic)
            self.permitted.setdefault(topic, set()).update(readers)
            for host in self.permitted[topic] - readers:
                self.withdrawals.setdefault((host, topic), change)
