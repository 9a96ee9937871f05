"""Line input from a terminal or a pipe, and output that does not garble a half-typed line."""

from __future__ import annotations

import os
import queue
import select
import sys
import threading
from typing import Final

try:
    import readline
    import termios
except ImportError:  # without these modules a half-typed line is not redrawn
    readline = termios = None  # type: ignore[assignment]

PROMPT: Final = "> "
UP_AND_CLEAR: Final = "\x1b[A\x1b[2K"
CLEAR: Final = "\r\x1b[2K"


class Terminal:
    """Standard input and output. Unless `interactive`, lines come from a file or pipe and are echoed when read."""

    def __init__(self) -> None:
        self.interactive = sys.stdin.isatty() and sys.stdout.isatty()
        self._typed: queue.SimpleQueue[str | None] = queue.SimpleQueue()
        self._rest = b""
        self._saved = termios.tcgetattr(0) if self.interactive and termios else None
        if self.interactive:
            threading.Thread(target=self._read, daemon=True).start()

    def show(self, text: str) -> None:
        """Print one line, and redraw the prompt below it."""
        if self.interactive:
            half = readline.get_line_buffer() if readline else ""
            print(f"{CLEAR}{text}\n{PROMPT}{half}", end="", flush=True)
        else:
            print(text, flush=True)

    def line(self) -> str | None:
        """Return the next input line, "" if there is none yet, or None at the end of the input."""
        if not self.interactive:
            return self._line_of_script()
        try:
            return self._typed.get_nowait()
        except queue.Empty:
            return ""

    def close(self) -> None:
        """Restore the terminal's settings, which the blocked reader thread may have changed."""
        if self._saved is not None:
            termios.tcsetattr(0, termios.TCSADRAIN, self._saved)
            print(CLEAR, end="", flush=True)

    def _read(self) -> None:
        """Read typed lines. Runs in a daemon thread until the process exits."""
        while True:
            try:
                line = input(PROMPT)
            except EOFError:
                self._typed.put(None)
                return
            print(UP_AND_CLEAR, end="", flush=True)  # the line is shown when it is delivered
            self._typed.put(line)

    def _line_of_script(self) -> str | None:
        while b"\n" not in self._rest:
            if not select.select([0], [], [], 0)[0]:
                return ""
            if data := os.read(0, 4096):
                self._rest += data
            elif self._rest:
                self._rest += b"\n"
            else:
                return None
        line, _, self._rest = self._rest.partition(b"\n")
        text = line.decode(errors="replace").strip()
        print(PROMPT + text, flush=True)
        return text
