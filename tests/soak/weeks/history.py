"""What happened in a run, as the applications and the operator know it."""

from __future__ import annotations

import pickle
import time
from dataclasses import dataclass, field
from pathlib import Path

from tests.soak.small.clocks import DAY_S
from tests.soak.weeks.plan import Plan

FILE = "history.pickle"


@dataclass(frozen=True)
class Sent:
    """A message that its sender saw stored."""

    sender: str
    number: int
    days: tuple[int, ...]
    """The days that the stations' clocks showed. There are two around a clock step."""


@dataclass(frozen=True)
class Received:
    """A message that an application received and acknowledged."""

    message: str
    """The id, as slot:n."""
    sent: Sent
    recipient: str
    station: str
    days: tuple[int, ...]
    in_lost_segment: bool
    installation: int = 1
    """A reinstalled host may get the messages of its predecessor's last seconds, and a day here lasts only seconds."""


@dataclass
class History:
    """The result of a run."""

    plan: Plan
    start: int
    """The beginning of day 0, in seconds since 1970."""
    sent: list[Sent] = field(default_factory=list)
    received: list[Received] = field(default_factory=list)
    uploads: list[dict[str, bytes]] = field(default_factory=list)
    """The files that arrived or changed in each night, by path."""
    stations: list[int] = field(default_factory=list)
    """The number of stations that ran on each day."""
    victim: str = ""
    """The host for which a station skipped the message `skipped`."""
    skipped: str = ""

    def date(self, day: int) -> str:
        return time.strftime("%Y-%m-%d", time.gmtime(self.start + day * DAY_S))

    def save(self, home: Path) -> None:
        (home / FILE).write_bytes(pickle.dumps(self))

    @staticmethod
    def load(home: Path) -> History:
        return pickle.loads((home / FILE).read_bytes())
