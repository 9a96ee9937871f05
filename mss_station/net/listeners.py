"""The station's two listening sockets, one for hosts and one for peers, with their authentication."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from functools import partial
from typing import Final

import zmq

from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.config.registry import Directory
from roamcast.mss_station.net.auth import Authenticator
from roamcast.mss_station.net.growth_bound import GrowthBound
from roamcast.mss_station.net.guard import PortGuard
from roamcast.mss_station.net.guard_schedule import CHECK_INTERVAL, GuardSchedule
from roamcast.mss_station.net.memory_budget import MemoryBudget
from roamcast.mss_station.net.monitor_reader import MonitorReader
from roamcast.mss_station.system.files import StationConfig
from roamcast.mss_station.system.loop import EventLoop
from roamcast.mss_station.system.memory import resident_meter
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.identity.curve import CurveKeys
from roamcast.transport.periodic import repeating
from roamcast.transport.sockets.accepted import can_measure_connections
from roamcast.transport.sockets.context import has_input, new_context
from roamcast.transport.sockets.listener import Listener
from roamcast.transport.sockets.station import (
    HOSTS,
    STATIONS,
    HandshakeMonitor,
    bind_hosts,
    bind_stations,
    copy_received_frames,
    raise_limits,
    seed_ids,
)
from roamcast.transport.sockets.zap import ZapResponder

ADMISSIONS: Final = 8
"""The hosts' handshakes that complete in one turn of the loop. A turn reads at least twice as many HELLOs."""
ADMISSIONS_WHEN_BEHIND: Final = 1
"""The same while frames of hosts are unread. It is not zero, or one flooding host would shut out all others."""
ADMISSIONS_PER_S_MIN: Final = 32
"""The hosts' handshakes that complete per second, however few turns the loop makes."""
OVERLOADED_S: Final = 3.0
"""The wait for admission from which the station takes as few new connections as it can."""


@dataclass(frozen=True, slots=True)
class Listeners:
    """The bound ROUTER sockets, their ZeroMQ context, and the objects that admit and count connections."""

    context: zmq.Context[zmq.Socket[bytes]]
    authenticator: Authenticator
    zap: ZapResponder
    hosts: Listener
    stations: Listener
    handshakes: Mapping[str, HandshakeMonitor]
    """The handshake counters, by ZAP domain."""
    guards: Mapping[str, PortGuard]
    """By ZAP domain. The reader of a socket must pass every part to its guard."""


