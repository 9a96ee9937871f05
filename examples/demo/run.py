"""One run of the demo: seeded load, roaming, faults and group changes; then heal, wait for delivery, and check."""

from __future__ import annotations

import random
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from examples.demo.auditing import audit, upload
from examples.demo.checker import check
from examples.demo.history import load
from examples.demo.operations import CREW, OPEN_TOPICS, Operator
from examples.demo.progress import Progress
from examples.demo.report import table
from examples.demo.sites import Sites
from examples.demo.worker_process import Worker, WorkerFailed
from examples.support import interrupts
from examples.support.cluster import Cluster, Station
from examples.support.link_profiles import PROFILES, LinkProfile
from roamcast.mh_agent import Presence
from roamcast.mss_station.testing.fault_proxy import Proxy
from roamcast.mss_station.testing.links import RELAY

WORKERS = 3
RATE = 4.0
"""Messages per second and host."""
DIRECT = 0.4
"""The fraction of direct messages."""
ON_TOPICS = 0.2
"""The fraction of topic messages. The rest are broadcasts."""
TOGGLE_S = 4.0
"""The mean time between a host's subscription changes on the open topics."""
ROAM_S = 4.0
"""The mean time that a host stays at a station."""
ROAM_ROUND_TRIPS = 10
"""Round trips added to ROAM_S on a shaped network, so that a host usually attaches before it moves again."""
CUT_S = 0.8
"""The mean time between link faults."""
DOWN_S = 4.0
"""The time for which the killed station stays down."""
SET_S = 1.5
"""The time from that kill until a setting is changed at another station."""
REMARK = "  The suspended host is left out of the latencies."
OVERTIME_S = 40.0
"""The longest extension of the run for steps of the operator that have not started yet."""
HEAL_S_MAX = 40.0
"""The time limit for all deliveries after the faults have ended."""
HEAL_ROUND_TRIPS = 50
"""Round trips added to HEAL_S_MAX on a shaped network."""
STEP_S = 0.05
REST_POLL_S = 0.2
"""The interval at which a waiting step checks whether the group is at rest."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """The parameters of a run; see the command's help."""

    seed: int
    stations: int
    hosts: int
    seconds: float
    audit: str | None = None
    """The engine that audits the delivery logs at the end, or None for no audit."""
    clusters: bool = False
    """Whether the stations form two sites, joined by a gateway with a standby."""
    network: str | None = None
    """The profile of all links between hosts and stations, or None for unshaped links."""
    via: str = "direct"
    """The hosts' way to the stations: "direct" or "relay"."""


@dataclass(slots=True)
class Faults:
    """The number of injected faults of each kind."""

    cuts: int = 0
    black_holes: int = 0
    slowed: int = 0
    station_crashes: int = 0
    agent_crashes: int = 0

    def rows(self) -> dict[str, int]:
        """Return the counts as rows of the final table."""
        return {
            "cuts": self.cuts,
            "black holes": self.black_holes,
            "slowed links": self.slowed,
            "station crashes": self.station_crashes,
            "agent crashes": self.agent_crashes,
        }


@dataclass(slots=True)
class Schedule:
    """Actions that are due at given times."""

    at: list[tuple[float, int, Callable[[], None]]] = field(default_factory=list)
    count: int = 0

    def add(self, when: float, action: Callable[[], None]) -> None:
        """Schedule `action` for `when`, in seconds of the monotonic clock."""
        self.count += 1
        self.at.append((when, self.count, action))
        self.at.sort(key=lambda entry: entry[:2])

    def run(self, now: float) -> None:
        """Run all actions that are due."""
        while self.at and self.at[0][0] <= now:
            self.at.pop(0)[2]()

    def clear(self) -> None:
        """Cancel all remaining actions."""
        self.at.clear()


