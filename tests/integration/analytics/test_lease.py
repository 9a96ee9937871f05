"""Runs that overlap on an S3-compatible server."""

from __future__ import annotations

import threading
from contextlib import ExitStack
from datetime import timedelta

import pytest
from moto.core.utils import utcnow

from roamcast.analytics.storage.interface import PublishError
from roamcast.analytics.storage.outputs import open_output
from tests.integration.analytics.buckets import FILES, audit, contents, s3, start_a_run, write_day
from tests.integration.analytics.s3_server import S3Server

EXPIRY_SECONDS = 120
BUSY = "another audit is running in this directory"
LOST = "has lost its lock"
CLAIM = r"PUT .*/\.lease\.\d+\?"
RENEWAL = r"PUT .*\.alive"
RENEWAL_INTERVAL = "roamcast.analytics.storage.lease.RENEWAL_SECONDS"


@pytest.fixture(autouse=True)
def without_renewals(monkeypatch: pytest.MonkeyPatch) -> None:
    """A run in this process then looks paused between its calls."""
    monkeypatch.setattr(RENEWAL_INTERVAL, None)


def assert_locked(url: str) -> None:
    with pytest.raises(PublishError, match=BUSY):
        start_a_run(url)


def test_a_second_run_is_refused_and_changes_nothing(bucket: str, capsys: pytest.CaptureFixture[str]) -> None:
    with open_output(f"{bucket}/audit").locked():
        before = contents(bucket)
        assert audit(bucket, "all") == 3
        assert f"{bucket}/audit: {BUSY}" in capsys.readouterr().err
        assert contents(bucket) == before
        start_a_run(f"{bucket}/audit2")
    assert contents(bucket) == {}


@pytest.mark.long
def test_the_lock_holds_with_one_write_a_second_to_a_key(s3_server: S3Server, bucket: str) -> None:
    output = open_output(bucket)
    with s3_server.one_write_a_second(), output.locked():
        output.put("index.json", b"first")
        output.put("index.json", b"second")
        assert_locked(bucket)
    assert contents(bucket) == {"index.json": b"second"}


@pytest.mark.long
def test_a_store_that_always_throttles_ends_the_run(s3_server: S3Server, bucket: str) -> None:
    with s3_server.refusing("PUT", 429, "TooManyRequests"), pytest.raises(PublishError, match="TooManyRequests"):
        start_a_run(bucket)


def test_an_interrupted_run_unlocks_at_once(bucket: str) -> None:
    output = open_output(bucket)
    with pytest.raises(KeyboardInterrupt), output.locked():
        output.put("index.json", b"{}")
        raise KeyboardInterrupt
    assert contents(bucket) == {"index.json": b"{}"}


