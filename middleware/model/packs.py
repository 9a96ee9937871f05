"""Packs: consecutive messages of one host, which stations order, store and deliver as one log entry.

The messages of a pack have the same addressee, properties and lifetime. Its frame, entry and item have a `count`, and
the sequence number and the timestamp of its *last* message. Its payload has the common properties, and as its body the
size of each message's body in two bytes, followed by those bodies. docs/internals/host-link.md has the rules.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from itertools import accumulate, pairwise
from typing import Final

from roamcast.middleware.model import payloads
from roamcast.middleware.model.rows import COUNTER_MAX

MESSAGES_MAX: Final = 128
BYTES_MAX: Final = 16 << 10
"""The limit on the sum of the sizes of a pack's messages, as `payloads.counted_size` gives them."""
ID_STEP: Final = COUNTER_MAX + 1
"""For applications, the `n` in a message's id exceeds its entry's by this for each later message in its pack."""


def pack(messages: Sequence[bytes]) -> bytes:
    """Return the payload of a pack, given the payloads of its messages."""
    properties = b""
    if payloads.MARKER in (bodies := b"".join(messages)):
        properties = payloads.split(messages[0])[0]
        messages = list(map(payloads.body_of, messages))
        bodies = b"".join(messages)
    return payloads.join(properties, struct.pack(f">{len(messages)}H", *map(len, messages)) + bodies)


def unpack(payload: bytes, count: int) -> list[bytes]:
    """Reverse `pack`. The payload must be valid."""
    properties, packed = payloads.split(payload)
    ends = accumulate(struct.unpack_from(f">{count}H", packed), initial=2 * count)
    bodies = [packed[start:end] for start, end in pairwise(ends)]
    if properties or payloads.MARKER in packed:
        return [payloads.join(properties, body) for body in bodies]
    return bodies


def is_valid(payload: bytes, count: int) -> bool:
    """Return whether the payload is that of a pack of `count` messages."""
    packed = payloads.body_of(payload)
    if len(packed) < 2 * count or sum(struct.unpack_from(f">{count}H", packed)) != len(packed) - 2 * count:
        return False
    return sum(sizes(payload, count)) <= BYTES_MAX


def sizes(payload: bytes, count: int) -> Sequence[int]:
    """Return the size that limits apply to for each message of a valid payload, which need not be that of a pack."""
    if count == 1:
        return (payloads.counted_size(payload),)
    properties, packed = payloads.split(payload)
    bodies: Sequence[int] = struct.unpack_from(f">{count}H", packed)
    return [size + len(payload) - len(packed) for size in bodies] if properties else bodies
