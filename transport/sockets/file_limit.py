"""The limit on open files. It starts at 256 on macOS, and libzmq can abort a process that reaches it."""

from __future__ import annotations

import os
import resource
from typing import Final

FILES_MAX: Final = 65_536
MACOS_OPEN_MAX: Final = 10_240


def raise_file_limit(wanted: int = FILES_MAX) -> int:
    """Raise the limit on open files towards `wanted`, as far as allowed, and return the number that may be used.

    macOS can refuse a value below the hard limit that it reports. Smaller values are then tried.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY:
        return wanted
    files = wanted if hard == resource.RLIM_INFINITY else min(hard, wanted)
    while files > soft:
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (files, hard))
        except ValueError, OSError:
            files = MACOS_OPEN_MAX if files > MACOS_OPEN_MAX else files // 2
        else:
            return resource.getrlimit(resource.RLIMIT_NOFILE)[0]  # the system may have granted less
    return soft


def file_limit() -> int:
    """Return the number of files that this process may open now."""
    soft = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    return FILES_MAX if soft == resource.RLIM_INFINITY else soft


def count_open_files() -> int:
    """Return the number of this process's open descriptors, or 0 if the system does not tell."""
    try:
        return len(os.listdir("/dev/fd"))
    except FileNotFoundError, PermissionError:
        return 0
