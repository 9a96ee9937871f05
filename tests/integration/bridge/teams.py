"""The files of `examples/teams` on real stations, with a bridge and a worker."""

from __future__ import annotations

import json
import os
import sqlite3
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any, Self

from examples.support.commands import station_command
from examples.teams import device
from roamcast.mh_agent import Event, Message
from roamcast.mss_station.testing import LocalGroup
from tests.integration.bridge.conftest import Backend
from tests.support.waiting import until

EXAMPLE = Path(device.__file__).parent
SQL = (EXAMPLE / "teams.sql").read_text()
TEAM_LOCK = "    PERFORM FROM teams.teams WHERE id = team FOR NO KEY UPDATE;"
SQL_WITHOUT_TEAM_LOCK = SQL.replace(TEAM_LOCK, TEAM_LOCK.replace(" FOR NO KEY UPDATE", ""))

State = dict[str, tuple[int, dict[str, Any]]]
"""The version and the items of each team."""


def read_copy(db: sqlite3.Connection) -> State:
    state: State = {}
    for team, version, key, value in db.execute(
        "SELECT id, version, key, value FROM teams LEFT JOIN items ON team = id"
    ):
        items = state.setdefault(team, (version, {}))[1]
        if key is not None:
            items[key] = json.loads(value)
    return state


class Teams(Backend):
    """The host `backend`, with the example's schema and worker."""

    def start(self) -> None:
        self.active = self.bridge()
        self.sql(SQL)
        self.start_worker()

    def start_worker(self) -> None:
        self.worker = self.spawn(EXAMPLE / "worker.py")

    def spawn(self, *arguments: str | Path) -> subprocess.Popen[bytes]:
        process = subprocess.Popen([sys.executable, *arguments], env=os.environ | {"ROAMCAST_DATABASE": self.url})
        self.cleanup.enter_context(process)
        self.cleanup.callback(process.kill)
        return process

    def call(self, function: str, *values: object) -> None:
        self.sql(f"SELECT teams.{function}({', '.join(['%s'] * len(values))})", *values)

    def put(self, team: str, key: str, value: object) -> None:
        self.call("put", team, key, json.dumps(value))

    def set_up(self, name: str) -> Phone:
        """Create a team, its one member and that user's device, all with this name."""
        self.group.enrol(name, groups=["phones"])
        self.sql("INSERT INTO teams.teams VALUES (%s)", name)
        self.call("add_member", name, name)
        self.put(name, "first", 1)
        self.call("add_device", name, name)
        return Phone(self, name)

    def state_for(self, host: str) -> State:
        query = """
            SELECT id, version, (SELECT coalesce(jsonb_object_agg(key, value), '{}') FROM teams.items WHERE team = id)
            FROM teams.devices JOIN teams.members USING (user_id) JOIN teams.teams ON id = team WHERE host = %s"""
        return {team: (version, items) for team, version, items in self.sql(query, host)}

    def rows_for(self, host: str, kind: str) -> list[str]:
        """Return the states of a host's outbox rows of one kind."""
        query = "SELECT state FROM roamcast.outbox WHERE recipient = %s AND headers->>'teams' = %s ORDER BY id"
        return [state for (state,) in self.sql(query, host, kind)]

    def requests_of(self, host: str) -> int:
        return len(self.sql("SELECT 1 FROM roamcast.inbox WHERE sender = %s AND state = 'done'", host))

    def skip_pause(self, host: str) -> None:
        self.sql("UPDATE teams.devices SET probe_at = now() WHERE host = %s", host)

    def has_given_up(self, host: str) -> bool:
        self.skip_pause(host)
        return bool(self.sql("SELECT 1 FROM teams.devices WHERE host = %s AND is_behind AND tries_left <= 0", host))


class Phone:
    """A device that runs the example's `handle` during a `with` block, and records what it has seen."""

    def __init__(self, teams: Teams, name: str) -> None:
        self.teams, self.name, self.file = teams, name, teams.home / f"{name}.db"
        self.events: list[Event] = []
        self.copies: list[State] = [{}]
        """Its copy after each event."""

    def __enter__(self) -> Self:
        self.agent, self._is_running = self.teams.group.agent(self.name), True
        self._thread = threading.Thread(target=self._run)
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._is_running = False
        self._thread.join()
        self.agent.close()

    def _run(self) -> None:
        with closing(sqlite3.connect(self.file)) as db:
            db.executescript(f"{device.SCHEMA} PRAGMA synchronous = OFF")
            while self._is_running:
                if (event := self.agent.receive(0.05)) is not None:
                    device.handle(self.agent, db, event)
                    self.copies.append(read_copy(db))
                    self.events.append(event)

    def texts(self) -> list[str]:
        """Return the messages that are not part of the state."""
        return [event.text for event in self.events if isinstance(event, Message) and "teams" not in event.headers]

    def saved(self) -> tuple[State, bool] | None:
        """Return the copy in the file and whether it is behind, or None if the file has no tables yet."""
        with closing(sqlite3.connect(self.file)) as db, suppress(sqlite3.OperationalError):
            db.execute("BEGIN")
            return read_copy(db), device.is_behind(db)
        return None

    def wait_current(self) -> None:
        def is_current() -> bool:
            return self.saved() == (self.teams.state_for(self.name), False)

        until(is_current, f"{self.name} has the state of its teams")

    def run_program(self, *arguments: str) -> subprocess.Popen[bytes]:
        """Start device.py, or Python with these arguments in its place."""
        program = arguments or [EXAMPLE / "device.py"]
        return self.teams.spawn(*program, self.teams.group.credential(self.name), self.file)


@contextmanager
def run_teams(stations: int, url: str, home: Path) -> Iterator[Teams]:
    with LocalGroup(stations, proxies=False) as group:
        station_command("config", "apply", group.station("s1").directory, "open-signup")
        group.admin.settings.set("recipient-backlog-max", "1MiB")
        teams = Teams(group, url, home, "backend")
        with teams.cleanup:
            teams.start()
            yield teams
