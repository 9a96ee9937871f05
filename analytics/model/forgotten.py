"""The numbers of the hosts that the audit has forgotten (see nightly/forgetting.py)."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable
from dataclasses import dataclass
from operator import itemgetter


@dataclass(frozen=True, slots=True)
class ForgottenHosts:
    """A set of host numbers.

    A station numbers its hosts consecutively and never reuses a number. The ranges are therefore separated by the
    hosts that remain, and their count does not grow with the hosts that are forgotten.
    """

    ranges: tuple[tuple[int, int], ...] = ()
    """(first, last), sorted."""

    def __contains__(self, host: int) -> bool:
        after = bisect_right(self.ranges, host, key=itemgetter(0))
        return after > 0 and host <= self.ranges[after - 1][1]

    def including(self, hosts: Iterable[int]) -> ForgottenHosts:
        """Return the set with more hosts."""
        merged: list[tuple[int, int]] = []
        for first, last in sorted([*self.ranges, *((host, host) for host in hosts)]):
            if merged and first <= merged[-1][1] + 1:
                merged[-1] = merged[-1][0], max(last, merged[-1][1])
            else:
                merged.append((first, last))
        return ForgottenHosts(tuple(merged))
