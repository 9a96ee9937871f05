"""One story in which a station ails while it has every duty. As a script, it puts that station on a private volume.

The station s3 is the gateway between two clusters, and the last station of most hosts. `tell` returns how long each
duty took from the start of the ailment, as the applications saw it. It fails if one is not done during the ailment.

    python -m tests.integration.group.ailments VOLUME RESULT.json
"""

from __future__ import annotations

import json
import math
import re
import shutil
import sqlite3
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import batched
from pathlib import Path

from standardwebhooks import Webhook, WebhookVerificationError

from examples.support.cluster import Cluster, Station
from roamcast.mh_agent import Agent, Message, Presence
from roamcast.middleware.errors import Error
from roamcast.mss_station import NotNow
from roamcast.mss_station.store import STORE_NAME
from tests.support import incoming_links, machine_faults
from tests.support.small_volume import fill
from tests.support.waiting import TIMEOUT_S, until

CLUSTERS = "north: s1 s3 s4 / south: s2 s3 s4 / standbys: s4"
SECRET = "whsec_" + "c2VjcmV0" * 4
BEYOND_WINDOW = 2_500
"""More messages than a full disk and the send window together have room for."""
ROUND_TRIPS = 30


# ---- the ailments ----


@contextmanager
def dead(group: Cluster, station: Station) -> Iterator[None]:
    station.kill()
    yield
    station.start()


@contextmanager
def full_disk(group: Cluster, station: Station) -> Iterator[None]:
    filler = fill(station.directory.resolve().parent)
    yield
    filler.unlink()


@contextmanager
def locked_store(group: Cluster, station: Station) -> Iterator[None]:
    with closing(sqlite3.connect(station.directory / STORE_NAME, timeout=TIMEOUT_S)) as other:
        other.execute("BEGIN IMMEDIATE")
        yield


@contextmanager
def frozen(group: Cluster, station: Station) -> Iterator[None]:
    station.freeze()
    yield
    station.thaw()


@contextmanager
def deaf(group: Cluster, station: Station) -> Iterator[None]:
    incoming_links.hold(group, station)
    yield
    incoming_links.reconnect(group, station)


@contextmanager
def mute(group: Cluster, station: Station) -> Iterator[None]:
    for peer in group.stations:
        if peer is not station:
            group.links.of_stations[station.id, peer.id].blackhole(up=True, down=False)
            group.links.of_stations[peer.id, station.id].blackhole(up=False, down=True)
    yield
    incoming_links.reconnect(group, station)


def with_fault(set_fault: Callable[[Station, float], None], value: float):
    @contextmanager
    def ail(group: Cluster, station: Station) -> Iterator[None]:
        set_fault(station, value)
        try:
            yield
        finally:
            set_fault(station, 0)

    return ail


AILMENTS = {
    "dead": dead,
    "full-disk": full_disk,
    "failing-disk": with_fault(machine_faults.fail_syncs, 1),
    "slow-disk": with_fault(machine_faults.slow_disk, 1.5),
    "hanging-disk": with_fault(machine_faults.slow_disk, math.inf),
    "locked-store": locked_store,
    "clock-ahead": with_fault(machine_faults.shift_clock, 3600),
    "clock-behind": with_fault(machine_faults.shift_clock, -3600),
    "frozen": frozen,
    "deaf": deaf,
    "mute": mute,
}


# ---- the applications ----


class Backend(ThreadingHTTPServer):
    """The receiver of the wake-up guide. `woken` has the hosts of the requests that it has accepted."""

    def __init__(self) -> None:
        woken = self.woken = []

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers["content-length"]))
                try:
                    event = Webhook(SECRET).verify(body, dict(self.headers))
                except WebhookVerificationError:
                    return self.send_error(401)
                woken.extend(host["name"] for host in event["data"]["hosts"])
                self.send_response(204)
                self.end_headers()

            def log_message(self, *arguments) -> None:
                pass

        super().__init__(("127.0.0.1", 0), Handler)
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def serve(self, station: Station) -> None:
        """Become the webhook of a station that has not started yet."""
        (key := station.directory / "wakeup.key").touch(0o600)
        key.write_text(SECRET)
        with (station.directory / "station.toml").open("a") as file:
            file.write(f'\n[wakeup]\nurl = "http://127.0.0.1:{self.server_port}/"\n')

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()


def send(sender: Agent, to: str, text: str) -> None:
    assert sender.send(to, text).wait(TIMEOUT_S) == "stored", sender.status


def receive(agent: Agent) -> str:
    event = agent.receive(TIMEOUT_S)
    assert isinstance(event, Message), (event, agent.status)
    event.ack()
    return event.text


def converse(one: Agent, other: Agent, turns: int) -> None:
    for turn in range(turns):
        for sender, recipient in ((one, other), (other, one)):
            sender.send(recipient.name, f"turn {turn}")
            assert receive(recipient) == f"turn {turn}"


def drained(agent: Agent) -> list[str]:
    """Return the messages of a drain that claims to be complete."""
    texts, drain = [], agent.drain(TIMEOUT_S)
    for event in drain:
        texts.append(event.text)
        event.ack()
    assert drain.complete, drain.problem
    return texts


