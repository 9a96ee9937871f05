"""Hypothesis strategies for the values that several codecs share."""

from __future__ import annotations

from hypothesis import strategies as st

from roamcast.transport import limits

naturals = st.integers(0, limits.INT64_MAX)
slots = st.integers(0, limits.SLOT_MAX)
positions = st.integers(limits.INT64_MIN, limits.INT64_MAX)
flags = st.booleans()


def part_of(data: st.DataObject, whole: tuple[int, ...]) -> tuple[int, ...]:
    """Draw a subset of the slots in `whole`, in their order."""
    return tuple(slot for slot in whole if data.draw(flags))
