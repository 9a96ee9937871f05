"""Find out what a station has at the end: list its configuration over HTTP, and try keys that must not work."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack
from typing import Any

from examples.support.cluster import Station
from roamcast.mh_agent import Agent
from roamcast.mss_station.admin.credentials import Issued
from roamcast.mss_station.config.keys import read_host_keys
from roamcast.mss_station.testing import wait_for
from roamcast.transport.identity.credential import StationAddress
from tests.soak.operations.context import Context
from tests.soak.operations.history import NEVER, Inventory

KEYS_TRIED = 6
"""Of erased keys, and of replaced ones."""


def take_inventory(context: Context, station: Station) -> Inventory:
    def items(path: str) -> Iterator[Any]:
        page = context.group.get(station, f"{path}?limit=1000")
        yield from page["items"]
        while page["next"]:
            page = context.group.get(station, f"{path}?limit=1000&after={page['next']}")
            yield from page["items"]

    hosts = {host["name"]: host for host in items("/hosts")}
    groups = {group["name"]: set(items(f"/groups/{group['name']}")) for group in items("/groups")}
    receivers = {topic["name"]: set(topic["receive"] or ()) for topic in items("/topics")}
    return Inventory(hosts, groups, receivers, _admitted(context, station, _withdrawn_keys(context, hosts)))


def _withdrawn_keys(context: Context, hosts: dict[str, dict]) -> Iterator[tuple[str, str]]:
    """Yield a sample of names with keys. Those that the station lists as valid come first."""
    accounts = list(context.history.accounts.items())
    valid = {host["public_key"] for host in hosts.values() if not host["revoked"]}
    erased = [(name, each.key) for name, each in accounts if each.erasure and each.erasure.end < NEVER]
    replaced = [(name, key) for name, each in accounts for key in each.former_keys]
    for keys in (erased, replaced):
        context.rng.shuffle(keys)
        yield from sorted(keys, key=lambda pair: pair[1] not in valid)[:KEYS_TRIED]


def _admitted(context: Context, station: Station, keys: Iterator[tuple[str, str]]) -> list[str]:
    address = StationAddress(station.id, station.slot, station.hosts, read_host_keys(station.directory).public)
    with ExitStack() as stack:
        agents = []
        for name, key in keys:
            credential = Issued(context.group.name, name, key, context.operator.secrets[key], station.slot, (address,))
            agents.append(agent := Agent(credential.text(), state=None))
            stack.callback(agent.close, 0)
        wait_for(lambda: all(map(_has_answer, agents)), f"{station.id} to judge the withdrawn keys")
        return [agent.name for agent in agents if not agent.status["key_refused"]]


def _has_answer(agent: Agent) -> bool:
    status = agent.status
    return status["key_refused"] or status["state"] in ("open", "ended")
