"""An attach attempt that a station has not answered with WELCOME yet."""

from __future__ import annotations

from dataclasses import dataclass, field

from roamcast.middleware.model.effects import Channel
from roamcast.middleware.model.host_frames import Hello, Seen
from roamcast.middleware.model.rows import HostId, SpoolItem, Vector
from roamcast.middleware.model.station_frames import State

LOST = 0
"""In place of the former station's slot: that station is lost, so the host must report its own position."""


def may_fail_over(hello: Hello) -> bool:
    """Return whether any station can admit the host by itself: it carries its position, or has none yet."""
    return hello.token is not None or not hello.last_epoch


@dataclass(slots=True, eq=False)
class Attempt:
    """The progress of one HELLO. Times are monotonic microseconds, unless noted."""

    host_id: HostId
    hello: Hello
    channel: Channel
    """The connection on which the HELLO has arrived."""
    former: int
    """The slot of the station that is asked for the host's position, or `LOST`."""
    since: int
    """The UTC time at which the attempt began."""
    retry_at: int
    """The time at which the request is repeated."""
    retry_delay: int
    """The current retransmission interval."""
    wait_at: int
    """The time of the next WAIT to the host."""
    failover_at: int | None = None
    """The time from which this station may admit the host by itself; None if the former one must answer."""
    is_number_checked: bool = False
    """Whether the incarnation has been looked for among the numbers that have lost an enrolment."""
    is_failover: bool = False
    """True once the attempt proceeds without the former station."""
    state: State | None = None
    """The former station's STATE, once it has arrived."""
    parts: dict[int, tuple[SpoolItem, ...]] = field(default_factory=dict)
    """The spool parts of `state` that have arrived, by index."""
    asked_at: int = 0
    """The time of the first ASK to the host; 0 if none has been sent."""
    seen: Seen | None = None
    """The host's answer to ASK."""
    extra_past: Vector = ()
    """Further entries to wait for: the attempt's own PROGRESS entry, or the past in a STATE without a record."""
    skipped: Vector = ()
    """The end of the log at which a stream without its backlog starts, once that has been decided."""

    @property
    def is_answered(self) -> bool:
        """Whether the host's position is known, so that the attempt waits only for log entries."""
        if self.former == LOST:
            return self.seen is not None or self.hello.token is not None or not self.hello.last_epoch
        return self.is_failover or (self.state is not None and len(self.parts) >= self.state.parts)
