"""The station's side of an enrolment: the host's number, configuration entry, custody record and groups."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import asdict

from roamcast.middleware.errors import Error
from roamcast.middleware.station.core import StationCore
from roamcast.mss_station.config.logins import PassIssuer
from roamcast.mss_station.config.profiles import AUTO_TRUST, TRUSTED
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.schema import HostRecord
from roamcast.mss_station.config.topic_schema import check_group
from roamcast.mss_station.config.updates import Updates
from roamcast.mss_station.errors import NotNow, SchemaError
from roamcast.mss_station.system.control import Json


class Enroller:
    """The handler of the enrolment requests, at a running or stopped station.

    Args:
        slot: This station's slot.
        core: Returns the core, or raises Error if it cannot take a host now.
    """

    def __init__(
        self, slot: int, registry: ConfigRegistry, updates: Updates, passes: PassIssuer, core: Callable[[], StationCore]
    ) -> None:
        self._slot = slot
        self._registry = registry
        self._updates = updates
        self._passes = passes
        self._core = core
        self._counted: StationCore | None = None
        """The core whose host numbers `_highest` includes."""
        self._highest = slot << 32
        self.commands: dict[str, Callable[[Json], Json]] = {
            "hosts check": self._check,
            "hosts enrol-many": self._enrol_many,
        }

    def _check(self, request: Json) -> Json:
        """Return, by name, why hosts cannot be enrolled. Nothing changes. A key may be None."""
        keyed = [row for row in request["hosts"] if row["key"] is not None]
        number = 0 if self._are_enrolled(keyed) else self._next_number(self._core())
        problems = {}
        for row in request["hosts"]:
            try:
                is_new = row["key"] is None or self._record(row, number)[1]
                self._passes.check(row["name"], None, row["groups"] if is_new else ())
            except SchemaError as error:
                problems[row["name"]] = str(error)
        return {"problems": problems}

    def _enrol_many(self, request: Json) -> Json:
        """Enrol hosts. The answer names the groups that this creates, each with those that differ only in case."""
        rows, registry = request["hosts"], self._registry
        # The station decides, because a command could read the setting before a new station has received it.
        by_default = [TRUSTED] if request.get("auto_trust") and registry.value(AUTO_TRUST) == "on" else []
        rows = [row | {"groups": [*row.get("groups", ()), *by_default]} for row in rows]
        hosts = self._enrol(rows)
        named = (row.get("groups", ()) for row, host in zip(rows, hosts, strict=True) if host["new"])
        new = [group for groups in named for group in groups if group not in registry.topic_registry.host_groups]
        new_groups = {group: registry.group_names.similar(group) for group in new}
        return {"hosts": hosts, "new_groups": new_groups, "default_groups": by_default}

    def _enrol(self, rows: Sequence[Json]) -> list[Json]:
        """Enrol all hosts or none.

        A host that is already enrolled with the same key stays as it is. It got its groups in the commit that enrolled
        it, so adding them again could only undo a later `host-groups drop`. It only gets a new pass.
        """
        core, number = None, 0
        if not self._are_enrolled(rows):  # a repetition works even where no host can be added
            core = self._core()
            _check_serving(core)
            number = self._next_number(core)
        checked = []
        members: dict[str, list[str]] = {}
        for row in rows:
            record, is_new = self._record(row, number)
            number += is_new
            for group in row["groups"]:
                check_group(group)
                if is_new:
                    members.setdefault(group, []).append(record.name)
            login = self._passes.issue(record.name, record.key, row.get("until"), row["groups"] if is_new else ())
            checked.append((record, is_new, login))
        if len({record.name for record, *_ in checked} | {record.key for record, *_ in checked}) < 2 * len(checked):
            raise SchemaError("two hosts of the request have the same name or key")
        for group, names in members.items():
            self._updates.groups.add(group, names)
        for record, is_new, _ in checked:
            if is_new and core is not None:
                self._updates.hosts.publish(record)
                core.enrol(record.number, record.name)
                self._highest = record.number
        similar = self._registry.similar_hosts
        return [
            {"host": asdict(record), "new": is_new, "pass": login, "similar": similar(record.name)}
            for record, is_new, login in checked
        ]

    def _are_enrolled(self, rows: Sequence[Json]) -> bool:
        return all(self._updates.hosts.enrolled(str(row["name"]), str(row["key"])) for row in rows)

    def _record(self, row: Json, number: int) -> tuple[HostRecord, bool]:
        """Return the host's record, and whether it is new and so has `number`. Raises SchemaError."""
        name, key = str(row["name"]), str(row["key"])
        if (enrolled := self._updates.hosts.enrolled(name, key)) is not None:
            return enrolled, False
        record = HostRecord(name, number, key, self._slot)
        self._updates.hosts.check_new(record)
        return record, True

    def _next_number(self, core: StationCore) -> int:
        """Return a number above all that this station has assigned. Only the first call for a core reads all hosts."""
        if core is not self._counted:
            self._counted = core
            own = (number for number in core.host_numbers() if number >> 32 == self._slot)
            self._highest = max(own, default=self._slot << 32)
        return max(self._highest, core.highest_forgotten, self._registry.highest_host_number(self._slot)) + 1


def _check_serving(core: StationCore) -> None:
    view = core.view
    refusal = "no host can be enrolled at this station: {}; enrol it at another one"
    if view.retiring:
        raise Error(refusal.format("it is being retired"))
    if not view.serving:
        raise NotNow(refusal.format("not every station has confirmed it as a member yet"))
