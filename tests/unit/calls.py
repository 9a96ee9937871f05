"""A measure of work that does not depend on the machine or its load: the number of function calls or of lines run."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any


@dataclass
class Calls:
    """The calls of Python and built-in functions that one thread has made, or the lines that it has run."""

    count: int = 0


@contextmanager
def counting_calls() -> Iterator[Calls]:
    """Count the calls within a `with` block. Work inside a built-in function counts as one call."""
    calls = Calls()

    def count(frame: object, event: str, argument: object) -> None:
        calls.count += event in ("call", "c_call")

    previous = sys.getprofile()
    sys.setprofile(count)
    try:
        yield calls
    finally:
        sys.setprofile(previous)


@contextmanager
def counting_lines() -> Iterator[Calls]:
    """Count the lines run within a `with` block. This also shows the rounds of a loop that calls nothing."""
    lines = Calls()

    def count(frame: object, event: str, argument: object) -> Any:
        lines.count += event == "line"
        return count

    previous = sys.gettrace()
    sys.settrace(count)
    try:
        yield lines
    finally:
        sys.settrace(previous)
