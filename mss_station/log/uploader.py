"""Scheduled uploads of the delivery log by a running station: `mss-station logs upload` in a background thread.

The thread uses only closed segments, a read-only view of the store, and the destination. A slow or dead destination
delays neither messages nor the station's shutdown.
"""

from __future__ import annotations

import threading
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

from roamcast.middleware.model.effects import Notice
from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.config.stored import read_group
from roamcast.mss_station.log.files import segments
from roamcast.mss_station.log.former import former_logs
from roamcast.mss_station.log.public_keys import keys_json_text
from roamcast.mss_station.log.upload import NOT_CLOSED, upload
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.files import LogUpload
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.url_secrets import redact_urls

FIRST_S: Final = 1.0
"""The delay of the first upload after the start."""
RETRY_S: Final = 60.0
"""The longest delay after a failed upload."""
SILENT: Final = 900 * SECOND
"""An upload that makes no progress for this long is reported as a problem."""
STOP_S: Final = 1.0
"""The longest time that `stop` waits for a running upload."""


class Uploader:
    """The upload thread and its state. The public methods are for the station's thread."""

    def __init__(self, path: Path, settings: LogUpload, clock: Clock, metrics: Metrics) -> None:
        self._path = path
        self._settings = settings
        self._clock = clock
        self._metrics = metrics
        self._newest: int | None = None
        self._reported: str | None = None
        self._failures_counted = 0
        self._wake = threading.Event()
        self._stopping = False
        self._thread = threading.Thread(target=self._run, name="log upload", daemon=True)
        # Written by the upload thread:
        self._uploaded: frozenset[int] = frozenset()
        self._last = 0
        self._failure: str | None = None
        self._failures = 0
        self._progress_at: int | None = None
        """The monotonic time at which the running upload last made progress."""

    def start(self) -> None:
        """Start the thread."""
        self._thread.start()

    def stop(self) -> None:
        """Start no further upload. Wait briefly for a running one, then abandon it."""
        self._stopping = True
        self._wake.set()
        self._thread.join(STOP_S)

    def poll(self, newest: int | None) -> None:
        """Trigger an upload if a segment has been closed, and log changes of `problem`. Call this once a second.

        Args:
            newest: The number of the last segment closed since the start, or None.
        """
        if newest != self._newest:
            self._newest = newest
            self._wake.set()
        failures = self._failures
        if failures > self._failures_counted:
            self._metrics.count("uploads_failed", failures - self._failures_counted)
            self._failures_counted = failures
        problem = self.problem
        if problem is not None and self._reported is None:
            self._metrics.notice(Notice("alarm", "upload_failed", {"text": problem}))
        elif problem is None and self._reported is not None:
            self._metrics.notice(Notice("warning", "upload_works_again", {}))
        self._reported = problem

    @property
    def problem(self) -> str | None:
        """The reason why the running upload is stalled or the last one failed; otherwise None."""
        progress_at = self._progress_at
        if progress_at is not None and (stalled := self._clock.now() - progress_at) > SILENT:
            return f"{redact_urls(self._settings.destination)}: no answer for {stalled // SECOND} s"
        return self._failure

    def has(self, seq: int) -> bool:
        """Return whether segment `seq` is known to be at the destination."""
        return seq in self._uploaded

    def waiting(self) -> list[int]:
        """Return the local segments that are not known to be at the destination, including the open one."""
        return [seq for seq in segments(self._path) if seq not in self._uploaded]

    def status(self) -> dict[str, Any]:
        """Return the `log.upload` section of the station status."""
        last = datetime.fromtimestamp(self._last / SECOND, UTC).isoformat() if self._last else None
        return {"last": last, "waiting": len(self.waiting()), "failures": self._failures, "problem": self.problem}

    # ---- the thread ----

    def _run(self) -> None:
        wait = FIRST_S
        while True:
            self._wake.wait(wait)
            self._wake.clear()
            if self._stopping:
                return
            self._progress_at = self._clock.now()
            try:
                self._upload()
            except Exception as error:  # third-party file systems may raise anything
                self._failure = redact_urls(f"{error}") or type(error).__name__
                self._failures += 1
                wait = min(RETRY_S, self._settings.every / SECOND)
            else:
                self._failure = None
                wait = self._settings.every / SECOND
            self._progress_at = None

    def _upload(self) -> None:
        config, registry = read_group(self._path)
        wall = self._clock.wall()
        for folder, writer in [(self._path, config.info), *former_logs(self._path, config.info, registry, wall)]:
            keys = keys_json_text(self._path, writer, registry, wall)
            for result in upload(folder, writer, self._settings.destination, keys, self._note_progress):
                if folder == self._path and result.state != NOT_CLOSED:
                    self._uploaded = self._uploaded | {result.seq}
                if self._stopping:
                    return
        self._last = self._clock.wall()

    def _note_progress(self, _text: str) -> None:
        self._progress_at = self._clock.now()
