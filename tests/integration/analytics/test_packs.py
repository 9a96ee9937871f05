"""The audit of real stations and agents that exchange packs."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pyarrow.parquet as pq
import pytest

from examples.support.commands import station_command
from roamcast.analytics import cli
from roamcast.mss_station.testing import LocalGroup
from tests.integration.outcomes import stored

COUNT, BEFORE_RESTART = 300, 50


def test_a_pack_that_two_processes_read_is_clean_and_each_message_counts(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    logs, journals, out = tmp_path / "logs", tmp_path / "journals", tmp_path / "out"
    received = []
    with LocalGroup(2) as group:
        group.agent("bob", "s2", journal=journals / "bob").close()
        with group.agent("ann", "s1", journal=journals / "ann") as ann:
            stored(ann.send("bob", "alone"))
            stored(*ann.send_many("bob", [str(number) for number in range(COUNT - 1)]))
        for station, count in (("s2", BEFORE_RESTART), ("s1", COUNT - BEFORE_RESTART)):
            with group.agent("bob", station, journal=journals / "bob") as bob:
                wanted = len(received) + count
                while len(received) < wanted:
                    events = bob.receive_many(min(3, wanted - len(received)), timeout=30)
                    assert events
                    received += events
                    bob.ack(events)
        group.agent("bob", "s1", journal=journals / "bob").close()  # its HELLO repeats the last acknowledgement
        for name in ("s1", "s2"):
            group.station(name).stop()
            station_command("logs", "upload", group.station(name).directory, logs)
    shutil.copytree(journals, logs / LocalGroup.name / "journals")

    assert cli.main([f"--logs={logs}", f"--out={out}", "--engine=local", "--date=all", "--deliveries"]) == 0
    report = json.loads((out / "all/report.json").read_text())
    counts = report["counts"]
    assert (report["evidence"]["journals"], counts["messages"]["mail"], counts["deliveries"]) == (2, COUNT, COUNT)
    assert max(pq.read_table(out / "all/tables/messages.parquet")["message_count"].to_pylist()) > BEFORE_RESTART
    exported = [(row["slot"], row["n"]) for row in pq.read_table(out / "deliveries").to_pylist() if row["acked"]]
    assert exported == [tuple(message.id) for message in received]
    message = received[BEFORE_RESTART]
    for name in (message.key_text, "{}:{}".format(*message.id)):
        capsys.readouterr()
        assert cli.main([f"--out={out}", "--date=all", f"--message={name}"]) == 0
        assert "Message {}:{}: a direct message to bob, key {}\n".format(*message.id, message.key_text) in (
            capsys.readouterr().out
        )