class Run:
    """One run in the directory `home`. `show` receives the lines of output."""

    def __init__(self, home: Path, options: Options, show: Callable[[str], None]) -> None:
        self.home = home
        self.options = options
        self.show = show
        self.rng = random.Random(options.seed)
        self.names = [f"h{i:02}" for i in range(1, options.hosts + 1)]
        self.sleeper = self.names[-1]
        self.revoked_host = self.names[1]
        """The host whose permission is revoked. It is not in the process that is killed, so it sees its refusals."""
        self.cluster = Cluster(home, 1, later=options.stations - 1, relay=options.via == "relay")
        self.injector = self.cluster.links.injector
        self.workers = [Worker(home, f"w{i}") for i in range(1, min(WORKERS, options.hosts) + 1)]
        self.faults = Faults()
        self.schedule = Schedule()
        self.progress = Progress(home / "logs", self.names)
        self.operator = Operator(self.cluster, self.progress, self.rng, self._report)
        self.sites: Sites | None = None
        self.slept = False
        self._begun = 0.0
        self._last_step_begun = False
        self._network = PROFILES[options.network] if options.network else LinkProfile()
        self._wait_s_max = HEAL_S_MAX + HEAL_ROUND_TRIPS * self._network.round_trip_s

    def close(self) -> None:
        """End every process and proxy, whatever their state."""
        for worker in self.workers:
            worker.kill()
        self.cluster.close()

    def perform(self) -> bool:
        """Perform the run, print its progress and results, and return whether all checks passed.

        Raises:
            CommandFailed, WorkerFailed: the run could not be completed.
        """
        with interrupts.shielded():
            self._set_up()
            self._begun = time.monotonic()
            self._load()
            self._heal()
            self._wait_delivered()
            for worker in self.workers:
                worker.close()
        history = load((self.home / "logs").glob("*.jsonl"))
        verdict = check(history, self.names)
        done = self.faults.rows() | {"stations joined": self.operator.joined, "stations retired": self.operator.retired}
        self.show("")
        self.show(table(verdict, history, done, [self.sleeper] if self.slept else []))
        self.show(REMARK)
        for witness in verdict.witnesses:
            self.show(f"  {witness}")
        self.show("")
        clean = self._audit()
        self.show(verdict.line())
        return verdict.good and not self.operator.awaited and clean

    def _audit(self) -> bool:
        """Audit the delivery logs if that was requested, and return whether they are clean."""
        if self.options.audit is None:
            return True
        uploaded = self.home / "uploaded"
        self.show(upload(self.cluster.stations, self._journals(), uploaded))
        found, page = audit(uploaded, self.home / "audit", self.options.audit, self.show)
        self.show("")
        self.show(f"audit report: {page}")
        self.show(f"verdict of the audit, from the delivery logs: {found}")
        self.show("verdict of the checker, from the application logs:")
        return found == "clean"

    def _journals(self) -> Path:
        return self.home / "journals"

    # ---- phases ----

    def _set_up(self) -> None:
        options = self.options
        self.show(
            f"seed {options.seed}: {options.stations} stations, {options.hosts} hosts in {len(self.workers)} processes"
        )
        self.operator.found()
        interrupts.check()
        self.operator.make_topics(self.names)
        if options.clusters:
            self.sites = self.operator.split()
            self.show(self.sites.describe())
        first, *joined = self._stations()
        self.cluster.enrol(self.names)
        if options.network:
            self.show(f"network {options.network}: {self._network}")
            for (_, end), proxy in self.cluster.links.of_hosts.items():
                if (end == RELAY) == (options.via == "relay"):
                    proxy.shape(self._network, seed=self.rng.getrandbits(32))
        for worker in self.workers:
            worker.start()
        for i, name in enumerate(self.names):
            interrupts.check()
            worker = self._worker(i)
            journal = {"journal": str(self._journals() / name)} if options.audit else {}
            worker.open(name, self.cluster.credentials[name], seed=options.seed, via=options.via, **journal)
        if options.network:
            self._wait_attached()
        others = f", and {len(joined)} more joined by invitation" if joined else ""
        self.show(f"{first.id} founded the group{others}; hosts are enrolled; the load begins")

    def _wait_attached(self) -> None:
        """Wait until all hosts are attached, so that the first faults of the run hit open sessions."""
        begun = time.monotonic()
        for i, name in enumerate(self.names):
            while (status := self._worker(i).status(name))["state"] != "open":
                if time.monotonic() - begun > self._wait_s_max:
                    raise WorkerFailed(f"{name} did not attach within {self._wait_s_max:.0f} s: {status['problem']}")
                time.sleep(STEP_S)
                interrupts.check()
        self.show(f"all hosts are attached after {time.monotonic() - begun:.1f} s")

    def _worker(self, i: int) -> Worker:
        return self.workers[i % len(self.workers)]

    def _load(self) -> None:
        begun = self._begun
        seconds = self.options.seconds
        self._subscribe()
        self.schedule.add(begun + 0.07 * seconds, self._revoke_permission)
        self._send_and_roam(self.workers)
        end = begun + seconds
        self.schedule.add(begun + 0.05 * seconds, self._fall_asleep)
        early, late = self.operator.join, self._kill_station
        if self.sites is not None:
            early, late = late, early
        self.schedule.add(begun + 0.10 * seconds, early)
        self.schedule.add(begun + 0.30 * seconds, lambda: self._when_at_rest(late))
        self.schedule.add(begun + 0.60 * seconds, self._kill_agents)
        if self.options.via == "relay":
            self.schedule.add(begun + 0.45 * seconds, self._kill_relay)
        self._plan_fault(begun + 1.0, end)
        self._follow(lambda: time.monotonic() >= end)
        # The operator's steps wait for each other, and a black hole can delay one. Give them time to catch up.
        self._follow(lambda: self._last_step_begun or time.monotonic() >= end + OVERTIME_S)

    def _when_at_rest(self, action: Callable[[], None]) -> None:
        """Run `action` as soon as no station is down, is joining, or lacks a changed setting."""
        if self.operator.at_rest():
            action()
        else:
            self.schedule.add(time.monotonic() + REST_POLL_S, lambda: self._when_at_rest(action))

    def _subscribe(self) -> None:
        """Subscribe every host to the restricted topic, and to the presence of the sleeper and of one neighbour."""
        for i, name in enumerate(self.names):
            for host in {self.sleeper, self.names[i - 1]} - {name}:
                self._worker(i).ask("subscribe", name, topic=Presence.topic(host))
            self._worker(i).ask("subscribe", name, topic=CREW)

    def _revoke_permission(self) -> None:
        if self.revoked_host != self.sleeper:
            worker = self._worker(self.names.index(self.revoked_host))
            self.operator.revoke_permission(
                self.revoked_host, lambda: worker.post("subscribe", self.revoked_host, topic=CREW)
            )

    def _send_and_roam(self, workers: list[Worker]) -> None:
        for worker in workers:
            for name in worker.hosts:
                worker.ask(
                    "load",
                    name,
                    duration_s=self.options.seconds,
                    rate=RATE,
                    direct=DIRECT,
                    to=[other for other in self.names if other != name],
                    on_topics=ON_TOPICS,
                    topics=[*OPEN_TOPICS, CREW],
                    toggle_s=TOGGLE_S,
                    toggled=OPEN_TOPICS,
                    roam_s=ROAM_S + ROAM_ROUND_TRIPS * self._network.round_trip_s,
                    stations=None,
                )

    def _heal(self) -> None:
        self.schedule.clear()
        for proxy in self.injector.proxies:
            proxy.heal()
        self.cluster.start()
        self.operator.end_load()
        for worker in self.workers:
            for name in worker.hosts:
                worker.post("quiet", name)
        self._wake_up()
        # A host that receives these last broadcasts has received everything before them, including topic messages.
        for i, name in enumerate(self.names):
            self._worker(i).ask("send", name, count=1, to=None, size=64)
        self.show("the load ends; all links are healed, and every host sends one last broadcast")

    def _wait_delivered(self) -> None:
        healed = time.monotonic()
        quiet_since = healed
        quiet_s = 1.0 + 2 * self._network.round_trip_s + self._network.stall_s

        def done() -> bool:
            nonlocal quiet_since
            now = time.monotonic()
            if self.progress.missing() or self.operator.awaited:
                quiet_since = now
            return now - quiet_since > quiet_s or now - healed > self._wait_s_max

        self._follow(done)
        if self.progress.missing():
            self.show(f"not delivered within {self._wait_s_max:.0f} s of healing: {self.progress.missing()}")
        for what in self.operator.awaited:
            self.show(f"did not happen within {self._wait_s_max:.0f} s of healing: {what}")

    def _follow(self, done: Callable[[], bool]) -> None:
        """Run scheduled actions, and print the progress once a second, until `done`."""
        shown_s = int(time.monotonic() - self._begun)
        while not done():
            time.sleep(STEP_S)
            interrupts.check()
            now = time.monotonic()
            self.schedule.run(now)
            self.progress.read()
            self.operator.poll()
            if now - self._begun >= shown_s + 1:
                shown_s = int(now - self._begun)
                self.show(f"{shown_s:4} s  {self._state()}")

    def _report(self, text: str) -> None:
        """Print an event with the time since the load started."""
        self.show(f"{time.monotonic() - self._begun:4.1f} s  - {text}")

    def _state(self) -> str:
        progress = self.progress
        asleep = frozenset({self.sleeper}) if self.slept else frozenset[str]()
        text = (
            f"sent {progress.sent:>6,}  delivered {progress.delivered:>8,}  pending {progress.missing(asleep):>5,}  "
            f"moves {progress.moves:>4}  cuts {self.faults.cuts:>3}"
        )
        down = [station.id for station in self.operator.members if station.process and not station.running]
        if down:
            text += f"  down: {', '.join(down)}"
        if self.slept:
            text += f"  pending for {self.sleeper}: {len(progress.missing_at(self.sleeper)):,}{self._backlog()}"
        return text

    def _backlog(self) -> str:
        """Describe the backlog on disk at the first running station that has one."""
        for station in self._stations():
            if (status := station.status()) and status["backlog"] and status["backlog"]["entries"]:
                return f" (backlog at {station.id}: {status['backlog']['entries']:,})"
        return ""

    # ---- faults ----

    def _stations(self) -> list[Station]:
        return self.cluster.stations

    def _plan_fault(self, when: float, end: float) -> None:
        def fault() -> None:
            self._inject_link_fault(end)
            self._plan_fault(time.monotonic() + self.rng.expovariate(1 / CUT_S), end)

        if when < end:
            self.schedule.add(when, fault)

    def _inject_link_fault(self, end: float) -> None:
        proxies = [proxy for proxy in self.injector.proxies if proxy.connections]
        if not proxies:
            return
        proxy: Proxy = self.rng.choice(proxies)
        kind = self.rng.choices(["cut", "black hole", "slow"], [6, 1, 1])[0]
        if kind == "cut":
            self.faults.cuts += proxy.cut()
            return
        if kind == "black hole":
            self.faults.black_holes += 1
            up, down = self.rng.choice([(True, True), (True, False), (False, True)])
            proxy.blackhole(up=up, down=down)
        else:
            self.faults.slowed += 1
            proxy.slow(delay_s=self.rng.uniform(0.05, 0.5))
        self.schedule.add(min(end, time.monotonic() + self.rng.uniform(1, 4)), proxy.heal)

    def _kill_relay(self) -> None:
        self.cluster.relay.kill()
        self._report("the relay is killed, and starts again")
        self.cluster.relay.start()

    def _kill_station(self) -> None:
        sites = self.sites
        station = self.rng.choice(self.operator.founders) if sites is None else sites.gateway
        station.kill()
        self.faults.station_crashes += 1
        until = "" if sites is None else ", if the standby forwards by then"
        self._report(f"{station.id} is killed (SIGKILL) under load; it restarts in {DOWN_S:.0f} s{until}")

        def back() -> None:
            station.spawn()
            self._report(f"{station.id} is restarted on its store")
            if sites is not None:
                self.operator.follow_return(sites)
            retirement = self._begun + 0.75 * self.options.seconds
            self.schedule.add(retirement, lambda: self._when_at_rest(self._retire))

        end = time.monotonic() + DOWN_S
        self.schedule.add(time.monotonic() + SET_S, lambda: self.operator.change_setting(station))
        if sites is None:
            self.schedule.add(end, back)
        else:
            self.operator.follow_takeover(sites, lambda: self.schedule.add(end, back))

    def _retire(self) -> None:
        self._last_step_begun = True
        self.operator.retire()

    def _kill_agents(self) -> None:
        worker = self.workers[0]
        worker.kill()
        self.faults.agent_crashes += len(worker.hosts)
        self._report(f"the agent process of {', '.join(worker.hosts)} is killed and restarted")
        worker.start()
        self._send_and_roam([worker])

    def _fall_asleep(self) -> None:
        if len(self.names) < 2:
            return
        self.slept = True
        worker = self._worker(len(self.names) - 1)
        worker.post("quiet", self.sleeper)
        worker.post("suspend", self.sleeper)
        self._report(f"{self.sleeper} is suspended; the stations keep its messages")
        self.operator.follow_sleep(self.sleeper)

    def _wake_up(self) -> None:
        if self.slept:
            self._worker(len(self.names) - 1).ask("resume", self.sleeper)
            self.operator.follow_wake(self.sleeper)
