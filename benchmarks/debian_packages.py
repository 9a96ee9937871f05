"""Find the baseline servers, which dev.py unpacks from Debian packages if the system lacks them."""

from __future__ import annotations

import os
import shutil
from pathlib import Path


def unpacked(package: str) -> Path:
    """Return the directory into which dev.py unpacks a package."""
    return Path(__file__).resolve().parents[1] / ".venv" / package


def find_server(package: str) -> str | None:
    """Return the path of the server that is named after its package, or None."""
    folders = (os.environ.get("PATH", ""), "/usr/sbin", str(unpacked(package) / "usr/sbin"))
    return shutil.which(package, path=os.pathsep.join(folders))
