"""The version of the installed package."""

from __future__ import annotations

from functools import cache
from importlib import metadata


@cache
def package_version() -> str:
    """Return the version at the time of the first call, or "unknown" in a bundle without package metadata."""
    try:
        return metadata.version("roamcast")
    except metadata.PackageNotFoundError:
        return "unknown"
