"""The types of `Agent.status`."""

from typing import Literal, NotRequired, TypedDict

AgentState = Literal["off", "attaching", "paused", "open", "ended"]
"""The state of the connection: `off` means suspended, and `paused` between two attempts to attach."""


class Waiting(TypedDict):
    """A station's request to wait: its `reason`, the `station` that causes it, and `since` in Unix microseconds."""

    reason: str
    station: str | None
    since: int


class LiveCounts(TypedDict):
    """Counters of live messages: `sent` and `dropped` are outgoing, `given` and `expired` incoming."""

    sent: int
    given: int
    dropped: int
    expired: int


class JournalStatus(TypedDict):
    """The journal's last write error, and the number of events that it could not write."""

    problem: str | None
    unwritten: int


class Status(TypedDict):
    """A snapshot of an agent, as a plain dict. `Agent.status` describes the keys."""

    name: str
    state: AgentState
    station: str | None
    stations: list[str]
    via: Literal["direct", "relay"] | None
    problem: str | None
    key_refused: bool
    lapsed: bool
    sign_in_required: bool
    waiting: Waiting | None
    outbox: int
    in_hand: int
    unacknowledged: int
    parked: int
    live: LiveCounts
    round_trip: float | None
    ping_idle: float
    epoch: int
    incarnation: str
    journal: NotRequired[JournalStatus]
