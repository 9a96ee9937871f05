"""Amounts of inbox rows, and the share of them that one sender may have."""

from __future__ import annotations

import threading
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from roamcast.mss_station.errors import UsageError


@dataclass(frozen=True, slots=True)
class Usage:
    """A number of rows, and the bytes of their bodies and headers."""

    rows: int = 0
    size: int = 0

    def __add__(self, other: Usage) -> Usage:
        return Usage(self.rows + other.rows, self.size + other.size)

    def __sub__(self, other: Usage) -> Usage:
        """Return the rows and the bytes beyond those of `other`, each at least 0."""
        return Usage(max(0, self.rows - other.rows), max(0, self.size - other.size))

    def fills(self, limit: Usage) -> bool:
        """Return whether the rows or the bytes have reached those of `limit`."""
        return self.rows >= limit.rows or self.size >= limit.size


NOTHING: Final = Usage()
DEFAULT_SHARE: Final = Usage(1_000, 4 << 20)
SHARES_MIN: Final = 20
"""The number of default shares that fit into a small inbox."""


class Arrivals:
    """The committed rows of each sender, on their way from the bridge's thread to the one that sets holds."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._added: dict[str, Usage] = {}

    def add(self, added: Mapping[str, Usage]) -> None:
        """Note further rows."""
        with self._lock:
            for sender, usage in added.items():
                self._added[sender] = self._added.get(sender, NOTHING) + usage

    def take(self) -> dict[str, Usage]:
        """Return the rows since the last call."""
        with self._lock:
            added, self._added = self._added, {}
        return added


def share_of(given: Usage, inbox: Usage) -> Usage:
    """Return a sender's share. 0 means the default in `given`, and no limit in `inbox`. Raises UsageError."""
    return Usage(
        _share(given.rows, DEFAULT_SHARE.rows, inbox.rows, "max"),
        _share(given.size, DEFAULT_SHARE.size, inbox.size, "bytes-max"),
    )


def _share(given: int, default: int, limit: int, option: str) -> int:
    if 0 < limit <= given:
        raise UsageError(f"--share-{option} must be less than --inbox-{option}, or one sender could fill the inbox")
    return given or (min(default, max(1, limit // SHARES_MIN)) if limit else default)
