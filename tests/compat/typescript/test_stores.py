"""The TypeScript agent and client continue from each store of a release. The released agent uses a current station."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.compat import unfinished_work
from tests.compat.conftest import cases
from tests.compat.deployment import Deployment
from tests.compat.interrupted_group import LARGE
from tests.compat.releases import LATEST, NEXT_DAY, SINCE_0_3, SINCE_0_4, SINCE_0_5, Release
from tests.compat.relocation import start_relocated
from tests.compat.typescript import clients, logins, unsent
from tests.compat.typescript.devices import STORES, opened, running
from tests.compat.typescript.package import unpack_package
from tests.compat.unfinished_work import HEADERS, start_relay
from tests.typescript import built


class Scene(NamedTuple):
    release: Release
    group: Deployment
    relay: str


@pytest.fixture(scope="module", params=cases(SINCE_0_3))
def scene(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    """The recorded group, with a current station and a current relay."""
    home = request.param.unpack("typescript-stores", tmp_path_factory.mktemp("stores"))
    with Deployment(home, clock=NEXT_DAY) as group:
        start_relocated(group)
        yield Scene(request.param, group, start_relay(group))


@pytest.fixture(scope="module")
def released_package(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return unpack_package(tmp_path_factory.mktemp("package"))


@pytest.mark.parametrize("name", [name for name in STORES if name != "not-upgraded"])
def test_an_agent_continues_from_its_store(scene: Scene, name: str) -> None:
    with opened(scene.group, scene.relay, built(), name) as host:
        unfinished_work.check(scene.group, host, is_keyed=scene.release in SINCE_0_4)


@pytest.mark.parametrize("name", clients.DEVICES)
@pytest.mark.parametrize("scene", cases(SINCE_0_4), indirect=True, scope="module")
def test_clients_continue_from_their_storage(scene: Scene, name: str) -> None:
    with running(scene.group, scene.relay, built(), name, clients.DEVICES[name]) as device:
        clients.check(scene.group, device)
        if scene.release in SINCE_0_5:
            unsent.check(scene.group, device)


@pytest.mark.parametrize("stage", logins.STAGES)
@pytest.mark.parametrize("store", ["sqlite", pytest.param("indexeddb", marks=pytest.mark.long)])
@pytest.mark.parametrize("scene", cases(SINCE_0_5), indirect=True, scope="module")
@pytest.mark.full(f"{LATEST}-indexeddb-signed-in")
def test_a_login_or_its_sign_out_continues(scene: Scene, store: str, stage: str) -> None:
    with running(scene.group, scene.relay, built(), f"{stage}-{store}", store) as device:
        logins.check(scene.group, device, stage)


@pytest.mark.parametrize("scene", cases([LATEST]), indirect=True, scope="module")
def test_the_released_agent_continues_from_its_store(scene: Scene, released_package: Path) -> None:
    with opened(scene.group, scene.relay, released_package, "not-upgraded") as host:
        unfinished_work.check(scene.group, host, is_keyed=True)


@pytest.mark.parametrize("scene", cases([LATEST]), indirect=True, scope="module")
def test_the_released_agent_joins_with_a_current_credential(scene: Scene, released_package: Path) -> None:
    group = scene.group
    group.admin("hosts enrol north newcomer --out newcomer.toml")
    group.attach("ada", "north")
    with opened(group, scene.relay, released_package, "newcomer") as host:
        sent = host.send("ada", LARGE, headers=HEADERS)
        key, *fields = group.call("next_fields", "ada", "key", "body", "headers")
        assert fields == [LARGE, HEADERS]
        group.call("submit", "ada", "reply", key, "reply" * 20_000, ttl=3_600)
        assert host.expect("message", body="reply" * 20_000, in_reply_to=sent["key"])["expires_at"]
