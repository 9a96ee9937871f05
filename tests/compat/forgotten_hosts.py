"""A group with `forget-after`, which has a host at each stage of being forgotten.

| host | state in the recording |
|--|--|
| purged | revoked two months ago; nothing remains but its message for bob, and south's highest forgotten number |
| deleted | erased a month ago; its tombstones remain |
| recent | just revoked, and still listed |

Each was a member of `@crew`, which may receive the topic `secret`.
"""

from __future__ import annotations

import json
import shlex
import tomllib
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import zmq

from tests.compat.accounts import hosts_that_are
from tests.compat.deployment import FAILOVER, Deployment, wait
from tests.compat.releases import RECORDED_AT
from tests.support.passing_days import SETTINGS, wait_deleted, wait_without_trace

STATIONS = ("north", "south")
MONTH = timedelta(days=31)
REFUSED = 2


def _hosts(group: Deployment, station: str) -> dict[str, Any]:
    return {host["name"]: host for host in group.query(f"hosts list {station}")}


def record(home: Path, code: Path) -> None:
    """Bring a new group into the recorded state. Its stations run three times, a month apart."""
    stores = [SimpleNamespace(id=station, directory=home / station) for station in STATIONS]
    with Deployment(home, code, RECORDED_AT - 2 * MONTH) as group:
        group.create_group("ada", "bob", "recent", "deleted", settings=FAILOVER)
        for name, value in SETTINGS.items():
            group.admin(f"config set south settings/{name} {value}")
        group.admin("hosts enrol south purged --out purged.toml")
        group.admin("host-groups add south crew ada purged deleted recent")
        group.admin("topics add south secret --receive @crew")
        for host in ("purged", "deleted"):
            group.attach(host, "south")
            group.call("submit", host, "send", "bob", b"farewell")
            group.call("invoke", host, "close")
        group.attach("ada", "south")
        group.call("submit", "ada", "send", "purged", b"for the former owner")
        group.call("invoke", "ada", "close")
        (home / "hosts.json").write_text(json.dumps(_hosts(group, "south")))
        group.admin("hosts revoke south purged")
        group.stop(*STATIONS)
    with Deployment(home, code, RECORDED_AT - MONTH) as group:
        group.start(*STATIONS)
        wait_deleted(stores, ["purged"])
        group.admin("hosts erase north deleted")
        group.stop(*STATIONS)
    with Deployment(home, code, RECORDED_AT) as group:
        group.start(*STATIONS)
        wait_deleted(stores, ["deleted"])
        wait_without_trace(stores, ["purged"])
        group.admin("hosts revoke north recent")
        group.stop(*STATIONS)


def check(group: Deployment) -> None:
    """Check that only the purged name is free, and that its next owner inherits nothing. Ada must be attached."""
    former = json.loads((group.home / "hosts.json").read_text())
    secret = tomllib.loads((group.home / "deleted.toml").read_text())["secret"]
    key = shlex.quote(f"--public-key={zmq.curve_public(secret.encode()).decode()}")
    for station in STATIONS:
        assert _hosts(group, station).keys().isdisjoint({"purged", "deleted"})
        assert hosts_that_are(group, station, "revoked") == ["recent"]
        for host in ("deleted", "recent", f"other {key}"):
            assert group.run(f"mss-station hosts enrol {station} {host} --out again.toml")[0] == REFUSED, host
    for host in ("purged", "deleted"):
        group.call("submit", "ada", "send", host, b"hello?", expect="refused")
        group.call("open", host)
        wait(lambda host=host: group.call("status", host)["key_refused"], f"the key of {host} is refused")
        group.call("invoke", host, "close")

    group.admin("hosts enrol south purged --out successor.toml")
    assert _hosts(group, "south")["purged"]["number"] > former["purged"]["number"]
    group.attach("successor", "south")
    group.call("submit", "ada", "send", "purged", b"end")
    assert group.receive_until("successor", b"end") == []
    group.call("submit", "successor", "subscribe", "secret", expect="refused")
    group.call("submit", "successor", "send", "bob", b"end")
    group.attach("bob", "north")
    assert group.receive_until("bob", b"end") == [("mail", host, b"farewell") for host in ("purged", "deleted")]


def check_a_month_later(group: Deployment) -> None:
    """Check that each host reaches its next stage."""
    wait(lambda: not any("recent" in _hosts(group, station) for station in STATIONS), "recent is forgotten")
    wait(lambda: group.run("mss-station hosts enrol north deleted --out successor.toml")[0] == 0, "the name is free")
    group.attach("successor", "north")
    group.call("submit", "successor", "subscribe", "secret", expect="refused")
    assert group.run("mss-station hosts enrol north recent --out again.toml")[0] == REFUSED
