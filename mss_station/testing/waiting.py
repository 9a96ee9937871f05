"""Wait for a condition, with a time limit that is generous enough for a busy machine."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final

from roamcast.middleware.errors import Error

TIMEOUT_S: Final = 60.0
PAUSE_S_MIN: Final = 0.005
PAUSE_S_MAX: Final = 0.1


class GroupError(Error):
    """A station of a local group did not start, or a wait timed out."""


def wait_for(condition: Callable[[], object], what: str, timeout: float = TIMEOUT_S) -> None:
    """Call `condition` repeatedly until its result is true.

    Args:
        condition: A function without arguments.
        what: The end of the error message "timed out waiting for ...".
        timeout: The time limit in seconds.

    Raises:
        GroupError: The time limit has passed.
    """
    if not poll(condition, timeout):
        raise GroupError(f"timed out after {timeout:g} s waiting for {what}")


def poll(condition: Callable[[], object], timeout_s: float = TIMEOUT_S, pause_s_max: float = PAUSE_S_MAX) -> bool:
    """Call `condition` at intervals that grow to `pause_s_max`, and return whether it became true in time."""
    started = time.monotonic()
    while not condition():
        waited_s = time.monotonic() - started
        if waited_s >= timeout_s:
            return False
        time.sleep(min(PAUSE_S_MIN + waited_s / 8, pause_s_max))
    return True
