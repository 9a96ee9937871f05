"""The options of a bridge, and what it reports of itself."""

from __future__ import annotations

import threading
import time
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path

from roamcast.mss_station.backend.bridge.database import Database
from roamcast.mss_station.backend.bridge.hold_api import HoldApi
from roamcast.mss_station.backend.bridge.usage import Arrivals, Usage
from roamcast.transport.identity.credential import Credential


@dataclass(frozen=True)
class Options:
    """The command line of `mss-station bridge`."""

    file: Path
    credential: Credential = field(repr=False)
    database: Database
    subscribe: tuple[str, ...]
    keep_s: float
    take_over: bool
    session_pooler: bool
    inbox_max: int = 0
    inbox_bytes_max: int = 0
    finished_bytes_max: int = 0
    """0 is no limit."""
    keep_unclaimed_s: float = 7 * 86_400
    hold_api: HoldApi | None = None
    share: Usage | None = None
    """The part of the inbox that one sender may fill; None without `hold_api`."""


@dataclass
class Progress:
    """Single values that the bridge's threads set, and that other threads read."""

    stop: threading.Event = field(default_factory=threading.Event)
    role: str = "starting"
    """`starting` while it has no database that it may use, `standby` or `active`."""
    problem: str | None = "connecting to the database"
    """The reason why the bridge is not ready."""
    is_attached: bool = False
    has_attached: bool = False
    """Whether this process has ever had a session with a station."""
    is_paused: bool = False
    """Whether the inbox is full."""
    lacks_bulk_index: bool = False
    """Set by the owner, and cleared by the thread that builds the index."""
    arrivals: Arrivals = field(default_factory=Arrivals)
    senders_over_share: int = 0
    are_holds_failing: bool = False
    subscriptions_missing: int = 0
    alive_at: float = field(default_factory=time.monotonic)
    """The last time at which the bridge's main thread made progress, in monotonic seconds. `/healthz` reads it."""
    takeovers: int = 0
    yields: int = 0
    rollbacks: int = 0
    discontinuities: int = 0
    database_errors: int = 0
    received: int = 0
    finished: Counter[str] = field(default_factory=Counter)
    """The outbox rows by their final `state`."""
    outcomes: Counter[str] = field(default_factory=Counter)
    live_results: Counter[str] = field(default_factory=lambda: Counter(sent=0))

    def end_session(self, role: str, problem: str | None) -> None:
        """Forget what holds only for an owner."""
        self.role, self.problem = role, problem
        self.is_attached = self.is_paused = False
        self.subscriptions_missing = 0
