"""Helpers that limit a group's senders, make them send a lot, and read the outcome."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace

from roamcast.middleware.model.effects import Notice
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.senders import Senders
from roamcast.middleware.model.topics import Topic, Topics
from tests.unit.middleware.failover.device import Device
from tests.unit.middleware.failover.group import Group

KILOBYTE = "x" * 1_000


def permit(net: Group, **rights: list[Device]) -> None:
    senders = Senders(**{right: {host.number for host in hosts} for right, hosts in rights.items()})
    for slot in net.cores:
        net.tick(slot, lambda core: core.set_topics(Topics([Topic(7, "t"), Topic(8, "u")], senders=senders)))


def configure(net: Group, **changes: int) -> None:
    net.settings = replace(net.settings, **changes)
    for slot in net.cores:
        net.tick(slot, lambda core: core.configure(net.settings))


def set_capacity(net: Group, capacity: int) -> None:
    for core in net.cores.values():
        core.set_capacity(capacity)


def flood(host: Device, bodies: list[str], to: str | None) -> None:
    host.do(lambda core: core.submit_many([body.encode() for body in bodies], to, Kind.MAIL if to else Kind.BROADCAST))


def numbered(count: int, padding: str = "") -> list[str]:
    return [f"{number}{padding}" for number in range(count)]


def warnings(net: Group) -> set[tuple[str, ...]]:
    notices = (fault for fault in net.faults if isinstance(fault, Notice) and fault.level != "info")
    return {(notice.event, notice.fields.get("host", ""), notice.fields.get("setting", "")) for notice in notices}


def outcomes(host: Device) -> Counter[str]:
    return Counter(host.receipts.values())
