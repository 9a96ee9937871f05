"""A scripted host with a resume token."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from roamcast.middleware.model.host_frames import VERSION_1_3, Ack, DownFrame, Hello, Msg, ResumeToken, UpFrame, Welcome
from roamcast.middleware.model.rows import Vector, merged
from tests.unit.middleware.fake_host import Host


class TokenHost(Host):
    """A host whose application takes every message at once. Its stations must have failover on."""

    acked: Vector = ()
    given: Vector = ()
    past: Vector = ()

    def transmit(self, frame: UpFrame) -> list[DownFrame]:
        if isinstance(frame, Hello):
            token = ResumeToken(self.acked, self.given, self.past) if self.last_epoch else None
            frame = replace(frame, version=VERSION_1_3, token=token)
        elif isinstance(frame, Ack):
            self.acked = self.given
            frame = replace(frame, acked=self.acked)
        return super().transmit(frame)

    def receive(self, channel: int, frame: DownFrame) -> None:
        super().receive(channel, frame)
        if channel != self.channel or isinstance(frame, self.misses):
            return
        if isinstance(frame, Welcome):
            self.given = merged(self.given, frame.grant.base)
            self.past = merged(self.past, frame.grant.past)
        elif isinstance(frame, Msg):
            passed = [*((item.slot, item.n) for _, item in frame.entries), *(triple[1:] for triple in frame.skipped)]
            for slot, n in passed:
                self.given = merged(self.given, (*[0] * slot, n))
            self.past = merged(self.past, self.given)


def enrol_with_token(net: Any, name: str, home: int) -> TokenHost:
    """Enrol a host with a token and attach it at `home`."""
    plain = net.enrol(name, home)
    host = net.hosts[name] = TokenHost(net, name, plain.number, plain.incarnation)
    host.arrive(home)
    return host
