"""Purge tombstones once every member has stored them for longer than `purge_after`.

When all members have the tombstone, none has the older entry, so the age of the deletion alone decides nothing. The
delay covers restored backups: a more recent backup contains the tombstone, and an older one starts as stale.
"""

from __future__ import annotations

from collections import deque

from roamcast.middleware.lan_update.replica import Replica
from roamcast.middleware.model.settings import MS

TOMBSTONES_PER_STEP = 1_000
STEP_INTERVAL = 100 * MS
"""The time between two steps of a sweep. Sweeps must be short, because digests differ until all nodes have purged."""


def purge(replica: Replica, sweep: deque[str], purge_after: int) -> None:
    """Take some keys from `sweep`, and drop the tombstones that all members have had for `purge_after` microseconds.

    Only a fresh node may call this.
    """
    for _ in range(min(len(sweep), TOMBSTONES_PER_STEP)):
        key = sweep.popleft()
        entry = replica.entries.get(key)
        # Suppose that a member is down during a deletion, and returns with a wrong clock, so that it does not know
        # itself to be stale. Had the others purged the tombstone by its age, that member's old entry would restore the
        # key.
        if entry is None or entry.value is not None or not replica.is_settled(entry):
            continue
        since = replica.settled_since(entry)
        if replica.wall - since > purge_after:
            replica.drop(key)
