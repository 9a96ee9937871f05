"""The released and the current bridge tell their own group from another, on a schema that the release has used."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from examples.support.commands import station_command
from roamcast.mss_station.testing import LocalGroup
from tests.compat.bridge.backend import start_bridge
from tests.compat.deployment import Deployment, request, wait
from tests.integration.bridge.conftest import Backend
from tests.integration.bridge.recovery import REMEDIES, change_every_key, exchange, restore_station, use

pytestmark = pytest.mark.long

CONTENT = """
SELECT array_agg(s ORDER BY n)::text, (SELECT count(*) FROM pg_proc WHERE pronamespace = 'roamcast'::regnamespace)
FROM roamcast.state AS s
"""


@pytest.fixture
def backend(released_code: Path, database: str, tmp_path: Path) -> Iterator[Backend]:
    """A backend whose schema the release has used. The station's backup is older than its first session."""
    with (
        LocalGroup(proxies=False, settings={"lowest-agent-version": "0.6.0"}) as group,
        Deployment(tmp_path, released_code) as released,
    ):
        backend = Backend(group, database, tmp_path, "office")
        with backend.cleanup:
            station_command("backup", group.station("s1").directory, tmp_path / "s1.backup")
            released.admin(f"bridge {backend.credential} --database {database} --migrate")
            port = released.serve("bridge", f"bridge {backend.credential} --database {database}")
            wait(lambda: request(port, "GET", "/readyz")[1].strip() == "active", "the released bridge is active")
            exchange(backend, backend.phone(), "released")
            released.stop("bridge")
            yield backend


def test_another_group_is_refused_and_the_schema_is_unchanged(backend: Backend) -> None:
    before = backend.sql(CONTENT)
    with LocalGroup(proxies=False) as other:
        for options in (["--migrate"], []):
            code, output = backend.command(*options, credential=other.credential("office"))
            assert code == 3 and all(remedy in output for remedy in REMEDIES)
    assert backend.sql(CONTENT) == before
    change_every_key(backend)
    use(backend)


def test_a_restored_station_that_has_never_seen_the_bridge_is_accepted(backend: Backend, tmp_path: Path) -> None:
    restore_station(backend, tmp_path / "s1.backup")
    backend.bridge()


@pytest.mark.long
@pytest.mark.parametrize("version", ["released", "current"])
def test_upgraded_stations_let_a_bridge_decide(
    released_code: Path, database: str, tmp_path: Path, version: str
) -> None:
    """Every key has changed, so the bridge must ask the stations, with a HELLO of version 1.1."""
    with Deployment(tmp_path / "own", released_code) as released:
        released.create_group("office", stations=["north"])
        start_bridge(released, database)
        released.stop("bridge", "north")
    with Deployment(tmp_path / "own") as own, Deployment(tmp_path / "other") as other:
        other.create_group("office", stations=["north"])
        own.start("north")
        own.admin("keys rotate north --hosts")
        own.admin("hosts rekey north office --out new.toml")
        with Deployment(tmp_path, released_code if version == "released" else None) as bridge:
            code, _, errors = bridge.run(f"mss-station bridge other/office.toml --database {database} --migrate")
            assert code == 3 and REMEDIES[0] in errors, errors
            code, _, errors = bridge.run(f"mss-station bridge own/new.toml --database {database} --migrate")
            assert code == 0 and "group_unconfirmed" not in errors, errors
