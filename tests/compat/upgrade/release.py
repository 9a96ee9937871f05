"""The recorded source of the release, imported beside the current code as the package `released_roamcast`."""

from __future__ import annotations

import re
import sys
from dataclasses import fields
from functools import cache
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory
from types import ModuleType
from typing import Any

from tests.compat.releases import V0_1

PACKAGE = "released_roamcast"


@cache
def _install() -> TemporaryDirectory[str]:
    """Unpack the source with its imports renamed. The cache keeps the directory until the process exits."""
    directory = TemporaryDirectory(prefix="roamcast-release-")
    root = V0_1.unpack("source", Path(directory.name))
    for path in (root / "roamcast").rename(root / PACKAGE).rglob("*.py"):
        text = re.sub(r"\broamcast(?=\.(middleware|mss_station|transport)\b)", PACKAGE, path.read_text("utf-8"))
        path.write_text(text, "utf-8")
    sys.path.append(directory.name)
    return directory


@cache
def released(module: str) -> ModuleType:
    """Return a module of the release, such as "middleware.settings"."""
    _install()
    return import_module(f"{PACKAGE}.{module}")


def namesake(value: Any, module: ModuleType) -> Any:
    """Convert a released dataclass to the class of the same name in `module`, whose first fields correspond."""
    return getattr(module, type(value).__name__)(*(getattr(value, field.name) for field in fields(value)))


def settings_like(current: Any, released_class: type, **changes: int) -> Any:
    """Return released settings with the values of the `current` ones."""
    values = {field.name: int(getattr(current, field.name)) for field in fields(released_class)}
    return released_class(**values | changes)
