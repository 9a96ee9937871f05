"""A measure of work that does not depend on the machine or its load: the number of function calls."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass


@dataclass
class Calls:
    """The calls of Python and built-in functions that one thread has made."""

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
