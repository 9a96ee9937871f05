"""The stations of a run, each with its HTTP API. Only the run's `Code` opens their stores."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import httpx

from examples.support.cluster import Cluster, Station
from examples.support.ports import free_port
from roamcast.mss_station import ControlError
from roamcast.mss_station.testing import GroupError, wait_for
from roamcast.mss_station.testing.waiting import poll
from tests.soak.faults import stop_cleanly
from tests.soak.operations.code import Code
from tests.soak.operations.history import History, Span
from tests.soak.small.group import expect
from tests.support.apis import ADMIN, write_tokens
from tests.support.passing_days import Calendar

DOWN_AFTER_S = 3
PATIENCE_S = 120
"""The limit of any wait that may include a transfer of the configuration."""


class Group(Cluster):
    """A lone station under `open-signup`, and `later` spare ones."""

    def __init__(self, home: Path, later: int, code: Code, history: History) -> None:
        self.code = code
        self.calendar = Calendar(home / "calendar")
        code.prepare = self.calendar.follow
        self._history = history
        self._urls: dict[Station, str] = {}
        self.leaving: set[Station] = set()
        """The stations that were told to retire, and may therefore exit."""
        super().__init__(home, 1, later=later, launch=code.launch)
        self._tokens = write_tokens(home / "tokens", f"{ADMIN} admin\n")
        client = httpx.Client(
            headers={"Authorization": f"Bearer {ADMIN}"},
            timeout=PATIENCE_S,
            trust_env=False,
            limits=httpx.Limits(max_keepalive_connections=0),
        )
        self._client = self._cleanup.enter_context(client)

    def _found(self, topics: Sequence[str], settings: Mapping[str, Any]) -> None:
        (first,) = self.stations
        identity = ("--id", first.id, "--group", self.name, "--hosts", first.hosts, "--stations", first.stations)
        self.code.check("init", first.directory, *identity, "--profile", "open-signup")
        first.write_routes()

    # ---- processes ----

    def add(self, token: str) -> Station:
        """Join a spare station with an invitation, and start its API but not the station."""
        station = self.spares.pop(0)
        station.join(token)
        if not station.has_joined(PATIENCE_S):
            raise GroupError(f"{station.id} has not joined in time:\n{station.output()[-2000:]}")
        self.start_api(station)
        self.stations.append(station)
        return station

    def start_api(self, station: Station) -> None:
        port = free_port()
        arguments = ["api", str(station.directory), "--listen", str(port), "--token-file", str(self._tokens)]
        log = self.directory / f"{station.id}-api.log"
        with log.open("ab") as output:
            process = self.code.launch(arguments, output, os.environ)
        self._cleanup.callback(process.wait)
        self._cleanup.callback(process.kill)
        wait_for(lambda: "started" in log.read_text(), f"the API of {station.id}")
        self._urls[station] = f"http://127.0.0.1:{port}/v1"

    @contextmanager
    def down(self, *stations: Station, cleanly: bool = False) -> Iterator[None]:
        """Kill or stop the stations, and record their downtime. Afterwards start all at once, and wait for answers.

        Unlike `faults.killed`, this allows a retiring station to exit instead of answering.
        """
        for station in stations:
            self._check_running(station)
            self._history.downtimes.setdefault(station.id, []).append(Span(self._history.now()))
            if cleanly:
                stop_cleanly(station)
            else:
                station.kill()
        yield
        for station in stations:
            station.spawn()
        for station in stations:
            with suppress(GroupError):
                station.wait_ready()
            self._check_running(station)
            self._history.downtimes[station.id][-1].end = self._history.now()

    def kill_and_start(self, *stations: Station) -> None:
        """Kill the stations, and start them again at once."""
        with self.down(*stations):
            pass

    def _check_running(self, station: Station) -> None:
        if not station.running and not self.has_left(station):
            raise GroupError(f"{station.id} has exited with code {station.wait_end()}:\n{station.output()[-2000:]}")

    def has_left(self, station: Station) -> bool:
        return station in self.leaving and station.process.poll() == 0

    def peers_of(self, station: Station) -> list[Station]:
        return [each for each in self.members if each is not station and not self.has_left(each)]

    # ---- HTTP ----

    def ask(self, station: Station, method: str, path: str, body: object = None) -> httpx.Response:
        try:
            return self._client.request(method, self._urls[station] + path, json=body)
        except httpx.TransportError as error:
            raise GroupError(f"the API of {station.id} does not answer {method} {path}: {error!r}") from None

    def get(self, station: Station, path: str) -> Any:
        """Return the answer to a GET, which is repeated while the station is unavailable. Raises GroupError."""
        responses: list[httpx.Response] = []

        def is_answered() -> bool:
            responses.append(self.ask(station, "GET", path))
            return responses[-1].status_code != 503

        poll(is_answered, PATIENCE_S)
        if not responses[-1].is_success:
            raise GroupError(f"GET {path} at {station.id}: {responses[-1].text}")
        return responses[-1].json()

    # ---- waiting ----

    def wait_linked(self, station: Station, linked: bool = True) -> None:
        """Wait until a station and each of its peers hear each other, or until none does."""

        def obstacles() -> Iterable[str]:
            for peer in self.peers_of(station):
                for one, other in ((station, peer), (peer, station)):
                    self._check_running(one)
                    if _hears(one, other) != linked:
                        yield f"{one.id} to {other.id}"

        expect(obstacles, f"the links of {station.id} are {'up' if linked else 'down'}")

    def wait_all_ready(self) -> None:
        def obstacles() -> Iterable[str]:
            for station in self.members:
                self._check_running(station)
                if not (health := station.admin.health()).ready:
                    yield f"{station.id}: {health.text}"

        expect(obstacles, "the stations are ready", PATIENCE_S)

    def wait_retired(self, station: Station) -> None:
        def obstacles() -> Iterable[str]:
            self._check_running(station)
            if station.running:
                yield str(summary(station).get("group", {}).get("retiring"))

        expect(obstacles, f"{station.id} exits", PATIENCE_S)
        self._check_running(station)
        station.retired = True


def is_ready(station: Station) -> bool:
    try:
        return station.admin.health().ready
    except ControlError:  # it was killed before it could answer
        return False


def summary(station: Station) -> dict[str, Any]:
    """Return a station's status without its hosts; nothing if it does not answer."""
    try:
        return station.admin.status(summary=True).details
    except ControlError:
        return {}


def count_entries(station: Station) -> int:
    return summary(station).get("configuration", {}).get("entries", 0)


def _hears(station: Station, peer: Station) -> bool:
    links = summary(station).get("links", ())
    return any(link["id"] == peer.id and link["linked"] and link["heard_s"] < DOWN_AFTER_S for link in links)
