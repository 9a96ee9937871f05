"""The registry of stations, hosts, topics and settings, built from the entries of the replicated configuration.

Its answers depend only on the set of entries, not on their order of arrival, so all stations reach the same answers.
If two hosts claim the same number or key, or two stations the same slot or key, the name that sorts first wins and the
other is reported as a fault. An undecodable entry counts as absent, except that an undecodable permission list allows
no host. Such an entry is still stored and relayed, and is reported once.

Each update returns `Change` objects, on which the running station acts.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Container, Iterable, Mapping, Sequence, Set
from dataclasses import dataclass
from typing import Protocol

from roamcast.middleware.fifo_broadcast.layout import Layout
from roamcast.middleware.model.catch_up import CatchUpState
from roamcast.middleware.model.config_records import Entry
from roamcast.middleware.model.settings import Settings
from roamcast.middleware.model.topics import Topics
from roamcast.mss_station.config import schema, topic_schema
from roamcast.mss_station.config.clusters import ClusterRegistry
from roamcast.mss_station.config.groups import HostSet
from roamcast.mss_station.config.holds import HoldChanged, held_number, read_hold
from roamcast.mss_station.config.host_lists import senders_of
from roamcast.mss_station.config.hosts import DeletedHosts, Fault, HostChange, HostRegistry
from roamcast.mss_station.config.name_index import NameIndex
from roamcast.mss_station.config.replacements import replaced_in_place
from roamcast.mss_station.config.schema import HostRecord, StationRecord
from roamcast.mss_station.config.settings import (
    FAILOVER,
    LOGIN_EXEMPT,
    ORDERED_PAIRS,
    SETTINGS,
    Kind,
    Plain,
    contradictions,
    core_settings,
    defaults,
    host_lists,
)
from roamcast.mss_station.config.topics import TopicRegistry
from roamcast.mss_station.errors import SchemaError
from roamcast.mss_station.system.files import StationInfo


@dataclass(frozen=True, slots=True)
class StationsChanged:
    """The active peers, or one of their keys or endpoints, changed. Both tuples are sorted by slot."""

    before: tuple[StationInfo, ...]
    after: tuple[StationInfo, ...]


@dataclass(frozen=True, slots=True)
class MembersChanged:
    """The record of a station changed."""


@dataclass(frozen=True, slots=True)
class OwnChanged:
    """The group's record of this station changed."""

    record: StationRecord
    by: str
    """Id of the station that wrote the record."""


@dataclass(frozen=True, slots=True)
class SettingsChanged:
    """The setting `name` changed. `settings` are the new settings of the protocol cores."""

    settings: Settings
    name: str


@dataclass(frozen=True, slots=True)
class TopicsChanged:
    """Topics, permissions, host groups or the presence setting changed."""


@dataclass(frozen=True, slots=True)
class LayoutChanged:
    """`ConfigRegistry.layout` may have changed, because the clusters or the slot of a station did."""


@dataclass(frozen=True, slots=True)
class HostErased:
    """The host `name` is erased, or a record or a membership has arrived for it since."""

    name: str


@dataclass(frozen=True, slots=True)
class HostForgotten:
    """The record of the revoked host `number` is deleted."""

    number: int


@dataclass(frozen=True, slots=True)
class EnrolmentSuperseded:
    """The host number `number` has lost `name` to another enrolment, and its waiting messages were discarded."""

    name: str
    number: int


Change = (
    HostChange
    | EnrolmentSuperseded
    | HostErased
    | HostForgotten
    | StationsChanged
    | MembersChanged
    | OwnChanged
    | SettingsChanged
    | TopicsChanged
    | LayoutChanged
    | HoldChanged
)


