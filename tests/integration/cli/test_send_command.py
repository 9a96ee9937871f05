"""`mh-agent send` against real stations."""

from __future__ import annotations

import sqlite3
from contextlib import closing

from roamcast.mh_agent.cli import EXIT_UNCONFIRMED, main
from roamcast.mss_station.testing import LocalGroup
from tests.support.waiting import TIMEOUT_S, until


def send(group, timeout_s):
    return main(["send", str(group.credential("ada")), "--to", "ada", "--timeout", str(timeout_s), "hello"])


def test_a_new_device_sends_while_the_station_that_enrolled_it_is_down():
    with LocalGroup(2) as group:
        first, _ = group.stations
        group.enrol("ada", first.id)
        first.kill()
        assert send(group, TIMEOUT_S) == 0


def test_the_command_names_the_station_that_it_waits_for(capsys):
    with LocalGroup(1, hosts=["ada"]) as group:
        (station,) = group.stations
        with closing(sqlite3.connect(station.directory / "station.db", isolation_level=None)) as other:
            other.execute("BEGIN IMMEDIATE")

            def is_named():
                assert send(group, 2) == EXIT_UNCONFIRMED
                return f"pending: waiting for station {station.id}" in capsys.readouterr().err

            until(is_named, "the name of the station whose store is locked")
