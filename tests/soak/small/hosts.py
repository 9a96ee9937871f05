"""The hosts of a run: real agents in two of the demo's worker processes."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from typing import Any

from examples.demo.history import load
from examples.demo.worker_process import Worker
from roamcast.mh_agent import Presence
from roamcast.mss_station.system.files import write_new
from tests.soak.small.clocks import launch_script
from tests.soak.small.group import TOPICS, Group, expect
from tests.soak.small.scenario import Scenario

NAMES = ("ada", "bob", "cy", "dee", "eve")
AGENT_SETTINGS = {"ping_active": 1_000_000, "backoff_max": 1_000_000, "ack_delay": 200_000}
LOAD = {
    "duration_s": 1e9,
    "rate": 4,
    "batched": 0.15,
    "to": NAMES,
    "direct": 0.35,
    "topics": TOPICS,
    "on_topics": 0.45,
    "toggled": TOPICS[1:],
    "toggle_s": 3,
    "answered": 0.15,
    "stations": None,
    "roam_s": 4,
}


class Hosts:
    """All hosts. Their application logs are in `logs/` of the group's directory, and their journals in `journals/`."""

    def __init__(self, group: Group, scenario: Scenario) -> None:
        self._group = group
        self._seed = scenario.seed
        self._kept = [TOPICS[0], Presence.topic("*")]
        self.workers = [Worker(group.directory, name, launch_script) for name in ("w1", "w2")]
        self.worker_of = {host: self.workers[index % 2] for index, host in enumerate(NAMES)}
        self.absent: set[str] = set()
        """The hosts that a side fault keeps from the stations."""

    @property
    def present(self) -> list[str]:
        return [host for host in NAMES if host not in self.absent]

    def open(self) -> None:
        """Enrol the hosts, and start their agents."""
        for worker in self.workers:
            worker.start()
        self._group.enrol(NAMES)
        for host, worker in self.worker_of.items():
            journal = str(self._group.directory / "journals" / host)
            worker.open(host, self._group.credential(host), seed=self._seed, journal=journal, settings=AGENT_SETTINGS)

    def ask(self, command: str, hosts: Iterable[str], **fields: Any) -> dict[str, dict[str, Any]]:
        """Send one command to these hosts at once, and return their replies."""
        posted = {host: self.worker_of[host].post(command, host, **fields) for host in hosts}
        return {host: self.worker_of[host].reply(number) for host, number in posted.items()}

    def statuses(self, hosts: Iterable[str]) -> dict[str, dict[str, Any]]:
        return {host: reply["status"] for host, reply in self.ask("status", hosts).items()}

    def load(self, hosts: Iterable[str] = NAMES) -> None:
        """Let these hosts send, answer, roam and change their subscriptions."""
        self.ask("load", hosts, kept=self._kept, **LOAD)

    def give_new_device(self, host: str, credential: str) -> None:
        """Let the next process of the host's worker use this credential, with a new state file."""
        worker = self.worker_of[host]
        file = self._group.directory / "hosts" / f"{host}-{worker.boots}.toml"
        write_new(file, self._group.route(credential), 0o600)
        worker.hosts[host]["file"] = str(file)

    def wait_attached(self, hosts: Collection[str]) -> None:
        def detached() -> Iterable[str]:
            return (_describe(status) for status in self.statuses(hosts).values() if status["state"] != "open")

        expect(detached, "the hosts are attached")

    def introduce_stations(self) -> None:
        """Reconnect the hosts that do not know all stations. A host depends on the stations that it knows."""
        members = {station.id for station in self._group.members}

        def uninformed() -> Iterable[str]:
            for host, status in self.statuses(NAMES).items():
                if not members <= set(status["stations"]):
                    if status["state"] == "open":
                        self.ask("network_changed", [host])
                    yield _describe(status)

        expect(uninformed, "the hosts know all stations")

    def exchange_messages(self, hosts: Collection[str], unless: Callable[[], bool] = bool) -> None:
        """Quieten these hosts, and wait until each has received a last broadcast from each.

        They have then received all that they sent to each other, except what is lost. The wait ends early once
        `unless` is true.
        """
        self.ask("quiet", hosts)
        self._wait_sent(hosts, unless)
        self.ask("send", hosts, count=1, to=None, size=64)
        last = {host: status["sent"] for host, status in self._wait_sent(hosts, unless).items()}

        def behind() -> Iterable[str]:
            for status in self.statuses(hosts).values():
                if lacking := [uid for sender, uid in last.items() if status["heard"].get(sender) != uid]:
                    yield f"{_describe(status)} lacks {', '.join(lacking)}"

        expect(lambda: () if unless() else behind(), "the hosts hear each other")

    def _wait_sent(self, hosts: Collection[str], unless: Callable[[], bool]) -> dict[str, dict[str, Any]]:
        def sending() -> Iterable[str]:
            statuses = self.statuses(hosts).values()
            return (_describe(each) for each in statuses if each["state"] != "open" or each["outbox"] + each["backlog"])

        expect(lambda: () if unless() else sending(), "the hosts are attached and have their receipts")
        return self.statuses(hosts)

    def log_receipts(self) -> None:
        """Let each host log the final receipts of its messages, including those of its killed processes.

        A new device knows nothing of the old one's messages. Those that had a receipt keep it.
        """
        for host, events in load((self._group.directory / "logs").glob("*.jsonl")).events.items():
            keys: dict[str, object] = {}
            answered = set()
            for event in events:
                if event.kind == "sent":
                    keys[event.uid] = event.key
                elif event.kind == "receipt":
                    answered.add(event.uid)
                elif event.kind == "lost":
                    keys = {uid: key for uid, key in keys.items() if uid not in answered}
            self.ask("receipts", [host], keys=keys)


def _describe(status: dict[str, Any]) -> str:
    details = ", ".join(f"{key} {status[key]}" for key in ("station", "outbox", "problem", "waiting") if status[key])
    return f"{status['name']} ({status['state']}, {details})"
