"""A request that the object store refuses or fails is never taken for missing or damaged evidence."""

from __future__ import annotations

from datetime import date
from pathlib import Path

import pytest
from s3fs import S3FileSystem

from roamcast.analytics import cli
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.analytics.storage.interface import PublishError
from roamcast.analytics.storage.outputs import open_output
from tests.integration.analytics.buckets import FILES, audit, contents, s3, seen_by_readers, start_a_run, write_day
from tests.integration.analytics.s3_server import S3Server
from tests.unit.analytics import uploads
from tests.unit.analytics.reports import DAY
from tests.unit.analytics.signed_logs import upload

ERRORS = {403: "ExpiredToken", 500: "InternalError", 503: "SlowDown"}

READS = [
    r"PUT .*/\.writable",
    r"DELETE .*/\.writable",
    r"PUT .*/\.lease\.\w+\.probe",
    r"PUT .*/\.lease\.1\?",
    r"LIST .*prefix=audit/",
    r"LIST .*prefix=logs/",
    r"GET .*/keys\.json",
    r"GET .*/s2-\w+/\d+\.rclog",
    r"HEAD .*/state\.json",
    r"GET .*/state\.json",
    r"GET .*/index\.json",
    r"HEAD .*/report\.json",
    r"PUT .*/index\.json",
]
"""The kinds of requests that an audit makes before it publishes a folder."""

WRITES = {
    r"PUT .*\.part/state\.json": b"old",
    r"LIST .*\.part/": b"old",
    r"PUT .*/manifest\.json": b"old",
    r"COPY .*/report\.json": b"new",
    r"LIST .*prefix=day/": b"new",
    r"DELETE .*/manifest\.json": b"new",
    r"POST .*\?delete": b"new",
}
"""The kinds of requests that replace a folder, with the content that readers see if they fail."""


@pytest.fixture(autouse=True)
def without_retries(bucket: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("AWS_MAX_ATTEMPTS", "1")
    monkeypatch.setattr(S3FileSystem, "retries", 1)
    S3FileSystem.clear_instance_cache()
    monkeypatch.setattr(cli, "today", lambda: date.max)
    monkeypatch.setattr("roamcast.analytics.report.page._day_in_plots", lambda summary: "")
    monkeypatch.setattr("roamcast.analytics.overview.page._charts", lambda days: "")


@pytest.mark.full("403")
@pytest.mark.long
@pytest.mark.parametrize("status", ERRORS)
def test_an_audit_that_cannot_read_publishes_nothing(
    s3_server: S3Server, bucket: str, tmp_path: Path, status: int, capsys: pytest.CaptureFixture[str]
) -> None:
    s3().put(f"{upload(tmp_path)}/", f"{bucket}/logs/", recursive=True)
    published = {"2027-01-14/state.json": CarriedState("2027-01-14").text().encode(), "index.json": b"{}"}
    s3().pipe({f"{bucket}/audit/{name}": data for name, data in published.items()})
    for request in READS:
        with s3_server.refusing(request, status, ERRORS[status]) as refused:
            assert audit(bucket, DAY) == 3 and refused, request
        said = capsys.readouterr().err
        assert bucket in said and "damaged" not in said and "unexpected" not in said, request
        assert contents(f"{bucket}/audit").keys() - {".writable"} == published.keys(), request


@pytest.mark.long
@pytest.mark.parametrize("status", ERRORS)
def test_a_folder_that_cannot_be_written_is_old_or_new(s3_server: S3Server, bucket: str, status: int) -> None:
    for request, seen in WRITES.items():
        s3().pipe({f"{bucket}/day/{name}": b"old" for name in FILES})
        with s3_server.refusing(request, status, ERRORS[status]) as refused, pytest.raises(PublishError):
            write_day(open_output(bucket), b"new")
        assert refused and seen_by_readers(bucket, FILES) == dict.fromkeys(FILES, seen), request
        start_a_run(bucket)
        assert contents(f"{bucket}/day") == dict.fromkeys(FILES, seen), request


@pytest.mark.long
def test_archived_segments_that_are_settled_are_not_needed(s3_server: S3Server, bucket: str, tmp_path: Path) -> None:
    uploads.upload(uploads.three_days(), tmp_path / "logs")
    assert uploads.audit(tmp_path, f"{uploads.DAYS[0]}..{uploads.DAYS[1]}") == 0
    s3().put(f"{tmp_path}/logs/", f"{bucket}/logs/", recursive=True)
    with s3_server.refusing(r"GET .*/00000001\.rclog", 403, "InvalidObjectState"):
        assert uploads.audit(tmp_path, uploads.DAYS[2], f"--logs={bucket}/logs") == 0


@pytest.mark.long
def test_an_archived_file_that_is_no_segment_is_ignored(
    s3_server: S3Server, bucket: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (upload(tmp_path) / "notes.txt").write_text("no segment")
    s3().put(f"{tmp_path}/", f"{bucket}/logs/", recursive=True)
    with s3_server.refusing(r"GET .*/notes\.txt", 403, "InvalidObjectState"):
        assert audit(bucket, DAY) == 0
    assert "notes.txt (the store refuses access" in capsys.readouterr().out
