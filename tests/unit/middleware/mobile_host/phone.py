"""A rig with a device's clocks, for messages that have a lifetime."""

from __future__ import annotations

import random
from dataclasses import replace

from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.lifetimes import Instant, Lifetime
from roamcast.middleware.mobile_host.state import AgentImage, from_plain, to_plain
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND
from tests.unit.middleware.mobile_host.rig import HOME, Rig, item

STATION = 1_800_000_000 * SECOND
DEVICE = 5 * SECOND
"""The wall clocks at the start of a test."""
MINUTE = 60 * SECOND


class Phone(Rig):
    def __init__(self, grants=True):
        self.wall_minus_now = DEVICE - 1_000_000_000
        super().__init__(grants=grants, boot="first")
        self.tick(AgentCore.start)

    @property
    def instant(self):
        return Instant(self.boot, self.now, self.now + self.wall_minus_now)

    def start_core(self):
        image = AgentImage()
        for fact in self.disk.snapshot():
            image.apply(from_plain(to_plain(fact)))
        self.seed += 1
        arguments = {"stations": self.credential, "enrolled_at": HOME, "settings": self.settings}
        return AgentCore(name="me", image=image, rng=random.Random(self.seed), opened=self.instant, **arguments)

    def send(self, ttl=MINUTE, body=b"x", kind=Kind.MAIL):
        self.tick(lambda core: core.submit(body, "you", kind, (ttl and Lifetime(ttl, self.instant)) or None))

    def open(self, reading=STATION, **fields):
        self.attach(reading=reading, **fields)


def expiring(n, expires):
    return replace(item(1, n), time=STATION, expires=expires)
