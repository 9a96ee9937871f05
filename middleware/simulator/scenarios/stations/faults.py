"""The fault phase: load, roaming and faults, each kind drawn from its own random stream."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from random import Random
from typing import Any

from roamcast.middleware.errors import LocalProtocolError
from roamcast.middleware.fifo_broadcast.layout import FLAT
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.simulator.checkers.topic_names import FAMILY_PREFIX
from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.nodes.host import HostNode
from roamcast.middleware.simulator.nodes.station import StationNode
from roamcast.middleware.simulator.scenarios.stations.deployment import Deployment
from roamcast.middleware.simulator.scenarios.stations.layouts import draw_layout
from roamcast.middleware.simulator.scenarios.stations.live_clocks import COMPARE_INTERVAL, WRONG_TIME_MAX, LiveClocks
from roamcast.middleware.simulator.scenarios.stations.operators import Operators
from roamcast.middleware.simulator.scenarios.stations.revocations import Revocations


class Adversary:
    """Schedules all load and faults of the fault phase. The labels of durable messages begin with `prefix`."""

    def __init__(self, seed: int, deployment: Deployment, operators: Operators, prefix: str = "m") -> None:
        self._prefix = prefix
        self._seed = seed
        self._deployment = deployment
        self._operators = operators
        self._options = deployment.options
        self._world = deployment.world
        self._group = deployment.group
        self._permissions = deployment.permissions
        self._end = 0
        self._sent = 0
        self._sent_live = 0

    def begin(self) -> None:
        """Start the fault phase, which lasts for `options.duration`."""
        options = self._options
        world = self._world
        self._end = world.now + options.duration
        self._repeat("load", options.messages, self._send)
        self._repeat("live", options.live, self._send_live)
        clocks = LiveClocks(world, self._group, options.live_skew)
        if options.live_steps:
            clocks.compare(self._end + WRONG_TIME_MAX + COMPARE_INTERVAL)
            self._repeat("clock steps", options.live_steps, clocks.step)
        elif options.skew:
            clocks.compare(self._end, self._deployment.wired.answers)
        self._repeat("gateways", options.gateways_count, self._crash_gateway)
        self._repeat("layouts", options.layouts_count, self._relayout)
        self._repeat("hops", options.hops_count, self._hop)
        self._repeat("cuts", options.cuts_count, self._cut)
        self._repeat("partitions", options.partitions_count, self._partition)
        self._repeat("crashes", options.crashes_count, self._crash)
        self._repeat("freezes", options.freezes_count, self._freeze)
        self._repeat("kills", options.kills_count, self._kill)
        self._repeat("naps", options.naps_count, self._nap)
        self._repeat("wipes", options.wipes_count, self._wipe)
        self._repeat("leaves", options.leaves_count, self._leave)
        self._repeat("revocations", options.revocations_count, Revocations(self._seed, self._deployment).revoke)
        self._repeat("expiries", options.expiries_count, self._operators.expire)
        self._repeat("enrolments", options.late_hosts, self._enrol)
        self._repeat("changes", options.changes_count, self._change)
        self._repeat("rights", options.rights_count, self._permissions.toggle)
        self._repeat("joins", options.added_count, self._operators.join)
        self._repeat("retirements", options.retired_count, self._operators.retire)
        self._repeat("losses", options.lost_count, self._operators.lose)
        self._repeat("stops", options.stops_count, self._stop)
        self._repeat("fulls", options.fulls_count, self._fill_disk)
        if options.upgrades:
            world.after(stream(self._seed, "upgrade").randrange(options.duration), self._deployment.upgrade)

    def begin_load(self, duration: int, name: str = "more") -> None:
        """Send, subscribe and roam for another `duration`, at about the rates of the fault phase but without faults.

        `name` selects the random streams.
        """
        options = self._options
        self._end = self._world.now + duration
        if options.live and options.skew:  # a station that has restarted must learn again that its clock is off
            LiveClocks(self._world, self._group, options.live_skew).compare(self._end, self._deployment.wired.answers)
        self._repeat(f"{name} load", options.messages, self._send)
        self._repeat(f"{name} live", options.live, self._send_live)
        self._repeat(f"{name} hops", options.hops_count, self._hop)
        self._repeat(f"{name} changes", options.changes_count, self._change)

    def _repeat(self, name: str, count: int, action: Callable[[Random], None]) -> None:
        """Schedule `action` as a Poisson process with `count` expected calls in the phase."""
        if count:
            self._next(stream(self._seed, f"do {name}"), self._options.duration / count, action)

    def _next(self, rng: Random, mean: float, action: Callable[[Random], None]) -> None:
        time = self._world.now + int(rng.expovariate(1 / mean))
        if time < self._end:
            self._world.at(time, self._do, rng, mean, action)

    def _do(self, rng: Random, mean: float, action: Callable[[Random], None]) -> None:
        action(rng)
        self._next(rng, mean, action)

    def _later(self, delay: int, action: Callable[..., None], *arguments: Any) -> None:
        """Schedule the end of a fault. It is skipped after the fault phase, whose end repairs everything."""
        self._world.after(delay, self._unless_healed, action, arguments)

    def _unless_healed(self, action: Callable[..., None], arguments: tuple[Any, ...]) -> None:
        if not self._deployment.healed:
            action(*arguments)

    # ---- load ----

    def _send(self, rng: Random) -> None:
        burst = rng.randint(2, 10) if rng.random() < self._options.burst else 1
        host = rng.choice(self._group.hosts)
        for _ in range(burst):
            self._sent += 1
            label = f"{self._prefix}{self._sent}"
            to: str | None = None
            if rng.random() < self._options.mail:
                to = rng.choice(self._group.hosts).name
                if rng.random() < self._options.unknown:
                    to = "nobody"
            if self._options.on_topic and rng.random() < self._options.on_topic:
                self._send_on_topic(rng, host, label)
                continue
            padding = rng.randint(0, self._options.padding)
            body, ttl = label.encode() + b" " + bytes(padding), self._ttl(rng)
            asks = bool(to and self._options.confirm) and rng.random() < self._options.confirm
            host.submit(label, body, to, self._deployment.is_known(to), ttl, asks, self._more(rng))

    def _more(self, rng: Random) -> int:
        """Draw the number of further messages in a call."""
        packs = self._options.packs
        return rng.randint(1, rng.choice((2, 4, 12))) if packs and rng.random() < packs else 0

    def _ttl(self, rng: Random) -> int:
        """Draw a message's lifetime; 0 for none."""
        expiring = self._options.expiring
        if not expiring or rng.random() >= expiring:
            return 0
        return rng.randint(1, rng.choice((20 * MS, 300 * MS, 3 * SECOND, 3_600 * SECOND)))

    def _send_on_topic(self, rng: Random, host: HostNode, label: str) -> None:
        names = self._permissions.names
        topic = "nothing" if rng.random() < 0.02 else rng.choice(names)
        if self._permissions.uses_family(rng):
            topic = FAMILY_PREFIX + (host.name if rng.random() < 0.95 else rng.choice(self._group.hosts).name)
        known = self._permissions.known(host.name, topic, "send")
        retain = rng.random() < self._options.retain
        cleared = retain and rng.random() < self._options.clear
        body = b"" if cleared else label.encode() + b" " + bytes(rng.randint(0, self._options.padding))
        host.publish(label, "retain" if retain else "send", topic, body, known, self._ttl(rng), self._more(rng))

    def _send_live(self, rng: Random) -> None:
        """Send one or three live messages (to all, to one host, or on a topic), some followed by a durable one."""
        host = rng.choice(self._group.hosts)
        options = self._options
        for _ in range(rng.choice((1, 1, 1, 3))):
            self._sent_live += 1
            audience = rng.random()
            to = None
            is_topic = False
            if audience < options.mail / 2:
                to = rng.choice(self._group.hosts).name
            elif options.topics and audience < 0.6:
                is_own = self._permissions.uses_family(rng)
                to = FAMILY_PREFIX + host.name if is_own else rng.choice(self._permissions.names)
                is_topic = True
            deadline = options.live_delta if rng.random() < 0.7 else rng.randint(0, options.live_delta)
            host.send_live(f"l{self._sent_live}", to, is_topic, deadline)
            if rng.random() < 0.3:
                self._sent_live += 1
                label = f"l{self._sent_live}"
                host.submit(label, label.encode() + b" ", None, True)

    def _change(self, rng: Random) -> None:
        self._sent += 1
        host = rng.choice(self._group.hosts)
        topic = self._permissions.subscription(rng)
        host.publish(f"{self._prefix}{self._sent}", rng.choice(("sub", "sub", "unsub")), topic, b"", True)

    # ---- hosts ----

    def _hop(self, rng: Random) -> None:
        host = rng.choice(self._group.hosts)
        host.act(_mover(rng.choice(self._group.slots)))
        at = self._world.now
        while rng.random() < self._options.storm:
            at += rng.randint(0, 4 * self._options.radio_delay)
            self._later(at - self._world.now, host.act, _mover(rng.choice(self._group.slots)))

    def _cut(self, rng: Random) -> None:
        host = rng.choice(self._group.hosts)
        if host.connection is not None:
            self._deployment.radio.break_(host.connection)
        if rng.random() < 0.3:
            host.act(lambda core: core.network_changed())

    def _kill(self, rng: Random) -> None:
        host = rng.choice(self._group.hosts)
        if rng.random() < 0.5:
            host.kill_in = rng.randint(0, 12)
        else:
            host.kill()
        self._later(rng.randint(0, self._options.duration // 4), self._revive, host)

    def _revive(self, host: HostNode) -> None:
        if host.core is None:
            host.start()

    def _nap(self, rng: Random) -> None:
        host = rng.choice(self._group.hosts)
        until = rng.randint(0, self._options.duration // 2)
        how = rng.randint(0, 3)
        if how == 0:
            host.act(lambda core: core.suspend())
            self._later(until, host.act, lambda core: core.resume())
        elif how == 1:
            host.act(lambda core: core.detach())
            self._later(until, host.act, lambda core: core.resume())
        elif how == 2:
            # overlapping freezes would reorder the events that wait for their end
            if host.frozen_until <= self._world.now:
                host.frozen_until = self._world.now + until
        else:
            host.set_radio(False)
            self._later(until, host.set_radio, True)

    def _wipe(self, rng: Random) -> None:
        host = rng.choice(self._group.hosts)
        host.wipe()
        self._later(rng.randint(0, self._options.duration // 4), self._revive, host)

    def _leave(self, rng: Random) -> None:
        rng.choice(self._group.hosts).leave()

    def _enrol(self, rng: Random) -> None:
        if self._deployment.enrolled < self._options.hosts + self._options.late_hosts:
            serving = [slot for slot in self._group.slots if self._group.stations[slot].serves()] or self._group.slots
            self._deployment.enrol(rng.choice(serving), rng.randint(0, self._options.duration // 4))

    # ---- stations ----

    def _station(self, rng: Random) -> StationNode:
        return self._group.stations[rng.choice(self._group.slots)]

    def _crash(self, rng: Random) -> None:
        station = self._station(rng)
        if rng.random() < 0.7:
            station.crash_in = rng.randint(0, 20)
        elif station.up:
            station.crash_and_restart()

    def _stop(self, rng: Random) -> None:
        self._station(rng).stop(self._options.duration // 4)

    def _freeze(self, rng: Random) -> None:
        self._station(rng).frozen_until = self._world.now + rng.randint(0, self._options.duration // 3)

    def _fill_disk(self, rng: Random) -> None:
        station = self._station(rng)
        station.set_can_store(False)
        self._later(rng.randint(0, self._options.duration // 2), station.set_can_store, True)

    def _partition(self, rng: Random) -> None:
        one = rng.choice(self._group.slots)
        other = rng.choice(self._group.slots)
        if one != other:
            self._deployment.wired.partition(one, other, self._world.now + rng.randint(0, self._options.duration // 2))

    # ---- clusters ----

    def _crash_gateway(self, rng: Random) -> None:
        """Crash an active gateway for a while."""
        layout = self._deployment.layout
        active = [slot for slot in self._group.slots if layout.is_gateway(slot) and slot not in layout.standbys]
        if active:
            station = self._group.stations[rng.choice(active)]
            station.crash()
            self._later(rng.randint(0, self._options.duration), station.start_again, station.boot)

    def _relayout(self, rng: Random) -> None:
        """Configure different clusters, or none."""
        self._deployment.relayout(FLAT if rng.random() < 0.15 else draw_layout(rng, self._group.slots), rng)


def _mover(slot: int) -> Callable[[AgentCore], None]:
    def call(core: AgentCore) -> None:
        with suppress(LocalProtocolError):  # the host may not know that station yet
            core.move(slot)

    return call
