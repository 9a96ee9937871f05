"""The comparison of the bridge's inbox with what the hosts have sent."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from benchmarks.peers.bodies import faults, numbered, total


def inbox_faults(sent: Mapping[str, int], rows: Iterable[tuple[str, bytes]]) -> dict[str, int]:
    """Count the faults in the inbox's `rows` of (sender, body), given the number that each host has `sent`."""
    received: dict[str, list[bytes]] = {name: [] for name in sent}
    for sender, body in rows:
        received.setdefault(sender, []).append(body)
    return total([faults(numbered(0, sent.get(name, 0)), bodies) for name, bodies in received.items()])
