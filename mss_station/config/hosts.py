"""The registry of hosts and their withdrawn keys. Each update takes constant time and returns the changes."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from roamcast.mss_station.config.schema import HOSTS, MARKS, HostRecord, host_key, host_of, key_hash, withdrawn_hash


@dataclass(frozen=True, slots=True)
class HostKnown:
    """A host is new, or its number or key has changed."""

    card: HostRecord


@dataclass(frozen=True, slots=True)
class HostShut:
    """A host record is invalid from here on: connections with its key are closed, but custody continues."""

    card: HostRecord


@dataclass(frozen=True, slots=True)
class HostRevoked:
    """A host is revoked: it may not attach, and custody of its number ends."""

    card: HostRecord


@dataclass(frozen=True, slots=True)
class Fault:
    """A configuration entry cannot be used. `text` names its key and the reason."""

    text: str


HostChange = HostKnown | HostShut | HostRevoked | Fault


class HostRegistry:
    """Host records by name, and revocations.

    If two hosts claim the same number or key, the name that sorts first wins and the other record is shadowed.

    A host whose record has a replaced key cannot attach, but keeps its permissions and messages: the record with its
    new key is still on the way. The revocation of a host's former key revokes the host, so a revocation wins against a
    concurrent replacement. An erasure revokes the name, so it also wins against a concurrent enrolment.
    """

    def __init__(self) -> None:
        self.live: dict[str, HostRecord] = {}
        """Hosts that are not revoked, by name."""
        self.by_number: dict[int, HostRecord] = {}
        """Hosts that are not revoked, by number."""
        self.out: dict[str, HostRecord] = {}
        """Revoked hosts, by name."""
        self.erased: set[str] = set()
        """The names of the erased hosts. Their records may not have arrived yet."""
        self.by_key: dict[str, HostRecord] = {}
        """Hosts that may attach, by public key."""
        self.shadowed: dict[str, str] = {}
        """The fault text of each shadowed record, by name."""
        self.highest: dict[int, int] = {}
        """The highest host number that any record has had, by the slot that assigned it."""
        self.unlisted: set[str] = set()
        """The names that were in `live` or `out`, and are now in neither."""
        self._records: dict[str, HostRecord] = {}
        self._claims: dict[int | str, tuple[str, ...]] = {}
        """The names that claim each host number and key hash."""
        self._revoked: dict[str, tuple[str, ...]] = {}
        """The names under which each key hash was revoked. A revoked key is invalid under every name."""
        self._replaced_keys: dict[str, tuple[str, ...]] = {}
        """The names under which each key hash was replaced. A replaced key is invalid under every name."""
        self._former_keys: dict[str, tuple[str, ...]] = {}
        """The hashes of each host's replaced keys, by name."""
        self._spellings: dict[str, tuple[str, ...]] = {}
        """The names of the records that have capitals, by their lower-case form."""

    def put(self, name: str, record: HostRecord | None) -> list[HostChange]:
        """Set the record of `name`, or remove it if `record` is None."""
        affected = {name}
        if (before := self._records.pop(name, None)) is not None:
            _index(self._spellings, name.lower(), name, False)
            for claim in _claims(before):
                affected.update(self._claims[claim])
                _index(self._claims, claim, name, False)
        if record is not None:
            digest = self._register(record)
            affected.update(self._claims[record.number], self._claims[digest])
        return self._reevaluate(affected)

    def load(self, record: HostRecord) -> None:
        """Add the first record of a name, like `put`, when the changes are of no interest."""
        name, digest = record.name, self._register(record)
        claimants = {*self._claims[record.number], *self._claims[digest]}
        if len(claimants) > 1 or digest in self._replaced_keys:
            self._reevaluate(claimants)
        elif self._is_revoked(name, digest):
            self.out[name] = record
        else:
            self.live[name] = self.by_number[record.number] = self.by_key[record.key] = record

    def _register(self, record: HostRecord) -> str:
        """Add a record and its claims. Return the hash of its key."""
        name, number, digest = record.name, record.number, key_hash(record.key)
        self._records[name] = record
        if name != name.lower():
            _index(self._spellings, name.lower(), name, True)
        if number > self.highest.get(number >> 32, 0):
            self.highest[number >> 32] = number
        alone = (name,)
        for claim in (number, digest):
            self._claims[claim] = self._claims.get(claim, ()) + alone
        return digest

    def _is_revoked(self, name: str, digest: str) -> bool:
        return name in self.erased or not self._revoked.keys().isdisjoint((digest, *self._former_keys.get(name, ())))

    def revoke(self, name: str, digest: str, revoked: bool) -> list[HostChange]:
        """Add or remove the revocation, made for host `name`, of the key whose hash is `digest`."""
        _index(self._revoked, digest, name, revoked)
        return self._reevaluate({*self._claims.get(digest, ()), *self._replaced_keys.get(digest, ())})

    def replace_key(self, name: str, digest: str, replaced: bool) -> list[HostChange]:
        """Add or remove the note that host `name` no longer has the key whose hash is `digest`."""
        _index(self._replaced_keys, digest, name, replaced)
        _index(self._former_keys, name, digest, replaced)
        return self._reevaluate({name, *self._claims.get(digest, ())})

    def erase(self, name: str, erased: bool) -> list[HostChange]:
        """Add or remove the erasure of host `name`."""
        (self.erased.add if erased else self.erased.discard)(name)
        return self._reevaluate_host(name)

    def is_withdrawn(self, key: str) -> bool:
        """Return whether the public key was revoked or replaced."""
        digest = key_hash(key)
        return digest in self._revoked or digest in self._replaced_keys

    def similar(self, name: str) -> list[str]:
        """Return the names of current and revoked hosts that differ from `name` only in case."""
        spellings = (name.lower(), *self._spellings.get(name.lower(), ()))
        return sorted(other for other in spellings if other != name and other in self._records)

    def record(self, name: str) -> HostRecord | None:
        """Return the record of `name`, whether it is live, revoked or shadowed."""
        return self._records.get(name)

    def is_shared(self, name: str, digests: Iterable[str]) -> bool:
        """Return whether another name has, or has had, the number or key of host `name`, or one of `digests`."""
        record = self._records.get(name)
        names: set[str] = set() if record is None else set(self._claims[record.number])
        for digest in (*digests, *(() if record is None else [key_hash(record.key)])):
            names.update(*(index.get(digest, ()) for index in (self._claims, self._revoked, self._replaced_keys)))
        return not names <= {name}

    def rivals(self, record: HostRecord) -> list[HostRecord]:
        """Return the live and revoked hosts of other names that have the number or the key of `record`."""
        names = {name for claim in _claims(record) for name in self._claims.get(claim, ())} - {record.name}
        return [self._records[name] for name in sorted(names) if name not in self.shadowed]

    def _reevaluate(self, names: Iterable[str]) -> list[HostChange]:
        changes: list[HostChange] = []
        for name in sorted(names):
            changes += self._reevaluate_host(name)
        return changes

    def _reevaluate_host(self, name: str) -> list[HostChange]:
        record = self._records.get(name)
        before = self.live.pop(name, None)
        was_revoked = self.out.pop(name, None)
        could_attach = before is not None and self.by_key.get(before.key) == before
        if before is not None and could_attach:
            del self.by_key[before.key]
        if before is not None and self.by_number.get(before.number) == before:
            del self.by_number[before.number]
        rival = None if record is None else self._conflicting_name(record)
        reported = self.shadowed.pop(name, None)
        if record is None or rival is not None:
            changes: list[HostChange] = [] if before is None else [HostShut(before)]
            if before or was_revoked:
                self.unlisted.add(name)
            if rival is not None:
                text = f"{host_key(name)} claims the number or the key of {host_key(rival)}, which keeps it"
                self.shadowed[name] = text
                changes += [Fault(text)] if text != reported else []
            return changes
        self.unlisted.discard(name)
        changes = self._replaced(before, record)
        digest = key_hash(record.key)
        if not self._is_revoked(name, digest):
            self.live[name] = self.by_number[record.number] = record
            if digest not in self._replaced_keys:
                self.by_key[record.key] = record
            elif could_attach and record == before:
                changes.append(HostShut(record))
            return [*changes, *([HostKnown(record)] if record != before else [])]
        self.out[name] = record
        if record != was_revoked:
            changes += [HostRevoked(record)] if record == before else [HostKnown(record), HostRevoked(record)]
        return changes

    def _conflicting_name(self, record: HostRecord) -> str | None:
        first = min(name for claim in _claims(record) for name in self._claims[claim])
        return first if first < record.name else None

    def _replaced(self, before: HostRecord | None, record: HostRecord) -> list[HostChange]:
        """Return the changes for the record that `record` replaces. The later enrolment of a name wins."""
        if before is None or before == record:
            return []
        replaced = before.number != record.number and before.number not in self._claims
        return [HostRevoked(before) if replaced else HostShut(before)]


