"""The setting `clusters`: its syntax, its errors, and the layout as stations join and leave."""

from __future__ import annotations

from typing import Any

import pytest

from roamcast.middleware.fifo_broadcast.layout import Layout
from roamcast.middleware.model.config_records import Entry, Version
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.cluster_syntax import FORM, TEXT_BYTES_MAX, Clusters, read_clusters
from roamcast.mss_station.config.clusters import check_members
from roamcast.mss_station.config.registry import LayoutChanged
from roamcast.mss_station.config.schema import StationRecord
from roamcast.mss_station.config.settings import setting
from roamcast.mss_station.errors import SchemaError
from roamcast.transport.limits import LAN_VALUE_BYTES_MAX
from tests.unit.mss_station.entries import KEYS, OWN, registry_of

TWO = "north: hill mast dome / south: dome mast pier / standbys: mast"


def station(id: str, slot: int, state: str = schema.ACTIVE) -> Entry:
    record = StationRecord(id, slot, 9, f"tcp://{id}:1", f"tcp://{id}:2", (KEYS[slot],), ("ab" * 32,), state)
    return Entry(schema.station_key(id), Version(1, 0, "hill", 7), schema.station_value(record))


def set_to(text: str) -> Entry:
    return Entry(schema.setting_key("clusters"), Version(1, 0, "hill", 7), schema.setting_value(text))


# ---- the text ----


@pytest.mark.parametrize(
    ("text", "held"),
    [
        ("", ""),
        (" flat ", ""),
        (TWO, TWO),
        ("north:hill,mast, dome/south : dome mast\tpier /standbys: mast", TWO),
        ("standbys: mast / north: hill mast dome / south: dome mast pier", TWO),
        ("a: x g / b: y g / c: z g", "a: x g / b: y g / c: z g"),
        ("a: x g h / b: y g i / c: z h i", "a: x g h / b: y g i / c: z h i"),
        (FORM, FORM),
    ],
)
def test_a_text_is_stored_in_canonical_form(text: str, held: str) -> None:
    definition = setting("clusters")
    assert definition.read(text) == held and definition.check(held) == held
    assert definition.show(held) == (held or "flat") and definition.read(definition.show(held)) == held


def test_a_text_is_parsed_into_a_layout() -> None:
    clusters = read_clusters(TWO)
    assert clusters == Clusters((("north", ("hill", "mast", "dome")), ("south", ("dome", "mast", "pier"))), ("mast",))
    assert clusters.ids() == ["dome", "hill", "mast", "pier"] and clusters.name(1) == "south"
    slots = {"hill": 1, "mast": 2, "dome": 3, "pier": 4}
    assert clusters.layout(slots.get) == Layout(((1, 2, 3), (3, 2, 4)), frozenset({2}))
    assert clusters.layout({"hill": 1, "pier": 4}.get) == Layout(((1,), (4,)), frozenset())


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("north", "'north' has no cluster name; write it as "),
        ("north: a b", "there is only one cluster: name two or more, or none; write it as "),
        ("standbys: a", "a is a standby but in no cluster; add it to the clusters of its gateway"),
        ("north: a b / south: b c /", "'' has no cluster name"),
        ("north: a b / south:", "south has no station; add stations or remove the cluster"),
        ("north: a b / south: b c / standbys:", "standbys has no station"),
        ("north: a b b / south: b c", "b appears twice in north; list it once"),
        ("north: a b / south: b c / standbys: d d", "d appears twice in standbys"),
        ("north: a b / north: b c", "north appears twice; list its stations in one part"),
        ("north: a b! / south: b c", "'b!' is not a valid cluster name or station id; it must be a name of at most 64"),
        ("no rth: a b / south: b c", "'no rth' is not a valid cluster name or station id"),
        (
            "north: a b / south: c d",
            "no station in both of clusters north and south: any two share exactly one gateway",
        ),
        ("north: a b c / south: b c d", "b and c in both of clusters north and south: any two share exactly one"),
        ("a: x g / b: y g h / c: z h", "no station in both of clusters a and c"),
        ("north: a b / south: b c / standbys: b", "no station in both of clusters north and south"),
        ("north: a b / south: b c / standbys: d", "d is a standby but in no cluster"),
        ("north: a b d / south: b c / standbys: d", "standby d is not in exactly the clusters of a gateway; "),
        ("a: x g d / b: y g d / c: z g / standbys: d", "standby d is not in exactly the clusters of a gateway; "),
        (" / ".join(f"c{i}: s1" for i in range(65)), "there are more than 64 clusters; use fewer and larger ones"),
        ("a" * TEXT_BYTES_MAX + ": x", f"must not be longer than {TEXT_BYTES_MAX} bytes"),
    ],
)
def test_an_invalid_text_is_refused_with_the_reason(text: str, message: str) -> None:
    with pytest.raises(SchemaError) as refused:
        setting("clusters").read(text)
    assert message in str(refused.value) and str(refused.value).startswith("clusters: ")
    with pytest.raises(SchemaError):
        setting("clusters").check(text)


