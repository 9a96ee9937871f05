"""Purge tombstones once every member has stored them for longer than `purge_after`.

When all members have the tombstone, none has the older entry, so the age of the deletion alone decides nothing. The
delay covers restored backups: a more recent backup contains the tombstone, and an older one starts as stale.
"""

from __future__ import annotations

from roamcast.middleware.lan_update.replica import Replica


def purge(replica: Replica, purge_after: int) -> None:
    """Drop the tombstones that all members have had for `purge_after` microseconds. Only a fresh node may call this."""
    for key in list(replica.tombstones):
        entry = replica.entries[key]
        if not replica.is_settled(entry):
            continue
        since = replica.settled_since(entry)
        if replica.wall - since > purge_after:
            replica.drop(key)