class Story:
    """The hosts, and a method for each duty."""

    def __init__(self, group: Cluster, backend: Backend) -> None:
        self.group, self.backend = group, backend
        places = {
            "s1": ["caller", "office", "watcher", "north", "source"],
            "s2": ["south", "sink"],
            "s3": ["attached", "sleeper", "waker", "leaver", "courier"],
        }
        for station, names in places.items():
            group.enrol(names, station)
        group.enrol("unopened", "s3")
        self.hosts = hosts = {name: group.agent(name, station) for station, names in places.items() for name in names}
        for name in ("attached", "leaver"):
            hosts["watcher"].subscribe(Presence.topic(name))
        self.online = {}
        self._watch_until(attached=True, leaver=True)
        for name in ("sleeper", "waker"):
            hosts[name].suspend()
            until(lambda name=name: group.admin.status(host=name).details["host"]["home"] == 3, f"{name} is at s3")

    def _watch_until(self, **online: bool) -> None:
        while not online.items() <= self.online.items():
            event = self.hosts["watcher"].receive(TIMEOUT_S)
            assert event is not None, self.online
            if isinstance(event, Presence):
                self.online[event.host] = event.online
            event.ack()

    def attached_hosts(self) -> None:
        converse(self.hosts["attached"], self.hosts["caller"], ROUND_TRIPS)

    def wake_ups(self) -> None:
        send(self.hosts["office"], "sleeper", "wake up")
        until(lambda: "sleeper" in self.backend.woken, "the backend has accepted a request")

    def drains(self) -> None:
        send(self.hosts["office"], "waker", "waiting")
        time.sleep(5)  # a push takes its time, and no station can know at once that it is cut off
        assert drained(self.hosts["waker"]) == ["waiting"]

    def presence(self) -> None:
        self.hosts["leaver"].close(0)
        self._watch_until(attached=True, leaver=False)

    def forwarding(self) -> None:
        converse(self.hosts["north"], self.hosts["south"], ROUND_TRIPS)

    def copies(self) -> None:
        for numbers in batched(range(BEYOND_WINDOW), 500, strict=True):
            texts = [f"{number:02000}" for number in numbers]
            receipts = self.hosts["source"].send_many("sink", texts)
            assert [receive(self.hosts["sink"]) for _ in texts] == texts
            assert receipts[-1].wait(TIMEOUT_S) == "stored"

    def enrolments(self) -> None:
        """Enrol a host at a healthy station, and open the first device of one that s3 has enrolled."""
        enrolled = self.group.station("s1").admin.hosts.enrol("newcomer")
        assert not enrolled.single_copy
        (file := self.group.directory / "newcomer.toml").touch(0o600)
        file.write_text(self.group.route(enrolled.credential))
        with Agent(file) as newcomer:
            converse(self.group.agent("unopened"), newcomer, 1)

    def check_refusals(self, station: Station) -> None:
        """Check that a station with a failed store says so, and gives no answer that may be wrong."""
        cause = station.admin.health().text
        for request, remedy in (
            (station.admin.hosts.waiting, "ask another"),
            (lambda: station.admin.hosts.enrol("refused"), cause),
        ):
            try:
                request()
            except NotNow as error:
                assert remedy in str(error), error
            else:
                raise AssertionError(f"{request} was answered")
        assert station.status()["uplinks"] == cause

    def recovery(self, station: Station) -> None:
        """Check that the station serves again, and that nothing comes twice."""

        def is_ready() -> bool:
            with suppress(Error):
                return station.admin.health().ready
            return False

        until(is_ready, "the station takes its duties back")
        courier = self.hosts["courier"]
        until(
            lambda: courier.move(station.id) or courier.wait_for(lambda: _is_at(courier, station), 2), "a host returns"
        )
        converse(courier, self.hosts["south"], 1)
        for name in ("attached", "sink", "north"):
            converse(courier, self.hosts[name], 1)
        assert drained(self.hosts["sleeper"]) == ["wake up"]
        assert drained(self.hosts["waker"]) == []


def _is_at(agent: Agent, station: Station) -> bool:
    return (agent.status["state"], agent.status["station"]) == ("open", station.id)


DUTIES = ("attached_hosts", "drains", "wake_ups", "presence", "forwarding", "copies", "enrolments")


def tell(home: Path, ailment: str, volume: Path | None = None) -> dict[str, float]:
    """Run the story, and return the seconds that each duty took."""
    with ExitStack() as stack:
        backend = stack.enter_context(Backend())
        settings = {"lowest-agent-version": "0.6.0"}  # in packs, `copies` would stay within the send window
        group = stack.enter_context(closing(Cluster(home, 4, launch=machine_faults.launch, settings=settings)))
        s3 = group.station("s3")
        if volume is not None:
            s3.directory.symlink_to(shutil.move(s3.directory, volume))
        for station in group.stations:
            backend.serve(station)
        group.admin.settings.set("presence", "on")
        group.admin.settings.set("clusters", CLUSTERS)
        group.start()
        story = Story(group, backend)

        def timed(duty: str) -> float:
            getattr(story, duty)()
            return round(time.monotonic() - began, 1)

        with AILMENTS[ailment](group, s3), ThreadPoolExecutor(len(DUTIES)) as pool:
            began = time.monotonic()
            seconds = dict(zip(DUTIES, pool.map(timed, DUTIES), strict=True))
            if ailment in ("full-disk", "failing-disk", "locked-store"):
                story.check_refusals(s3)
        story.recovery(s3)
        assert len(re.findall(r"stands-aside\b(?!-)", s3.output())) <= 2, "the station does not flap"
        return seconds


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        Path(sys.argv[2]).write_text(json.dumps(tell(Path(directory), "full-disk", Path(sys.argv[1]))))
    print("fine")
