"""Progress output of an audit: one updating line on a terminal, otherwise an occasional log line."""

from __future__ import annotations

import sys
import threading
import time
from typing import NoReturn, TextIO

from tqdm import tqdm

LOG_INTERVAL_S = 10.0
"""Minimum time between two lines when the stream is not a terminal."""


class Progress:
    """A progress callback for engines that writes to `stream` (default: stderr)."""

    def __init__(self, stream: TextIO | None = None) -> None:
        self._stream = stream or sys.stderr
        self._line: tqdm[NoReturn] | None = None
        self._logged_at = time.monotonic()
        self._lock = threading.RLock()

    def __call__(self, text: str) -> None:
        """Show `text` as the current step. Any thread may call this."""
        with self._lock:
            self._show(text)

    def write(self, text: str) -> None:
        """Write lines that stay."""
        with self._lock:
            tqdm.write(text, self._stream)

    def _show(self, text: str) -> None:
        if self._line is not None:
            self._line.set_description_str(text)
        elif self._stream.isatty():
            self._line = tqdm(desc=text, file=self._stream, leave=False, bar_format="[{elapsed}] {desc}")
        elif time.monotonic() >= self._logged_at + LOG_INTERVAL_S:
            self._logged_at = time.monotonic()
            self._stream.write(f"roamcast-audit: {text}\n")
            self._stream.flush()

    def close(self) -> None:
        """Erase the updating line. A later call starts a new one."""
        if self._line is not None:
            self._line.close()
            self._line = None
