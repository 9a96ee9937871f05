"""The step of a tick that serves live messages. See "Protecting durable traffic" in docs/internals/delta-causal.md."""

from __future__ import annotations

import os
from typing import Final

from roamcast.middleware.model.settings import MS
from roamcast.mss_station.net import hosts as host_port
from roamcast.mss_station.net import peers as peer_port

PEER_TURNS: Final = 2
"""The turns of each peer for one turn of all hosts together. Other stations have already delivered a peer's message, so
a flooded group should rather accept fewer than lose them on the way."""
DURABLE_TRAFFIC_FOR: Final = 200 * MS
"""The time after a commit for which more durable messages are expected."""


class LiveStep:
    """The division of a `LiveBudget` among backlogs, peers and hosts. Times are monotonic microseconds."""

    def __init__(self, hosts: host_port.HostPort, peers: peer_port.PeerPort) -> None:
        self._hosts = hosts
        self._peers = peers
        self._live = peers.live
        self._peer_turns = 0
        """The turns of peers since the last turn of the hosts."""
        self._durable_until = 0

    def tick_ended(self, now: int, *, has_committed: bool) -> None:
        """Offer the processor to other threads if a flood goes on amid durable traffic.

        A thread that never sleeps would otherwise keep its core for milliseconds, while libzmq's I/O thread or another
        process on this machine waits to pass a durable message on. This costs nothing if no thread waits.
        """
        if has_committed:
            self._durable_until = now + DURABLE_TRAFFIC_FOR
        if now < self._durable_until and self.next_deadline() == 0:
            os.sched_yield()

    def next_deadline(self) -> int | None:
        """Return when `run` has work, or None."""
        if self._hosts.live_input.size or self._live.input.size:
            return 0
        to_hosts, to_peers = self._hosts.live_output.retry_at, self._live.output.retry_at
        return to_hosts if to_peers is None else to_peers if to_hosts is None else min(to_hosts, to_peers)

    def run(self, now: int, feed_host: host_port.Feed, feed_peer: peer_port.Feed, *, is_idle: bool) -> None:
        """Send from the backlogs, then feed queued messages. `is_idle` states that no other work waits."""
        if self.next_deadline() is None:
            return
        hosts, live, budget = self._hosts, self._live, self._live.budget
        is_flooded, hosts.is_flooded = hosts.is_flooded, False
        if is_idle and not is_flooded:  # in a flood, reading comes first
            budget.grant_slice(now)
        else:
            budget.grant_credit(now)
        live.output.retry(now, budget)
        hosts.live_output.retry(now, budget)
        while budget.left > 0 and (live.input.size or hosts.live_input.size):
            if live.input.size and self._peer_turns < PEER_TURNS * len(live.input.senders):
                self._peer_turns += 1
                self._peers.feed_live(feed_peer)
            else:
                self._peer_turns = 0
                hosts.feed_live(now, feed_host)
