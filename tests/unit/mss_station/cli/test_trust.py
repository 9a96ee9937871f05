"""Which ways of enrolling a host put it into the host group `trusted`, and that a closed group stays closed."""

from __future__ import annotations

from contextlib import ExitStack

import pytest

from roamcast.mh_agent import generate_keys
from roamcast.mss_station import Admin
from roamcast.mss_station.cli import main
from roamcast.mss_station.cli.dev_text import describe_station
from roamcast.mss_station.config.profiles import OPEN_SIGNUP, RIGHTS
from roamcast.mss_station.config.stored import read_configuration
from roamcast.mss_station.setup import development
from roamcast.mss_station.setup.founding import found
from roamcast.mss_station.setup.join import NewStation
from roamcast.mss_station.system.clock import Clock

SAYS_SO = "it is in the host group trusted"


def broadcasters(path) -> set[str]:
    registry = read_configuration(path)[2]
    return {host.name for host in registry.hosts() if registry.topics().senders.may_broadcast(host.number)}


def test_only_a_single_host_that_the_command_enrols_without_groups_is_trusted(operator, tmp_path):
    assert SAYS_SO in operator.output("hosts enrol cyd --out", str(tmp_path / "cyd.toml"))
    assert SAYS_SO in operator.run("hosts enrol dan --out -")[2]
    assert operator.json("hosts enrol eve --out -")["trusted"]
    assert not operator.json("hosts enrol grouped --groups phones --out -")["trusted"]
    assert not operator.json("hosts enrol unset-variable --out - --groups", "")["trusted"]
    (tmp_path / "fleet").write_text("listed\n")
    assert operator.run("hosts enrol-many", str(tmp_path / "fleet"), "--out", str(tmp_path / "out"))[0] == 0
    for name in ("by-program", "backend", "trusted"):
        Admin(operator.path).hosts.enrol(name)
    assert broadcasters(operator.path) == {"ann", "bob", "cyd", "dan", "eve"}


def test_a_repeated_command_trusts_nobody_and_does_not_claim_to(operator):
    key = generate_keys().public
    Admin(operator.path).hosts.enrol("phone", public_key=key)
    code, _, errors = operator.run("hosts enrol phone --out -", f"--public-key={key}")
    assert code == 0 and "not added to group trusted" in errors and SAYS_SO not in errors
    assert broadcasters(operator.path) == {"ann", "bob"}
    assert SAYS_SO in operator.output("hosts enrol ann --out", str(operator.path.parent / "ann.toml"))


def test_nobody_is_trusted_unasked_once_open_signup_is_applied(operator):
    assert operator.run("config apply open-signup")[0] == 0
    assert not operator.json("hosts enrol cyd --out -")["trusted"]
    assert broadcasters(operator.path) == set()


@pytest.mark.parametrize("profile", [None, OPEN_SIGNUP], ids=["standard", "open-signup"])
def test_up_and_dev_found_closed_groups(tmp_path, profile):
    up, dev = tmp_path / "up", tmp_path / "dev"
    up.mkdir()
    found(up, NewStation("s1", "tcp://127.0.0.1:1", "tcp://127.0.0.1:2", {}), "g", {}, Clock().wall(), profile)
    assert main(["hosts", "enrol", str(up), "ada", "--out", "-"]) == 0
    with ExitStack() as reservations:
        development.prepare(dev, None, reservations, profile)
    development.provide(dev, ["ada"], [])
    assert ("Trusted:     ada" in describe_station(dev, [], None, None)) == (profile is None)
    for path in (up, dev):
        Admin(path).hosts.enrol("phone")
        assert broadcasters(path) == (set() if profile else {"ada"})


@pytest.mark.parametrize("right", RIGHTS)
def test_a_right_is_not_given_to_all_by_deleting_its_setting(operator, right):
    assert "every host would have this right" in operator.refused(f"config delete settings/{right}")
    assert operator.output(f"config get settings/{right}") == "@backend @trusted\n"
