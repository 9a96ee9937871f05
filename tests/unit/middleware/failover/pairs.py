"""What the stations of a pair report about their copies."""

from __future__ import annotations

PAIR = (1, 2)


def copies(net, slot=1):
    """Return the number of copies that a station waits for, and whether it reports one copy."""
    status = net.cores[slot].status()["failover"]
    return status["copies"], status["one_copy"]


def reports(net):
    return [event for event in net.rejected() if event.startswith("one-copy")]
