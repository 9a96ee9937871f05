"""A failover group of a release is upgraded one station at a time, while its applications keep working."""

from __future__ import annotations

from collections.abc import Callable
from copy import deepcopy
from pathlib import Path

import pytest

from tests.compat.accounts import hosts_that_are
from tests.compat.conftest import latest_in_ci
from tests.compat.deployment import Deployment, wait
from tests.compat.releases import SINCE_0_3, SINCE_0_4, V0_2, Release
from tests.compat.traffic import EVERYBODY, TOPIC, History, violations

STATIONS = ("north", "south", "east")
SENDERS = ("ada", "bob", "cyd", "dee")
SLEEPERS = ("eve", "fay")
"""Hosts that are absent from before the first upgrade until after the last."""
ROUND = len(SENDERS) + len(SLEEPERS) + 1
"""The messages in which a sender addresses each of its audiences once."""


class Fleet:
    """Stations and applications, each of which runs either the released or the current code."""

    def __init__(self, released: Deployment, current: Deployment) -> None:
        self.released = released
        self.current = current
        self.stations = dict.fromkeys(STATIONS, released)
        self.agents: dict[str, Deployment] = {}
        self.histories = {host: History() for host in (*SENDERS, *SLEEPERS)}
        released.create_group(*self.histories, stations=STATIONS, failover=True)
        released.admin(f"topics add north {TOPIC}")
        wait(lambda: all(TOPIC in released.admin(f"topics list {name}") for name in STATIONS), "all know the topic")

    def subscribe(self, host: str, version: Deployment, station: str) -> None:
        version.attach(host, station)
        version.call("submit", host, "subscribe", TOPIC)
        assert version.call("receive", host) == ("subscribed", TOPIC)
        version.call("invoke", host, "close")

    def open(self, host: str, version: Deployment) -> None:
        others = [other for other in self.histories if other != host]
        audiences = [*others, TOPIC, EVERYBODY] if host in SENDERS else []
        version.call("start_traffic", host, audiences, self.histories[host])
        self.agents[host] = version

    def close(self, host: str) -> None:
        self.histories[host] = self.agents.pop(host).call("close_traffic", host)

    def expect_progress(self) -> None:
        """Wait until every sender has received a round of new messages from every sender."""
        sent = {host: self.agents[host].call("traffic_sent", host) for host in SENDERS}
        self.expect_arrival({host: count + ROUND for host, count in sent.items()})

    def expect_arrival(self, numbers: dict[str, int]) -> None:
        def has_all(host: str) -> bool:
            newest = self.agents[host].call("traffic_newest", host)
            return all(newest.get(sender, 0) >= number for sender, number in numbers.items())

        for host in self.agents:
            wait(lambda host=host: has_all(host), f"{host} has received {numbers}")

    def gather_at(self, station: str) -> None:
        for host in SENDERS:
            self.agents[host].move(host, station)

    def interrupt(self, station: str, end: Callable[[Deployment, str], None], successor: Deployment) -> None:
        """End a station that has all senders. They must carry on without it, and then it starts as `successor`."""
        self.gather_at(station)
        end(self.stations[station], station)
        self.expect_progress()
        successor.start(station)
        self.stations[station] = successor
        wait(lambda: all(map(self._is_linked, STATIONS)), "all stations are linked")

    def _is_linked(self, station: str) -> bool:
        return all(link["linked"] for link in self.stations[station].query(f"status {station}")["links"])

    def roam(self) -> None:
        """Let every sender visit every station. At any time, the senders are spread over all of them."""
        for step in range(len(STATIONS)):
            for place, host in enumerate(SENDERS):
                self.agents[host].move(host, STATIONS[(place + step) % len(STATIONS)])
            self.expect_progress()

    def administer(self, source: str, target: str) -> None:
        """Check that a host which `source` enrols can use `target`, and that station mail arrives there."""
        there, here = self.stations[source], self.stations[target]
        host = f"from-{source}-to-{target}"
        there.admin(f"hosts enrol {source} {host} --out {host}.toml")
        wait(lambda: host in here.admin(f"hosts list {target}"), f"{target} knows {host}")
        there.attach(host, target)
        there.call("submit", host, "send", host, b"end")
        there.receive_until(host, b"end")
        there.call("invoke", host, "close")
        there.admin(f"message {source} {target} hello")
        wait(lambda: here.query(f"status {target}")["mail"]["inbox"]["mails"], f"{target} has the station mail")
        assert here.admin(f"messages {target}") == f"{source}\thello\n"

    def erase(self, source: str, target: str) -> None:
        """Erase the host of `administer` at `source`, and check that `target` does so too."""
        host = f"from-{source}-to-{target}"
        code, _, warnings = self.stations[source].run(f"mss-station hosts erase {source} {host}")
        assert code == 0 and "older release" not in warnings, warnings
        wait(lambda: host in hosts_that_are(self.stations[target], target, "erased"), f"{target} has erased {host}")

    def finish(self) -> None:
        """Stop sending, and close the agents when they have all that was sent to them."""
        self.expect_arrival({host: self.agents[host].call("stop_sending", host) for host in SENDERS})
        for host in list(self.agents):
            self.close(host)


