"""The calendar of a run. Days are counted from 0."""

from __future__ import annotations

import random
from dataclasses import dataclass

DAYS = 14


@dataclass(frozen=True)
class Plan:
    """The day of each fault. The seed also chooses the traffic, the moves and the naps of the hosts."""

    seed: int
    loss: int
    """A station is destroyed with its open segment, and declared lost."""
    return_day: int
    """The hosts return that fell asleep at that station."""
    joining: int
    """A new station joins."""
    reinstall: int
    crash: int
    """A station is killed and started again."""
    step_back: int
    """Just after this day begins, one station's clock returns to the day before."""
    step_ahead: int
    """Just before this day ends, one station's clock jumps into the next."""
    late: int
    """One station uploads nothing in this night and the next."""
    late_start: int
    """A second audit begins on this day, without any earlier segment."""
    planted: int
    """A station skips a message for a host that returns."""

    @classmethod
    def of(cls, seed: int) -> Plan:
        rng = random.Random(seed)
        loss = rng.randint(1, 3)
        others = [day for day in range(1, 11) if abs(day - loss) > 1]
        return cls(
            seed=seed,
            loss=loss,
            return_day=loss + rng.choice((3, 3, 5, 8)),
            joining=loss + rng.randint(1, 5),
            reinstall=rng.randint(1, 10),
            crash=rng.choice(others),
            step_back=rng.choice(others),
            step_ahead=rng.choice(others),
            late=rng.randint(loss + 2, 9),
            late_start=rng.randint(2, 8),
            planted=DAYS - 2,
        )
