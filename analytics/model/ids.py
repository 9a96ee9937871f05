"""The integer encodings of log entries and places, and their text forms."""

from __future__ import annotations

from roamcast.middleware.model.delivery_log import PLACE_SHIFT, PLACE_ZERO
from roamcast.middleware.model.rows import HOST_BITS, PRESENCE, owner_of, wildcard_of

SLOT_BITS = 10
EPOCH_BITS = 22
"""The widths of a station's slot and of a session's epoch."""

N_BITS = 44
"""An entry's id is `slot << N_BITS | n`."""

N_MAX = (1 << N_BITS) - 1

NEVER = (1 << 63) - 1
"""A place, position or number that is never reached."""


def split_id(entry: int) -> tuple[int, int]:
    """Return (slot, n) of an entry's id."""
    return entry >> N_BITS, entry & N_MAX


def split_place(place: int) -> tuple[int, int]:
    """Return (session epoch, position) of a place."""
    return place >> PLACE_SHIFT, (place & ((1 << PLACE_SHIFT) - 1)) - PLACE_ZERO


def id_text(entry: int) -> str:
    """Return an entry's id as slot:n."""
    return "{}:{}".format(*split_id(entry))


def place_text(place: int) -> str:
    """Return a place at a host in words."""
    if place < 0:
        return "an unknown place"
    epoch, position = split_place(place)
    return f"session {epoch}, position {position}" if epoch else "a place before its first session"


def topic_text(topic: int) -> str:
    """Return a topic in words. Logs contain only its number."""
    family, owner = wildcard_of(topic), owner_of(topic)
    if not family:
        return f"topic {topic}"
    if family == PRESENCE:
        return f"the presence of host {owner}" if owner else "the presence of all hosts"
    return f"{f'the topic of host {owner}' if owner else 'all topics'} in family {family >> HOST_BITS}"
