"""An operator's actions on a group, and the events that the operator reads in its log."""

from __future__ import annotations

from roamcast.middleware.model.settings import SECOND
from tests.unit.middleware.failover.device import Device
from tests.unit.middleware.failover.group import nothing


def lose(net, slot):
    net.crash(slot)
    net.lose = nothing
    for other in net.cores:
        net.tick(other, lambda core: core.close_station(slot, 0))
    net.run(20 * SECOND)


def events(net):
    return [getattr(fault, "event", "") for fault in net.faults]


def enrol(net, name):
    """Enrol a host at station 1, without starting it."""
    number = 1 << 32 | len(net.hosts) + 1
    for slot in net.cores:
        net.tick(slot, lambda core: core.learn_host(number, name))
    net.tick(1, lambda core: core.enrol(number, name))
    net.run(SECOND)
    return Device(net, name, number)


def erase(net, host, *slots):
    host.closed = host.receive = lambda *_: None  # its agent is gone too
    for slot in slots:
        net.tick(slot, lambda core: (core.revoke(host.number), core.erase(host.number)))
