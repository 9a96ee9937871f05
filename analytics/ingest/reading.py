"""Decoding and verification of segment files. An unusable file is reported and does not stop the run.

See docs/internals/delivery-log.md. The file format is implemented in transport/segment.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import asdict
from typing import Any

import numpy as np

from roamcast.analytics.model.evidence import DAMAGED, MALFORMED, Segment, rows
from roamcast.middleware.model.delivery_log import EVENTS
from roamcast.transport.errors import DecodeError
from roamcast.transport.segment import CLOSED, UNSIGNED, read_header, read_segment
from roamcast.transport.segment.format import MAGIC

BYTES_MAX = 1 << 30
"""The size of the largest file that can be a segment."""

Verify = Callable[[bytes, bytes, bytes], bool]
"""Takes a key id, a message and a signature, and returns whether that key has signed the message."""

Keys = Callable[[Mapping[str, Any]], Verify | None]
"""Returns the verifier for the segment with a header, or None if its writer's signatures are not checked."""

HEADER_BYTES = 2 << 20
"""An upper bound on the size of a header."""

SKIPPED_MAX = 100
"""The number of unknown events and columns that are listed for one segment."""


def no_keys(_key: bytes, _message: bytes, _signature: bytes) -> bool:
    """Reject every signature. `Keys` returns this for a station without known keys, whose segments are UNSIGNED."""
    return False


def header_in(data: bytes) -> Mapping[str, Any] | None:
    """Return the header from the first `HEADER_BYTES` of a file, or None if it has no readable header."""
    try:
        return asdict(read_header(data[:HEADER_BYTES]))
    except DecodeError:
        return None


def decode(data: bytes, path: str, keys: Keys | None = None) -> Segment:
    """Decode a segment. `path` is its name in reports. Invalid data sets the status and never raises.

    With `keys`, a station's events are kept only if its signature is valid. Otherwise anyone could forge a violation.
    """
    try:
        header = asdict(read_header(data))
        verify = keys(header) if keys else None
        found = read_segment(data, None if verify is no_keys else verify)
    except DecodeError as error:
        start = len(MAGIC) if data.startswith(MAGIC) else 0
        return Segment({}, {}, DAMAGED, path, reason=f"block at byte {start}: {error.reason}")
    status = found.status
    if header["writer"] == "station" and status in (CLOSED, UNSIGNED):
        status = CLOSED if keys is None else UNSIGNED if verify is no_keys else status
    is_trusted = keys is None or header["writer"] != "station" or status == CLOSED
    if departure := is_trusted and found.departure():
        status, is_trusted = MALFORMED, False
    events = {name: _arrays(found.columns(name)) for name in sorted(found.names & EVENTS.keys()) if is_trusted}
    closed = found.trailer.closed if found.trailer else 0
    count = sum(map(rows, events.values())) if is_trusted else found.events
    skipped = sorted(found.skipped)[:SKIPPED_MAX] if is_trusted or departure else ()
    return Segment(header, events, status, path, found.end, closed, count, departure or found.reason, skipped)


def _arrays(columns: Mapping[str, Any]) -> dict[str, Any]:
    return {name: values if isinstance(values, list) else np.asarray(values) for name, values in columns.items()}
