"""The control requests that change the configuration. A running and a stopped station carry them out alike."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import asdict
from functools import partial

from roamcast.middleware.station.core import StationCore
from roamcast.mss_station.config.logins import PassIssuer
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.topic_schema import is_family, member_name
from roamcast.mss_station.config.topic_updates import NewVersions
from roamcast.mss_station.config.updates import Updates
from roamcast.mss_station.errors import SchemaError
from roamcast.mss_station.requests.enrolment import Enroller
from roamcast.mss_station.system.control import Json

Handler = Callable[[Json], Json]
"""Carries out a request and returns its answer. The caller makes the change durable before it answers."""


def change_commands(
    slot: int,
    registry: ConfigRegistry,
    updates: Updates,
    passes: PassIssuer,
    core: Callable[[], StationCore],
    has_left: Callable[[int], bool],
) -> dict[str, Handler]:
    """Return the handler of each request.

    `has_left` tells whether the host with a number has left the group. The other arguments are those of `Enroller`.
    """

    def revoke(request: Json) -> Json:
        updates.hosts.revoke(map(str, request["names"] if "names" in request else [request["name"]]))
        return {}

    def erase(request: Json) -> Json:
        updates.erase_hosts([str(name) for name in request["names"]])
        return {}

    def rekey(request: Json) -> Json:
        name, key = str(request["name"]), str(request["key"])
        if (host := registry.named(name)) is not None and has_left(host.number):
            raise SchemaError(f"host {name!r} has left the group for good; enrol the device under a new name")
        login = "" if host is None else passes.issue(name, key, request.get("until"))  # first, because it can refuse
        return {"host": asdict(updates.hosts.rekey(name, key)), "pass": login}

    def add_topic(request: Json) -> Json:
        answer, name = _with_versions(updates.topics.commands["topics add"], request), request["name"]
        matching = registry.topic_names.starting_with(member_name(name, "")) if is_family(name) else []
        overlapping = [other for other in matching if not is_family(other)]
        return answer | {"similar": registry.topic_names.similar(name), "overlapping": overlapping}

    lists = updates.topics.commands | updates.groups.commands
    return {
        **Enroller(slot, registry, updates, passes, core).commands,
        "hosts revoke": revoke,
        "hosts erase": erase,
        "hosts rekey": rekey,
        "config set": lambda request: {"version": list(updates.set(str(request["key"]), str(request["text"])))},
        "config delete": lambda request: {"version": list(updates.delete(str(request["key"])))},
        **{command: partial(_with_versions, change) for command, change in lists.items()},
        "topics add": add_topic,
    }


def _with_versions(change: Callable[[Json], NewVersions], request: Json) -> Json:
    return {"versions": {key: list(version) for key, version in change(request).items()}}
