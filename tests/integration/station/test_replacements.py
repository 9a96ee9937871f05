"""A station that replaces another keeps its routes, its clusters and its role, and `recover` names the right folder."""

from __future__ import annotations

import json
from contextlib import closing
from pathlib import Path

import pytest

from examples.support.cluster import Cluster, Station, invite
from examples.support.commands import station_command
from roamcast.middleware.model.settings import DAY
from roamcast.mss_station.setup.recovery import Recovery, recover
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.files import read_station
from roamcast.mss_station.system.ports import ReservedPort
from tests.support.waiting import until


def start(station: Station) -> None:
    station.id = read_station(station.directory).info.id
    station.start()
    until(lambda: station.admin.health().ready, f"{station.id} is ready")


def destroy_store(station: Station) -> None:
    station.stop()
    (station.directory / "station.db").unlink()


def repair(station: Station, _: Station) -> None:
    destroy_store(station)
    station_command("recover", station.directory)


def restore(station: Station, _: Station) -> None:
    backup = station.directory.with_name(f"{station.directory.name}.backup")
    station_command("backup", station.directory, backup)
    station.stop()
    station_command("restore", backup, station.directory)


def rejoin_under_another_name(station: Station, peer: Station) -> None:
    station.stop()
    station_command("stations", "retire", peer.directory, station.id, "--lost", "--force")
    station_command("join", station.directory, invite(peer), "--rejoin", "--id", "spare")


def advertise_a_dead_address(station: Station, dead: str) -> None:
    """Make the station reachable only by the routes of its peers."""
    station.stop()
    file = station.directory / "station.toml"
    lines = f'stations = "{dead}"\nbind-stations = "{station.stations}"'
    file.write_text(file.read_text().replace(f'stations = "{station.stations}"', lines))
    start(station)


def dialled(station: Station) -> dict[str, str]:
    return {link["id"]: link["endpoint"] for link in station.status()["links"]}


@pytest.mark.parametrize("replace", [repair, restore])
def test_two_stations_that_need_routes_are_replaced_in_turn(tmp_path: Path, replace) -> None:
    with Cluster(tmp_path, 2) as group, closing(ReservedPort()) as first, closing(ReservedPort()) as second:
        one, two = group.stations
        advertise_a_dead_address(one, first.endpoint)
        advertise_a_dead_address(two, second.endpoint)
        group.sync()
        for station, peer in ((two, one), (one, two)):
            replace(station, peer)
            start(station)
            until(lambda: one.linked_peers() and two.linked_peers(), "both stations reach each other")
        assert (dialled(one), dialled(two)) == ({"s2.2": one.routes["s2"]}, {"s1.2": two.routes["s1"]})


def test_replacements_keep_their_clusters_and_roles(tmp_path: Path) -> None:
    layout = "north: s1 s2 s3 / south: s2 s3 s4 / standbys: s3"
    with Cluster(tmp_path, 4, proxies=False) as group:
        one, gateway, _, four = group.stations
        one.admin.settings.set("clusters", layout)
        group.sync()
        for station, replace in ((four, rejoin_under_another_name), (gateway, repair)):
            replace(station, one)
            start(station)
            group.sync()
        for station in group.stations:
            clusters = station.status()["clusters"]
            members = [sorted(each["stations"]) for each in clusters["clusters"]]
            assert members == [["s1", "s2.2", "s3"], ["s2.2", "s3", "spare"]]
            assert [(each["gateways"], each["standbys"]) for each in clusters["joints"]] == [(["s2.2", "s3"], ["s3"])]
        until(lambda: gateway.status()["clusters"]["forwards"], "the new gateway forwards")
        bob = group.agent("bob", "spare")
        group.agent("ann", "s1").send("bob", b"across")
        assert bob.receive(60).body == b"across"
        one.admin.settings.set("clusters", layout)


def test_recover_names_its_own_folder_although_an_earlier_one_has_a_later_name(tmp_path: Path) -> None:
    with Cluster(tmp_path, 2, proxies=False) as group:
        station = group.stations[1]
        station.stop()
        (station.directory / "station.db").write_bytes(b"damaged")
        earlier = recover(station.directory, Recovery(), Clock().wall() + 400 * DAY, print).remains.folder
        start(station)
        station.stop()
        (station.directory / "station.db").write_bytes(b"damaged again")
        for _ in range(2):
            named = Path(json.loads(station_command("recover", station.directory, "--json"))["old_store"])
            assert named.name < earlier.name
            assert (named / "station.db").read_bytes() == b"damaged again"
