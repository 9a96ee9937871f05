"""Wait for a condition. This uses the standard library alone, because the agent's tests run without the station."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

STEP_S = 0.02
POLL_S_MAX = 0.2
TIMEOUT_S = 60.0


def until(condition: Callable[[], Any], what: str, timeout_s: float = TIMEOUT_S) -> Any:
    """Poll with backoff until `condition` returns a true value, and return that. Fail with `what` otherwise."""
    started = time.monotonic()
    while not (value := condition()):
        waited_s = time.monotonic() - started
        assert waited_s < timeout_s, f"not within {timeout_s:g} s: {what}"
        time.sleep(min(STEP_S + waited_s / 8, POLL_S_MAX))
    return value
