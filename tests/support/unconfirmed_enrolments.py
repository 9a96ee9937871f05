"""Cut a station off after its peers have told it that some names are free, and before it writes their records."""

from __future__ import annotations

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from examples.support.cluster import Cluster, Station
from roamcast.mss_station import NewHost, OutcomeUnknown
from roamcast.mss_station.cli import main
from roamcast.mss_station.requests.enrolment_races import EnrolmentRaces
from roamcast.mss_station.testing.local_station import fork_command
from tests.support.waiting import until


def launch(arguments, output, environment):
    """Start a station for `enrol_unconfirmed`."""
    return fork_command(arguments, output, environment, _run)


def _run(arguments: list[str]) -> int:
    check, pause = EnrolmentRaces._check_may_write, Path(arguments[1]).with_suffix(".pause")

    def check_and_pause(*arguments) -> None:
        check(*arguments)
        if pause.exists():
            pause.write_text("reached")
            until(lambda: not pause.exists(), "the links are cut")

    EnrolmentRaces._check_may_write = check_and_pause
    return main(arguments)


def enrol_unconfirmed(group: Cluster, station: Station, hosts: Sequence[NewHost]) -> None:
    """Leave `station` cut off, with records of `hosts` that no peer has."""
    (pause := station.directory.with_suffix(".pause")).touch()
    with ThreadPoolExecutor(1) as pool:
        call = pool.submit(station.admin.hosts.enrol_many, hosts, group.directory / "unconfirmed")
        until(pause.read_text, "the station is about to write")
        group.cut(station.id)
        pause.unlink()
        with pytest.raises(OutcomeUnknown, match=r"not confirmed.*try again"):
            call.result()
