"""Stations on IPv6, under DNS names, behind other bind addresses, and with malformed addresses."""

from __future__ import annotations

import json
import re
import socket
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from examples.support.ports import free_port
from roamcast.middleware.model.host_frames import Uack
from roamcast.mss_station import Station
from roamcast.mss_station.cli import main
from roamcast.mss_station.config.stored import read_configuration
from roamcast.mss_station.setup import join_files
from roamcast.mss_station.system.files import read_station
from roamcast.mss_station.testing.fault_proxy import FaultInjector
from roamcast.transport.errors import CannotBind
from tests.support.harness import until
from tests.support.joining import invite

pytestmark = pytest.mark.usefixtures("dns", "short_timers")
MakeGroup = Callable[[int], Any]


def addresses(host: str, bind: str | None = None) -> list[str]:
    options = []
    for role in ("hosts", "stations"):
        port = free_port()
        options += [f"--{role}", f"{host}:{port}"]
        if bind is not None:
            options += [f"--bind-{role}", f"{bind}:{port}"]
    return options


def init(group: Any, options: list[str]) -> int:
    return main(["init", str(group.path("s1")), "--id", "s1", "--group", "g", *options])


def join(group: Any, options: list[str], id: str = "s2") -> int:
    return main(["join", str(group.path(id)), invite(group), "--id", id, *options])


def edit(group: Any, station: str, values: dict[str, str]) -> None:
    file = group.path(station) / "station.toml"
    kept = [line for line in file.read_text().splitlines() if line.partition(" ")[0] not in values]
    file.write_text("\n".join([*kept, *(f"{key} = {json.dumps(value)}" for key, value in values.items())]))


def link(running: Any) -> dict[str, Any]:
    return running.status()["links"][0]


def port_of(endpoint: str) -> int:
    return int(endpoint.rpartition(":")[2])


@pytest.mark.usefixtures("ipv6")
@pytest.mark.parametrize(
    ("host", "bind", "numeric"),
    [("[::1]", None, "[::1]"), ("dual.test", "127.0.0.1", "127.0.0.1"), ("reversed.test", "[::1]", "[::1]")],
)
def test_every_socket_works(make_group: MakeGroup, dns: Any, host: str, bind: str | None, numeric: str) -> None:
    """Join, links, hosts, live clocks and key probes. Nothing listens at the first address of a name."""
    dns.records = {"dual.test": ["::1", "127.0.0.1"], "reversed.test": ["127.0.0.1", "::1"]}
    group = make_group(0)
    assert init(group, addresses(host, bind)) == 0
    s1 = group.start("s1")
    assert join(group, addresses(host, bind)) == 0
    s2 = group.start("s2")
    assert join(group, addresses(host, bind), "s3") == 0
    s3 = group.start("s3")
    until(lambda: link(s1)["linked"] and link(s2)["linked"], "linked both ways", 40)
    until(lambda: s2.station._engine.peers.live._clocks._peers, "a clock on the live connection")
    card = read_station(s1.path).info
    group.host(group.enrol("ann"), 1, replace(card, hosts=card.hosts.replace(host, numeric))).attach()
    # While s1 reconnects with its new keys, s2 has a quorum for a new name only with s3.
    until(lambda: s2.status()["group"]["serving"] and s3.status()["group"]["serving"], "s2 and s3 serve hosts", 40)
    assert main(["keys", "rotate", str(s1.path)]) == 0
    until(lambda: s1.status()["rotation_waits_for"] is None, "the new keys are in use", 40)
    group.enrol("bob", at="s2")
    try:
        until(lambda: group.knows("s1", "bob") and link(s1)["linked"] and link(s2)["linked"], "linked again", 40)
    except AssertionError as error:
        error.add_note(f"the link of s1: {link(s1)}\nthe link of s2: {link(s2)}")
        raise


@pytest.mark.usefixtures("ipv6")
def test_a_name_is_bound_at_all_its_local_addresses(make_group: MakeGroup, dns: Any) -> None:
    dns.records["dual.test"] = ["192.0.2.1", "::1", "127.0.0.1"]
    group = make_group(0)
    assert init(group, addresses("dual.test")) == 0
    s1 = group.start("s1")
    dns.answering.clear()  # binding again under a new key must not need the resolver
    assert main(["keys", "rotate", str(s1.path), "--hosts"]) == 0
    card = read_station(s1.path).info
    for address in ("::1", "127.0.0.1"):
        for endpoint in (card.hosts, card.stations):
            socket.create_connection((address, port_of(endpoint)), 20).close()
    until(lambda: s1.status()["connections_ended"] == {"hosts": 2, "stations": 2}, "the connections are counted")


def test_a_slow_lookup_blocks_nothing_and_a_new_address_is_followed(
    make_group: MakeGroup, dns: Any, caplog: pytest.LogCaptureFixture
) -> None:
    group = make_group(2)
    real = read_station(group.path("s2")).info.stations
    edit(group, "s1", {"routes.s2": f"south.test:{port_of(real)}"})
    dns.answering.clear()
    s1 = group.start("s1", alone=True)
    ann = group.host(group.enrol("ann"), 1)
    ann.attach()
    ann.broadcast(1, b"stored during the lookup")
    ann.receive(Uack)
    assert link(s1)["reason"] == "waiting for the name lookup"
    dns.answering.set()
    until(lambda: "name lookup failed for 'south.test'" in link(s1)["reason"], "the failure is in the status")
    assert "lookup_failed: name lookup failed for 'south.test'" in caplog.text
    group.start("s2")
    dns.records["south.test"] = ["127.0.0.2"]
    until(lambda: link(s1)["reason"] == "unreachable", "the old address is tried")
    dns.records["south.test"] = ["127.0.0.1"]
    until(lambda: link(s1)["linked"], "linked at the new address")


