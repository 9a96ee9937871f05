"""The deletion of revoked hosts after `forget-after`, and later of their history (docs/internals/forgetting.md).

A *pass* is a generator that takes one step each second. It derives its work from the configuration and stores no
progress, so it can be abandoned at any step. A rollback or a change of the members abandons it.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator, Sequence
from functools import partial
from typing import Final

from roamcast.middleware.lan_update.errors import LanRefused
from roamcast.middleware.model.effects import Notice
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.registry import Change, ConfigRegistry, MembersChanged, SettingsChanged
from roamcast.mss_station.config.topic_schema import GROUPS, some_names, value_in
from roamcast.mss_station.config.updates import Updates
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.system.metrics import Metrics

SETTING: Final = "forget-after"
HOSTS_PER_STEP: Final = 500
HISTORIES_PER_STEP: Final = 2_000
KEYS_PER_STEP: Final = 20_000
KEPT: Final = "another host subscribes to one of their own topics, or shares their key, or they are not offline yet"

Marks = dict[str, list[str]]
"""The keys of each host's marks, by name."""


def _slices(items: Sequence[str], size: int) -> Iterator[Sequence[str]]:
    return (items[start : start + size] for start in range(0, len(items), size))


class Forgetter:
    """The service that runs the passes. The station with the lowest slot deletes entries, and each its own history."""

    def __init__(self, *, slot: int, registry: ConfigRegistry, engine: Engine, metrics: Metrics) -> None:
        self._slot = slot
        self._registry = registry
        self._engine = engine
        self._replicator = engine.replicator
        self._metrics = metrics
        # An operator may be changing the same list at another station, and that change must not be lost.
        self._amend = partial(self._replicator.put, amends=True)
        self._lists = Updates(registry, lambda: self._replicator.entries, self._amend, tuple)
        self._steps: Iterator[None] | None = None
        self._ended_at = 0
        """The end of the last pass, in monotonic microseconds."""
        engine.on_first_tick(self._abandon)
        engine.replicator.subscribe(self._apply)
        engine.every_second(self._step)

    # ---- scheduling ----

    def _abandon(self) -> None:
        self._steps = None

    def _apply(self, changes: list[Change], rolled_back: bool) -> None:
        for change in changes:
            if isinstance(change, MembersChanged) or (isinstance(change, SettingsChanged) and change.name == SETTING):
                self._abandon()

    def _step(self) -> None:
        engine, interval = self._engine, self._registry.settings().clock_settle
        now = engine.clock.now()
        if self._steps is None and now - max(self._ended_at, engine.core.clock_jumped_at) < interval:
            return
        if not self._may_run():
            return
        engine.open_tick()
        if now - engine.core.clock_jumped_at < interval:  # only a tick notices a jump
            self._abandon()
            return
        self._steps = self._steps or self._pass()
        try:
            next(self._steps)
        except StopIteration, LanRefused:
            self._steps, self._ended_at = None, now

    def _may_run(self) -> bool:
        registry, view = self._registry, self._engine.core.view
        has_work = self._steps is not None or registry.value(SETTING) or registry.deleted_hosts.names
        if not has_work or view.retiring or not view.serving:
            return False
        return registry.catch_up.is_settled and not self._replicator.is_stale

    def _pass(self) -> Iterator[None]:
        if self._registry.value(SETTING) and self._slot == min(self._engine.core.view.living):
            marks = yield from self._find_due_hosts()
            if marks:
                yield from self._forget(marks)
        if self._engine.core.left_over_hosts():
            yield from self._synchronise()  # their records may only be late
            while hosts := self._engine.core.left_over_hosts():
                self._engine.core.forget(hosts[:HOSTS_PER_STEP])
                yield
        if keys := self._replicator.search_purged(self._has_unneeded_history):
            yield from self._synchronise()
            for some in _slices(keys, HISTORIES_PER_STEP):
                self._replicator.drop_history(some)
                yield

    def _synchronise(self) -> Iterator[None]:
        """Wait until this station and each other member have stored each other's entries."""
        ticket = self._replicator.catch_up.offer()
        while self._replicator.catch_up.lacking(ticket):
            yield

    # ---- the choice of hosts ----

    def _find_due_hosts(self) -> Generator[None, None, Marks]:
        """Return the hosts that are not live, and whose newest mark is older than `forget-after`."""
        entries = self._replicator.entries
        before = self._engine.wall() - int(self._registry.value(SETTING) or 0)
        marks: Marks = {}
        recent = set()
        for keys in _slices(list(entries), KEYS_PER_STEP):
            for key in keys:
                if key.startswith(schema.MARKS) and value_in(entries.get(key)) is not None:
                    marks.setdefault(schema.host_of(key), []).append(key)
                    if entries[key].version.written_at > before:
                        recent.add(schema.host_of(key))
            yield
        due: Marks = {}
        old = [name for name in marks if name not in recent]
        for names in _slices(old, HISTORIES_PER_STEP):
            due |= {name: marks[name] for name in self._forgettable(names, marks)}
            yield
        if kept := [name for name in old if name not in due and self._registry.revoked_host(name)]:
            self._metrics.notice(Notice("info", "hosts_not_forgotten", {"hosts": some_names(kept), "cause": KEPT}))
        return due

    def _forgettable(self, names: Sequence[str], marks: Marks) -> list[str]:
        """Return the names that nothing depends on. The marks of a key that two names share protect both."""
        registry = self._registry
        numbers = {host.name: host.number for host in map(registry.revoked_host, names) if host is not None}
        unneeded = self._engine.core.unneeded_hosts(numbers.values())
        return [
            name
            for name in names
            if (numbers.get(name) in unneeded or not self._has_record(name))
            and not registry.shares_identity(name, filter(None, map(schema.withdrawn_hash, marks[name])))
        ]

    def _has_record(self, name: str) -> bool:
        return value_in(self._replicator.entries.get(schema.host_key(name))) is not None

    def _has_unneeded_history(self, key: str) -> bool:
        if key.startswith(GROUPS) and key.count("/") == 2:
            return not self._has_record(key.rpartition("/")[2])
        return key.startswith((schema.HOSTS, schema.HOLDS, *schema.MARKS))

    # ---- deletion ----

    def _forget(self, marks: Marks) -> Iterator[None]:
        # Suppose that a peer accepts a subscription to `pos.ada` while the deletion of ada's record is on its way. The
        # subscriber could never end it, because no station knows the name any more. So the topics are closed first.
        for names in _slices(list(marks), HOSTS_PER_STEP):
            self._close_topics(names)
            yield
        # Every station must also have the revocations. One that lacked them would go on serving these hosts.
        yield from self._synchronise()
        # Then the hosts' last log entries must be delivered everywhere. An entry that arrived after the deletion would
        # create the host's state again, and a duplicate would not be recognised.
        if (barrier := self._engine.core.begin_barrier()) is None:
            return
        while not barrier.has_passed():
            yield
        deleted: list[str] = []
        for names in _slices(list(marks), HOSTS_PER_STEP):
            deleted += self._delete_records(self._forgettable(names, marks))
            yield
        # The marks are deleted last. Entries arrive in any order, so a station could otherwise get the deletion of a
        # revocation before that of the record. It would then list the revoked host as valid.
        yield from self._synchronise()
        for names in _slices(deleted, HOSTS_PER_STEP):
            for name in names:
                if not self._has_record(name) and not self._is_listed(name):
                    for key in marks[name]:
                        self._replicator.put(key, None)
            yield
        self._metrics.notice(Notice("info", "hosts_forgotten", {"hosts": len(deleted)}))

    def _close_topics(self, names: Sequence[str]) -> None:
        for key in map(schema.host_key, filter(self._registry.revoked_host, names)):
            entry = self._replicator.entries[key]
            if entry.value and self._registry.has_applied(entry) and not schema.is_closed(key, entry.value):
                self._amend(key, schema.closed_value(key, entry.value))

    def _delete_records(self, names: list[str]) -> list[str]:
        """Delete the hosts' records, and remove them from all lists, so that the next owner of a name has no rights."""
        self._lists.unlist_hosts(names)
        self._lists.unlist_in_settings(names)
        for name in filter(self._has_record, names):
            self._replicator.put(schema.host_key(name), None)
        return names

    def _is_listed(self, name: str) -> bool:
        """Return whether a concurrent change has kept the name in a list. The next pass removes it again."""
        registry = self._registry
        in_setting = any(name in listed for listed in registry.host_lists.values())
        return in_setting or bool(registry.topic_registry.lists_about(name))