@pytest.mark.parametrize("hours", [-3, 3])
def test_only_the_stores_clock_counts(
    s3_server: S3Server, bucket: str, hours: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("moto.s3.models.utcnow", lambda: utcnow() + timedelta(hours=hours))
    with open_output(bucket).locked():
        assert_locked(bucket)
        s3_server.age(bucket, EXPIRY_SECONDS)
        start_a_run(bucket)


def test_a_long_run_renews_its_lock_even_after_a_failure(
    s3_server: S3Server, bucket: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def await_a_whole_renewal() -> None:
        for begun in (threading.Event(), threading.Event()):
            with s3_server.pausing(RENEWAL, begun.set):
                assert begun.wait(60)

    monkeypatch.setattr(RENEWAL_INTERVAL, 0.05)
    with open_output(bucket).locked():
        with s3_server.refusing(RENEWAL, 403, "ExpiredToken"):
            await_a_whole_renewal()
            s3_server.age(bucket, EXPIRY_SECONDS)
        await_a_whole_renewal()
        assert_locked(bucket)
    assert contents(bucket) == {}


@pytest.mark.parametrize("left", [[], [".lease.9", ".lease.a.alive", ".lease.b.probe"]], ids=["free", "expired"])
def test_one_of_two_simultaneous_runs_wins(s3_server: S3Server, bucket: str, left: list[str]) -> None:
    for name in left:
        s3().pipe_file(f"{bucket}/{name}", b"killed")
    s3_server.age(bucket, EXPIRY_SECONDS)
    winner = open_output(bucket)
    with ExitStack() as runs:
        with s3_server.pausing(CLAIM, lambda: runs.enter_context(winner.locked())):
            assert_locked(bucket)
        winner.put("index.json", b"winner")
    assert contents(bucket) == {"index.json": b"winner"}


def test_a_run_that_wakes_before_the_takeover_keeps_its_lock(s3_server: S3Server, bucket: str) -> None:
    output = open_output(bucket)
    with output.locked():
        s3_server.age(bucket, EXPIRY_SECONDS)
        with s3_server.pausing(CLAIM, lambda: output.put("index.json", b"awake")):
            assert_locked(bucket)
        output.put("index.json", b"done")
    assert contents(bucket) == {"index.json": b"done"}


def test_a_run_that_wakes_during_the_takeover_stops(s3_server: S3Server, bucket: str) -> None:
    def wake() -> None:
        with pytest.raises(PublishError, match=LOST):
            paused.put("index.json", b"paused")

    paused = open_output(bucket)
    with paused.locked(), s3_server.pausing(r"DELETE .*/\.lease\.1\?", wake):
        s3_server.age(bucket, EXPIRY_SECONDS)
        start_a_run(bucket)
    assert contents(bucket) == {}


def test_a_paused_run_neither_uses_nor_removes_a_later_lock_of_the_same_name(s3_server: S3Server, bucket: str) -> None:
    paused, later = open_output(bucket), open_output(bucket)
    with ExitStack() as runs:
        with paused.locked():
            s3_server.age(bucket, EXPIRY_SECONDS)
            start_a_run(bucket)
            runs.enter_context(later.locked())
            with pytest.raises(PublishError, match=LOST):
                paused.put("index.json", b"paused")
            with pytest.raises(PublishError, match=LOST):
                write_day(paused, b"paused")
        later.put("index.html", b"later")
    assert contents(bucket) == {"index.html": b"later"}


@pytest.mark.parametrize(
    "moment",
    [r"PUT .*/state\.json", r"PUT .*/manifest\.json", r"COPY .*/report\.json"],
    ids=["uploading", "committing", "copying"],
)
def test_a_paused_run_leaves_its_successors_day_alone(s3_server: S3Server, bucket: str, moment: str) -> None:
    def take_over() -> None:
        s3_server.age(bucket, EXPIRY_SECONDS)
        with successor.locked():
            write_day(successor, b"successor")

    paused, successor = open_output(bucket), open_output(bucket)
    with paused.locked(), s3_server.pausing(moment, take_over), pytest.raises(PublishError, match=LOST):
        write_day(paused, b"paused")
    start_a_run(bucket)
    assert contents(f"{bucket}/day") == dict.fromkeys(FILES, b"successor")


def test_a_paused_run_stops_removing_files(s3_server: S3Server, bucket: str) -> None:
    def take_over() -> None:
        s3_server.age(bucket, EXPIRY_SECONDS)
        start_a_run(bucket)
        s3().pipe_file(f"{bucket}/day/state.json/part", b"successor")

    paused = open_output(bucket)
    with paused.locked(), s3_server.pausing(r"LIST .*prefix=day/", take_over), pytest.raises(PublishError, match=LOST):
        write_day(paused, b"paused")
    assert s3().cat_file(f"{bucket}/day/state.json/part") == b"successor"


def test_a_repeated_request_does_not_lock_its_own_run_out(
    s3_server: S3Server, bucket: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(s3_server, "exclusive_creation", "repeated")
    with open_output(bucket).locked():
        assert_locked(bucket)


@pytest.mark.parametrize("treatment", ["ignored", "refused"])
def test_a_store_without_exclusive_creation_works_with_a_warning(
    s3_server: S3Server,
    bucket: str,
    treatment: str,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    caplog: pytest.LogCaptureFixture,
) -> None:
    monkeypatch.setattr(s3_server, "exclusive_creation", treatment)
    output = open_output(f"{bucket}/audit")
    with output.locked():
        write_day(output, b"new", lambda: audit(bucket, "all"))
    warning = f"{bucket}/audit: cannot be locked (exclusive creation is {treatment}); run one audit at a time"
    assert warning in caplog.text
    assert f"roamcast-audit: {warning}" in capsys.readouterr().err
    assert contents(bucket) == {f"audit/day/{name}": b"new" for name in FILES}
