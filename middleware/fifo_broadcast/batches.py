"""Pack log entries into DATA frames, with headers in place of payloads for peers that do not need them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace

from roamcast.middleware.model.effects import Broadcast, Effect, SendPeer
from roamcast.middleware.model.rows import Row
from roamcast.middleware.model.settings import Settings
from roamcast.middleware.model.station_frames import DataBatch


def batches(origin: int, rows: Sequence[Row], settings: Settings) -> Iterator[DataBatch]:
    """Split `rows` into frames, limited by `nack_rows_max` and `nack_bytes_max`."""
    start = size = 0
    rows_max = settings.nack_rows_max
    bytes_max = settings.nack_bytes_max
    for i, row in enumerate(rows):
        if i > start and (i - start >= rows_max or size + row.held > bytes_max):
            yield DataBatch(origin, tuple(rows[start:i]))
            start = i
            size = 0
        size += row.held
    if start < len(rows):
        yield DataBatch(origin, tuple(rows[start:]))


def first_sends(
    frames: Iterable[DataBatch],
    peers: Sequence[int],
    settings: Settings,
    body_to: Callable[[Row], frozenset[int] | None],
    everybody: bool,
) -> list[Effect]:
    """Return the effects that send `frames` to `peers`: a broadcast, or one frame per peer if some get headers.

    Args:
        frames: the frames from `batches`.
        peers: the receivers.
        settings: `lean_bytes` enables header-only entries.
        body_to: returns the peers that get an entry's payload, or None for all.
        everybody: True if `peers` are all peers.
    """
    to = None if everybody else tuple(peers)
    if not settings.lean_bytes:
        return [Broadcast(batch, to) for batch in frames]
    out: list[Effect] = []
    for batch in frames:
        targets = {row.n: receivers for row in batch.rows if (receivers := body_to(row)) is not None}
        headers = {row.n: replace(row, item=None, lean=True) for row in batch.rows if row.n in targets}
        if not targets:
            out.append(Broadcast(batch, to))
            continue
        for peer in peers:
            rows = (headers[row.n] if peer not in targets.get(row.n, (peer,)) else row for row in batch.rows)
            out.append(SendPeer(peer, DataBatch(batch.origin, tuple(rows))))
    return out
