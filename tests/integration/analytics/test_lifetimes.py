"""The audit of real stations and agents between which messages expire."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

from examples.support.commands import station_command
from roamcast.analytics import cli
from roamcast.mss_station.testing import LocalGroup
from tests.integration.lifetimes import BRIEF_S, LONG_S, outlive
from tests.integration.outcomes import stored, texts


def test_messages_that_expire_at_a_station_and_in_an_agent_are_no_deliveries(tmp_path: Path) -> None:
    logs, journal = tmp_path / "logs", tmp_path / "journal"
    with LocalGroup(2) as group:
        sender = group.agent("ann", "s1")
        group.agent("bob", "s2", journal=journal).close()
        stored(sender.send("bob", "expires at the station", ttl=BRIEF_S))
        outlive()
        with group.agent("bob", "s1", journal=journal) as bob:
            stored(sender.send("bob", "expires in the agent", ttl=BRIEF_S))
            outlive()
            stored(sender.send("bob", "in time", ttl=LONG_S), sender.send("bob", "end"))
            assert texts(bob) == ["in time"]
        group.agent("bob", "s1", journal=journal).close()  # its HELLO repeats the last acknowledgement
        for name in ("s1", "s2"):
            group.station(name).stop()
            station_command("logs", "upload", group.station(name).directory, logs)

    for journals in (0, 1):
        if journals:
            shutil.copytree(journal, logs / LocalGroup.name / "journals" / "bob")
        assert cli.main([f"--logs={logs}", f"--out={tmp_path}/out", "--engine=local", "--date=all"]) == 0
        report = json.loads((tmp_path / "out/all/report.json").read_text())
        counts = report["counts"]
        assert (report["evidence"]["journals"], counts["deliveries"], counts["expired"]) == (journals, 2, 2)