class AdmissionPacer:
    """Completes handshakes of hosts no faster than their HELLOs are read.

    An agent waits long for a handshake, but only briefly for the answer to HELLO. If a whole fleet were admitted at
    once, its HELLOs would wait for longer than that, and every host would start again.
    """

    def __init__(self, zap: ZapResponder, hosts: zmq.Socket[bytes]) -> None:
        self._zap = zap
        self._hosts = hosts
        self._topped_up_at: int | None = None
        self._allowed = 0
        """The admissions that the turns have allowed since then."""

    def admit(self) -> None:
        """Admit one turn's share of the waiting hosts. Call this after reading `hosts`."""
        count = ADMISSIONS_WHEN_BEHIND if has_input(self._hosts) else ADMISSIONS
        self._allowed += count
        self._zap.admit(count)

    def top_up(self, now: int) -> None:
        """Admit what the turns have left of `ADMISSIONS_PER_S_MIN`. Call this once a second, with monotonic time."""
        # With commits of 4 s, the turns alone would admit at most two hosts a second. The others' handshakes would time
        # out and start again, although one commit can open many sessions.
        if self._topped_up_at is not None:
            self._zap.admit((now - self._topped_up_at) * ADMISSIONS_PER_S_MIN // SECOND - self._allowed)
        self._topped_up_at, self._allowed = now, 0


def limit_connections(zap: ZapResponder, monitor: HandshakeMonitor) -> None:
    """Keep further hosts from connecting while earlier ones wait. Call this once a second.

    libzmq does all the cryptography of a handshake before it asks for admission. That is wasted if the host gives up.
    """
    monitor.catch_up()
    monitor.accept_queue.adjust(is_overloaded=zap.longest_wait_s >= OVERLOADED_S)


def _warn_unmeasured(metrics: Metrics, *, knows_own_size: bool) -> None:
    consequence = (
        "the station closes all hosts' connections whenever it has grown by connection-memory-max"
        if knows_own_size
        else "connection-memory-max does not apply, and one host can use up the station's memory"
    )
    text = (
        f"this system does not count the bytes of a connection, as under gVisor or outside Linux, so {consequence}; "
        "unless you trust every host, run the station on a Linux kernel"
    )
    metrics.line(logging.WARNING, "connections_unmeasured", text)


@contextmanager
def open_listeners(
    *,
    config: StationConfig,
    host_keys: CurveKeys,
    registry: Directory,
    is_invited: Callable[[str], bool],
    loop: EventLoop,
    metrics: Metrics,
) -> Iterator[Listeners]:
    """Bind both sockets, and let `loop` answer their authentication requests. The engine reads the sockets.

    Args:
        host_keys: The CURVE key pair that hosts know this station by.
        is_invited: Returns whether a CURVE key belongs to an open invitation.

    Raises:
        CannotBind: An endpoint cannot be bound.
    """
    seed_ids()
    is_measured = can_measure_connections()
    with ExitStack() as stack:
        context = new_context()
        stack.callback(context.destroy, 0)
        copy_received_frames(context)
        guards: dict[str, PortGuard] = {}
        authenticator = Authenticator(
            registry,
            raise_limits(context),
            metrics,
            loop.clock.now,
            is_invited,
            lambda: sum(map(len, guards.values())),
            lambda user: user in guards[HOSTS].ended_queues.users,
        )
        zap = stack.enter_context(
            closing(ZapResponder(context, authenticator.allow, authenticator.report, paced=HOSTS))
        )

        def guard(domain: str, listener: Listener) -> Callable[[], None]:
            budget = MemoryBudget(registry.settings, authenticator.is_exempt) if domain == HOSTS else None
            guards[domain] = PortGuard(listener, domain, authenticator.auth_state, metrics, loop.clock.now, budget)
            return guards[domain].close

        hosts = stack.enter_context(bind_hosts(context, config.bind_hosts, host_keys, partial(guard, HOSTS)))
        stack.callback(guards[HOSTS].close)
        stations = stack.enter_context(
            bind_stations(context, config.bind_stations, config.keys, partial(guard, STATIONS))
        )
        stack.callback(guards[STATIONS].close)
        handshakes = {domain: each.monitor for domain, each in guards.items()}
        monitors = MonitorReader(loop, list(guards.values()))

        def answer_handshakes() -> None:
            monitors.read()  # the guard must know a connection before it may send frames, even if the loop then stalls
            zap.answer()

        def may_admit() -> bool:
            monitors.read()  # admission counts the open connections
            return not guards[HOSTS].is_full

        loop.add_reader(zap.socket, answer_handshakes)
        pacer = AdmissionPacer(zap, hosts)
        loop.after_poll(lambda: pacer.admit() if zap.waiting and may_admit() else None)
        loop.every_second(lambda: pacer.top_up(loop.clock.now()) if may_admit() else None)
        loop.add_deadline(lambda: 0 if zap.waiting else None)
        resident = stack.enter_context(resident_meter())
        if not is_measured:
            _warn_unmeasured(metrics, knows_own_size=resident() > 0)
            bound = GrowthBound(
                guards[HOSTS], lambda: registry.settings().connection_memory_max, loop.clock.now, resident
            )
            loop.after_poll(bound.check)
        schedule = GuardSchedule(list(guards.values()), loop.clock.now, resident)
        stack.enter_context(repeating(schedule.enforce_during_stall, CHECK_INTERVAL / SECOND, "roamcast-guard"))
        loop.after_poll(schedule.check)
        loop.add_deadline(schedule.next_deadline)
        loop.every_second(schedule.check_some)
        loop.every_second(partial(limit_connections, zap, handshakes[HOSTS]))
        yield Listeners(context, authenticator, zap, hosts, stations, handshakes, guards)
