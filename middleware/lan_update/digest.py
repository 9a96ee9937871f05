"""The digest of a node's entries: `BUCKETS` sums that are equal at two nodes if their entries are.

The first byte of a key's hash selects its bucket. A bucket's sum adds the 64-bit BLAKE2b hashes of (key, version,
holders) of its entries, modulo 2^64. The cost of an update therefore does not depend on the number of keys.
"""

from __future__ import annotations

import hashlib

from roamcast.middleware.model.config_records import BUCKETS, Entry, Version

MODULUS = 1 << 64


def bucket_of(key: str) -> int:
    """Return the bucket of `key`, which is the same at every node."""
    return hashlib.blake2b(key.encode(), digest_size=8).digest()[0]


def entry_hash(entry: Entry) -> int:
    """Return the 64-bit hash of (key, version, holders). The version determines the value, so that is omitted."""
    text = f"{len(entry.key)}:{entry.key}{_version_text(entry.version)}"
    for holder in sorted(entry.holders):
        text += f"{len(holder)}:{holder}"
    return int.from_bytes(hashlib.blake2b(text.encode(), digest_size=8).digest(), "big")


def _version_text(version: Version) -> str:
    time, count, node, boot = str(version.time), str(version.count), version.node, str(version.boot)
    return f"{len(time)}:{time}{len(count)}:{count}{len(node)}:{node}{len(boot)}:{boot}"


class Digest:
    """The bucket sums of one node, and the keys in each bucket."""

    def __init__(self) -> None:
        self.sums = [0] * BUCKETS
        self.keys: list[dict[str, int]] = [{} for _ in range(BUCKETS)]
        """For each bucket, the hash of each key's entry, in insertion order."""

    def put(self, entry: Entry) -> None:
        """Add an entry, replacing the previous one of its key."""
        bucket = bucket_of(entry.key)
        new = entry_hash(entry)
        self._add(bucket, new - self.keys[bucket].get(entry.key, 0))
        self.keys[bucket][entry.key] = new

    def drop(self, key: str) -> None:
        """Remove the entry of `key`."""
        bucket = bucket_of(key)
        self._add(bucket, -self.keys[bucket].pop(key))

    def _add(self, bucket: int, difference: int) -> None:
        self.sums[bucket] = (self.sums[bucket] + difference) % MODULUS
