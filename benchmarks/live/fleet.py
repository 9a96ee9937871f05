"""A load generator for live and durable messages: `python -m benchmarks.live.fleet FILE.json`.

Unlike `Fleet`, it counts missing messages and does not fail on them.
"""

from __future__ import annotations

import itertools
import json
import selectors
import sys
import time
from collections import OrderedDict
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from benchmarks.live.host import LiveBareHost, LiveStationHost, LiveStats, ReaderLag
from benchmarks.rig.child import Handler, Json, serve
from benchmarks.rig.fleet import SETTLE_S_MAX, Fleet
from benchmarks.rig.light_host import STAMP, Counts, LightHost
from roamcast.middleware.model.host_frames import LiveMsg

QUIET_S = 0.6
"""Silence after which no more live messages can arrive; longer than any deadline."""

BURST_MAX = 64
BEHIND_S_MAX = 0.1
"""Maximum sending backlog. Messages that are overdue by more are skipped."""


class LiveFleet(Fleet):
    """Hosts that send and record both live and durable messages."""

    def __init__(self, kind: str, host_specs: Sequence[dict[str, Any]]) -> None:
        super().__init__(kind, host_specs)
        self._lag = ReaderLag()
        self._live = LiveStats(self._lag)
        self._decoded: OrderedDict[bytes, LiveMsg] = OrderedDict()
        self._missing = 0

    def _make(self, host_spec: dict[str, Any]) -> LightHost:
        host: LightHost
        if self._kind == "bare":
            host = LiveBareHost(self._context, host_spec, self.counts, self._live)
        else:
            shared = self._frames, self._ack_at, self._live, self._decoded
            host = LiveStationHost(self._context, host_spec, self.counts, *shared)
        self._selector.register(host.socket.fileno(), selectors.EVENT_READ, host)
        return host

    def _turn(self, until: float) -> None:
        now = time.monotonic()
        due = min(until, next(iter(self._ack_at.values()), until))
        self._lag.begin_wait()
        events = self._selector.select(max(0.0, due - now))
        self._lag.end_wait()
        for key, _ in events:
            self._drain(key.data)
        self._send_due_acks()

    def _begin(self, deadline_us: int, records_latency: bool) -> None:
        self._live.delivered = self._live.after_gap = self._live.expired = 0
        self._live.refused.clear()
        self._live.ages_us = {True: [], False: []}
        self._live.past_us = []
        self._live.late_us = []
        self._live.deadline_us = deadline_us
        self._live.records_latency = records_latency

    def live(
        self,
        seconds: float,
        rate: float,
        body_bytes: int,
        deadline_us: int,
        publishers: Sequence[int] | None = None,
        records_latency: bool = True,
        to: str | None = None,
        durable_rate: float = 0.0,
        durable_to: Sequence[str] = (),
    ) -> Json:
        """Send `rate` live messages per second for `seconds`, then read until the group is quiet.

        Args:
            seconds: Duration of the sending phase.
            rate: Offered load, which does not slow down under backpressure.
            body_bytes: Size of each message body.
            deadline_us: Deadline of each live message.
            publishers: Indices of the hosts that take turns to send; None means all.
            records_latency: Whether to record latencies. Counting alone is cheaper.
            to: The recipient of all live messages; None broadcasts them.
            durable_rate: Durable messages per second that the first publisher sends on the same connection.
            durable_to: The hosts that receive those in turn.
        """
        self._begin(deadline_us, records_latency)
        hosts = self.hosts if publishers is None else [self.hosts[i] for i in publishers]
        turn = itertools.cycle(hosts)
        first = hosts[0]
        recipients = itertools.cycle(durable_to)
        padding = b"." * (body_bytes - STAMP.size)
        sent = rejected = durable = 0
        began = now = time.monotonic()
        end = began + seconds
        next_at = began if rate else began + seconds
        durable_at = began
        while now < end:
            senders = set()
            for _ in range(BURST_MAX):
                if next_at > now:
                    break
                host = next(turn)
                sent += 1
                rejected += not host.publish_live(body_bytes, deadline_us, to)  # type: ignore[attr-defined]
                senders.add(host)
                next_at += 1 / rate
            for host in senders:
                self._drain(host)
            next_at = max(next_at, now - BEHIND_S_MAX)
            if durable_rate and durable_at <= now:
                first.publish(STAMP.pack(time.monotonic_ns()) + padding, to=next(recipients))
                durable += 1
                durable_at += 1 / durable_rate
            if durable_rate:
                first.push()  # type: ignore[attr-defined]
                self._drain(first)
            self._turn(min(end, next_at, durable_at if durable_rate else end))
            now = time.monotonic()
        took = time.monotonic() - began
        self._read_until_quiet()
        return {"seconds": took, "sent": sent, "untaken": rejected, "durable": durable, **self._live.summary()}

    def _read_until_quiet(self) -> None:
        began = time.monotonic()
        quiet_since = began
        seen = -1
        while (now := time.monotonic()) < min(quiet_since + QUIET_S, began + SETTLE_S_MAX):
            for host in self.hosts:
                host.push()  # type: ignore[attr-defined]
            self._turn(now + 0.02)
            incoming = self._live.delivered + self._live.after_gap + self._live.expired + self.counts.deliveries
            if incoming != seen:
                quiet_since = time.monotonic()
                seen = incoming

    def listen(self, seconds: float, body_bytes: int) -> Json:
        """Record the durable direct messages that another fleet sends."""
        self._begin(0, False)
        self._audiences((), mail=True)
        self.counts = counts = Counts()
        for host in self.hosts:
            host.counts = counts
            host.latencies = counts.latencies_us.setdefault(host.label, [])
        self.idle(seconds)
        self._read_until_quiet()
        return {"deliveries": counts.deliveries, "latencies_us": counts.latencies_us, "frames_lost": counts.lost}

    def beside(self, **load: Any) -> Json:
        """Run a round of durable messages, and add the counts of missing ones and of live messages received."""
        self._begin(0, False)
        result = self.round(**load)
        return {**result, "missing": self._missing, "frames_lost": self.counts.lost, "live_given": self._live.delivered}

    def _settle(self, expected: int) -> None:
        end = time.monotonic() + SETTLE_S_MAX
        while self.counts.deliveries < expected and time.monotonic() < end:
            self._turn(min(end, time.monotonic() + 0.05))
        self._missing = expected - self.counts.deliveries


def main(arguments: list[str]) -> None:
    """Serve until stdin ends."""
    config = json.loads(Path(arguments[0]).read_text())
    fleet = LiveFleet(config["kind"], config["hosts"])
    handlers: dict[str, Handler] = {
        "attach": fleet.attach,
        "live": fleet.live,
        "listen": fleet.listen,
        "beside": fleet.beside,
    }
    serve({"hello": dict, **handlers})
    fleet.close()


if __name__ == "__main__":
    main(sys.argv[1:])
