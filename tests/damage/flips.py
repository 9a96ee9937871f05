"""The choice of one bit by a seed."""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from random import Random

from tests.damage.layout import Layout

HEAD_BYTES = 64
"""The first bytes of a cell hold its keys and counters. The others are mostly payload, in which all flips are alike."""


@dataclass(frozen=True)
class Flip:
    owner: str
    part: str
    offset: int
    bit: int

    def apply(self, path: Path) -> None:
        with path.open("r+b") as file:
            (byte,) = os.pread(file.fileno(), 1, self.offset)
            os.pwrite(file.fileno(), bytes([byte ^ 1 << self.bit]), self.offset)

    def __str__(self) -> str:
        return f"{self.owner}, {self.part}, bit {self.bit} of byte {self.offset}"


def choose_flip(layout: Layout, seed: int) -> Flip:
    """Choose a used bit. Small tables, headers and the outermost cells get far more than their share of the bytes."""
    sizes = {
        owner: {part: sum(len(span[:HEAD_BYTES]) for span in spans) for part, spans in parts.items()}
        for owner, parts in layout.spans.items()
    }
    owner = _draw(seed, {owner: sum(parts.values()) for owner, parts in sizes.items()}, 0.3)
    part = _draw(seed, sizes[owner], 0.6)
    random, spans = Random(seed), layout.spans[owner][part]
    if random.random() < 0.25:
        spans = spans[:3] + spans[-3:]
    span = spans[int(random.random() * len(spans))]
    if random.random() < 0.5:
        span = span[:HEAD_BYTES]
    return Flip(owner, part, span[int(random.random() * len(span))], random.randrange(8))


def _draw(seed: int, sizes: Mapping[str, int], power: float) -> str:
    """Draw a name by a power of its size, in such a way that a slightly different file gives the same name."""
    return min(sizes, key=lambda name: Random(f"{seed} {name}").expovariate(sizes[name] ** power))
