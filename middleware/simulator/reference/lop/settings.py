"""The limits and timers of an element."""

from __future__ import annotations

from dataclasses import dataclass

from roamcast.middleware.model.settings import MS, SECOND


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterSettings:
    """Times are microseconds. Timers are as in the flat broadcast, but polls wait longer: gateways answer later."""

    claims_tick: int = 20 * MS
    nack_timeout: int = 60 * MS
    poll_timeout: int = 240 * MS
    """Doubles after each unanswered poll, up to `heartbeat`."""
    send_window: int = 1024
    """W: the maximum number of own entries in flight to any reachable peer."""
    relay_window: int = 4096
    """W_g: the maximum number of relays in flight to any reachable station of the cluster."""
    out_of_order_max: int = 1024
    rows_max: int = 256
    """Maximum number of entries in a frame."""
    heartbeat: int = 5 * SECOND
    down_after: int = 15 * SECOND
