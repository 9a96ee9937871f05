"""The comparison of the bridge's inbox with what the hosts have sent."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from benchmarks.peers.bodies import faults, numbered, total


def inbox_faults(hosts: Sequence[str], sent: int, rows: Iterable[tuple[str, bytes]]) -> dict[str, int]:
    """Count the faults in the inbox's `rows` of (sender, body), after `hosts` have sent `sent` messages in turn."""
    counts = {name: len(range(index, sent, len(hosts))) for index, name in enumerate(hosts)}
    received: dict[str, list[bytes]] = {name: [] for name in hosts}
    for sender, body in rows:
        received.setdefault(sender, []).append(body)
    return total([faults(numbered(0, counts.get(name, 0)), bodies) for name, bodies in received.items()])
