"""Delivery logs of real runs verify after any kill, and the audit finds exactly what happened."""

from __future__ import annotations

import json
import shutil
import signal
import time
from collections.abc import Callable
from pathlib import Path

from examples.support.commands import station_command
from roamcast.analytics.model.verdict import CLEAN
from tests.integration.audited_logs import audited
from tests.support.forking import prepared_launch, run_forked, wait_for_directory_indefinitely
from tests.support.harness import PROMPT_S, Bench, until

PLACES = {"a": "s1", "b": "s2", "c": "s3", "d": "s1"}


def uploaded(bench: Bench, to: Path) -> Path:
    """Stop all stations, verify their logs, and upload them to `to`."""
    for station in bench.cluster.stations:
        if not station.retired:
            station.stop()
        result = run_forked("mss-station", "logs", "verify", station.directory, "--json")
        assert result.returncode == 0, result.stdout
        station_command("logs", "upload", station.directory, to)
    return to


def test_stations_that_are_killed_under_load_have_logged_all_once(make_bench: Callable[..., Bench]) -> None:
    bench = make_bench()
    bench.hosts(PLACES)
    for _ in range(6):
        bench.load(list(PLACES), rate=12, roam_s=1)
        bench.run_for(bench.rng.uniform(0.2, 0.8))
        station = bench.station(bench.rng.choice(["s1", "s2", "s3"]))
        station.kill()
        station.start()
    verdict = bench.settle()
    report = audited(uploaded(bench, bench.home / "uploaded"))
    found = [row for row in report.findings.to_pylist() if row["severity"] != "info"]
    assert report.verdict == CLEAN and not found, found[:5]
    # A message that was resent after a failover has several entries. The clean verdict shows that they were suppressed.
    entries = report.table("messages").to_pylist()
    counts = {(row["client"], row["number"]): row["message_count"] for row in entries if row["kind"] in (0, 1)}
    assert sum(counts.values()) == verdict.messages


def test_a_missing_log_prevents_a_clean_verdict(make_bench: Callable[..., Bench]) -> None:
    bench = make_bench()
    bench.hosts(PLACES)
    bench.load(list(PLACES), rate=12)
    bench.settle(more_than=50)
    folder = uploaded(bench, bench.home / "uploaded")
    assert audited(folder).verdict == CLEAN
    shutil.rmtree(next(folder.glob("*/s2-*")))
    assert audited(folder).verdict not in (CLEAN, "")


def test_restarts_that_overlap_and_uploads(make_bench: Callable[..., Bench]) -> None:
    bench = make_bench(stations=1)
    station, to = bench.station("s1"), bench.home / "uploads"
    with (station.directory / "station.toml").open("a") as file:
        file.write(f'\n[log]\nupload = "{to}"\n')
    bench.hosts({"a": "s1"})
    bench.send("a", 3)
    result = until(lambda: (log := station.status()["log"])["upload"]["last"] and log, "an upload")
    assert (result["segment"], result["problem"], result["upload"]["problem"]) == (1, None, None)
    assert "last upload 20" in station_command("status", station.directory)
    assert [path.name for path in to.glob("*/s1-*/*")] == ["keys.json"]
    station.launch = prepared_launch(wait_for_directory_indefinitely)
    for _ in range(2):  # a new process starts while the old one is still running
        old = station.process
        assert old is not None
        station.spawn()
        bench.send("a", 2)
        time.sleep(0.3)
        assert station.running and old.poll() is None
        old.send_signal(signal.SIGTERM)
        assert old.wait(PROMPT_S) == 0
        station.wait_ready()
        until(lambda: station.status()["log"]["upload"]["last"], "an upload")
    bench.settle()
    station.stop()
    result = run_forked("mss-station", "logs", "verify", station.directory, "--json")
    assert result.returncode == 0, result.stdout
    found = json.loads(result.stdout)
    assert [one["seq"] for one in found] == list(range(1, len(found) + 1)) and len(found) > 1
    assert {one["status"] for one in found} == {"closed"}
    copied = {int(path.stem) for path in to.glob("*/s1-*/*.rclog")}
    assert copied >= set(range(1, len(found)))  # the last segment is uploaded after the next start
