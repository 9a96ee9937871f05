"""The hosts of an endurance run: real agents in the demo's worker processes."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any

from examples.demo.progress import Progress
from examples.demo.worker_process import Worker
from examples.support.cluster import Cluster
from roamcast.mss_station import Admin
from roamcast.mss_station.admin.credentials import with_routes
from roamcast.mss_station.testing import wait_for
from roamcast.mss_station.testing.fault_proxy import FaultInjector
from tests.soak.real.plan import Plan

TOPIC = "news"
BODY_BYTES = 64
CATCH_UP_S = 300.0
LOWEST = 19
"""The nice value of the agents."""


class Fleet:
    """All enrolled hosts. The first `plan.attached` of them run; the others never attach."""

    def __init__(self, cluster: Cluster, injector: FaultInjector, plan: Plan) -> None:
        self._cluster = cluster
        self._plan = plan
        self._enrolled = [f"phone{number:05}" for number in range(plan.enrolled)]
        self.hosts = self._enrolled[: plan.attached]
        launchers = {f"w{number}": _Launcher() for number in range(1, plan.processes + 1)}
        self._launchers = launchers
        self.workers = [Worker(cluster.directory, name, launcher) for name, launcher in launchers.items()]
        self._worker_of = {host: self.workers[index % plan.processes] for index, host in enumerate(self.hosts)}
        self.proxies = {
            worker: {station.hosts: injector.proxy(station.hosts) for station in cluster.stations}
            for worker in self.workers
        }
        """The proxy in front of each station's endpoint, for each process."""
        self.progress = Progress(cluster.directory / "logs", self.hosts)

    def enrol(self) -> None:
        """Enrol all hosts, let them use the topic as one group, and wait until every station knows of that."""
        admin = Admin(self._cluster.stations[0].directory)
        admin.hosts.enrol_many(self._enrolled, self._cluster.directory / "hosts")
        admin.groups.add("trusted", self._enrolled)
        admin.groups.set("fleet", self._enrolled)
        admin.topics.add(TOPIC, send=["@fleet"], receive=["@fleet"])
        for station in self._cluster.stations:
            other = Admin(station.directory)
            _wait(lambda other=other: _is_replicated(other, len(self._enrolled)), f"{station.id} to know the fleet")

    def attach(self) -> None:
        """Open the agents, and spread them over the stations."""
        home = self._cluster.directory
        for worker in self.workers:
            self.start(worker)
        for host, worker in self._worker_of.items():
            file = home / "hosts" / f"{host}.toml"
            routes = {endpoint: proxy.endpoint for endpoint, proxy in self.proxies[worker].items()}
            file.write_text(with_routes(file.read_text(), routes))
            journal = str(home / "journals" / host)
            worker.open(host, file, seed=self._plan.seed, journal=journal, poll_s=self._plan.poll_s)
        self.wait_attached()
        self.spread()

    def start(self, worker: Worker) -> None:
        """Start or restart an agent process. At the priority of the others, that could take minutes."""
        worker.start()
        self._launchers[worker.name].lower_priority()

    def spread(self) -> None:
        """Attach the same third of the hosts at each station, because a station's memory depends on its connections."""
        stations = self._cluster.stations
        wanted = {host: stations[index % len(stations)].id for index, host in enumerate(self.hosts)}

        def is_done() -> bool:
            statuses = dict(zip(self.hosts, self.statuses(), strict=True))
            attached = {host: status["station"] for host, status in statuses.items() if status["state"] == "open"}
            for station in stations:
                misplaced = [host for host, at in attached.items() if at != station.id == wanted[host]]
                self.ask("move", misplaced, stations=[station.id])
            return attached == wanted

        _wait(is_done, "the hosts to spread over the stations")

    def ask(self, command: str, hosts: Iterable[str], **fields: Any) -> list[dict[str, Any]]:
        """Send one command to all these hosts at once, and return their replies."""
        posted = [(self._worker_of[host], self._worker_of[host].post(command, host, **fields)) for host in hosts]
        return [worker.reply(number) for worker, number in posted]

    def load(self, hosts: Iterable[str]) -> None:
        """Let these hosts send, roam and change their subscriptions until `settle`."""
        plan = self._plan
        self.ask(
            "load",
            hosts,
            duration_s=1e9,
            rate=plan.rate / plan.attached,
            to=self.hosts,
            direct=1 - plan.broadcasts - plan.on_topic,
            topics=[TOPIC],
            on_topics=plan.on_topic,
            toggled=[TOPIC],
            toggle_s=plan.roam_s,
            batched=0.1,
            stations=None,
            roam_s=plan.roam_s,
        )

    def statuses(self) -> list[dict[str, Any]]:
        """Return the status of every agent."""
        return [reply["status"] for reply in self.ask("status", self.hosts)]

    def wait_attached(self) -> None:
        """Wait until every agent has a session and nothing left to send."""

        def is_done() -> bool:
            return all(each["state"] == "open" and not each["outbox"] + each["backlog"] for each in self.statuses())

        _wait(is_done, "all hosts to attach and send their messages")

    def settle(self) -> None:
        """End the load, and wait until the recipients have acknowledged every message.

        `Progress` does not follow topics. So every host writes to one, whose broadcast then follows all messages.
        """

        def is_delivered() -> bool:
            self.progress.read()
            return not self.progress.missing()

        self.ask("quiet", self.hosts)
        first = self.hosts[0]
        for senders, to in ((self.hosts, first), ([first], None)):
            self.ask("send", senders, count=1, to=to, size=BODY_BYTES)
            self.wait_attached()
            _wait(is_delivered, "all messages to be delivered")


class _Launcher:
    """Starts the agent process of one worker."""

    def __init__(self) -> None:
        self._pid = 0

    def __call__(self, command: list[str], **options: Any) -> subprocess.Popen[Any]:
        process = subprocess.Popen(command, **options)
        self._pid = process.pid
        return process

    def lower_priority(self) -> None:
        """Give the process the lowest priority. Real hosts do not compete with the stations for a CPU."""
        os.setpriority(os.PRIO_PGRP, self._pid, LOWEST)
        with suppress(OSError):  # where Linux schedules each session as a group, `nice` counts only within it
            _wait(lambda: _lowers_group(self._pid), "the agents' priority to be lowered")


def _lowers_group(pid: int) -> bool:
    try:
        Path(f"/proc/{pid}/autogroup").write_text(str(LOWEST))
    except BlockingIOError:  # Linux allows ten changes per second
        return False
    return True


def _is_replicated(admin: Admin, hosts: int) -> bool:
    sizes = {group.name: len(group.hosts) for group in admin.groups.list()}
    return bool(admin.topics.list()) and sizes.get("fleet") == sizes.get("trusted") == len(admin.hosts.list()) == hosts


def _wait(condition: Callable[[], object], what: str) -> None:
    wait_for(condition, what, CATCH_UP_S)
