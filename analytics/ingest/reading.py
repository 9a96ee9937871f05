"""Decoding and verification of segment files. An unusable file is reported and does not stop the run.

See docs/reference/delivery-log.md. The format itself is known to transport/segment alone.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

import numpy as np

from roamcast.analytics.model.evidence import DAMAGED, Segment
from roamcast.transport.errors import DecodeError
from roamcast.transport.segment import CLOSED, UNSIGNED, SegmentHeader, read_header, read_segment

BYTES_MAX = 1 << 30
"""Of a file: what is larger is no segment."""

Verify = Callable[[bytes, bytes, bytes], bool]
"""As in transport/segment: (key id, message, signature) -> whether that key has signed it."""

Keys = Callable[[Mapping[str, Any]], Verify | None]
"""Header -> how to verify its signature; None: signatures of this writer are not looked at."""

HEADER_BYTES = 2 << 20
"""More than any header takes."""


def no_keys(_key: bytes, _message: bytes, _signature: bytes) -> bool:
    """What a `Keys` returns for a station of which no keys are known: its segments are UNSIGNED."""
    return False


def header_in(data: bytes) -> Mapping[str, Any] | None:
    """The header of a file's bytes, its first HEADER_BYTES at least; None: it has none that can be read."""
    try:
        return _mapping(read_header(data[:HEADER_BYTES]))
    except DecodeError:
        return None


def decode(data: bytes, path: str, keys: Keys | None = None) -> Segment:
    """The segment that `data` is; `path` is for reports. Never raises for what the bytes are.

    With keys, what a station is said to have logged counts only if it has signed it: else anybody could accuse others.
    """
    try:
        header = _mapping(read_header(data))
        verify = keys(header) if keys else None
        found = read_segment(data, None if verify is no_keys else verify)
    except DecodeError as error:
        return Segment({}, {}, DAMAGED, f"{path} ({error.reason})")
    status = found.status
    if header["writer"] == "station" and status in (CLOSED, UNSIGNED):
        status = CLOSED if keys is None else UNSIGNED if verify is no_keys else status
    vouched = keys is None or header["writer"] != "station" or status == CLOSED
    events = {name: _arrays(found.columns(name)) for name in sorted(found.names)} if vouched else {}
    return Segment(
        header,
        {name: columns for name, columns in events.items() if columns},
        status,
        path,
        found.end,
        found.trailer.closed if found.trailer else 0,
        found.events,
    )


def _arrays(columns: Mapping[str, Any]) -> dict[str, Any]:
    return {
        name: values if values is None or isinstance(values, list) else np.asarray(values)
        for name, values in columns.items()
    }


def _mapping(header: SegmentHeader) -> dict[str, Any]:
    return {
        "writer": header.writer, "group": header.group, "id": header.id, "seq": header.seq, "prev": header.prev,
        "opened": header.opened, "slot": header.slot, "generation": header.generation,
        "incarnation": header.incarnation, "note": header.note, "peers": dict(header.peers),
    }  # fmt: skip
