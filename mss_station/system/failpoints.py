"""Kill points for crash tests: the process sends itself SIGKILL at a named point. They are off by default.

`mss-station run` reads ROAMCAST_KILL_POINT=<name>:<count> and dies when it reaches that point for the count-th time.
The points are `before-commit`, `after-commit`, `mid-send` and `after-send`, in ticks that write to the store.
"""

from __future__ import annotations

import os
import signal
from typing import Final

VARIABLE: Final = "ROAMCAST_KILL_POINT"
NAMES: Final = ("before-commit", "after-commit", "mid-send", "after-send")


class KillPoint:
    """A countdown to SIGKILL at one point.

    Args:
        text: "<name>:<count>", or "" for no kill point.

    Raises:
        ValueError: `text` has neither form.
    """

    def __init__(self, text: str = "") -> None:
        self._name, _, count = text.partition(":")
        if text and (self._name not in NAMES or not count.isdigit() or int(count) < 1):
            raise ValueError(f"{VARIABLE}={text!r}: expected <name>:<count>, where name is one of {', '.join(NAMES)}")
        self._left = int(count) if text else 0

    def reached(self, name: str) -> None:
        """Count an arrival at the point `name`, and kill the process if the countdown ends."""
        if name == self._name:
            self._left -= 1
            if self._left == 0:
                os.kill(os.getpid(), signal.SIGKILL)
