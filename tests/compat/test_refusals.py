"""A program that is too old is refused, with the step that upgrades it."""

from __future__ import annotations

from pathlib import Path

import pytest
import zmq

from examples.support.postgres import PASSWORD, Postgres
from roamcast.middleware.model.host_frames import Hello, Refused
from roamcast.transport import codec
from roamcast.transport.identity.credential import read_credential
from roamcast.transport.sockets.context import set_client
from tests.compat.bridge import dump
from tests.compat.deployment import Deployment, endpoint_options
from tests.compat.driver import TIMEOUT_S
from tests.compat.releases import NEXT_DAY, V0_3, V0_4, V0_5, Release
from tests.compat.relocation import start_relocated


def answer_to(hello: Hello, credential: Path) -> object:
    parsed = read_credential(credential)
    with zmq.Context() as context, context.socket(zmq.DEALER) as dealer:
        set_client(dealer, parsed.keys, parsed.stations[0].key)
        dealer.linger, dealer.rcvtimeo = 0, TIMEOUT_S * 1000
        dealer.connect(parsed.stations[0].endpoint)
        dealer.send(codec.encode_up(hello))
        return codec.decode_down(dealer.recv())


def test_an_agent_below_host_link_1_7_is_refused(tmp_path: Path) -> None:
    with Deployment(tmp_path) as group:
        group.create_group("ada", stations=["north"])
        for minor in (1, 6):  # those of 0.1.0 and 0.2.0
            fields = {"epoch": 1, "last": 0, "last_epoch": 0, "cursor": 0, "first_unacked": 1, "ping_s": 0}
            hello = Hello(version=(1, minor), name="ada", incarnation=7, ephemeral=False, **fields)
            answer = answer_to(hello, tmp_path / "ada.toml")
            assert isinstance(answer, Refused), answer
            assert "1.7" in repr(answer) and "upgrade" in repr(answer).lower(), answer
        group.attach("ada", "north")
        group.call("submit", "ada", "send", "ada", b"end")
        assert group.receive_until("ada", b"end") == [], "a refused HELLO must not bind a device"


@pytest.mark.parametrize("newcomer", ["released", pytest.param("current", marks=pytest.mark.long)])
def test_a_station_cannot_join_a_group_of_the_other_release(released_code: Path, tmp_path: Path, newcomer: str) -> None:
    with Deployment(tmp_path, released_code) as released, Deployment(tmp_path) as current:
        joining, group = (released, current) if newcomer == "released" else (current, released)
        group.create_group(stations=["north"])
        token = group.query("invite north")["token"]
        code, _, errors = joining.run(f"mss-station join south {token} --id south {endpoint_options()}")
        assert code != 0 and "upgrade" in errors.lower(), errors
        assert "south" not in group.admin("stations list north")


@pytest.mark.parametrize(
    "release", [pytest.param(one, marks=pytest.mark.long) for one in (V0_3, V0_4)] + [V0_5], ids=str
)
def test_a_bridge_that_may_not_migrate_an_older_schema_names_the_command(
    release: Release, postgres: Postgres, database: str, tmp_path: Path
) -> None:
    dump.load(database, release.unpack("bridge", tmp_path))
    name = database.rpartition("/")[2]
    postgres.administer(f"CREATE ROLE {name}_bridge LOGIN PASSWORD '{PASSWORD}'")
    for rights in ("USAGE ON SCHEMA roamcast", "ALL ON ALL TABLES IN SCHEMA roamcast"):
        dump.sql(database, f"GRANT {rights} TO {name}_bridge")
    with Deployment(tmp_path, clock=NEXT_DAY) as group:
        start_relocated(group)
        code, _, errors = group.run(f"mss-station bridge office.toml --database {postgres.url(name, f'{name}_bridge')}")
    assert code == 3 and "--migrate" in errors, errors