class Directory(Protocol):
    """The queries that a station makes about its group. Keys are CURVE public keys in Z85."""

    catch_up: CatchUpState
    """The completeness of the entries behind the answers."""

    def stations(self) -> list[StationInfo]:
        """Return the active peers, sorted by slot."""

    def station(self, key: str) -> StationInfo | None:
        """Return the active peer whose current or previous key is `key`, or None."""

    def peer(self, id: str) -> StationInfo | None:
        """Return the active peer with this id, or None."""

    def former(self, key: str) -> StationRecord | None:
        """Return the retired or lost station with this key, or None."""

    def members(self) -> list[StationRecord]:
        """Return all current and former stations, sorted by slot."""

    def hosts(self) -> list[HostRecord]:
        """Return the hosts that are not revoked, sorted by number."""

    def host(self, key: str) -> HostRecord | None:
        """Return the host with this key, or None if it is unknown or revoked."""

    def named(self, name: str) -> HostRecord | None:
        """Return the host with this name, or None if it is unknown or revoked."""

    def revoked(self) -> list[HostRecord]:
        """Return the revoked hosts, sorted by number."""

    def is_withdrawn(self, key: str) -> bool:
        """Return whether a host's public key was revoked or replaced."""

    def settings(self) -> Settings:
        """Return the current settings of the protocol cores."""

    def topics(self) -> Topics:
        """Return the current topics and their permissions."""

    def layout(self) -> Layout:
        """Return the current cluster layout."""


