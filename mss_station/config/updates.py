"""Validated changes to the configuration, and reports of what a write replaced.

A running station uses `Updates` for control requests. A command uses it directly on a stopped station.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

from roamcast.middleware.errors import Error
from roamcast.middleware.model.config_records import Entry, PutHistory, Version
from roamcast.middleware.model.view import View
from roamcast.mss_station.config import schema
from roamcast.mss_station.config import text as config_text
from roamcast.mss_station.config.clusters import check_members
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.schema import HostRecord
from roamcast.mss_station.config.settings import SETTINGS, check_pairs, setting
from roamcast.mss_station.config.topic_schema import GROUPS, TOPICS
from roamcast.mss_station.config.topic_updates import TopicUpdates
from roamcast.mss_station.errors import SchemaError
from roamcast.mss_station.store import read_history
from roamcast.transport.identity.curve import is_key
from roamcast.transport.identity.toml_files import NAME, NAME_WANTED
from roamcast.transport.limits import UINT32_MAX


@dataclass(frozen=True, slots=True)
class WriteOutcome:
    """The result of a write at this station."""

    entry: Entry
    before: Entry | None
    """The entry that the write replaced."""
    unseen: tuple[Entry, ...]
    """Concurrent writes that `before` had overridden without its author having seen them."""

    def remarks(self) -> list[str]:
        """Return one line for the replaced entry and one for each write that it had overridden."""
        replaced = [] if self.before is None else [f"it replaces {_value_and_origin(self.before)}"]
        return replaced + [describe_overridden(entry) for entry in self.unseen]


def read_outcome(path: Path, key: str, version: Version) -> WriteOutcome:
    """Read the outcome of the write that created `version` of `key` at the station in `path`. Raises StoreError."""
    writes = {write.entry.version: write for write in read_history(path, key)}
    entry = writes[version].entry
    before = None if entry.after is None else writes.get(entry.after)
    unseen = () if entry.after is None else tuple(write.entry for write in lost_to(writes.values(), entry.after))
    return WriteOutcome(entry, None if before is None else before.entry, unseen)


def lost_to(writes: Iterable[PutHistory], version: Version) -> list[PutHistory]:
    """Return the concurrent writes that lost to `version`."""
    return [write for write in writes if write.lost_to == version]


def describe_overridden(entry: Entry) -> str:
    """Return a line about a write that lost to a concurrent one."""
    return f"which overrode the concurrent write {_value_and_origin(entry)}"


def _value_and_origin(entry: Entry) -> str:
    return f"{config_text.shown(entry)}, written at {entry.version.node} on {config_text.time_of(entry.version)} UTC"


Put = Callable[[str, bytes | None], Version]
"""Writes an entry, or deletes it if the value is None. Raises LanRefused without changing anything."""


class Updates:
    """The configuration changes that an operator can make.

    A method that raises SchemaError or LanRefused has changed nothing.

    Args:
        registry: The current configuration.
        entries: Returns the stored entries by key.
        put: Writes one entry.
        past_numbers: Returns the topic numbers in the history.
    """

    def __init__(
        self,
        registry: ConfigRegistry,
        entries: Callable[[], Mapping[str, Entry]],
        put: Put,
        past_numbers: Callable[[], Iterable[int]],
    ) -> None:
        self.topics = TopicUpdates(registry, entries, put, past_numbers)
        self._registry = registry
        self._entries = entries
        self._put = put

    def set(self, key: str, text: str) -> Version:
        """Parse `text` and write it as the value of `key` (`config set`)."""
        if key.startswith((TOPICS, GROUPS)):
            return self.topics.set(key, text)
        value = config_text.read_value(key, text, self._value(key))
        if key.startswith(schema.SETTINGS):
            name = key.removeprefix(schema.SETTINGS)
            parsed = schema.read_setting(key, value)
            check_pairs(self._settings() | {name: parsed}, name)
            if name == "clusters":
                check_members(str(parsed), self._registry.record)
        elif key.startswith(schema.HOSTS):
            check_host_record(self._registry, schema.read_host(key, value))
        return self._put(key, value)

    def delete(self, key: str) -> Version:
        """Delete the entry `key` (`config delete`). A setting returns to its default."""
        if key.startswith((TOPICS, GROUPS)):
            return self.topics.delete(key)
        if not key.startswith(schema.SETTINGS):
            raise SchemaError(f"{key!r} cannot be deleted; only settings, topics, permissions and groups can")
        name = key.removeprefix(schema.SETTINGS)
        if self._value(key) is None:
            setting(name)
            raise SchemaError(f"{key} is not set: nothing to delete")
        check_pairs({other: value for other, value in self._settings().items() if other != name}, name)
        return self._put(key, None)

    def revoke(self, name: str) -> Version | None:
        """Revoke a host (`hosts revoke`). Return None if it is already revoked."""
        if self._registry.is_revoked(name):
            return None
        record = self._registry.named(name)
        if record is None:
            raise SchemaError(f"there is no host {name!r}; `mss-station hosts list` shows all")
        return self._put(schema.revocation_key(name, record.key), schema.revocation_value())

    def new_host(self, slot: int, name: str, key: str, numbers: Iterable[int]) -> HostRecord:
        """Return a validated record for a new host, with this station's next host number. Nothing is written.

        Args:
            slot: This station's slot.
            name: The host's name.
            key: The host's CURVE public key, in Z85.
            numbers: Further host numbers that are or have been in use.
        """
        check_host(name, key)
        highest = max(self._registry.highest_host_number(slot), slot << 32)
        highest = max((number for number in numbers if number > highest and number >> 32 == slot), default=highest)
        record = HostRecord(name, slot << 32 | (highest & UINT32_MAX) + 1, key, slot)
        check_host_record(self._registry, record)
        if self._value(schema.host_key(name)) is not None:
            raise SchemaError(
                f"the entry {schema.host_key(name)} already exists but is invalid; see `mss-station status`"
            )
        return record

    def publish(self, record: HostRecord) -> Version:
        """Write a host's record. Its custody record must be committed earlier or in the same transaction."""
        return self._put(schema.host_key(record.name), schema.host_value(record))

    def _value(self, key: str) -> bytes | None:
        entry = self._entries().get(key)
        return None if entry is None else entry.value

    def _settings(self) -> dict[str, int | str]:
        values = {name: self._registry.value(name) for name in SETTINGS}
        return {name: value for name, value in values.items() if value is not None}


