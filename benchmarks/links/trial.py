"""One trial of the link benchmark: a client attaches through a shaped link and makes four verified transfers."""

from __future__ import annotations

import random
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass
from typing import NoReturn

from benchmarks.clients import Client
from benchmarks.links.servers import FIXED, MOBILE, Server
from benchmarks.rig.child import Json
from examples.support.link_profiles import LinkProfile
from roamcast.mss_station.testing.waiting import poll

BACKLOG_BODY_BYTES = 200
STEP_LIMIT_S = 120
POLL_S = 0.001


@dataclass(frozen=True)
class Transfer:
    name: str
    up: bool
    backlog: bool


TRANSFERS = (
    Transfer("large up", up=True, backlog=False),
    Transfer("large down", up=False, backlog=False),
    Transfer("backlog up", up=True, backlog=True),
    Transfer("backlog down", up=False, backlog=True),
)


class TrialFailed(Exception):
    """A step did not finish, or a client received something other than the next message."""


class Trial:
    """Each transfer moves `payload_bytes`. Setting `cancelled` ends the trial early."""

    def __init__(self, server: Server, profile: LinkProfile, payload_bytes: int, cancelled: threading.Event) -> None:
        self._server = server
        self._proxy = server.proxy
        self._profile = profile
        self._payload_bytes = payload_bytes
        self._cancelled = cancelled
        self._random = random.Random(0)
        self._clients: dict[str, Client] = {}
        self._planned_connections = 1
        self._step = "attach"
        self._started = time.monotonic()

    def run(self) -> Json:
        """Return the figures of the steps that finished, the unplanned reconnects, and the failure if there is one."""
        steps: Json = {}
        failure = None
        with ExitStack() as stack:
            try:
                self._attach(FIXED, stack)
                self._start_clock()
                self._attach(MOBILE, stack)
                steps["attach"] = {"seconds": self._elapsed_s(), "connections": self._proxy.answered}
                for transfer in TRANSFERS:
                    self._step = transfer.name
                    steps[transfer.name] = self._transfer(transfer)
                self._check_nothing_follows()
            except TrialFailed as error:
                failure = f"{self._step}: {error}"
            reconnects = self._proxy.answered - self._planned_connections
            self._proxy.shape(None)
        return {"steps": steps, "reconnects": reconnects, "failure": failure}

    def _attach(self, name: str, stack: ExitStack) -> None:
        self._clients[name] = stack.enter_context(closing(self._server.client(name)))
        self._wait(self._clients[name].is_attached, f"the {name} client to attach")

    def _transfer(self, transfer: Transfer) -> Json:
        sender, receiver = (MOBILE, FIXED) if transfer.up else (FIXED, MOBILE)
        size = BACKLOG_BODY_BYTES if transfer.backlog else self._payload_bytes
        bodies = [self._random.randbytes(size) for _ in range(self._payload_bytes // size)]
        self._settle()
        queue_seconds = self._queue_offline(sender, receiver, bodies) if transfer.backlog else None
        before = self._wire_bytes(transfer)
        self._start_clock()
        if transfer.backlog:
            self._planned_connections += 1
            self._clients[MOBILE].resume()
        else:
            self._clients[sender].send(receiver, bodies[0])
        self._expect(receiver, bodies)
        seconds = self._elapsed_s()
        wire_bytes = self._wire_bytes(transfer) - before
        rate = self._profile.up_bits_per_s if transfer.up else self._profile.down_bits_per_s
        return {
            "seconds": seconds,
            "queue_seconds": queue_seconds,
            "messages": len(bodies),
            "goodput_bits_per_s": 8 * size * len(bodies) / seconds,
            "wire_bytes": wire_bytes,
            "line_seconds": 8 * wire_bytes / rate,
        }

    def _settle(self) -> None:
        """Let the acknowledgements of the previous step leave the link."""
        self._wait(lambda: all(client.is_settled() for client in self._clients.values()), "confirmations")
        self._cancelled.wait(self._profile.round_trip_s / 2 + 0.1)

    def _queue_offline(self, sender: str, receiver: str, bodies: list[bytes]) -> float:
        """Build the backlog, and return how long that took."""
        self._clients[MOBILE].suspend()
        self._wait(lambda: not self._proxy.connections, "the connection to close")
        self._start_clock()
        for body in bodies:
            self._clients[sender].send(receiver, body)
        self._wait(self._clients[FIXED].is_settled, "the server to store the backlog")
        return self._elapsed_s()

    def _expect(self, receiver: str, bodies: list[bytes]) -> None:
        for number, body in enumerate(bodies, 1):
            while (received := self._clients[receiver].receive(0.25)) is None:
                if self._cancelled.is_set() or self._elapsed_s() > STEP_LIMIT_S:
                    self._give_up(f"message {number} of {len(bodies)}")
            if received != body:
                raise TrialFailed(f"received something else in place of message {number} of {len(bodies)}")

    def _check_nothing_follows(self) -> None:
        """Send a last message each way: a duplicate at the end of a transfer would arrive before it."""
        self._step = "final check"
        for sender, receiver in ((MOBILE, FIXED), (FIXED, MOBILE)):
            self._clients[sender].send(receiver, b"end")
            self._expect(receiver, [b"end"])

    def _wire_bytes(self, transfer: Transfer) -> int:
        return self._proxy.bytes_up if transfer.up else self._proxy.bytes_down

    def _start_clock(self) -> None:
        """Also restart the stall cycle and the jitter, so that both systems meet the same link."""
        self._proxy.shape(self._profile)
        self._started = time.monotonic()

    def _elapsed_s(self) -> float:
        return time.monotonic() - self._started

    def _wait(self, condition: Callable[[], bool], what: str) -> None:
        pause_s = max(POLL_S, self._profile.round_trip_s / 100)  # the wait for attaching is a result
        in_time = poll(lambda: self._cancelled.is_set() or condition(), STEP_LIMIT_S - self._elapsed_s(), pause_s)
        if not in_time or self._cancelled.is_set():
            self._give_up(what)

    def _give_up(self, what: str) -> NoReturn:
        raise TrialFailed(f"gave up waiting for {what} after {self._elapsed_s():.0f} s")
