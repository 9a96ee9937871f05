"""Logs, reports and carried state on an S3-compatible server."""

from __future__ import annotations

import io
import json
import subprocess
import sys
import uuid
from collections.abc import Iterator
from datetime import date
from pathlib import Path
from typing import Any

import fsspec
import pyarrow.parquet as pq
import pytest
from botocore.exceptions import EndpointConnectionError
from fsspec.implementations.arrow import ArrowFSWrapper
from fsspec.implementations.memory import MemoryFileSystem
from pyarrow.fs import LocalFileSystem

from roamcast.analytics import cli
from roamcast.analytics.ingest.folders import LogFolder
from roamcast.analytics.nightly import carried
from roamcast.analytics.storage import object_store
from roamcast.analytics.storage.interface import PublishError
from roamcast.analytics.storage.outputs import open_output
from roamcast.mss_station.cli import main as station
from tests.compat.releases import RECORDED_AT, V0_1
from tests.integration.analytics.buckets import FILES, audit, contents, s3, seen_by_readers, start_a_run, write_day
from tests.integration.analytics.s3_server import S3Server
from tests.unit.analytics.reports import DAY
from tests.unit.analytics.signed_logs import folder, upload

FIRST_DAY = RECORDED_AT.date()
SECOND_DAY = date.fromordinal(FIRST_DAY.toordinal() + 1)
BOTH_DAYS = f"{FIRST_DAY}..{SECOND_DAY}"


