"""Offer the numeric addresses of an endpoint in turn, and resolve its name again after each round."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final

from roamcast.transport.sockets.resolver import Lookup, is_ipv6

LOOKUP_INTERVAL_S: Final = 2.0
"""The minimum time between the starts of two lookups of one name."""


class AddressCycle:
    """The addresses to try for one endpoint. It never blocks, and runs at most one lookup at a time.

    While a lookup is slow or fails, the addresses of the last successful one stay in use.

    Args:
        on_resolved: called in another thread when the first lookup of a name has ended.
    """

    def __init__(self, endpoint: str, on_resolved: Callable[[], None] | None = None) -> None:
        # A route in station.toml may use libzmq's form tcp://SOURCE:PORT;HOST:PORT, with an IPv4 source.
        self._source, _, target = endpoint.removeprefix("tcp://").rpartition(";")
        self._endpoint = f"tcp://{target}"
        self._lookup: Lookup | None = Lookup(self._endpoint, on_resolved)
        self._looked_up_at = time.monotonic()
        self._known: tuple[str, ...] = ()
        self._untried: list[str] = []
        self.error: str | None = None
        """The reason why the latest finished lookup failed."""

    @property
    def is_round_over(self) -> bool:
        """Whether every known address has been offered in this round."""
        return not self._untried

    def next(self) -> str | None:
        """Return the address to try now, or None if none is known yet."""
        self._take_result()
        if not self._untried:
            self._untried = list(self._known)
            if self._lookup is None and time.monotonic() - self._looked_up_at >= LOOKUP_INTERVAL_S:
                self._lookup = Lookup(self._endpoint)
                self._looked_up_at = time.monotonic()
        return self._untried.pop(0) if self._untried else None

    def _take_result(self) -> None:
        lookup = self._lookup
        if lookup is None or not lookup.done:
            return
        self._lookup = None
        self.error = lookup.error
        found = lookup.addresses
        if self._source:
            found = tuple(address.replace("//", f"//{self._source};") for address in found if not is_ipv6(address))
        if found:
            self._untried = [address for address in found if address in self._untried or address not in self._known]
            self._known = found
