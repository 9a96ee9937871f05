"""Output of the commands: exit codes, tables, and writes to standard output that report failure once."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from enum import IntEnum
from typing import NamedTuple

from humanize import naturalsize
from tabulate import tabulate

from roamcast.middleware.errors import Error
from roamcast.mss_station.system.clock import utc_text
from roamcast.transport.plain_text import printable


class ExitCode(IntEnum):
    """Exit codes of `mss-station`."""

    OK = 0
    PROBLEM_FOUND = 1
    """`logs verify` or `doctor` found a problem, or `health` found that the running station accepts no messages."""
    USAGE = 2
    FAILED = 3
    """The command could not do its work, or `status` or `health` found the station stopped."""
    OUTCOME_UNKNOWN = 4
    """`mail send` got no answer, so the station may or may not have accepted the message."""


class Result(NamedTuple):
    """The text that a command prints, and its exit code."""

    text: str
    code: ExitCode


class OutputLost(Error):
    """Standard output cannot be written."""


def format_table(headings: Sequence[str], rows: Sequence[Sequence[object]], limit: int | None = None) -> str:
    """Return a left-aligned table without a final newline, or "" if there are no rows.

    Cells may hold text from users and peers, so they are never parsed as numbers and control characters are escaped.

    Args:
        headings: One heading per column.
        rows: The cells, which are converted with `str`.
        limit: The most rows to show. A last line counts the omitted ones.
    """
    if not rows:
        return ""
    cells = [[printable(str(cell)) for cell in row] for row in rows[:limit]]
    table = tabulate(cells, headings, tablefmt="plain", disable_numparse=True)
    omitted = len(rows) - len(cells)
    return f"{table}\n... and {omitted} more (see --json)" if omitted else table


def format_time(wall: int) -> str:
    """Format UTC microseconds for a table; 0 means "no time" and gives an empty cell."""
    return utc_text(wall) if wall else ""


def format_bytes(count: int | None) -> str:
    """Format a size in binary units, or "?" for an unknown one."""
    return "?" if count is None else naturalsize(count, binary=True)


def write(line: str) -> None:
    """Write a line to standard output, escaping the characters that its encoding lacks.

    Raises:
        OutputLost: Standard output is closed or cannot be written.
        BrokenPipeError: The reader has exited.
    """
    with _translate_errors():
        encoding = sys.stdout.encoding or "utf-8"
        sys.stdout.write(line.encode(encoding, "backslashreplace").decode(encoding) + "\n")


def flush() -> None:
    """Flush standard output. Raises the same errors as `write`."""
    with _translate_errors():
        sys.stdout.flush()


@contextmanager
def _translate_errors() -> Iterator[None]:
    if sys.stdout is None:
        raise OutputLost("the output cannot be written: it is closed")
    try:
        yield
    except OSError as error:
        # Discard the buffered output, or the interpreter would fail again when it flushes at exit.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        if isinstance(error, BrokenPipeError):
            raise
        raise OutputLost(f"the output cannot be written: {error.strerror}") from error