@pytest.fixture(autouse=True)
def elsewhere_and_later(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(cli, "today", lambda: date.max)
    monkeypatch.setattr("roamcast.analytics.report.page._day_in_plots", lambda summary: "")
    monkeypatch.setattr("roamcast.analytics.overview.page._charts", lambda days: "")


def test_two_nights_continue_from_the_state_in_the_bucket(
    bucket: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    recorded = V0_1.unpack("audit", tmp_path)
    s3().put(f"{recorded}/uploaded/", f"{bucket}/logs/", recursive=True)
    s3().pipe_file(f"{bucket}/logs/_SUCCESS", b"")
    assert audit(bucket, FIRST_DAY) == 0
    assert f"{bucket}/audit/{FIRST_DAY}/report.html" in capsys.readouterr().out
    s3().rm_file(min(s3().glob(f"{bucket}/logs/fleet/north-*/*.rclog")))  # only the state says that it is settled
    assert audit(bucket, SECOND_DAY, "--deliveries") == 0

    report = json.loads(s3().cat_file(f"{bucket}/audit/{SECOND_DAY}/report.json"))
    assert cli.main([f"--logs={recorded}/uploaded", "--out=local", "--engine=local", f"--date={BOTH_DAYS}"]) == 0
    assert report["hosts"] == json.loads((tmp_path / "local" / str(SECOND_DAY) / "report.json").read_text())["hosts"]
    assert {name.partition("/")[0] for name in contents(f"{bucket}/audit")} == {
        f"{FIRST_DAY}",
        f"{SECOND_DAY}",
        "deliveries",
        "sources",
        "warehouse",
        "index.html",
        "index.json",
        "metrics.prom",
    }
    daily = pq.read_table(f"{bucket}/audit/warehouse/daily".removeprefix("s3://"), filesystem=s3())
    assert daily.column("day").to_pylist() == [str(FIRST_DAY), str(SECOND_DAY)]
    exported = pq.read_table(f"{bucket}/audit/deliveries".removeprefix("s3://"), filesystem=s3())
    assert exported.num_rows >= report["counts"]["deliveries"] > 0
    assert audit(bucket, SECOND_DAY, "--host", report["hosts"]["worst"][0]["host"]) == 0
    assert not list(tmp_path.rglob("s3:*"))


@pytest.mark.long
def test_a_range_is_published_with_one_write_a_second_to_a_key(
    s3_server: S3Server, bucket: str, tmp_path: Path
) -> None:
    s3().put(f"{V0_1.unpack('audit', tmp_path)}/uploaded/", f"{bucket}/logs/", recursive=True)
    with s3_server.one_write_a_second() as refused:
        assert audit(bucket, BOTH_DAYS) == 0
    published = contents(f"{bucket}/audit")
    assert refused and not [name for name in published if name.startswith(".")]
    assert list(json.loads(published["index.json"])["days"]) == [str(FIRST_DAY), str(SECOND_DAY)]
    for day in (FIRST_DAY, SECOND_DAY):
        assert json.loads(published[f"{day}/report.json"])["verdict"] == "clean"
        assert json.loads(published[f"sources/{day}/sources.json"])["end"]


@pytest.mark.long
def test_the_advised_command_repairs_an_uploaded_segment(
    bucket: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def damaged_files() -> int:
        audit(bucket, "all")
        findings = json.loads(s3().cat_file(f"{bucket}/audit/all/report.json"))["counts"]["findings"]["undecided"]
        return int(findings.get("segment_damaged", 0))

    directories = [path.parent for path in V0_1.unpack("group", tmp_path).rglob("station.toml")]
    for directory in directories:
        assert station(["logs", "upload", str(directory), f"{bucket}/logs"]) == 0
    path = min(s3().glob(f"{bucket}/logs/**/*.rclog"))
    data = bytearray(s3().cat_file(path))
    data[len(data) // 2] ^= 1
    s3().pipe_file(path, bytes(data))
    assert damaged_files() == 1
    assert f"logs upload --repair DIR {bucket}/logs`" in capsys.readouterr().out
    for directory in directories:
        assert station(["logs", "upload", "--repair", str(directory), f"{bucket}/logs"]) == 0
    assert damaged_files() == 0


def test_an_upload_needs_no_right_to_delete(bucket: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    from s3fs import S3FileSystem

    call, methods = S3FileSystem._call_s3, []

    async def recording(system: Any, method: str, *arguments: Any, **options: Any) -> Any:
        methods.append(method)
        return await call(system, method, *arguments, **options)

    monkeypatch.setattr(S3FileSystem, "_call_s3", recording)
    directory = min(V0_1.unpack("group", tmp_path).rglob("station.toml")).parent
    for _ in range(2):
        assert station(["logs", "upload", str(directory), f"{bucket}/logs"]) == 0
    assert set(methods) <= {"list_objects_v2", "head_object", "get_object", "put_object"}
    names = [Path(name).name for name in contents(f"{bucket}/logs")]
    assert methods.count("put_object") == len(names) + 1 > 2 and not any(name.startswith(".") for name in names)


def test_an_upload_creates_no_bucket(bucket: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    directory = min(V0_1.unpack("group", tmp_path).rglob("station.toml")).parent
    assert station(["logs", "upload", str(directory), f"{bucket}-typo/logs"]) == 3
    assert "bucket does not exist" in capsys.readouterr().err
    assert not s3().exists(f"{bucket}-typo")


@pytest.mark.parametrize("content", [b"new", b"new and too long", b""])
def test_a_station_may_replace_its_keys_while_they_are_read(s3_server: S3Server, bucket: str, content: bytes) -> None:
    path = f"{bucket}/north/keys.json"
    s3().pipe_file(path, b"old")
    logs = LogFolder(None, bucket)
    with s3_server.pausing(r"GET .*/keys\.json", lambda: s3().pipe_file(path, content)):
        assert list(logs.key_files(8)) == [("north/keys.json", content[:8])]


def test_a_station_may_repair_a_segment_after_the_listing(s3_server: S3Server, bucket: str, tmp_path: Path) -> None:
    s3().put(f"{upload(tmp_path / 'logs')}/", f"{bucket}/logs/", recursive=True)
    path = min(s3().glob(f"{bucket}/logs/**/*.rclog"))
    intact = s3().cat_file(path)
    s3().pipe_file(path, intact[:-1])
    with s3_server.pausing(r"GET .*/keys\.json", lambda: s3().pipe_file(path, intact)):
        assert audit(bucket, "all", "--out=local") == 0


class ArrowDisk(ArrowFSWrapper):
    """The local disk behind the wrapper through which fsspec serves HDFS."""

    def __init__(self) -> None:
        super().__init__(LocalFileSystem())


def test_a_file_system_of_pyarrow_serves_keys_and_locks(tmp_path: Path) -> None:
    fsspec.register_implementation("arrowdisk", ArrowDisk)
    url = f"arrowdisk://{tmp_path}"
    (tmp_path / "keys.json").write_bytes(b"keys and more")
    assert list(LogFolder(None, url).key_files(4)) == [("keys.json", b"keys")]
    with open_output(url).locked(), pytest.raises(PublishError, match="another audit is running"):
        start_a_run(url)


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


@pytest.mark.long("copying")
@pytest.mark.parametrize("moment", ["uploading", "copying"])
def test_a_killed_run_leaves_the_last_report_and_state(s3_server: S3Server, bucket: str, moment: str) -> None:
    old = dict.fromkeys(("tables/old", "state.json", "report.json"), b"old")
    s3().pipe({f"{bucket}/day/{name}": data for name, data in old.items()})
    assert subprocess.run([sys.executable, "-c", KILLED, bucket, moment]).returncode == 9
    assert contents(f"{bucket}/day").items() >= old.items()
    expected = old if moment == "uploading" else dict.fromkeys(("tables/new", "state.json", "report.json"), b"new")
    assert seen_by_readers(bucket, {*old, "tables/new"}) == expected
    with pytest.raises(PublishError, match="in 120 s if it was killed"):
        start_a_run(bucket)
    s3_server.age(bucket, 120)
    start_a_run(bucket)
    assert contents(bucket) == {f"day/{name}": data for name, data in expected.items()}


@pytest.fixture
def memory() -> Iterator[str]:
    """The URL of a folder in fsspec's memory file system, which is much faster than the server."""
    url = f"memory://{uuid.uuid4().hex}"
    fsspec.filesystem("memory").makedirs(url)
    yield url
    fsspec.filesystem("memory").rm(url, recursive=True)


@pytest.mark.long
def test_readers_see_the_committed_run_if_the_copy_stops(
    memory: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The first run knows only one station. The second one stops when it has copied its first tables."""
    logs = upload(tmp_path / "logs")
    copy = MemoryFileSystem.cp_file

    def copy_some(system: MemoryFileSystem, source: str, target: str) -> None:
        if target.endswith("orders.parquet"):
            raise OSError("connection reset")
        copy(system, source, target)

    def run(*options: str) -> int:
        return cli.main(["--out", memory, "--engine=local", f"--date={DAY}", *options])

    assert run("--logs", str(folder(logs, 1))) == 4
    monkeypatch.setattr(MemoryFileSystem, "cp_file", copy_some)
    assert run("--logs", str(logs)) == 3
    assert json.loads(fsspec.filesystem("memory").cat_file(f"{memory}/{DAY}/report.json"))["verdict"] == "undecided"
    capsys.readouterr()
    assert run("--message", "1:4") == run("--host", "bob") == 0
    timelines = capsys.readouterr().out
    assert timelines.count("1:4 is ordered") == 2 and "begins session 1" in timelines
    assert not carried.load_before(open_output(memory), "9999-12-31").provisional


def test_a_new_day_is_visible_once_it_is_committed(memory: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(MemoryFileSystem, "cp_file", lambda *_: 1 / 0)
    with pytest.raises(PublishError, match="the next run does that"):
        write_day(open_output(memory), b"new")
    assert open_output(memory).folders_with("report.json") == ["day"]


@pytest.mark.parametrize("moment", ["uploading", "copying"])
def test_a_run_that_starts_meanwhile_disturbs_nothing(
    memory: str, moment: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def copy_after_another_run(system: MemoryFileSystem, *paths: str) -> None:
        patch.undo()
        start_a_run(memory)
        system.cp_file(*paths)

    with monkeypatch.context() as patch:
        if moment == "copying":
            patch.setattr(MemoryFileSystem, "cp_file", copy_after_another_run)
        write_day(open_output(memory), b"new", lambda: start_a_run(memory))
    assert seen_by_readers(memory, FILES) == dict.fromkeys(FILES, b"new")
    assert len(fsspec.filesystem("memory").find(memory)) == len(FILES)


def test_an_upload_that_was_removed_changes_nothing(memory: str, monkeypatch: pytest.MonkeyPatch) -> None:
    write_day(open_output(memory), b"old")
    monkeypatch.setattr(object_store, "ABANDONED_SECONDS", 0)
    with pytest.raises(PublishError, match="nothing was changed"):
        write_day(open_output(memory), b"new", lambda: start_a_run(memory))
    manifest = json.dumps({"folder": "day", "files": FILES}).encode()
    fsspec.filesystem("memory").pipe(
        {f"{memory}/.day.x.1.part/{name}": manifest for name in ("manifest.json", FILES[0])}
    )
    start_a_run(memory)
    assert seen_by_readers(memory, FILES) == dict.fromkeys(FILES, b"old")
    assert len(fsspec.filesystem("memory").find(memory)) == len(FILES)


@pytest.mark.parametrize("name", [".rclog", "keys.json", "state.json"])
@pytest.mark.parametrize("moment", ["opening", "reading"])
def test_a_network_failure_is_reported_as_such(
    memory: str,
    name: str,
    moment: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    system = fsspec.filesystem("memory")
    system.put(f"{upload(tmp_path / 'logs')}/", f"{memory}/logs/", recursive=True)
    system.pipe_file(f"{memory}/audit/2027-01-14/state.json", carried.CarriedState("2027-01-14").text().encode())
    real = MemoryFileSystem._open

    class Broken(io.BytesIO):
        def read(self, size: int | None = -1) -> bytes:
            raise ConnectionResetError("connection reset")

    def failing(system: MemoryFileSystem, path: str, *arguments: Any, **options: Any) -> Any:
        if not path.endswith(name):
            return real(system, path, *arguments, **options)
        if moment == "opening":
            raise EndpointConnectionError(endpoint_url=memory)  # not an OSError
        return Broken()

    monkeypatch.setattr(MemoryFileSystem, "_open", failing)
    monkeypatch.delattr(MemoryFileSystem, "cat_file")  # the inherited method opens the file
    assert audit(memory, DAY) == 3
    assert "check the connection and try again" in capsys.readouterr().err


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