class DeletedHosts:
    """The names and keys of forgotten hosts, for as long as a station may have the tombstones of their entries.

    They cannot be enrolled until then. A station that got the new record before the tombstone of an old revocation
    would revoke the new host, and the tombstone of the old record would win against a new, low-priority record.
    """

    def __init__(self, purged: Iterable[str]) -> None:
        self.names: dict[str, tuple[str, ...]] = {}
        """The deleted configuration keys, by host name."""
        self.hashes: dict[str, tuple[str, ...]] = {}
        """The same by the hash of a public key."""
        for key in purged:
            self.put(key, True)

    def put(self, key: str, is_deleted: bool) -> None:
        """Note whether the newest known version of a configuration key is a tombstone."""
        if (is_deleted or self.names) and key.startswith((HOSTS, *MARKS)):
            _index(self.names, host_of(key), key, is_deleted)
            if (digest := withdrawn_hash(key)) is not None:
                _index(self.hashes, digest, key, is_deleted)


def _index[K](index: dict[K, tuple[str, ...]], key: K, value: str, is_present: bool) -> None:
    """Add `value` to `index[key]`, or remove it. For the usual single value, a set would be four times as large."""
    others = tuple(other for other in index.pop(key) if other != value) if key in index else ()
    if values := (*others, value) if is_present else others:
        index[key] = values


def _claims(record: HostRecord) -> tuple[int, str]:
    """Return the values that must be unique among hosts: the number and the hash of the key."""
    return record.number, key_hash(record.key)
