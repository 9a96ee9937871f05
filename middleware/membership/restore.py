"""The change that turns an old copy of a store into the store of a new, lone station (docs/internals/restore.md).

The copy cannot continue as the station that wrote it, which may have assigned later message ids. It takes a new slot,
and all other slots count as lost. Their hosts are then recovered like those of any lost station, with a gap.
"""

from __future__ import annotations

from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.view import View
from roamcast.middleware.model.writes import (
    DropHeld,
    DropRecord,
    DurableState,
    PutSettled,
    PutStreams,
    PutView,
    Write,
)

NUMBERS_SINCE = 1_767_225_600 * SECOND
"""The start of 2026, in UTC microseconds."""
NUMBERS_PER_SECOND = 256
NUMBERS_SKIPPED_MAX = 1 << 39
"""Half of a stream's numbers. The clock reaches it after 68 years."""


def numbers_skipped(wall: int) -> int:
    """Return the number after which the stream of a station begins that is restored at the UTC time `wall`.

    Two restores of one backup choose the same slot. The later one still begins beyond the ids of the earlier one,
    unless that averaged more than `NUMBERS_PER_SECOND` entries.
    """
    return min(max(0, (wall - NUMBERS_SINCE) * NUMBERS_PER_SECOND // SECOND), NUMBERS_SKIPPED_MAX)


def restore_writes(image: DurableState, slot: int, wall: int, *, reused: int = 0) -> list[Write]:
    """Return the writes that make `image` the state of a lone station in the new slot `slot`.

    Hosts may name any lower slot, also one that was assigned after the copy was made, so all of them become members.
    The core makes their removal final when it starts. Custody records are dropped, because hosts name later sessions.

    `reused` is the copy's slot if it has run after a rollback, and so has given old ids to new messages. Its last run
    then becomes `View.lossy`, by which `Arrival` knows to distrust the tokens from the lost history.
    """
    final = {} if image.view is None else image.view.final
    released = frozenset() if image.view is None else image.view.released
    closed = {other: final[other].successor if other in final else 0 for other in range(1, slot)}
    lossy = tuple(run.id for run in image.runs if run.slot == reused)[-1:]
    view = View(tuple(range(1, slot + 1)), closed, final, released, restored=slot, lossy=lossy)
    skipped = numbers_skipped(wall)
    return [
        *(DropRecord(key) for key in image.records),
        *(DropHeld(key, spool=False) for key in image.held),
        PutStreams(((slot, skipped, skipped, skipped),), image.last_position, image.hlc),
        PutSettled((*[0] * slot, skipped)),
        PutView(view),
    ]
