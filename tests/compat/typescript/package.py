"""The built package of the latest release."""

from __future__ import annotations

from pathlib import Path

from tests.compat.releases import LATEST
from tests.typescript import built


def unpack_package(target: Path) -> Path:
    """Extract the package. It is recorded without its dependencies, and uses those of the current package."""
    LATEST.unpack("typescript-package", target)
    (target / "node_modules").symlink_to(built() / "node_modules")
    return target
