"""Run one seed of the scenario `networks`.

A phone on a shaped link exchanges messages with a server on a fast one. Besides exactly-once and causal order, the run
checks time: to attach, to transfer, to notice a dead link and to skip a dead station. It ends with random faults, and
with pushes whose drains meet dead and working links.

A working link must never be dropped. The exception is a stall that outlasts the agent's timeout.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.mobile_host.state import AgentImage
from roamcast.middleware.model.host_frames import PACKS_VERSION
from roamcast.middleware.model.settings import MS, SECOND, Settings
from roamcast.middleware.model.writes import DurableState
from roamcast.middleware.simulator.checkers.delivery import DeliveryChecker
from roamcast.middleware.simulator.engine.disk import Disk, apply_writes, copy_state
from roamcast.middleware.simulator.engine.links import WiredNet
from roamcast.middleware.simulator.engine.radio import FRAMING_BYTES, HANDSHAKE_BYTES, ITEM_BYTES, ShapedRadio
from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.engine.result import Result, Violation
from roamcast.middleware.simulator.nodes.application import Behaviour, apply_facts, copy_image
from roamcast.middleware.simulator.nodes.slow_link_host import RacingHost
from roamcast.middleware.simulator.nodes.station import StationNode
from roamcast.middleware.simulator.nodes.station_faults import StationFaults
from roamcast.middleware.simulator.scenarios.networks.options import NetworkOptions, draw_networks
from roamcast.middleware.simulator.scenarios.networks.silence import token_timeout, why_unjustified
from roamcast.middleware.simulator.scenarios.runner import Run, play

SLOTS = (1, 2, 3)
STEP = 50 * MS
LINE_TIME_FACTOR = 1.3
ATTACH_BYTES = 1_200
"""Handshake, HELLO and WELCOME, in both directions together."""
SKIP_DEAD_STATION = 2_500 * MS
NOTICE_DEAD_LINK = 31 * SECOND
IDLE_TIME = 20 * SECOND
"""The time after each transfer for which the session must also last."""
FAULTS = 12
PUSHES = 4
PUSH_TIME = 8 * SECOND
PUSH_ROUND_TRIP_MAX = 400 * MS
PUSH_RATE_MIN = 20_000
"""On a link with a longer round trip or fewer bits per second, the time of a push may not suffice to attach again."""


class NetworkSimulation(Run[NetworkOptions]):
    """Three stations and two hosts, all with default settings."""

    EVENTS_MAX = 1_500_000

    def __init__(self, seed: int, options: NetworkOptions) -> None:
        super().__init__(options)
        self.checker = DeliveryChecker(gaps_allowed=False)
        self.trace.listener = self.checker.observe
        self.radio = ShapedRadio(self.world, self.trace, stream(seed, "radio"), "phone", options)
        self.stations: dict[int, StationNode] = {}
        self._seed = seed
        self._reconnects = 0
        settings = Settings(lowest_version=PACKS_VERSION)
        wired = WiredNet(self.world, self.radio.model, stream(seed, "wired"), self.stations)
        for slot in SLOTS:
            rng = stream(seed, f"station {slot}")
            disk = Disk(DurableState(), apply_writes, copy_state, rng)
            self.stations[slot] = StationNode(
                self.world,
                self.trace,
                self.radio,
                wired,
                slot,
                SLOTS,
                settings,
                disk,
                StationFaults(),
                rng,
                0,
            )
        self.phone = self._host("phone", 1)
        self.server = self._host("server", 2)
        self._round_trip = options.round_trip + 2 * options.jitter
        self._slower_rate = min(options.up_rate, options.down_rate)

    def run(self) -> None:
        """Run all phases. Raises Violation."""
        options = self.options
        self._start()
        self._expect_attached()
        for count, size in ((1, options.large_bytes), (options.backlog, options.small_bytes)):
            self._send(self.server, self.phone, count, size)
            self._expect_transfer(count, size, options.down_rate)
            self._send(self.phone, self.server, count, size)
            self._expect_transfer(count, size, options.up_rate)
        self._send(self.server, self.phone, 1, options.large_bytes)
        self._send(self.phone, self.server, 1, options.large_bytes)
        self._expect_transfer(1, options.large_bytes, self._slower_rate)
        self._fetch_backlog()
        self._lose_link_and_station()
        self._random_faults()
        self._pushes()
        self.checker.finish([self.phone.name, self.server.name])

    def counts(self) -> dict[str, int]:
        """Return the activity counters."""
        return {
            "messages": len(self.checker.messages),
            "deliveries": self.checker.deliveries,
            "reconnects": self._reconnects,
            "wire_bytes": self.radio.wire_bytes,
            "virtual_s": self.world.now // SECOND,
        }

    # ---- phases ----

    def _start(self) -> None:
        for station in self.stations.values():
            station.start()
            for host in (self.phone, self.server):
                if station.slot == host.home:
                    station.enrol(host.number, host.name, lambda: None)
                else:
                    station.learn(host.number, host.name)
        self.advance_by(SECOND)
        for host in (self.phone, self.server):
            self.trace.report("member", host.name)
            host.start()

    def _fetch_backlog(self) -> None:
        options = self.options
        self.phone.act(AgentCore.suspend)
        self._send(self.server, self.phone, options.backlog, options.small_bytes)
        self.advance_by(60 * SECOND)
        self.phone.act(AgentCore.resume)
        self._expect_attached()
        self._expect_transfer(options.backlog, options.small_bytes, options.down_rate)

    def _lose_link_and_station(self) -> None:
        connection = self.phone.connection
        assert connection is not None
        self.radio.close(connection)
        self.radio.mute.add(connection.station.slot)
        self._send(self.phone, self.server, 1, 20)
        self._expect("dead link not noticed", self._time_to_notice(), lambda: self._status()["state"] != "open")
        self._expect_attached(SKIP_DEAD_STATION)
        self._expect_transfer(1, 20, self.options.up_rate)
        self.radio.mute.clear()

    def _random_faults(self) -> None:
        """Move, cut and kill in the middle of handshakes and transfers. Everything must still arrive."""
        rng = stream(self._seed, "faults")
        phone = self.phone
        for _ in range(FAULTS):
            self._send(self.server, phone, 1, rng.choice((20, 10_000)))
            self._send(phone, self.server, 1, rng.choice((20, 10_000)))
            match rng.choice(("move", "move", "network", "cut", "kill", "crash", "mute")):
                case "move":
                    phone.act(lambda core: core.move(rng.choice(SLOTS)))
                case "network":
                    phone.act(AgentCore.network_changed)
                case "cut" if phone.connection is not None:
                    self.radio.break_(phone.connection)
                case "kill":
                    phone.kill()
                    phone.start()
                case "crash":
                    self.stations[rng.choice(SLOTS)].crash_and_restart()
                case "mute":
                    self.radio.mute ^= {rng.choice(SLOTS)}
            self.advance_by(rng.randint(0, 8 * self._round_trip + 3 * SECOND))
        self.radio.mute.clear()
        self._expect("not delivered", 1_200 * SECOND, self._delivered)

    def _pushes(self) -> None:
        """Begin a drain on a link that has died while idle, and then in the middle of handshakes and transfers."""
        rng = stream(self._seed, "pushes")
        phone = self.phone
        self._expect("no attachment", 600 * SECOND, lambda: self._status()["state"] == "open")
        self.advance_by(IDLE_TIME)
        self._drop_link()
        self._send(self.server, phone, 1, 20)
        phone.act(AgentCore.reconnect_if_dead)
        if self._round_trip <= PUSH_ROUND_TRIP_MAX and self._slower_rate >= PUSH_RATE_MIN and not self.options.stall:
            self._expect("push too slow", PUSH_TIME, self._delivered)
        for _ in range(PUSHES):
            self._send(self.server, phone, 1, rng.choice((20, 10_000)))
            self._send(phone, self.server, 1, rng.choice((20, 10_000)))
            self.advance_by(rng.randint(0, 4 * self._round_trip))
            if rng.random() < 0.5:
                self._drop_link()
            phone.act(AgentCore.reconnect_if_dead)
            self.advance_by(rng.randint(0, 8 * self._round_trip + PUSH_TIME))
        self._expect("not delivered", 1_200 * SECOND, self._delivered)

    def _drop_link(self) -> None:
        """End the phone's connection without telling the phone."""
        if self.phone.connection is not None:
            self.radio.close(self.phone.connection)

    # ---- expectations ----

    def _time_to_notice(self) -> int:
        """Return the time in which the phone must give up a dead link. Stalls raise its allowance unpredictably."""
        options = self.options
        if options.stall:
            return NOTICE_DEAD_LINK
        round_trip = self._round_trip + 8 * ATTACH_BYTES * SECOND // self._slower_rate // len(HANDSHAKE_BYTES)
        return token_timeout(round_trip, 0) + 2 * round_trip

    def _time_to_attach(self) -> int:
        limit = 6 * self._round_trip + 8 * ATTACH_BYTES * SECOND // self._slower_rate
        if self.options.stall:  # a stall between HELLO and WELCOME may cost a second attempt
            limit = 2 * limit + 4 * SECOND
        return limit

    def _expect_attached(self, extra: int = 0) -> None:
        self._expect("no attachment", self._time_to_attach() + extra, lambda: self._status()["state"] == "open")

    def _expect_transfer(self, count: int, size: int, rate: int) -> None:
        """Expect delivery within 1.3 times the line time and a round trip per window.

        An excused reconnect adds the time to attach and to transfer again, but only once.
        """
        settings = Settings()
        epoch = self._status()["epoch"]
        reconnects = self._reconnects
        self.phone.silences.clear()
        wire_bytes = count * (size + ITEM_BYTES + FRAMING_BYTES)
        windows = 1 + max(count // settings.window_entries, wire_bytes // settings.window_bytes)

        def is_attached() -> bool:
            nonlocal epoch
            if (status := self._status())["epoch"] != epoch or status["state"] != "open":
                self._expect_excused_reconnect(f"while {count} x {size} bytes travelled at {rate} bit/s")
                epoch = self._status()["epoch"]
            return True

        def extra_time() -> int:
            return self._time_to_attach() + limit if self._reconnects > reconnects else 0

        limit = int(LINE_TIME_FACTOR * 8 * wire_bytes * SECOND / rate) + windows * self._round_trip
        limit += (windows - 1) * 8 * 4 * FRAMING_BYTES * SECOND // self.options.up_rate  # four ACKs in each round trip
        self._expect("slow transfer", limit, lambda: is_attached() and self._delivered(), extra_time)
        self._expect("no receipt", 600 * SECOND, lambda: is_attached() and not self._status()["outbox"])
        for _ in range(IDLE_TIME // SECOND):
            self.advance_by(SECOND)
            is_attached()

    def _expect_excused_reconnect(self, situation: str) -> None:
        """Check why the phone has left its session, and wait for the next one."""
        silences = self.phone.silences
        if not silences:
            raise Violation("working link dropped", [situation])
        if (reason := why_unjustified(silences[0], self.options, self.radio)) is not None:
            raise Violation("working link dropped", [situation, reason])
        self._reconnects += 1
        self._expect_attached()
        silences.clear()

    def _expect(self, rule: str, limit: int, condition: Callable[[], bool], extra: Callable[[], int] = int) -> None:
        """Advance until `condition` holds, for `limit` plus `extra()`. Time in stalls does not count."""
        end = self.radio.working_time(self.world.now) + limit + 4 * STEP
        while not condition():
            if self.radio.working_time(self.world.now) > end + extra():
                raise Violation(rule, [f"not within {limit / SECOND:.1f} s", f"the phone's status: {self._status()}"])
            self.advance_by(max(STEP, limit // 1_000))

    # ---- helpers ----

    def _host(self, name: str, counter: int) -> RacingHost:
        rng = stream(self._seed, f"host {name}")
        disk = Disk(AgentImage(), apply_facts, copy_image, rng)
        return RacingHost(
            self.world,
            self.trace,
            self.radio,
            self.stations,
            name,
            SLOTS[0] << 32 | counter,
            AgentSettings(),
            Behaviour(),
            disk,
            rng,
        )

    def _send(self, sender: RacingHost, receiver: RacingHost, count: int, size: int) -> None:
        """Send half of the messages one by one, and the rest in one call."""
        for more in [0] * (count // 2) + [count - count // 2 - 1]:
            label = f"m{len(self.checker.messages)}"
            sender.submit(label, label.encode().ljust(size), receiver.name, True, more=more)

    def _status(self) -> dict[str, Any]:
        assert self.phone.core is not None
        return self.phone.core.status()

    def _delivered(self) -> bool:
        return self.checker.missing([self.phone.name, self.server.name]) is None


def run_networks(seed: int, overrides: Mapping[str, Any] | None = None) -> Result:
    """Run and check one seed. Raises ValueError for an unknown option."""
    return play("networks", seed, NetworkSimulation(seed, draw_networks(seed, overrides)))
