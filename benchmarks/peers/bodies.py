"""Numbered message bodies, and the check of their count and order."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

BODY_BYTES = 128
FAULTS = ("lost", "doubled", "disordered", "foreign")


def numbered(first: int, count: int, size: int = BODY_BYTES) -> list[bytes]:
    """Return `count` distinct bodies of `size` bytes, with numbers from `first` on."""
    return [str(number).encode().ljust(size, b".") for number in range(first, first + count)]


def faults(sent: Sequence[bytes], received: Iterable[bytes]) -> dict[str, int]:
    """Count each of `FAULTS` at one recipient. A foreign body is damaged, or belongs to another round."""
    positions = {body: position for position, body in enumerate(sent)}
    counts = dict.fromkeys(FAULTS, 0)
    seen: set[int] = set()
    highest = -1
    for body in received:
        if (position := positions.get(body)) is None:
            counts["foreign"] += 1
        elif position in seen:
            counts["doubled"] += 1
        else:
            seen.add(position)
            counts["disordered"] += position < highest
            highest = max(highest, position)
    counts["lost"] = len(sent) - len(seen)
    return counts


def total(counts: Sequence[dict[str, int]]) -> dict[str, int]:
    """Add several results of `faults`."""
    return {fault: sum(each[fault] for each in counts) for fault in FAULTS}