@latest_in_ci(V0_2, *SINCE_0_3)
def test_a_group_is_upgraded_under_traffic(release: Release, released_code: Path, tmp_path: Path) -> None:
    with Deployment(tmp_path, released_code) as released, Deployment(tmp_path) as current:
        fleet = Fleet(released, current)
        versions = {"ada": released, "bob": released, "cyd": released, "dee": current, "eve": released, "fay": released}
        for place, (host, version) in enumerate(versions.items()):
            fleet.subscribe(host, version, STATIONS[place % len(STATIONS)])
        for host in SENDERS:
            fleet.open(host, versions[host])
        fleet.expect_progress()

        fleet.interrupt("north", Deployment.stop, current)
        fleet.roam()
        fleet.administer("north", "south")
        fleet.administer("east", "north")
        if release in SINCE_0_4:  # the features of station link 2.2 stay on in the mixed group
            for source, target in (("north", "south"), ("east", "north")):
                fleet.erase(source, target)
                fleet.stations[source].admin(f"config set {source} settings/spool-bytes-max 0")
        else:
            code, _, errors = current.run("mss-station config apply north open-signup")
            assert code == 2 and "first upgrade and start south, east" in errors
        fleet.interrupt("north", Deployment.kill, current)  # its hosts fail over to released stations

        fleet.close("cyd")
        fleet.open("cyd", current)
        fleet.interrupt("south", Deployment.stop, current)
        fleet.roam()
        fleet.interrupt("east", Deployment.kill, current)  # the last released station crashes and returns upgraded

        fleet.open("eve", released)
        fleet.open("fay", current)
        fleet.roam()
        fleet.interrupt("south", Deployment.kill, current)
        fleet.finish()
        assert list(violations(fleet.histories)) == []
        assert "the group has the profile" in current.admin("config apply north open-signup")

        current.stop(*STATIONS)
        current.audit(*STATIONS)


CORRECT = {
    "ada": History(["bob", EVERYBODY], ["stored"] * 2, [("ada", 2, {}), ("bob", 1, {"ada": 2})]),
    "bob": History([TOPIC], ["stored"], [("ada", 1, {}), ("ada", 2, {}), ("bob", 1, {"ada": 2})]),
}


@pytest.mark.quick
@pytest.mark.parametrize(
    ("spoil", "finding"),
    [
        (lambda bob: bob.received.pop(), "never got [1] from bob"),
        (lambda bob: bob.received.pop(0), "got 2 from ada when [1] was due"),
        (lambda bob: bob.received.append(("ada", 2, {})), "got 2 from ada when nothing was due"),
        (lambda bob: bob.received.append(bob.received.pop(1)), "before its cause, 2 from ada"),
        (lambda bob: bob.receipts.append("lost"), "receipts that are ['lost']"),
        (lambda bob: bob.surprises.append("Discontinuity()"), "got Discontinuity()"),
    ],
    ids=["lost", "skipped", "repeated", "overtaken", "receipt", "event"],
)
def test_the_judgement_finds_each_fault(spoil: Callable[[History], object], finding: str) -> None:
    histories = deepcopy(CORRECT)
    assert list(violations(histories)) == []
    spoil(histories["bob"])
    assert any(finding in violation for violation in violations(histories))
