"""The measured cost of each operation, and the comparison with it. See tests/README.md."""

from __future__ import annotations

from collections.abc import Mapping

BUDGETS: dict[str, dict[str, float]] = {
    "station: a lone message": {"calls": 1094, "statements": 8, "syncs": 1},
    "sender: a lone message": {"calls": 445, "syncs": 1},
    "receiver: a lone message": {"calls": 583, "syncs": 1},
    "station: a batch of 20": {"calls": 1169, "statements": 8, "syncs": 1},
    "sender: a batch of 20": {"calls": 665, "syncs": 1},
    "receiver: a batch of 20": {"calls": 820, "syncs": 1},
    "three stations: a message, at its origin": {"calls": 1966, "statements": 16, "syncs": 2},
    "three stations: a message, at a peer with its recipient": {"calls": 962, "statements": 8, "syncs": 1},
    "three stations: a message, at the other peer": {"calls": 841, "statements": 8, "syncs": 1},
    "three stations: a ping": {"calls": 435},
    "station: an empty start": {"calls": 8289, "statements": 110, "syncs": 2},
    "station: a start, for each enrolled host": {"calls": 266},
    "agent: a start": {"calls": 763, "syncs": 3},
}
TOLERANCES = {"calls": 0.1, "statements": 0.05, "syncs": 0.0}
"""The share by which a count may exceed its budget."""
FALL_MAX = 0.25
"""The share by which it may fall short. Beyond this, the budget would hide a later rise, or the test misses work."""


def check(costs: Mapping[str, Mapping[str, float]]) -> None:
    """Print the counts of each operation, and fail if one differs clearly from its budget."""
    changes, lines = [], ""
    for operation, measured in costs.items():
        counts = {unit: round(count, 2) for unit, count in measured.items()}
        fields = ", ".join(f'"{unit}": {count:g}' for unit, count in counts.items() if count)
        lines += f'\n    "{operation}": {{{fields}}},'
        for unit, count in counts.items():
            budget = BUDGETS.get(operation, {}).get(unit, 0)
            if not budget * (1 - FALL_MAX) <= count <= budget * (1 + TOLERANCES[unit]):
                changes.append(f"{operation}: {unit} {'rose' if count > budget else 'fell'} from {budget} to {count:g}")
    print(lines)
    assert not changes, (
        f"{'; '.join(changes)}. If that is intended, give the reason in the commit message, and update BUDGETS in "
        f"tests/unit/costs/budgets.py:{lines}"
    )
