"""Validated changes to the configuration.

A running station uses `Updates` for control requests. A command uses it directly on a stopped station.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress

from roamcast.middleware.model.config_records import Entry, Version
from roamcast.mss_station.config import schema
from roamcast.mss_station.config import text as config_text
from roamcast.mss_station.config.agent_versions import LOWEST_AGENT_VERSION, OLDEST, check_no_fall
from roamcast.mss_station.config.clusters import check_members
from roamcast.mss_station.config.group_updates import GroupUpdates
from roamcast.mss_station.config.host_lists import NOBODY, read_hosts
from roamcast.mss_station.config.host_updates import HostUpdates
from roamcast.mss_station.config.profiles import AUTO_TRUST, RIGHTS
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.settings import SETTINGS, WITHDRAWN, Plain, check_pairs, setting
from roamcast.mss_station.config.topic_schema import GROUPS, TOPICS, names_value, read_names
from roamcast.mss_station.config.topic_updates import TopicUpdates
from roamcast.mss_station.errors import NotFound, SchemaError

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
        self.groups = GroupUpdates(registry.topic_registry.host_groups, entries, put)
        self.hosts = HostUpdates(registry, entries, put)
        self._registry = registry
        self._entries = entries
        self._put = put

    def set(self, key: str, text: str) -> Version:
        """Parse `text` and write it as the value of `key` (`config set`)."""
        if key.startswith((TOPICS, GROUPS)):
            return (self.topics if key.startswith(TOPICS) else self.groups).set(key, text)
        value = config_text.read_value(key, text, self._value(key))
        if key.startswith(schema.SETTINGS):
            name = key.removeprefix(schema.SETTINGS)
            parsed = schema.read_setting(key, value)
            check_settings(self._registry, {name: parsed})
            if name == "clusters":
                check_members(str(parsed), self._registry.members())
            elif name == LOWEST_AGENT_VERSION:
                self._check_no_fall(str(parsed))
        elif key.startswith(schema.HOSTS):
            self.hosts.check_record(schema.read_host(key, value))
        return self._put(key, value)

    def delete(self, key: str) -> Version:
        """Delete the entry `key` (`config delete`). A setting returns to its default."""
        if key.startswith((TOPICS, GROUPS)):
            if self._value(key) is None:
                raise NotFound(f"there is no entry {key!r}: nothing to delete")
            return (self.topics if key.startswith(TOPICS) else self.groups).delete(key)
        if not key.startswith(schema.SETTINGS):
            raise SchemaError(f"{key!r} cannot be deleted; only settings, topics, permissions and groups can")
        name = key.removeprefix(schema.SETTINGS)
        if self._value(key) is None:
            if name not in WITHDRAWN:
                setting(name)
            raise SchemaError(f"{key} is not set: nothing to delete")
        if name == LOWEST_AGENT_VERSION:  # a deletion would also win against a concurrent rise
            self._check_no_fall(OLDEST)
            return self._put(key, schema.setting_value(OLDEST))
        if name in RIGHTS and self._registry.value(AUTO_TRUST) is not None:  # the group has begun closed
            raise SchemaError(
                f"without {key}, every host would have this right; set it to the hosts that need it, or to '*' for all"
            )
        check_pairs({other: value for other, value in _set_values(self._registry).items() if other != name}, name)
        return self._put(key, None)

    def erase_hosts(self, names: Sequence[str]) -> None:
        """Mark hosts as erased, and remove them from all host groups and permission lists (`hosts erase`)."""
        self.hosts.erase(names)
        self.unlist_hosts(names)

    def unlist_hosts(self, names: Sequence[str]) -> None:
        """Remove host names from all host groups and permission lists."""
        lists = {key for name in names for key in self._registry.topic_registry.lists_about(name)}
        for name in names:
            self.groups.delete_entries_of(name)
        for key in sorted(lists):
            with suppress(SchemaError):  # a missing or undecodable list names no host
                listed = frozenset(read_names(key, self._value(key) or b""))
                if not listed.isdisjoint(names):
                    self._put(key, names_value(sorted(listed.difference(names))))

    def unlist_in_settings(self, names: Sequence[str]) -> None:
        """Remove host names from the settings.

        This reads the entries, because the registry gets a tick's changes only when the tick closes. Suppose that a
        peer changes `may-broadcast` from "ann bob" to "ann cy", and that change arrives in the tick that removes ann.
        The registry would still give the old list, and writing "bob" would undo the peer's change.
        """
        for name in self._registry.host_lists:
            key = schema.setting_key(name)
            with suppress(SchemaError):  # a default names no host
                listed = read_hosts(name, str(schema.read_setting(key, self._value(key) or b"")))
                remaining = [host for host in listed if host not in names]
                if len(remaining) < len(listed):
                    self._put(key, schema.setting_value(" ".join(remaining) or NOBODY))

    def _check_no_fall(self, wanted: str) -> None:
        """Compare with the entry, because the registry lacks a rise that has arrived in the open tick."""
        key = schema.setting_key(LOWEST_AGENT_VERSION)
        if (value := self._value(key)) is not None:
            check_no_fall(str(schema.read_setting(key, value)), wanted)

    def _value(self, key: str) -> bytes | None:
        entry = self._entries().get(key)
        return None if entry is None else entry.value


def check_settings(registry: ConfigRegistry, new: Mapping[str, Plain]) -> None:
    """Raise SchemaError if one of the `new` values contradicts another setting."""
    for name in new:
        check_pairs({**_set_values(registry), **new}, name)


def _set_values(registry: ConfigRegistry) -> dict[str, Plain]:
    return {name: value for name in SETTINGS if (value := registry.value(name)) is not None}
