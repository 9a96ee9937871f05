"""A station whose syncs are slow reports its disk, and keeps serving unless a peer is quicker."""

from __future__ import annotations

import pytest

from examples.support.cluster import Cluster
from examples.support.commands import station_command
from tests.integration.outcomes import stored
from tests.support import machine_faults
from tests.support.waiting import until


@pytest.mark.long
@pytest.mark.full("0.3")
@pytest.mark.parametrize("sync_s", [0.3, 2.5])
def test_a_slow_disk_is_a_problem_until_it_recovers(tmp_path, sync_s):
    with Cluster(tmp_path, 1, launch=machine_faults.launch) as group:
        station = group.station("s1")
        ada = group.agent("ada")

        def is_reported_after_a_message() -> bool:
            stored(ada.send("ada", "hello"))
            return "disk_slow" in [problem.kind for problem in station.admin.health().problems]

        machine_faults.slow_disk(station, sync_s)
        until(is_reported_after_a_message, "it reports its disk")
        health = station_command("health", station.directory, "--timeout", "60")
        assert health.startswith("ready\n")
        assert "problem (disk_slow): the disk is slow" in health
        assert "the disk is slow" in station_command("status", station.directory)
        until(lambda: "disk_slow" in station.output(), "the log has the problem")

        machine_faults.slow_disk(station, 0)
        until(lambda: not is_reported_after_a_message(), "the report ends")
