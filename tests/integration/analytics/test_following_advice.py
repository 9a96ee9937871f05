"""A reader gets from a receipt's key to its message, and the audit's advice works at real stations."""

from __future__ import annotations

import json
import re
import shlex
from pathlib import Path
from typing import Any

import pytest

from examples.support.cluster import Cluster
from examples.support.commands import station_command
from roamcast.analytics import cli
from roamcast.analytics.engines.workspace import ref
from roamcast.mss_station.testing import LocalGroup
from tests.integration.audited_logs import assert_audit_is_clean
from tests.integration.outcomes import stored
from tests.support.harness import until

pytestmark = pytest.mark.long


def audit_all(home: Path) -> dict[str, Any]:
    cli.main([f"--logs={home}/logs", f"--out={home}/out", "--engine=local", "--date=all"])
    return dict(json.loads((home / "out/all/report.json").read_text()))


def follow(advice: str, directory: Path) -> str:
    """Run the first command of the advice at a station, and return its output."""
    _, *words = shlex.split(re.findall(r"`(mss-station .*?)`", advice)[0])
    return station_command(*(directory if word == "DIR" else word for word in words))


def test_the_key_of_a_receipt_finds_its_message(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with LocalGroup(1) as group:
        with group.agent("ann", journal=tmp_path / "journal") as ann, group.agent("bob") as bob:
            receipts = [ann.send("bob", text) for text in ("first", "second")]
            stored(*receipts)
            received = [bob.receive(timeout=60) for _ in receipts]
            bob.ack(received)
        assert_audit_is_clean(group, tmp_path / "logs")
    first, key = ("/".join(map(str, receipt.key)) for receipt in receipts)
    assert key == received[1].key_text

    for folder, event in (("logs", "order"), ("journal", "sent")):
        listing = "".join(station_command("logs", "show", path) for path in (tmp_path / folder).rglob("*.rclog"))
        assert re.findall(rf"(?m) {event} .* key=(\S+)$", listing) == [first, key]

    audit_all(tmp_path)
    capsys.readouterr()
    assert cli.main([f"--out={tmp_path}/out", "--date=all", "--message", key]) == 0
    timeline = capsys.readouterr().out
    assert f"a direct message to bob, key {key}\n" in timeline and first not in timeline
    assert "is ordered at position" in timeline


def test_the_advice_for_a_killed_station_works(tmp_path: Path) -> None:
    with LocalGroup(2) as group:
        killed, other = group.stations
        with group.agent("ann", "s1") as ann, group.agent("bob", "s2"):
            stored(ann.send("bob", "hello"))
        until(lambda: killed.status()["log"]["events"], "a block of the log")
        killed.kill()
        other.stop()
        station_command("logs", "upload", other.directory, tmp_path / "logs")
        report = audit_all(tmp_path)
        advice = report["missing"]["remedy"]
        assert report["verdict"] == "undecided" and "start it first" in advice and "at station s1" in advice
        assert re.search(r"1 not closed yet\n.*start it first", follow(advice, killed.directory))

        killed.start()
        killed.stop()
        assert "not closed" not in follow(advice, killed.directory)
    assert audit_all(tmp_path)["verdict"] == "clean"


def test_a_station_that_retires_without_an_event_leaves_a_log(tmp_path: Path) -> None:
    with Cluster(tmp_path / "group", 1, later=1, proxies=False) as cluster:
        first, second = cluster.stations[0], cluster.join(cluster.stations[0])
        cluster.start()
        cluster.wait_serving()
        station_command("stations", "retire", first.directory, second.id)
        second.wait_end()
        second.retired = True
        with cluster.agent("ann", "s1") as ann:
            stored(ann.broadcast("hello"))
        first.stop()
        for station in (first, second):
            station_command("logs", "verify", station.directory)
            station_command("logs", "upload", station.directory, tmp_path / "logs")
    report = audit_all(tmp_path)
    assert report["verdict"] == "clean", report["sentence"]
    assert [row["events"] > 0 for row in report["stations"]] == [True, False]


@pytest.mark.parametrize("returns_to", ["s1", "s2"])
def test_an_acknowledgement_at_the_return_is_no_online_time(tmp_path: Path, returns_to: str) -> None:
    with LocalGroup(2) as group:
        with group.agent("ann", "s1") as ann:
            with group.agent("bob", "s1") as bob:
                stored(ann.send("bob", "hello"))
                message = bob.receive(timeout=60)
                group.cut("bob")
                message.ack()
            group.restore("bob")
            group.agent("bob", returns_to).close()
        report = assert_audit_is_clean(group, tmp_path / "logs")
    [row] = report.workspace.rows(f"SELECT epoch, offline, wall - sent_at AS latency FROM {ref('counted_claims')}")
    assert row["epoch"] == 1 and row["offline"] == row["latency"] > 0
