"""Limits and timers of the configuration's replication."""

from __future__ import annotations

from dataclasses import dataclass

from roamcast.middleware.model.settings import DAY, SECOND


@dataclass(frozen=True, slots=True, kw_only=True)
class LanSettings:
    """The settings of a `LanNode`. Durations are in microseconds, and sizes in bytes.

    `stale_after` must be less than `purge_after` by more than the clock error plus the time that an update needs to
    reach all nodes.
    """

    packet_timeout: int = 2 * SECOND
    """The time after which an unacknowledged packet has failed (Tw in Saitoh et al.)."""
    exchange_interval: int = 30 * SECOND
    """The interval at which lapsed peers get the digest, `alive` is stored, and tombstones are purged."""
    silent_after: int = 15 * SECOND
    """The time without progress after which this node stops waiting for a peer's end mark."""
    entries_max: int = 100
    """The most entries in one packet."""
    entries_bytes_max: int = 512 << 10
    """The budget for a packet's entries. Its version lists and requests share the same budget again."""
    versions_max: int = 1_000
    """The most versions in one packet, unless a single bucket has more. None are listed while so many entries wait."""
    kept_max: int = 10_000
    """The most keys in each queue for a peer. The digests find any others."""
    batch_bytes_max: int = 16 << 20
    """The most bytes of a batch, which its receiver keeps in memory. A larger queue is sent as a transfer."""
    stale_after: int = 25 * DAY
    """The time without being fresh after which a node starts as stale."""
    purge_after: int = 30 * DAY
    """The time for which a tombstone is kept after every member has stored it."""
    skew_max: int = 300 * SECOND
    """The largest difference from the peers' median clock at which a node still accepts local updates."""
    value_bytes_max: int = 16 << 10
    """The largest value."""
    key_bytes_max: int = 200
    """The longest key, in UTF-8."""
