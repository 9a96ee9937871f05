"""The result of `Admin.hosts.status`: a host's last contact, and the messages that wait for it."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime
from typing import Literal

from roamcast.mss_station.system.control import Json


@dataclass(frozen=True, slots=True)
class WaitingMessage:
    """A message that a host has not acknowledged, without its body."""

    key: str
    """`SENDER/INCARNATION/NUMBER`, as in the bridge's tables. A refusal has the key of the refused message."""
    kind: Literal["direct", "broadcast", "topic", "refusal"]
    topic: str | None
    size: int
    """The encoded size in bytes."""
    accepted_at: datetime
    """When a station accepted it."""
    age_s: float
    expires_at: datetime | None
    sent: bool
    """Whether it is known to have been sent to the host. That is no proof of its arrival."""


@dataclass(frozen=True, slots=True)
class HostStatus:
    """What one station knows about a host."""

    name: str
    state: Literal["active", "expired", "left"]
    station: str
    """The id of the station of the host's last session, or else of its enrolment."""
    station_state: Literal["up", "unreachable", "retired", "lost"]
    """The state of that station, as the answering one sees it."""
    session: Literal["attached", "detached", "interrupted", "never", "unknown"]
    """The state of the last session at `known_at`. It is `interrupted` if no station has recorded its end."""
    heard_at: datetime | None
    """The last known contact. There may have been a later one, unless the session is `detached`, or is `attached` at
    the answering station."""
    heard_age_s: float | None
    known_at: datetime | None
    """When the host's station has last reported the session, and which messages it has sent."""
    known_age_s: float | None
    is_first_hand: bool
    """Whether the answering station is the host's."""
    needs_login: bool
    """Whether the host is outside the setting `login-exempt`, and so cannot attach while its login has lapsed."""
    may_lag: bool
    """Whether the answering station is cut off, is joining or cannot store, and so may lack recent events."""
    waiting: int | None
    """The number of waiting messages; None on all pages but the first."""
    waiting_is_partial: bool
    """Whether the station has stopped counting them after 3 seconds."""
    messages: tuple[WaitingMessage, ...]
    """One page of them, in the order of delivery."""
    next: str | None
    """The value of `after` for the next page, at any station; None on the last."""
    agent_version: str | None = None
    """The last known version of the host's agent, as in `AgentVersion`."""


def read_host_status(answer: Json) -> HostStatus:
    """Decode a station's answer."""
    messages = tuple(WaitingMessage(**_with_times(message)) for message in answer["messages"])
    return HostStatus(**{**_with_times(answer), "messages": messages})


def _with_times(fields: Json) -> Json:
    times = {key: datetime.fromisoformat(text) for key, text in fields.items() if key.endswith("_at") and text}
    return {**fields, **times}
