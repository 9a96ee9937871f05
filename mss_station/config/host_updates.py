"""Validated changes to the records of hosts, at a running or stopped station."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace

from roamcast.middleware.model.config_records import Entry, Version
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.schema import HostRecord
from roamcast.mss_station.config.topic_schema import value_in
from roamcast.mss_station.errors import HostRevoked, NameTaken, NotFound, SchemaError
from roamcast.transport.identity.curve import is_key
from roamcast.transport.identity.toml_files import NAME, NAME_WANTED


class HostUpdates:
    """The changes that an operator can make to hosts. Errors and arguments are those of `TopicUpdates`."""

    def __init__(
        self,
        registry: ConfigRegistry,
        entries: Callable[[], Mapping[str, Entry]],
        put: Callable[[str, bytes | None], Version],
    ) -> None:
        self._registry = registry
        self._entries = entries
        self._put = put

    def enrolled(self, name: str, key: str) -> HostRecord | None:
        """Return the record of the host `name` if it is enrolled with `key`, even if that happened in this tick."""
        value = self._value(schema.host_key(name))
        if value is None or self._registry.is_withdrawn(key):
            return None
        record = self._registry.named(name) or schema.read_host(schema.host_key(name), value)
        return record if record.key == key and not self._registry.rivals(record) else None

    def check_new(self, record: HostRecord) -> None:
        """Raise SchemaError unless `record` can be published as a new host."""
        check_host(record.name, record.key)
        self.check_record(record)
        if (value := self._value(schema.host_key(record.name))) is not None:
            if self._is_valid(record.name, value):  # it was written in this tick, so the registry lacks it
                raise already_enrolled(record.name)
            raise SchemaError(
                f"the entry {schema.host_key(record.name)} already exists but is invalid; see `mss-station status`"
            )

    def _is_valid(self, name: str, value: bytes) -> bool:
        try:
            return not self._registry.rivals(schema.read_host(schema.host_key(name), value))
        except SchemaError:
            return False

    def check_record(self, record: HostRecord) -> None:
        """Raise SchemaError if the name is revoked or in use, or the number or the key is not free."""
        registry = self._registry
        if registry.is_revoked(record.name):
            raise was_revoked(record.name)
        if (enrolled := registry.named(record.name)) is not None and enrolled.number != record.number:
            raise already_enrolled(record.name)
        if rivals := registry.rivals(record):
            raise SchemaError(f"the number or key of {record.name!r} belongs to {rivals[0].name!r}")
        is_forgotten = schema.key_hash(record.key) in registry.deleted_hosts.hashes
        if registry.is_withdrawn(record.key) or (is_forgotten and registry.host(record.key) is None):
            raise SchemaError(f"the key of {record.name!r} was revoked or replaced, and stays invalid; use a new key")

    def publish(self, record: HostRecord) -> Version:
        """Write a host's record. Its custody record must be committed earlier or in the same transaction."""
        return self._put(schema.host_key(record.name), schema.host_value(record))

    def rekey(self, name: str, key: str) -> HostRecord:
        """Give a host the public key `key`, and invalidate its present one. Return its new record."""
        check_host(name, key)
        if self._registry.is_revoked(name):
            raise was_revoked(name)
        value = self._value(schema.host_key(name))
        if value is None or self._registry.named(name) is None:
            raise no_host(name)
        before = schema.read_host(schema.host_key(name), value)
        if key == before.key:
            return before
        record = replace(before, key=key, rekeys=before.rekeys + 1)
        self.check_record(record)
        self._put(schema.replacement_key(name, before.key), schema.revocation_value())
        self.publish(record)
        return record

    def revoke(self, names: Iterable[str]) -> None:
        """Revoke the hosts that are not revoked yet."""
        records = []
        for name in dict.fromkeys(names):
            if (record := self._registry.named(name)) is not None:
                records.append(record)
            elif not self._registry.is_revoked(name):
                raise no_host(name)
        for record in records:
            self._put(schema.revocation_key(record.name, record.key), schema.revocation_value())

    def erase(self, names: Iterable[str]) -> None:
        """Mark hosts as erased. Their keys are revoked too."""
        registry = self._registry
        keys = []
        for name in names:
            if (record := registry.named(name) or registry.revoked_host(name)) is not None:
                keys += [schema.revocation_key(name, record.key), schema.erasure_key(name)]
            elif not registry.is_revoked(name):
                raise no_host(name)
            elif schema.erasure_key(name) not in self._entries():  # a forgotten host may have retained messages
                keys.append(schema.erasure_key(name))
        for key in keys:
            if self._value(key) is None:
                self._put(key, schema.revocation_value())

    def _value(self, key: str) -> bytes | None:
        return value_in(self._entries().get(key))


def check_host(name: str, key: str | None) -> None:
    """Raise SchemaError if the name or the public key is invalid. Pass None for a key that is not generated yet."""
    if not NAME.fullmatch(name):
        raise SchemaError(f"{name!r} is not a valid host name: it must be {NAME_WANTED}")
    if key is not None and not is_key(key):
        raise SchemaError("the public key must be 40 characters of Z85: the text that `mh-agent keygen` prints")


def no_host(name: str) -> SchemaError:
    """Return the error for a host that does not exist."""
    return NotFound(f"there is no host {name!r}; `mss-station hosts list` shows all")


def was_revoked(name: str) -> SchemaError:
    """Return the error for the name of a revoked host."""
    return HostRevoked(f"host {name!r} was revoked; enrol it again under a new name")


def already_enrolled(name: str) -> SchemaError:
    """Return the error for a name that is in use."""
    return NameTaken(f"host {name!r} is already enrolled; `mss-station hosts rekey` gives it a new key")
