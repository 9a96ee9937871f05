"""The results of `Admin` that describe configuration entries and their changes."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from roamcast.middleware.model.config_records import Entry, PutHistory, Version
from roamcast.mss_station.config import text as config_text
from roamcast.mss_station.store import read_history


@dataclass(frozen=True, slots=True)
class ConfigEntry:
    """One version of an entry of the replicated configuration."""

    key: str
    value: Any
    """The value as JSON data; None if the entry is deleted."""
    text: str
    """The value as one line of printable text."""
    by: str
    """The id of the station that wrote it."""
    at: str
    """The UTC time of the write, as `YYYY-MM-DD HH:MM:SS`."""
    version: Version
    """The write's identity. Of two versions of a key, the greater one wins."""


@dataclass(frozen=True, slots=True)
class Write:
    """An entry that a change has written."""

    entry: ConfigEntry
    replaced: ConfigEntry | None
    """The entry that it replaced."""
    overridden: tuple[ConfigEntry, ...]
    """The concurrent writes at other stations that had lost to `replaced`."""


@dataclass(frozen=True, slots=True)
class Change:
    """The result of a change, which is durable at this station. `Admin.sync` waits until all stations have it."""

    keys: tuple[str, ...] = ()
    """The keys of the changed settings, topics, permissions and host groups; none if nothing had to change."""
    writes: tuple[Write, ...] = ()
    """The written entries, except those of single members of a host group."""
    unknown: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """By key, the listed names that match no host or host group yet. They are allowed, but often typing errors."""
    warnings: tuple[str, ...] = ()
    """Remarks on a change that may not be what was meant, or that no other station has."""
    single_copy: bool = False
    """Whether the group keeps two copies, but no other station has confirmed the change yet."""


def config_entry(entry: Entry) -> ConfigEntry:
    """Describe a stored entry."""
    version = entry.version
    value, text = config_text.plain(entry), config_text.shown(entry)
    return ConfigEntry(entry.key, value, text, version.node, config_text.time_of(version), version)


def read_write(path: Path, key: str, version: Iterable[Any]) -> Write:
    """Describe the write that created `version` of `key` at the station in `path`. Raises StoreError."""
    writes = {write.entry.version: write for write in read_history(path, key)}
    entry = writes[Version(*version)].entry
    if entry.after is None:
        return Write(config_entry(entry), None, ())
    before = writes.get(entry.after)
    replaced = None if before is None else config_entry(before.entry)
    return Write(config_entry(entry), replaced, lost_to(writes.values(), entry.after))


def lost_to(writes: Iterable[PutHistory], version: Version) -> tuple[ConfigEntry, ...]:
    """Return the concurrent writes that lost to `version`."""
    return tuple(config_entry(write.entry) for write in writes if write.lost_to == version)


def case_warnings(kind: str, name: str, existing: Iterable[str]) -> tuple[str, ...]:
    """Return a warning for each of the `existing` names of this `kind` that differs from `name` only in case."""
    return tuple(
        f"{kind} {name!r} differs only in case from the existing {kind} {other!r}; they are separate {kind}s"
        for other in existing
        if other != name and other.lower() == name.lower()
    )


def new_group_warnings(answers: Iterable[Mapping[str, Any]]) -> tuple[str, ...]:
    """Return the `case_warnings` for the groups that the answered enrolment requests have created."""
    warnings: list[str] = []
    created: dict[str, list[str]] = {}
    for answer in answers:
        for name, similar in answer["new_groups"].items():
            spellings = created.setdefault(name.lower(), [])
            if name not in spellings:
                warnings += case_warnings("group", name, dict.fromkeys([*similar, *spellings]))
                spellings.append(name)
    return tuple(warnings)


def as_names(names: str | Iterable[str]) -> list[str]:
    """Return a list of the names. A single string is one name, not a sequence of letters."""
    return [names] if isinstance(names, str) else list(names)
