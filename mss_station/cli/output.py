"""Standard output of the commands: that it cannot be written is told in plain words, and once.

Tables as a person reads them.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from roamcast.middleware.errors import Error
from roamcast.transport.plain_text import printable


def columns(head: Sequence[str], rows: Sequence[Sequence[object]], most: int = sys.maxsize) -> list[str]:
    """At most so many rows under a head, each column as wide as it needs; then an empty line. Nothing without a row."""
    if not rows:
        return []
    shown = [head, *([printable(str(cell)) for cell in row] for row in rows[:most])]
    widths = [max(len(row[i]) for row in shown) for i in range(len(head))]
    lines = ["  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip() for row in shown]
    more = [f"... and {len(rows) - most} more (see --json)"] if len(rows) > most else []
    return [*lines, *more, ""]


class OutputLost(Error):
    """Standard output takes nothing."""


def write(line: str) -> None:
    """Write a line, as far as the encoding has its signs. Raises OutputLost; BrokenPipeError: its reader has gone."""
    with _output():
        encoding = sys.stdout.encoding or "utf-8"
        sys.stdout.write(line.encode(encoding, "backslashreplace").decode(encoding) + "\n")


def flush() -> None:
    """Return once all that was written has left this process. Raises as `write`."""
    with _output():
        sys.stdout.flush()


@contextmanager
def _output() -> Iterator[None]:
    if sys.stdout is None:
        raise OutputLost("the output cannot be written: it is closed")
    try:
        yield
    except OSError as error:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # or else the interpreter tries again at its end
        if isinstance(error, BrokenPipeError):
            raise
        raise OutputLost(f"the output cannot be written: {error.strerror}") from error
