"""Detect when a link's queues have emptied.

A PING and its PONG travel behind everything that is already queued, in both directions. Once a PING that was sent after
some moment is answered, all frames queued before that moment have therefore arrived.
"""

from __future__ import annotations


class PingBarrier:
    """A wait for the answer to the next PING. While it is `pending`, the owner must keep a PING outstanding."""

    def __init__(self) -> None:
        self._pongs_left = 0

    @property
    def pending(self) -> bool:
        """Whether the barrier was started and has not been passed."""
        return self._pongs_left > 0

    def start(self, ping_outstanding: bool) -> None:
        """Start waiting. The answer to an outstanding PING does not count, because that was sent too early."""
        self._pongs_left = 2 if ping_outstanding else 1

    def ponged(self) -> bool:
        """Count a PONG. Return whether it passes the barrier."""
        if not self._pongs_left:
            return False
        self._pongs_left -= 1
        return not self._pongs_left