def test_a_station_behind_a_forwarded_port_lets_others_join(make_group: MakeGroup) -> None:
    group = make_group(0)
    inside = f"tcp://127.0.0.1:{free_port()}"
    with FaultInjector() as injector:
        outside = injector.proxy(inside).endpoint
        assert (
            init(group, [*addresses("127.0.0.1"), "--stations", f"{outside.upper()}/", "--bind-stations", inside]) == 0
        )
        assert read_station(group.start("s1").path).info.stations == outside
        assert join(group, addresses("127.0.0.1")) == 0


@pytest.mark.parametrize("host", ["192.0.2.1", "[2001:db8::1]", "missing.test"])
def test_an_address_that_is_not_local_names_the_remedy(make_group: MakeGroup, host: str) -> None:
    group = make_group(0)
    assert init(group, addresses(host)) == 0
    with Station(group.path("s1")) as station, pytest.raises(CannotBind, match=r"bind-hosts = .* --bind-hosts"):
        station.run()


@pytest.mark.parametrize("option", ["--hosts", "--stations", "--bind-hosts", "--bind-stations"])
def test_the_commands_refuse_a_malformed_address(
    make_group: MakeGroup, option: str, capsys: pytest.CaptureFixture[str]
) -> None:
    group = make_group(0)
    malformed = [*addresses("127.0.0.1"), option, "tcp://a\x1b:7001"]
    assert init(group, malformed) == 2 and not group.path("s1").exists()
    assert init(group, addresses("127.0.0.1")) == 0
    group.start("s1")
    assert join(group, malformed) == 2 and not group.path("s2").exists()
    assert capsys.readouterr().err.count(f"{option[2:]} 'tcp://a\\x1b:7001' must be") == 2


def test_the_sponsor_refuses_a_malformed_address(
    make_group: MakeGroup, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The join command of release 0.1.0 sends it unchecked."""
    group = make_group(1)
    s1 = group.start("s1")
    monkeypatch.setattr("roamcast.mss_station.cli.setup.typed_endpoint", lambda what, typed: typed)
    monkeypatch.setattr(join_files, "check_station", lambda **values: None)
    assert join(group, addresses("tcp://<south-ip>")) == 3
    assert "s1 refuses: hosts 'tcp://<south-ip>" in capsys.readouterr().err
    assert s1.status()["links"] == []


@pytest.mark.parametrize(
    "host",
    ["<south-ip>", "a\x1b[2J\x9b\u202e", "[::1%<\x1b>]", "é" * 200],
    ids=["placeholder", "controls", "zone", "long"],
)
def test_a_stored_malformed_address_costs_only_its_link(
    make_group: MakeGroup, host: str, capsys: pytest.CaptureFixture[str], caplog: pytest.LogCaptureFixture
) -> None:
    group = make_group(2)
    credential = group.enrol("ann")
    card = read_station(group.path("s2")).info
    malformed = {"hosts": f"tcp://{host}:1", "stations": f"tcp://{host}:2"}
    edit(group, "s2", {**malformed, "bind-hosts": card.hosts, "bind-stations": card.stations})
    s1, s2 = group.start("s1", alone=True), group.start("s2")
    until(lambda: read_configuration(s1.path)[2].record("s2").hosts == malformed["hosts"], "s1 learns the addresses")
    until(lambda: re.match("name lookup failed|cannot connect", link(s1)["reason"]), "s1 says why it has no link")
    s1.stop()
    assert s1.error is None
    group.start("s1", alone=True)
    assert all(endpoint.isprintable() for _, _, endpoint, _ in group.host(credential, 1).attach().stations)
    for path in (str(s1.path), str(s2.path)):
        for command in (["status"], ["stations", "list"], ["config", "list"]):
            assert main([*command, path]) == 0
        for action in ("get", "history"):
            assert main(["config", action, path, "stations/s2"]) == 0
    shown = capsys.readouterr().out + "".join(caplog.messages)
    assert "bad_address" in shown and shown.replace("\n", "").isprintable()


def test_a_group_with_only_new_addresses_names_the_old_ones_and_forms_through_routes(
    make_group: MakeGroup, capsys: pytest.CaptureFixture[str]
) -> None:
    group = make_group(3)
    old = read_station(group.path("s2")).info.stations
    new = {name: f"tcp://127.0.0.1:{free_port()}" for name in group.names}
    for name, address in new.items():
        edit(group, name, {"stations": address})
        group.start(name)
    until(lambda: link(group.running["s1"])["reason"] == "unreachable", "s1 has tried s2")
    capsys.readouterr()
    assert main(["health", str(group.path("s1"))]) == 1
    health = capsys.readouterr().out
    assert f"no link to s2: unreachable (dialling {old})" in health
    assert "[routes]" in health
    assert main(["status", str(group.path("s1"))]) == 0
    assert old in capsys.readouterr().out

    group.running["s1"].stop()
    with (group.path("s1") / "station.toml").open("a") as file:
        file.write(f'\n[routes]\ns2 = "{new["s2"]}"\ns3 = "{new["s3"]}"\n')
    group.start("s1")
    stations = group.running.values()
    until(lambda: all(each["linked"] for one in stations for each in one.status()["links"]), "the group has formed")
