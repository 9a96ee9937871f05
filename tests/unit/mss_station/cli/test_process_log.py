"""The process log as JSON."""

from __future__ import annotations

import json
import logging
from typing import Any

import pytest

from roamcast.middleware.model.effects import Notice
from roamcast.mss_station.cli.process_log import JsonFormatter
from roamcast.mss_station.system import metrics
from roamcast.mss_station.system.metrics import Metrics


def lines(caplog: pytest.LogCaptureFixture) -> list[dict[str, Any]]:
    texts = [JsonFormatter().format(record) for record in caplog.records]
    assert all(text.isascii() and text.isprintable() for text in texts)
    return [json.loads(text, parse_constant=pytest.fail) for text in texts]


def test_the_fields_of_an_event_are_keys_and_cannot_replace_the_fixed_ones(caplog: pytest.LogCaptureFixture) -> None:
    fields = {"slot": 2, "host": 'é\n"', "level": "x", "message": (1, 2), "ratio": float("nan"), "text": "x" * 999}
    Metrics().notice(Notice("alarm", "body-lost", fields))
    (line,) = lines(caplog)
    assert line.pop("time").endswith("+00:00") and line.pop("message").startswith("slot=2 host=")
    assert line == {
        "level": "error",
        "event": "body-lost",
        "slot": 2,
        "host": 'é\n"',
        "field_level": "x",
        "field_message": "(1, 2)",
        "ratio": "nan",
        "text": "x" * 200,
    }


def test_suppressed_lines_are_counted(caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch) -> None:
    source = Metrics()
    for interval_s in (1e6, 1e6, 1e6, 0):
        monkeypatch.setattr(metrics, "LINE_INTERVAL_S", interval_s)
        source.line(logging.WARNING, "disk_low", "no room")
    assert [(line["event"], line.get("suppressed")) for line in lines(caplog)] == [("disk_low", None), ("disk_low", 2)]


def test_a_traceback_and_a_library_record_stay_on_one_line(caplog: pytest.LogCaptureFixture) -> None:
    logging.getLogger("fsspec").error("retry: in 3 s", exc_info=ValueError("bad"))
    (line,) = lines(caplog)
    assert (line["event"], line["message"], line["traceback"]) == ("fsspec", "retry: in 3 s", "ValueError: bad")
