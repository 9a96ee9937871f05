"""Logs, reports and carried state on an S3-compatible server."""

from __future__ import annotations

import json
import subprocess
import sys
from datetime import date
from pathlib import Path
from typing import Any

import fsspec
import pyarrow.parquet as pq
import pytest

from roamcast.analytics import cli
from roamcast.analytics.storage.interface import PublishError
from roamcast.analytics.storage.outputs import open_output
from roamcast.mss_station.cli import main as station
from tests.compat.archives import RECORDED_AT, unpack
from tests.integration.analytics.jvm import FAST_JAVA
from tests.unit.analytics.test_files import DAY
from tests.unit.analytics.test_keys import upload

FIRST_DAY = RECORDED_AT.date()
SECOND_DAY = date.fromordinal(FIRST_DAY.toordinal() + 1)


@pytest.fixture(autouse=True)
def elsewhere_and_later(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(cli, "today", lambda: date.max)
    monkeypatch.setattr("roamcast.analytics.report.page._day_in_plots", lambda summary: "")


def s3() -> Any:
    return fsspec.filesystem("s3", use_listings_cache=False)


def contents(url: str) -> dict[str, bytes]:
    root = url.removeprefix("s3://") + "/"
    return {path.removeprefix(root): s3().cat_file(path) for path in s3().find(url)}


def audit(bucket: str, day: object, *options: str) -> int:
    return cli.main(
        ["--logs", f"{bucket}/logs", "--out", f"{bucket}/audit", "--engine=local", f"--date={day}", *options]
    )


def test_two_nights_continue_from_the_state_in_the_bucket(
    bucket: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    recorded = unpack("audit", tmp_path)
    s3().put(f"{recorded}/uploaded/", f"{bucket}/logs/", recursive=True)
    s3().pipe_file(f"{bucket}/logs/_SUCCESS", b"")
    assert audit(bucket, FIRST_DAY) == 0
    assert f"{bucket}/audit/{FIRST_DAY}/report.html" in capsys.readouterr().out
    s3().rm_file(min(s3().glob(f"{bucket}/logs/fleet/north-*/*.rclog")))  # only the state says that it is settled
    assert audit(bucket, SECOND_DAY, "--deliveries") == 0

    report = json.loads(s3().cat_file(f"{bucket}/audit/{SECOND_DAY}/report.json"))
    assert report["hosts"] == json.loads((recorded / "audit" / str(SECOND_DAY) / "report.json").read_text())["hosts"]
    assert {name.partition("/")[0] for name in contents(f"{bucket}/audit")} == {
        f"{FIRST_DAY}",
        f"{SECOND_DAY}",
        "deliveries",
    }
    exported = pq.read_table(f"{bucket}/audit/deliveries".removeprefix("s3://"), filesystem=s3())
    assert exported.num_rows >= report["counts"]["deliveries"] > 0
    assert audit(bucket, SECOND_DAY, "--host", report["hosts"]["worst"][0]["host"]) == 0
    assert not list(tmp_path.rglob("s3:*"))


def test_the_advised_command_repairs_an_uploaded_segment(
    bucket: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def damaged_files() -> int:
        audit(bucket, "all")
        findings = json.loads(s3().cat_file(f"{bucket}/audit/all/report.json"))["counts"]["findings"]["undecided"]
        return int(findings.get("segment_damaged", 0))

    directories = [path.parent for path in unpack("group", tmp_path).rglob("station.toml")]
    for directory in directories:
        assert station(["logs", "upload", str(directory), f"{bucket}/logs"]) == 0
    path = min(s3().glob(f"{bucket}/logs/**/*.rclog"))
    data = bytearray(s3().cat_file(path))
    data[len(data) // 2] ^= 1
    s3().pipe_file(path, bytes(data))
    assert damaged_files() == 1
    assert "logs upload --repair DIR DEST" in capsys.readouterr().out
    for directory in directories:
        assert station(["logs", "upload", "--repair", str(directory), f"{bucket}/logs"]) == 0
    assert damaged_files() == 0


KILLED = """
import os, sys
from roamcast.analytics.storage.outputs import open_output

output = open_output(sys.argv[1])
if sys.argv[2] == "copying":
    copy = output._system.cp_file
    output._system.cp_file = lambda *paths: (copy(*paths), os._exit(9))
with output.locked(), output.replacing("day", "killed") as create:
    for name in ("tables/new", "state.json", "report.json"):
        with create(name) as file:
            file.write(b"new")
    if sys.argv[2] == "uploading":
        os._exit(9)
"""


@pytest.mark.parametrize("moment", ["uploading", "copying"])
def test_a_killed_run_leaves_the_last_report_and_state(bucket: str, moment: str) -> None:
    old = dict.fromkeys(("tables/old", "state.json", "report.json"), b"old")
    s3().pipe({f"{bucket}/day/{name}": data for name, data in old.items()})
    assert subprocess.run([sys.executable, "-c", KILLED, bucket, moment]).returncode == 9
    assert contents(f"{bucket}/day").items() >= old.items()
    with open_output(bucket).locked():
        expected = old if moment == "uploading" else dict.fromkeys(("tables/new", "state.json", "report.json"), b"new")
        assert contents(bucket) == {f"day/{name}": data for name, data in expected.items()}


def test_a_failed_upload_leaves_nothing(bucket: str) -> None:
    with (
        pytest.raises(PublishError, match="nothing was changed"),
        open_output(bucket).replacing("day", "run") as create,
    ):
        with create("state.json") as file:
            file.write(b"new")
        raise OSError("connection reset")
    assert contents(bucket) == {}


def test_folders_that_do_not_exist(bucket: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert audit(bucket, DAY) == 3
    assert f"{bucket}/logs: no such directory" in capsys.readouterr().err
    assert audit(f"{bucket}-none", DAY) == 3
    assert "reports cannot be written here" in capsys.readouterr().err


READS = """
import sys
from roamcast.analytics.engines.spark.engine import SparkEngine
from roamcast.analytics.engines.workspace import Workspace
from roamcast.analytics.ingest import decoding, folders, keys, loading

with SparkEngine.started(".", master="local[1]", conf={"spark.driver.extraJavaOptions": sys.argv[2]}) as engine:
    folder = folders.LogFolder(engine, sys.argv[1])
    loaded = loading.load(Workspace(engine), folder, decoding.Decoder(bool, keys.load(folder)[0]))
    print(*(file.status for file in loaded.segments))
"""


def test_spark_tasks_read_through_fsspec_if_hadoop_lacks_the_scheme(bucket: str, tmp_path: Path) -> None:
    s3().put(f"{upload(tmp_path / 'logs')}/", f"{bucket}/logs/", recursive=True)
    url = f"{bucket}/logs".replace("s3:", "s3a:")
    done = subprocess.run([sys.executable, "-c", READS, url, FAST_JAVA], capture_output=True, text=True)
    assert done.stdout == "closed closed\n", done.stderr
