"""The stations' records of a host's incarnations."""

from __future__ import annotations


def newest(net, host) -> list[int]:
    """Return the host's newest incarnation according to each running station."""
    return [net.disks[slot].hosts[host.number].incarnation for slot in net.cores]
