"""Carried states in a directory, without the reports beside them."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from roamcast.analytics.nightly import carried
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.analytics.storage.directory import DirectoryOutput


def path_of(directory: Path, day: str) -> Path:
    return directory / day / carried.STATE


def save(directory: Path, state: CarriedState) -> None:
    (directory / state.day).mkdir(parents=True, exist_ok=True)
    for name, data in state.files().items():
        (directory / state.day / name).write_bytes(data)


def as_of_0_3(state: CarriedState, **keys: Any) -> CarriedState:
    """Return the state after it was stored in the format of version 0.3.0, with other values for some keys."""
    plain = json.loads(state.text())
    del plain["counted"], plain["ignored_later_subs"]
    plain |= {
        "schema": 1,
        "backlog": {name: digest for name, digest in plain.pop("tables").items() if name in carried.BACKLOG_FILES},
        "events": list(state.events.items()),
        "numbers": [[*client, number] for client, (number, _) in state.numbers.items()],
        "left_behind": [],
    }
    return CarriedState.parsed((state.files() | {carried.STATE: json.dumps(plain | keys).encode()}).__getitem__)


def load_before(directory: Path, day: str) -> CarriedState:
    return carried.load_before(DirectoryOutput(directory), day)


def provisional_days(directory: Path, day: str) -> list[str]:
    return carried.provisional_days(DirectoryOutput(directory), day)