def check_host(name: str, key: str | None) -> None:
    """Raise SchemaError if the name or the public key is invalid. Pass None for a key that is not generated yet."""
    if not NAME.fullmatch(name):
        raise SchemaError(f"{name!r} is not a valid host name: it must be {NAME_WANTED}")
    if key is not None and not is_key(key):
        raise SchemaError("the public key must be 40 characters of Z85")


def check_serving(view: View) -> None:
    """Raise Error if a station with this view of the group may not take custody of a new host."""
    if view.retiring or not view.serving:
        reason = "it is being retired" if view.retiring else "not every station has confirmed it as a member yet"
        raise Error(f"no host can be enrolled at this station: {reason}; enrol it at another one")


def check_host_record(registry: ConfigRegistry, record: HostRecord) -> None:
    """Raise SchemaError if the name is revoked or in use, or another host has the same number or key."""
    if registry.is_revoked(record.name):
        raise SchemaError(f"host {record.name!r} was revoked; enrol it again under a new name")
    if (enrolled := registry.named(record.name)) is not None and enrolled.number != record.number:
        raise SchemaError(f"host {record.name!r} is already enrolled")
    if rivals := registry.rivals(record):
        raise SchemaError(f"the number or key of {record.name!r} belongs to {rivals[0].name!r}")
