"""Seeded random streams, the only source of randomness in a run."""

from __future__ import annotations

from random import Random


def stream(seed: int, name: str) -> Random:
    """Return a new generator for the stream `name` of `seed`.

    Streams with different names are independent, so a new consumer of random numbers does not affect the others.
    Renaming a stream, or changing the order of the draws from it, changes the run of every seed and invalidates the
    seeds that tests have pinned.
    """
    return Random(f"{seed}/{name}")
