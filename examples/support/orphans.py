"""Keep a child process from outliving a parent that is killed."""

from __future__ import annotations

import ctypes
import sys
from collections.abc import Callable

PR_SET_PDEATHSIG = 1


def end_with_parent(number: int) -> Callable[[], object] | None:
    """Return a `preexec_fn` with which the child gets this signal when the calling thread ends. Only Linux has that."""
    if sys.platform != "linux":
        return None
    prctl = ctypes.CDLL(None).prctl
    return lambda: prctl(PR_SET_PDEATHSIG, number)
