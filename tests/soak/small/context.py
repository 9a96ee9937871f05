"""The state that the faults of a run share."""

from __future__ import annotations

import random
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, field

from tests.soak.small.group import Group
from tests.soak.small.hosts import Hosts
from tests.soak.small.scenario import Episode, Scenario


def now() -> int:
    """Return the time of the application logs."""
    return time.monotonic_ns() // 1_000


@dataclass
class Context:
    """The group and its hosts during one episode. The group is healthy when it begins."""

    scenario: Scenario
    episode: Episode
    group: Group
    hosts: Hosts
    rng: random.Random
    show: Callable[[str], None]
    until_healing: ExitStack = field(default_factory=ExitStack)
    """Holds the partitions. They outlast the side faults, some of which act at their end and need the partition."""
    discards: bool | None = None
    """Set by a fault that loses a store: whether the manual allows acknowledged messages to be lost with it."""

    def pause(self, share: float = 1.0) -> None:
        """Let the hosts carry on for this share of a fault's duration."""
        time.sleep(share * self.rng.uniform(*self.scenario.fault_s))

    def chance(self, probability: float = 0.5) -> bool:
        return self.rng.random() < probability

    @property
    def copies(self) -> int:
        return self.scenario.copies_with(len(self.group.members))

    @property
    def survives_an_outage(self) -> bool:
        """Whether the manual promises that hosts carry on while any one station is out."""
        return self.is_automatic_pair or (self.copies == 2 and len(self.group.members) >= 3)

    @property
    def is_automatic_pair(self) -> bool:
        """Whether a station goes on with one copy while its only peer is out."""
        return self.scenario.copies == "auto" and len(self.group.members) == 2

    def exchange_messages(self, unless: Callable[[], bool] = bool) -> None:
        """Require that the present hosts can exchange messages, or that `unless` becomes true."""
        self.hosts.exchange_messages(self.hosts.present, unless)
        self.hosts.load(self.hosts.present)