@pytest.mark.parametrize("value", [None, 7, b"x", ["a"], {}])
def test_a_value_that_is_not_a_string_is_refused(value: Any) -> None:
    with pytest.raises(SchemaError, match="clusters must be flat, or NAME: STATIONS"):
        setting("clusters").check(value)


def test_the_longest_text_fits_into_an_entry() -> None:
    assert len(set_to("x" * TEXT_BYTES_MAX).value or b"") <= LAN_VALUE_BYTES_MAX


# ---- members ----


def test_non_members_are_refused() -> None:
    registry = registry_of(*(station(id, slot) for id, slot in (("mast", 2), ("dome", 4), ("pier", 5))))
    with pytest.raises(SchemaError, match="there is no station 'hill'; `mss-station stations list` shows all"):
        check_members(TWO, registry.members())
    registry.apply(station("hill", 3))
    check_members(TWO, registry.members())
    check_members("", registry.members())
    for state in ("retired", "lost"):
        registry.apply(station("pier", 5, state))
        with pytest.raises(SchemaError, match=f"pier is {state} and not a member; remove it from the setting"):
            check_members(TWO, registry.members())


# ---- the registry ----


def test_station_ids_are_resolved_to_slots() -> None:
    registry = registry_of(*(station(id, slot) for id, slot in (("mast", 2), ("dome", 4), ("pier", 5))))
    assert registry.layout() == Layout() and registry.faults == []
    assert LayoutChanged() in registry.apply(set_to(TWO))
    wanted = Layout(((3, 2, 4), (4, 2, 5)), frozenset({2}))
    assert registry.layout() == wanted and registry.faults == []
    registry.apply(station("tower", 6))
    registry.apply(station("dome", 4, schema.LOST))
    assert registry.layout() == wanted, "its slot stays what it was"
    assert LayoutChanged() in registry.apply(set_to(""))
    assert registry.layout() == Layout()


def test_every_order_of_arrival_ends_in_the_same_layout() -> None:
    records = [station("mast", 2), station("dome", 4), station("pier", 5)]
    registry = registry_of()
    assert LayoutChanged() not in registry.apply(station("tower", 6)), "there are no clusters"
    registry.apply(set_to(TWO))
    assert registry.layout() == Layout(), "without a gateway there are no clusters"
    assert [text for text in registry.faults if "any two share exactly one gateway" in text]
    for each in records:
        assert LayoutChanged() in registry.apply(each)
    assert registry.layout() == Layout(((OWN.slot, 2, 4), (4, 2, 5)), frozenset({2}))
    assert registry.faults == [] == registry.early_faults()


def test_an_unknown_station_is_omitted_and_reported() -> None:
    registry = registry_of(station("mast", 2), station("dome", 4))
    registry.apply(set_to(TWO))
    assert registry.layout() == Layout(((3, 2, 4), (4, 2)), frozenset({2}))
    assert registry.faults == ["settings/clusters names pier, which this station does not know yet"]


def test_an_invalid_replicated_value_leaves_the_group_flat() -> None:
    registry = registry_of()
    registry.apply(set_to("north: a / south: b"))
    assert registry.layout() == Layout() and registry.value("clusters") is None
    assert any("the entry is ignored" in text for text in registry.faults)