class ConfigRegistry:
    """The `Directory` that the LAN update layer updates, one entry at a time.

    Args:
        own: This station, which is never listed among its peers.
        entries: The entries in its store, by key.
        former: The names of current and deleted topics in the store's history, by number.
        purged: The deleted keys of which only history lines remain.
    """

    def __init__(
        self,
        own: StationInfo,
        entries: Mapping[str, Entry],
        former: Mapping[int, str] | None = None,
        purged: Iterable[str] = (),
    ) -> None:
        self._own = own
        self._encoded: dict[str, bytes] = {}
        """The encoded value of each entry, by key."""
        self._records: dict[str, StationRecord] = {}
        self._peers: tuple[StationInfo, ...] = ()
        self._peers_by_key: dict[str, StationInfo] = {}
        self._former_by_key: dict[str, StationRecord] = {}
        self._shadowed: dict[str, str] = {}
        """The fault text of each station whose slot or key conflicts, by id."""
        self._hosts = HostRegistry()
        self.topic_registry = TopicRegistry(self._hosts)
        """Topics, permissions and groups by name, as they were written."""
        self.topic_names = NameIndex()
        self.group_names = NameIndex()
        self._closed: set[int] = set()
        """The numbers of the hosts whose records are closed. All snapshots of the topics share this set."""
        self._topics = Topics(former=former, closed=self._closed)
        self._topics_outdated = False
        self.clusters = ClusterRegistry(self._slot_of, self.members)
        self.holds: dict[int, int] = {}
        """The seconds of each hold, by host number."""
        self._values: dict[str, Plain] = {}
        self._settings = core_settings({})
        self._faults: dict[str, str] = {}
        self._own_by = own.id
        """Id of the station that wrote this station's record."""
        self.catch_up = CatchUpState()
        self.host_lists = host_lists({})
        """The names in each setting that lists hosts."""
        self.superseded: set[tuple[str, int]] = set()
        """The name and number of each `EnrolmentSuperseded`."""
        self.deleted_hosts = DeletedHosts(purged)
        self._load(entries)

    # ---- updates ----

    def _load(self, entries: Mapping[str, Entry]) -> None:
        """Fill the empty registry. The entries of which each host has one are added without computing changes.

        Withdrawals come before hosts, and hosts before all that names them, so that each host is evaluated once.
        """
        groups = self.topic_registry.host_groups
        loaders: dict[str, Callable[[str, bytes], object]] = {
            schema.ERASED: lambda key, _: self._hosts.erase(sys.intern(key.removeprefix(schema.ERASED)), True),
            schema.REVOKED: lambda key, _: self._hosts.revoke(*schema.revocation(key), True),
            schema.HOSTS: lambda key, value: self._hosts.load(self._read_host(key, value)),
            topic_schema.GROUPS: lambda key, _: groups.put_member(*topic_schema.split_member(key), True),
        }
        by_prefix: dict[str, list[Entry]] = {prefix: [] for prefix in loaders}
        others: list[Entry] = []
        for key, entry in entries.items():
            if entry.value is None:
                self.deleted_hosts.put(key, True)
            by_prefix.get(key[: key.find("/") + 1], others).append(entry)
        for prefix, load in loaders.items():
            for entry in by_prefix[prefix]:
                try:
                    if entry.value is not None:
                        load(entry.key, entry.value)
                        self._encoded[entry.key] = entry.value
                except SchemaError:  # a group's list, or a fault that `apply` records
                    others.append(entry)
        for name in groups.names():
            self.group_names.put(name, True)
            self._topics_outdated = True
        for entry in others:
            self.apply(entry)

    def reload(self, entries: Mapping[str, Entry], purged: Iterable[str] = ()) -> list[Change]:
        """Replace the whole configuration with `entries`, and return the changes."""
        changes: list[Change] = []
        self.deleted_hosts = DeletedHosts(purged)
        for key in [key for key in self._encoded if key not in entries]:
            changes += self.drop(key)
        for entry in entries.values():
            changes += self.apply(entry)
        return changes

    def apply(self, entry: Entry) -> list[Change]:
        """Apply the new entry of a key, and return the changes."""
        key = entry.key
        value = entry.value
        self.deleted_hosts.put(key, value is None)
        if value is None:
            return self._forget_host(key) if key.startswith(schema.HOSTS) else self.drop(key)
        if self._encoded.get(key) == value:
            return []
        self._encoded[key] = value
        if key == schema.station_key(self._own.id):
            self._own_by = entry.version.node
        return self._dispatch(key, value)

    def drop(self, key: str) -> list[Change]:
        """Remove the entry of a key that was deleted or purged, and return the changes."""
        return [] if self._encoded.pop(key, None) is None else self._dispatch(key, None)

    def has_applied(self, entry: Entry) -> bool:
        """Return whether the registry has the value of `entry`. It gets those of a tick when that tick closes."""
        return self._encoded.get(entry.key) == entry.value

    def _dispatch(self, key: str, value: bytes | None) -> list[Change]:
        handlers = {
            schema.STATIONS: self._apply_station,
            schema.HOSTS: self._apply_host,
            schema.REVOKED: self._apply_revocation,
            schema.REPLACED: self._apply_revocation,
            schema.ERASED: self._apply_erasure,
            schema.SUPERSEDED: self._apply_superseded,
            schema.SETTINGS: self._apply_setting,
            topic_schema.TOPICS: self._apply_topic,
            topic_schema.GROUPS: self._apply_group,
            schema.HOLDS: self._apply_hold,
        }
        handler = handlers.get(key[: key.find("/") + 1])
        return [] if handler is None else handler(key, value)

    def _read[T](
        self,
        key: str,
        value: bytes | None,
        read: Callable[[str, bytes], T],
        changes: list[Change],
        otherwise: str = "the entry is ignored",
    ) -> T | None:
        """Decode `value` with `read`. On failure return None, and append the fault to `changes` if it is new."""
        try:
            result = None if value is None else read(key, value)
        except SchemaError as error:
            self._set_fault(key, f"{error}; {otherwise}", changes)
            return None
        self._set_fault(key, None, changes)
        return result

    def _split[T](self, key: str, value: bytes | None, split: Callable[[str], T], changes: list[Change]) -> T | None:
        """Decode the key of a present or deleted entry, as `_read` decodes a value. A deleted entry has no fault."""
        parts = self._read(key, b"", lambda key, _: split(key), changes)
        if value is None:
            self._set_fault(key, None, changes)
        return parts

    def _set_fault(self, key: str, text: str | None, changes: list[Change]) -> None:
        before = self._faults.pop(key, None)
        if text is not None:
            self._faults[key] = text
            if text != before:
                changes.append(Fault(text))

    # ---- hosts ----

    def _apply_host(self, key: str, value: bytes | None) -> list[Change]:
        changes: list[Change] = []
        name = sys.intern(key.removeprefix(schema.HOSTS))
        if before := self._hosts.record(name):
            self._closed.discard(before.number)
        record = self._read(key, value, self._read_host, changes)
        return changes + self._with_topics(self._hosts.put(name, record)) + self._if_erased(name)

    def _read_host(self, key: str, value: bytes) -> HostRecord:
        """Decode a host's record, and note whether it is closed."""
        record = schema.read_host(key, value)
        if schema.is_closed(key, value):
            self._closed.add(record.number)
        return record

    def _forget_host(self, key: str) -> list[Change]:
        record = self._hosts.record(key.removeprefix(schema.HOSTS))
        changes = self.drop(key)
        if record is None or self._hosts.rivals(record):
            return changes
        if not self.topic_registry.host_groups.groups_of(record.name):
            self._hosts.unlisted.discard(record.name)
        return [*changes, HostForgotten(record.number)]

    def _apply_erasure(self, key: str, value: bytes | None) -> list[Change]:
        name = sys.intern(key.removeprefix(schema.ERASED))
        return self._with_topics(self._hosts.erase(name, value is not None)) + self._if_erased(name)

    def _apply_superseded(self, key: str, value: bytes | None) -> list[Change]:
        changes: list[Change] = []
        if (loser := self._split(key, value, schema.split_superseded, changes)) is None:
            return changes
        (self.superseded.discard if value is None else self.superseded.add)(loser)
        return changes if value is None else [*changes, EnrolmentSuperseded(*loser)]

    def _if_erased(self, name: str) -> list[Change]:
        return [HostErased(name)] if name in self._hosts.erased else []

    def _apply_revocation(self, key: str, value: bytes | None) -> list[Change]:
        changes: list[Change] = []
        named = self._split(key, value, schema.revocation, changes)
        update = self._hosts.revoke if key.startswith(schema.REVOKED) else self._hosts.replace_key
        return changes if named is None else changes + self._with_topics(update(*named, value is not None))

    def _with_topics(self, changes: Sequence[HostChange]) -> list[Change]:
        """Return the host changes, followed by TopicsChanged if a permission or group names one of the hosts."""
        records = [change.card for change in changes if not isinstance(change, Fault)]
        listed = [record for record in records if self.topic_registry.host_changed(record)]
        return [*changes, *(self._topics_changed() if listed else ())]

    def hosts(self) -> list[HostRecord]:
        """Return the hosts that are not revoked, sorted by number."""
        return sorted(self._hosts.live.values(), key=lambda host: host.number)

    def host(self, key: str) -> HostRecord | None:
        """Return the host with this key, or None if it is unknown or revoked."""
        return self._hosts.by_key.get(key)

    def named(self, name: str) -> HostRecord | None:
        """Return the host with this name, or None if it is unknown or revoked."""
        return self._hosts.live.get(name)

    def revoked(self) -> list[HostRecord]:
        """Return the revoked hosts, sorted by number."""
        return sorted(self._hosts.out.values(), key=lambda host: host.number)

    def numbered(self, number: int) -> HostRecord | None:
        """Return the host with this number, or None if it is unknown or revoked."""
        return self._hosts.by_number.get(number)

    def host_count(self) -> int:
        """Return the number of hosts that may attach, in constant time."""
        return len(self._hosts.live)

    def is_revoked(self, name: str) -> bool:
        """Return whether the host with this name is revoked, or is forgotten and its name is not free yet."""
        hosts = self._hosts
        return (
            name in hosts.out or name in hosts.erased or (name in self.deleted_hosts.names and name not in hosts.live)
        )

    def shares_identity(self, name: str, digests: Iterable[str]) -> bool:
        """Return whether another name has, or has had, the number or key of host `name`, or one of these key hashes."""
        return self._hosts.is_shared(name, digests)

    @property
    def erased(self) -> Set[str]:
        """The names of the erased hosts. All of them count as revoked."""
        return self._hosts.erased

    def revoked_host(self, name: str) -> HostRecord | None:
        """Return the revoked host with this name, or None."""
        return self._hosts.out.get(name)

    def is_withdrawn(self, key: str) -> bool:
        """Return whether a host's public key was revoked or replaced."""
        return self._hosts.is_withdrawn(key)

    def similar_hosts(self, name: str) -> list[str]:
        """Return the names of current and revoked hosts that differ from `name` only in case."""
        return self._hosts.similar(name)

    def host_set(self, names: Iterable[str]) -> Container[int]:
        """Return the numbers of the hosts that host names, @groups or '*' stand for, now and after later changes."""
        return HostSet(names, self._hosts, self.topic_registry.host_groups)

    def login_exempt(self) -> Container[int]:
        """Return the numbers of the hosts that may attach without a pass."""
        return self.host_set(self.host_lists[LOGIN_EXEMPT])

    def rivals(self, record: HostRecord) -> list[HostRecord]:
        """Return the hosts of other names, including revoked ones, that have the number or the key of `record`."""
        return self._hosts.rivals(record)

    def highest_host_number(self, slot: int) -> int:
        """Return the highest number that a host enrolled at `slot` has had in this registry; 0 if there was none."""
        return self._hosts.highest.get(slot, 0)

    # ---- stations ----

    def _apply_station(self, key: str, value: bytes | None) -> list[Change]:
        changes: list[Change] = []
        record = self._read(key, value, schema.read_station, changes)
        known = self._records.pop(key.removeprefix(schema.STATIONS), None)
        if record is not None:
            self._records[record.id] = record
        if record != known:
            changes.append(MembersChanged())
        before = self._peers
        self._peers = self._index_stations(changes)
        if record is not None and record.id == self._own.id:
            changes.append(OwnChanged(record, self._own_by))
        if before != self._peers:
            changes.append(StationsChanged(before, self._peers))
        if MembersChanged() in changes and self.clusters.stations_changed():
            changes.append(LayoutChanged())
        return changes

    def _index_stations(self, changes: list[Change]) -> tuple[StationInfo, ...]:
        """Rebuild the indexes by key and return the active peers. The first id that claims a slot or key wins."""
        holders: dict[int | str, str] = {}
        shadowed: dict[str, str] = {}
        peers: list[StationInfo] = []
        self._peers_by_key = {}
        self._former_by_key = {}
        own = self._own
        ended = [record for record in self.members() if record.state in schema.ENDED]
        claims: dict[str, set[int | str]] = {id: {record.slot, *record.keys} for id, record in self._records.items()}
        claims[own.id] = claims.get(own.id, set()) | {own.slot, own.key}
        for id in sorted(claims):
            rivals = {holders[claim] for claim in claims[id] if claim in holders}
            for claim in claims[id]:
                holders.setdefault(claim, id)
            if rivals:
                names = ", ".join(sorted(rivals))
                shadowed[id] = f"{schema.station_key(id)} claims the slot or a key of {names}, which keeps it"
            if id == own.id or rivals:
                continue
            record = self._records[id]
            if record.state not in schema.ENDED:
                replaced = replaced_in_place(record, ended, lambda each: each.stations)
                peers.append(self._station_info(record, replaced))
                self._peers_by_key |= dict.fromkeys(record.keys, peers[-1])
            else:
                self._former_by_key |= dict.fromkeys(record.keys, record)
        changes += [Fault(text) for id, text in shadowed.items() if self._shadowed.get(id) != text]
        self._shadowed = shadowed
        return tuple(sorted(peers, key=lambda peer: peer.slot))

    def _station_info(self, record: StationRecord, replaces: tuple[str, ...]) -> StationInfo:
        return StationInfo(
            id=record.id,
            slot=record.slot,
            group=self._own.group,
            generation=record.generation,
            hosts=record.hosts,
            stations=record.stations,
            key=record.keys[0],
            signing_key=record.signing[0],
            replaces=replaces,
        )

    def stations(self) -> list[StationInfo]:
        """Return the active peers, sorted by slot."""
        return list(self._peers)

    def station(self, key: str) -> StationInfo | None:
        """Return the active peer whose current or previous key is `key`, or None."""
        return self._peers_by_key.get(key)

    def peer(self, id: str) -> StationInfo | None:
        """Return the active peer with this id, or None."""
        return next((peer for peer in self._peers if peer.id == id), None)

    def former(self, key: str) -> StationRecord | None:
        """Return the retired or lost station with this key, or None."""
        return self._former_by_key.get(key)

    def ended(self) -> list[StationRecord]:
        """Return the retired and lost stations other than this one, sorted by slot."""
        former = {record.id: record for record in self._former_by_key.values()}
        return sorted(former.values(), key=lambda record: record.slot)

    def members(self) -> list[StationRecord]:
        """Return all current and former stations, sorted by slot, including this one once it has a record."""
        return sorted(self._records.values(), key=lambda record: (record.slot, record.id))

    def record(self, id: str) -> StationRecord | None:
        """Return the record of the station `id`, or None."""
        return self._records.get(id)

    def keys(self, id: str) -> tuple[str, ...]:
        """Return the CURVE public keys of the station `id`, newest first; empty if it is unknown."""
        record = self._records.get(id)
        return () if record is None else record.keys

    def own_record(self) -> StationRecord | None:
        """Return the group's record of this station, or None."""
        return self._records.get(self._own.id)

    def own_value(self) -> tuple[bytes | None, StationRecord | None]:
        """Return this station's record, both encoded and decoded."""
        return self._encoded.get(schema.station_key(self._own.id)), self.own_record()

    # ---- settings ----

    def _apply_setting(self, key: str, value: bytes | None) -> list[Change]:
        changes: list[Change] = []
        name = key.removeprefix(schema.SETTINGS)
        before = self._values.pop(name, None)
        has_effect = name in SETTINGS and name != FAILOVER
        if has_effect and (read := self._read(key, value, schema.read_setting, changes)) is not None:
            self._values[name] = read
        conflicts = contradictions(self._values)
        for low, high in ORDERED_PAIRS:
            text = f"settings/{low} is above settings/{high}: both use their defaults until one is set again"
            self._set_fault(f"{low} {high}", text if (low, high) in conflicts else None, changes)
        if before != self._values.get(name):
            self._settings = core_settings(self._values)
            self.host_lists = host_lists(self._values)
            changes.append(SettingsChanged(self._settings, name))
            changes += self._topics_changed() if name == "presence" or SETTINGS[name].kind is Kind.HOSTS else ()
            if name == "topic-default":
                self.topic_registry.put_default(self.host_lists[name])
            if name == "clusters":
                self.clusters.write(str(self._values.get(name, "")))
                changes.append(LayoutChanged())
        return changes

    def settings(self) -> Settings:
        """Return the current settings of the protocol cores."""
        return self._settings

    def value(self, name: str) -> Plain | None:
        """Return the value of the setting `name`, or None if it is not set and its default applies."""
        return self._values.get(name)

    def default(self, name: str) -> Plain:
        """Return the value that the setting `name` has while it is not set. It can depend on other settings."""
        return defaults(self._values)[name]

    def _slot_of(self, id: str) -> int | None:
        if id == self._own.id:
            return self._own.slot
        return self._records[id].slot if id in self._records and id not in self._shadowed else None

    def layout(self) -> Layout:
        """Return the current cluster layout."""
        return self.clusters.layout

    # ---- topics ----

    def _apply_topic(self, key: str, value: bytes | None) -> list[Change]:
        changes: list[Change] = []
        name, slash, permission = key.removeprefix(topic_schema.TOPICS).partition("/")
        if not slash:
            self.topic_registry.put_topic(name, self._read(key, value, topic_schema.read_topic, changes))
            self.topic_names.put(name, self.topic_registry.record(name) is not None)
        elif permission in topic_schema.PERMISSIONS:
            self._apply_list(key, value, changes)
        else:
            return changes
        return changes + self._topics_changed()

    def _apply_group(self, key: str, value: bytes | None) -> list[Change]:
        changes: list[Change] = []
        if key.count("/") == 1:
            self._apply_list(key, value, changes)
        else:
            member = self._split(key, value, topic_schema.split_member, changes)
            if member is not None:
                self.topic_registry.put_member(*member, value is not None)
                changes += self._if_erased(member[1]) if value is not None else ()
        name = key.split("/")[1]
        self.group_names.put(name, name in self.topic_registry.host_groups)
        return changes + self._topics_changed()

    def _apply_list(self, key: str, value: bytes | None, changes: list[Change]) -> None:
        names = self._read(
            key, value, topic_schema.read_names, changes, "the list counts as empty until it is corrected"
        )
        # None means that there is no list. An undecodable list counts as empty, so that it allows no host.
        self.topic_registry.put_list(key, () if names is None and value is not None else names)

    def _topics_changed(self) -> list[Change]:
        self._topics_outdated = True
        return [TopicsChanged()]

    def topics(self) -> Topics:
        """Return the current topics and their permissions."""
        if self._topics_outdated:
            self._topics_outdated = False
            lists = self.host_lists
            hosts = {name: None if names == ("*",) else self.host_set(names) for name, names in lists.items()}
            self._topics = Topics(
                self.topic_registry.topics(),
                presence=self.value("presence") == "on",
                watchers=hosts["may-see-presence"],
                trusted=hosts["topic-default"],
                senders=senders_of(hosts.__getitem__),
                departed=self.topic_registry.host_groups.take_departed(),
                before=self._topics,
                closed=self._closed,
            )
        return self._topics

    # ---- holds ----

    def _apply_hold(self, key: str, value: bytes | None) -> list[Change]:
        changes: list[Change] = []
        if (number := self._split(key, value, held_number, changes)) is None:
            return changes
        self.holds.pop(number, None)
        if (seconds := self._read(key, value, read_hold, changes)) is not None:
            self.holds[number] = seconds
        return [*changes, HoldChanged(number)]

    # ---- faults ----

    @property
    def faults(self) -> list[str]:
        """One message for each current problem of the configuration."""
        return sorted([*self.lasting_faults(), *self.early_faults()])

    def lasting_faults(self) -> list[str]:
        """Return the faults that remain whichever entries are still to arrive."""
        return sorted([*self._faults.values(), *self._shadowed.values(), *self._hosts.shadowed.values()])

    def _shared_addresses(self) -> list[str]:
        users: dict[str, list[str]] = {}
        for record in self.members():
            if record.state not in schema.ENDED:
                for address in dict.fromkeys((record.hosts, record.stations)):
                    users.setdefault(address, []).append(record.id)
        return [
            f"{' and '.join(ids)} share the address {address}, but {schema.OWN_ADDRESSES}: correct station.toml"
            for address, ids in users.items()
            if len(ids) > 1
        ]

    def early_faults(self) -> list[str]:
        """Return the provisional faults: those that may disappear when more entries arrive."""
        faults = [*self.topic_registry.faults(), *self.clusters.faults, *self._shared_addresses()]
        for name, names in self.host_lists.items():
            if unknown := list(filter(self.topic_registry.is_unknown, names)):
                faults.append(f"settings/{name} names {topic_schema.some_names(unknown)}: no such host or group yet")
        return faults
