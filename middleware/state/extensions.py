"""The extensions of a custody record: named byte strings that travel with it in STATE, ADOPT and the store.

Their names and encodings are part of the stored format.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator, Mapping

from roamcast.middleware.model.rows import MessageId

SUBS = "subs"
ENDED_SUBS = "dead"
PUBLISHED_PRESENCE = "shown"
JOIN_ORDER = "order"

Subs = dict[int, MessageId]
"""The id of the SUB in force, by topic number."""
EndedSubs = dict[MessageId, tuple[str, bool]]
"""(topic name, whether the host has confirmed the end), by the id of the SUB. The id (0, 0) stands for all SUBs."""
PublishedPresence = tuple[int, bool]
"""(attach epoch, attached) of a published presence value."""

_SUB = struct.Struct(">QIQ")
_ENDED = struct.Struct(">IQ?B")
_PRESENCE = struct.Struct(">Q?")


def pack_subs(subs: Subs) -> bytes:
    """Encode subscriptions in 20 bytes each."""
    return b"".join(_SUB.pack(topic, slot, n) for topic, (slot, n) in sorted(subs.items()))


def pack_ended_subs(ended: EndedSubs) -> bytes:
    """Encode ended subscriptions in 14 bytes each, plus the topic's name."""
    parts = []
    for (slot, n), (topic, confirmed) in sorted(ended.items()):
        name = topic.encode()[:255]
        parts += [_ENDED.pack(slot, n, confirmed, len(name)), name]
    return b"".join(parts)


def pack_presence(presence: PublishedPresence | None) -> bytes:
    """Encode a presence value in 9 bytes, or None as no bytes."""
    return b"" if presence is None else _PRESENCE.pack(*presence)


def unpack_extensions(extensions: Mapping[str, bytes]) -> tuple[Subs, EndedSubs, PublishedPresence | None]:
    """Decode the subscriptions, the ended subscriptions and the published presence.

    Raises:
        ValueError: One of these extensions is malformed.
    """
    try:
        subs = {topic: (slot, n) for topic, slot, n in _SUB.iter_unpack(extensions.get(SUBS, b""))}
        ended = dict(_unpack_ended(extensions.get(ENDED_SUBS, b"")))
        presence = _PRESENCE.unpack(extensions[PUBLISHED_PRESENCE]) if PUBLISHED_PRESENCE in extensions else None
    except (struct.error, ValueError) as error:
        raise ValueError(f"malformed extension of a custody record: {error}") from error
    return subs, ended, presence and (presence[0], presence[1])


def _unpack_ended(data: bytes) -> Iterator[tuple[MessageId, tuple[str, bool]]]:
    at = 0
    while at < len(data):
        slot, n, confirmed, size = _ENDED.unpack_from(data, at)
        at += _ENDED.size + size
        name = data[at - size : at]
        if len(name) < size:
            raise ValueError("a topic name is truncated")
        yield (slot, n), (name.decode(), confirmed)


def with_extension(extensions: Iterable[tuple[str, bytes]], name: str, value: bytes) -> tuple[tuple[str, bytes], ...]:
    """Return `extensions` with `name` set to `value`, or without `name` if `value` is empty."""
    others = [pair for pair in extensions if pair[0] != name]
    return tuple(sorted([*others, (name, value)] if value else others))
