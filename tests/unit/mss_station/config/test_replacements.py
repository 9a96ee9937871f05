"""Which station replaces which, and what it inherits: routes, clusters and a relay's addresses."""

from __future__ import annotations

from itertools import permutations
from pathlib import Path

import pytest

from roamcast.middleware.fifo_broadcast.layout import Layout
from roamcast.middleware.model.config_records import Entry
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.clusters import check_members
from roamcast.mss_station.config.known_peers import contacts_of, read_peers, write_peers
from roamcast.mss_station.config.replacements import replaced_ids, route_to
from roamcast.mss_station.config.schema import ACTIVE, LOST, RETIRED, StationRecord
from roamcast.mss_station.errors import SchemaError
from roamcast.mss_station.relay import stations as relay_stations
from tests.unit.mss_station.entries import KEYS, SIGNING, entry, registry_of, set_to

LAYOUT = "north: one gate spare / south: gate spare two / standbys: spare"


def station(id: str, slot: int, state: str = ACTIVE, *, at: str = "", host_key: str | None = None) -> Entry:
    addresses = f"tcp://{at or id}:1", f"tcp://{at or id}:2"
    record = StationRecord(id, slot, 9, *addresses, (KEYS[slot],), (SIGNING,), state, host_key=host_key)
    if state == RETIRED:
        record = StationRecord(id, slot, 9, *addresses, (KEYS[slot],), (SIGNING,), state, "hill")
    return entry(schema.station_key(id), schema.station_value(record))


@pytest.mark.parametrize(
    ("stations", "replaced"),
    [
        ([station("a", 1, LOST), station("a.2", 2)], ("a",)),
        ([station("a", 1, RETIRED), station("a.2", 2)], ("a",)),
        ([station("a", 1, LOST), station("b", 2, at="a")], ("a",)),
        ([station("a", 1, LOST), station("b", 2, host_key=KEYS[1])], ("a",)),
        ([station("a", 1, LOST), station("a.2", 2, LOST), station("b", 4, at="a.2")], ("a.2", "a")),
        ([station("a", 1), station("a.2", 2)], ()),
        ([station("a", 4, LOST), station("a.2", 2)], ()),
        ([station("rack.1", 1, LOST), station("rack.2", 2)], ()),
    ],
    ids=["id", "retired", "address", "key", "twice", "still a member", "younger", "numbered neighbours"],
)
def test_what_a_station_replaces(tmp_path: Path, stations: list[Entry], replaced: tuple[str, ...]) -> None:
    registry = registry_of(*stations)
    assert replaced_ids(registry.record(registry.stations()[-1].id), registry.members()) == replaced
    write_peers(tmp_path, contacts_of(registry))
    assert read_peers(tmp_path) == contacts_of(registry)


def test_the_route_of_the_newest_named_station_applies() -> None:
    line = station("a", 1, LOST, at="a.2"), station("a.2", 2, LOST), station("a.3", 4, at="a.2")
    (peer,) = registry_of(*line).stations()
    routes = {"b": "other"}
    assert route_to(peer, routes) == "tcp://a.2:2"
    for id in ("a", "a.2", "a.3"):
        routes[id] = f"to {id}"
        assert route_to(peer, routes) == f"to {id}"


def test_a_replacement_at_another_address_does_not_inherit_the_way_to_the_old_one(tmp_path: Path, monkeypatch) -> None:
    line = station("a", 1, RETIRED), station("a.2", 2)
    (peer,) = registry_of(*line).stations()
    assert route_to(peer, {"a": "tcp://tunnel:2"}) == "tcp://a.2:2"
    monkeypatch.setattr(relay_stations, "read_entries", lambda directory, keys: {each.key: each for each in line})
    (tmp_path / "station.toml").write_text('format = 1\nid = "b"\n')
    assert relay_stations.Stations(tmp_path, {"a": "tcp://tunnel:1"}).find("/a.2") == "tcp://a.2:1"


def test_replacements_keep_their_clusters_and_roles_in_any_order_of_arrival() -> None:
    changes = [station("gate", 2, LOST), station("gate.2", 6), station("two", 5, LOST), station("new", 7, at="two")]
    for order in permutations(changes):
        before = [station("one", 1), station("gate", 2), station("spare", 4), station("two", 5)]
        registry = registry_of(*before, set_to("clusters", LAYOUT))
        for change in order:
            registry.apply(change)
            registry.layout()
        assert registry.layout() == Layout(((1, 6, 4), (6, 4, 7)), frozenset({4}))
        check_members(LAYOUT, registry.members())


@pytest.mark.parametrize(
    "later", [station("other", 7, at="gate"), station("gate.3", 7, RETIRED)], ids=["live", "ended"]
)
def test_a_later_station_does_not_displace_a_working_replacement(later: Entry) -> None:
    members = [station("one", 1), station("gate", 2, LOST), station("spare", 4), station("two", 5)]
    registry = registry_of(*members, station("gate.2", 6), later, set_to("clusters", LAYOUT))
    assert registry.layout() == Layout(((1, 6, 4), (6, 4, 5)), frozenset({4}))
    check_members(LAYOUT, registry.members())


def test_a_replacement_that_the_layout_names_keeps_its_own_place() -> None:
    text = "north: one gate / south: gate two one.2"
    members = [station("one", 1, LOST), station("gate", 2), station("two", 4), station("one.2", 5)]
    registry = registry_of(*members, set_to("clusters", text))
    assert registry.layout() == Layout(((1, 2), (2, 4, 5)))
    with pytest.raises(SchemaError, match="one is lost and not a member; remove it from the setting"):
        check_members(text, registry.members())


def test_a_relays_own_address_of_a_station_also_overrides_that_of_its_replacement(tmp_path: Path, monkeypatch) -> None:
    entries = {each.key: each for each in (station("a", 1, LOST), station("a.2", 2, at="a"), station("b", 4))}
    monkeypatch.setattr(relay_stations, "read_entries", lambda directory, keys: entries)
    (tmp_path / "station.toml").write_text('format = 1\nid = "b"\n')
    found = relay_stations.Stations(tmp_path, {"a": "tcp://tunnel:1"})
    assert [found.find(path) for path in ("/a", "/a.2", "/b")] == ["tcp://tunnel:1", "tcp://tunnel:1", "tcp://b:1"]
