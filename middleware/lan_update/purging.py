"""Purge tombstones once every member has stored them for longer than `purge_after`.

When all members have the tombstone, none has the older entry, so the age of the deletion alone decides nothing. The
delay covers restored backups: a more recent backup contains the tombstone, and an older one starts as stale.
"""

from __future__ import annotations

from itertools import islice

from roamcast.middleware.lan_update.replica import Replica

TOMBSTONES_PER_CALL = 1_000
"""The tombstones that one call examines. If there are more, they take turns; a later purge is always safe."""


def purge(replica: Replica, purge_after: int) -> None:
    """Drop the tombstones that all members have had for `purge_after` microseconds. Only a fresh node may call this."""
    for key in list(islice(replica.tombstones, TOMBSTONES_PER_CALL)):
        replica.tombstones[key] = replica.tombstones.pop(key)
        entry = replica.entries[key]
        if not replica.is_settled(entry):
            continue
        since = replica.settled_since(entry)
        if replica.wall - since > purge_after:
            replica.drop(key)
