"""Carried states in a directory, without the reports beside them."""

from __future__ import annotations

from pathlib import Path

from roamcast.analytics.nightly import carried
from roamcast.analytics.nightly.carried import Carried
from roamcast.analytics.storage.directory import DirectoryOutput


def path_of(directory: Path, day: str) -> Path:
    return directory / day / carried.STATE


def save(directory: Path, state: Carried) -> None:
    (directory / state.day).mkdir(parents=True, exist_ok=True)
    for name, data in state.files().items():
        (directory / state.day / name).write_bytes(data)


def load_before(directory: Path, day: str) -> Carried:
    return carried.load_before(DirectoryOutput(directory), day)


def provisional_days(directory: Path, day: str) -> list[str]:
    return carried.provisional_days(DirectoryOutput(directory), day)
