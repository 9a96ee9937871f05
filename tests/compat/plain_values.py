"""Turn decoded objects into JSON values, and compare those with recorded ones."""

from __future__ import annotations

import dataclasses
from collections import deque
from typing import Any


def plain(value: Any) -> Any:
    """Dataclasses become objects, mappings lists of pairs, and bytes hexadecimal text."""
    if dataclasses.is_dataclass(value):
        return {field.name: plain(getattr(value, field.name)) for field in dataclasses.fields(value)}
    if isinstance(value, dict):
        return plain(list(value.items()))
    if isinstance(value, list | tuple | deque):
        return [plain(item) for item in value]
    if isinstance(value, frozenset):
        return plain(sorted(value))
    if isinstance(value, bytes):
        return value.hex()
    return getattr(value, "value", value)


def without_additions(current: Any, recorded: Any) -> Any:
    """Return `current` without the object keys that `recorded` lacks, at any depth."""
    if isinstance(current, dict) and isinstance(recorded, dict):
        return {key: without_additions(item, recorded[key]) for key, item in current.items() if key in recorded}
    if isinstance(current, list) and isinstance(recorded, list) and len(current) == len(recorded):
        return list(map(without_additions, current, recorded, strict=False))
    return current
