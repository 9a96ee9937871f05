"""The rate limit on log lines, and the percentile of commit durations."""

from __future__ import annotations

import logging

import pytest

from roamcast.middleware.model.effects import Reject
from roamcast.mss_station.system.metrics import KEYS_MAX, Metrics


def test_a_flood_of_one_event_makes_one_line(caplog: pytest.LogCaptureFixture) -> None:
    metrics = Metrics()
    with caplog.at_level(logging.INFO, "roamcast.station"):
        for i in range(1_000):
            metrics.line(logging.WARNING, "rejected", f"number {i}", "bad-frame")
        metrics.line(logging.WARNING, "rejected", "another kind", "rate")
    assert [record.getMessage() for record in caplog.records] == ["rejected: number 0", "rejected: another kind"]


def test_no_log_line_reveals_a_routing_id(caplog: pytest.LogCaptureFixture) -> None:
    metrics = Metrics()
    for channel in (b"\0abcd", b"\0abce"):
        metrics.reject(Reject(channel, f"bad-{channel[-1]}", "text"))
    first, second = (record.getMessage() for record in caplog.records)
    assert b"abc".hex() not in first and first.rpartition("channel ")[2] != second.rpartition("channel ")[2]


def test_the_memory_of_lines_is_bounded() -> None:
    metrics = Metrics()
    for i in range(3 * KEYS_MAX):
        metrics.line(logging.DEBUG, "event", "", i)
    assert len(metrics._lines) <= KEYS_MAX


def test_the_p99_of_commits() -> None:
    metrics = Metrics()
    assert metrics.commit_p99_ms() is None
    for ms in range(1, 101):
        metrics.committed(ms / 1_000)
    assert metrics.commit_p99_ms() == 99.0
    assert metrics.counters == {"commits": 100}
