"""Every study shows progress on stderr: at once, and periodically even while one run takes long."""

from __future__ import annotations

import io
import re
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from roamcast.middleware.simulator.cli import STUDIES, main
from roamcast.middleware.simulator.studies import base


class WatchedStream(io.StringIO):
    """A stream on which a test can wait for flushed lines."""

    def __init__(self) -> None:
        super().__init__()
        self.lines: list[str] = []
        self._flushed = threading.Condition()

    def flush(self) -> None:
        with self._flushed:
            self.lines = self.getvalue().splitlines()
            self._flushed.notify_all()

    def wait_for_more(self, count: int) -> None:
        with self._flushed:
            target = len(self.lines) + count
            assert self._flushed.wait_for(lambda: len(self.lines) >= target, timeout=30), self.lines


class Interrupted(BaseException):
    """Ends a study early."""


@pytest.mark.parametrize("name", STUDIES)
def test_progress_starts_at_once_and_continues_during_a_long_run(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert base.PROGRESS_INTERVAL_S <= 3
    stderr = WatchedStream()
    real_track = base.Progress.track

    def track_with_long_second_run(progress: base.Progress, seeds: range, activity: str) -> Iterator[int]:
        assert stderr.lines[0] == f"{name}: started"
        for seed in real_track(progress, seeds, activity):
            if progress.done == 1:
                stderr.wait_for_more(3)
                raise Interrupted
            yield seed

    monkeypatch.setattr(base, "PROGRESS_INTERVAL_S", 0.01)
    monkeypatch.setattr(base.Progress, "track", track_with_long_second_run)
    monkeypatch.setattr(sys, "stderr", stderr)
    with pytest.raises(Interrupted):
        main(["study", name, "--out", str(tmp_path)])

    assert re.fullmatch(rf"{name}: \[1/[1-9]\d+\] \d+ s, \w.+", stderr.lines[-1])
    assert not [thread for thread in threading.enumerate() if thread.name == "study progress"]
