"""The operator's actions during the demo: add a station, change a permission and a setting, and retire a station.

No action blocks. Each registers a condition and a continuation, which `Operator.poll` evaluates.
"""

from __future__ import annotations

import json
import random
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from examples.demo.progress import Progress
from examples.demo.sites import Sites
from examples.support import interrupts
from examples.support.cluster import Cluster, Station
from examples.support.commands import CommandFailed, station_command
from roamcast.mss_station.testing import wait_for

OPEN_TOPICS = ("road", "weather")
CREW = "crew"
"""The name of a host group, and of a topic that is restricted to that group."""

REVOKED_S = 1.5
"""The time for which a permission stays revoked."""

SETTING = "settings/away-max"
VALUE = "14d"
"""The change that is made while a station is down."""

RETIRE_STATIONS_MIN = 3
"""The smallest group from which a station is retired."""


@dataclass(frozen=True, slots=True)
class Expectation:
    """A condition that is expected to become true, and the action that follows it."""

    what: str
    holds: Callable[[], bool]
    then: Callable[[], None]
    optional: bool
    """Whether the condition can only become true under load. The run fails if any other condition stays false."""


class Operator:
    """The issuer of the ``mss-station`` commands. `report` receives one line for each step."""

    def __init__(self, cluster: Cluster, progress: Progress, rng: random.Random, report: Callable[[str], None]) -> None:
        self.cluster = cluster
        self.founders: list[Station] = []
        """The stations that exist when the load starts."""
        self.joined = 0
        self.retired = 0
        self._progress = progress
        self._rng = rng
        self._report = report
        self._awaited: list[Expectation] = []
        self._loaded = True
        self._sleeper_reported = False
        """Whether other hosts have seen the suspended host go offline."""

    @property
    def members(self) -> list[Station]:
        """The stations of the group, including those that are joining or down."""
        return self.cluster.members

    @property
    def awaited(self) -> list[str]:
        """The descriptions of the required conditions that are not true yet."""
        return [one.what for one in self._awaited if not one.optional]

    def at_rest(self) -> bool:
        """Return whether all stations serve hosts and no required condition is outstanding."""
        return not self.awaited and all(station.serves() for station in self.members)

    def poll(self) -> None:
        """Run the actions whose conditions have become true."""
        for one in [one for one in self._awaited if one.holds()]:
            self._awaited.remove(one)
            one.then()

    def end_load(self) -> None:
        """Drop the conditions that need load."""
        self._loaded = False
        self._awaited = [one for one in self._awaited if not one.optional]

    def found(self) -> None:
        """Start the first station, and let all others join except the last, which `join` adds under load."""
        self.cluster.start()
        for _ in self.cluster.spares[1:]:
            interrupts.check()
            self.cluster.join(self.cluster.stations[0])
            self.cluster.start()
            self.cluster.wait_serving()
        self.founders = self.cluster.stations[:]

    def make_topics(self, crew: Sequence[str]) -> None:
        """Create the topics and the host group, and turn presence on."""
        first = self.cluster.stations[0].directory
        station_command("config", "set", first, "settings/presence", "on")
        station_command("config", "set", first, "settings/presence-grace", "2s")
        station_command("host-groups", "set", first, CREW, *crew)
        station_command("topics", "add", first, CREW, "--send", f"@{CREW}", "--receive", f"@{CREW}")
        for topic in OPEN_TOPICS:
            station_command("topics", "add", first, topic)
        self.cluster.sync()

    def join(self) -> None:
        """Add the last station, invited by a random member."""
        if not self.cluster.spares:
            return
        sponsor = self._rng.choice(self.members)
        joining = self.cluster.join(sponsor)
        self._report(f"{joining.id} is invited by {sponsor.id} and requests to join")

        def start() -> None:
            if not joining.running:
                joining.spawn()
            self._await(f"{joining.id} serves", joining.serves, serves)

        def serves() -> None:
            self.joined += 1
            self._report(f"{joining.id} has joined; hosts learn of it when they next attach")
            self._await(f"a host at {joining.id}", lambda: joining.id in self._progress.first_at, first, optional=True)

        def first() -> None:
            self._report(f"{self._progress.first_at[joining.id]} is the first host at {joining.id}")

        self._await(f"{joining.id} is admitted", joining.has_joined, start)

    def split(self) -> Sites:
        """Split the founders into two sites, and wait until all have the setting."""
        sites = Sites(self.founders)
        sites.set()
        wait_for(
            lambda: all((station.status() or {}).get("clusters") for station in self.founders),
            "the cluster layout to replicate",
        )
        return sites

    def follow_takeover(self, sites: Sites, then: Callable[[], None]) -> None:
        """Expect the standby to take over while the gateway is down, and then call `then`."""

        def taken_over() -> None:
            self._report(f"{sites.standby.id} forwards between the sites in place of {sites.gateway.id}")
            then()

        self._await(f"{sites.standby.id} forwards", sites.taken_over, taken_over)

    def follow_return(self, sites: Sites) -> None:
        """Expect the standby to hand forwarding back to the restarted gateway."""
        gateway = sites.gateway.id
        line = f"{gateway} forwards again, and {sites.standby.id} is on standby"
        self._await(f"{gateway} forwards again", lambda: not sites.taken_over(), lambda: self._report(line))

    def change_setting(self, down: Station) -> None:
        """Change a setting while the station `down` is down, and expect it to replicate there after the restart."""
        others = [station for station in self.members if station is not down and station.serves()]
        if not others:
            return
        station = self._rng.choice(others)
        station_command("config", "set", station.directory, SETTING, VALUE)
        self._report(f"{SETTING} is set to {VALUE} at {station.id}, while {down.id} is down")

        def replicated() -> bool:
            return down.serves() and station_command("config", "get", down.directory, SETTING).split()[0] == VALUE

        self._await(
            f"{down.id} receives {SETTING}",
            replicated,
            lambda: self._report(f"the setting has replicated to {down.id}"),
        )

    def revoke_permission(self, host: str, subscribe: Callable[[], object]) -> None:
        """Remove a subscribed host from the restricted group, add it again later, and have it `subscribe` again."""
        states = self._progress.changes.setdefault((host, CREW), [])
        if "subscribed" not in states:
            what = f"{host} is subscribed to {CREW}"
            self._await(what, lambda: "subscribed" in states, lambda: self.revoke_permission(host, subscribe))
            return
        before = len(states)
        station = self._rng.choice([station for station in self.members if station.serves()])
        self._log("revoke", host)
        station_command("host-groups", "drop", station.directory, CREW, host)
        self._report(f"{host} is removed from the group {CREW} at {station.id}, which revokes its permissions")

        def ended() -> None:
            self._report(f"{host} is notified that its subscription to {CREW} has {states[-1]}")
            end = time.monotonic() + REVOKED_S
            self._await(f"{host} is back in the group {CREW}", lambda: time.monotonic() >= end, back)

        def back() -> None:
            station_command("host-groups", "add", station.directory, CREW, host)
            again()

        def again() -> None:
            """Subscribe, and retry while a station that lacks the new permission refuses."""
            asked = len(states)
            subscribe()
            self._await(
                f"{host} is subscribed to {CREW}",
                lambda: len(states) > asked,
                lambda: subscribed() if states[-1] == "subscribed" else again(),
            )

        def subscribed() -> None:
            self._report(f"{host} is back in the group, has subscribed again, and gets the retained message")

        self._await(
            f"{host} is notified of the revocation", lambda: len(states) > before and states[-1] != "subscribed", ended
        )

    def follow_sleep(self, host: str) -> None:
        """Expect other hosts to see a suspended host go offline."""
        away = self._progress.away

        def reported() -> None:
            self._report(f"presence reports {host} as offline")
            self._sleeper_reported = True

        self._await(f"{host} is reported offline", lambda: away.get(host, False), reported, optional=True)

    def follow_wake(self, host: str) -> None:
        """Expect other hosts to see the host come online, if they saw it go offline."""
        if self._sleeper_reported:
            self._await(f"{host} is reported online", lambda: not self._progress.away[host], lambda: None)

    def _log(self, event: str, host: str) -> None:
        """Write the start of an operator's action to a log for the checker."""
        line = {"event": event, "host": host, "topic": CREW, "t": time.monotonic_ns() // 1_000}
        with (self.cluster.directory / "logs" / "operator.jsonl").open("a") as log:
            log.write(json.dumps(line) + "\n")

    def retire(self) -> None:
        """Retire one station in order. A successor takes over its hosts."""
        if len(self.members) < RETIRE_STATIONS_MIN:
            return
        retiring = self._rng.choice(self.founders)
        station = self._rng.choice([station for station in self.members if station is not retiring])
        result = json.loads(station_command("stations", "retire", station.directory, retiring.id, "--json"))
        retiring.retired = True
        self._report(f"{retiring.id} is being retired in order; its successor is {result['heir']}")

        def ended() -> None:
            if retiring.wait_end():
                raise CommandFailed(f"{retiring.id} did not retire in order:\n{retiring.output()[-4000:]}")
            self.retired += 1
            self._report(f"{retiring.id} has handed over its hosts and exited")

        self._await(f"{retiring.id} exits", lambda: not retiring.running, ended)

    def _await(self, what: str, holds: Callable[[], bool], then: Callable[[], None], optional: bool = False) -> None:
        if self._loaded or not optional:
            self._awaited.append(Expectation(what, holds, then, optional))
