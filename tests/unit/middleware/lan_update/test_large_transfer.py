"""A configuration that is many times larger than the queues costs work in proportion to its size."""

from __future__ import annotations

import pytest

from roamcast.middleware.lan_update.node import LanNode
from roamcast.middleware.model.config_records import BUCKETS, LanImage, LanPacket
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.simulator.nodes.lan import membership, membership_key
from tests.unit.calls import counting_lines
from tests.unit.middleware.lan_update.conftest import Lan

pytestmark = pytest.mark.full

KEYS = 2_000
VERSIONS_MAX = 20


@pytest.fixture
def lan() -> Lan:
    lan = Lan("a", "b", "c", kept_max=100, versions_max=VERSIONS_MAX, entries_max=5)
    lan.stop("b", "c")
    for number in range(KEYS):
        lan.put("a", f"k{number}", b"")
    for name in "bc":
        lan.images[name].entries.update(lan.images["a"].entries)
    lan.restart("a", "b", "c")
    lan.forget()
    lan.delay = 100 * MS
    return lan


def join(lan: Lan, name: str) -> None:
    lan.put("a", membership_key(name), membership(name))
    lan.images[name] = LanImage()
    for member in (*"abc", name):
        lan.images[name].entries[membership_key(member)] = lan.images["a"].entries[membership_key(member)]
    lan.start(name)


def test_a_new_node_gets_each_entry_and_version_about_once(lan: Lan) -> None:
    join(lan, "d")
    lan.run(25 * SECOND)
    assert lan.is_equal() and not lan.status("d")["former"]
    assert sum(len(packet.entries) for _, _, packet in lan.sent) < 1.5 * KEYS
    assert sum(len(packet.versions) for _, _, packet in lan.sent) < 1.5 * KEYS


def test_a_new_node_passes_on_an_update_that_it_has_not_relayed(lan: Lan) -> None:
    join(lan, "d")
    lan.run(5 * SECOND)
    lan.lose = lambda source, target, packet: "d" not in (source, target)
    lan.put("a", "late", b"1")
    lan.run(20 * SECOND)
    assert lan.all_get("late") == [b"1"] * 4


def test_the_versions_for_a_restarted_node_come_in_small_packets(lan: Lan) -> None:
    lan.stop("c")
    for number in range(50):
        lan.put("a", f"new{number}", b"")
    lan.restart("a", "c")
    lan.run(25 * SECOND)
    assert lan.is_equal()
    assert 0 < max(len(packet.versions) for _, _, packet in lan.sent if len(packet.described) > 1) <= VERSIONS_MAX


def test_a_peer_that_lists_nothing_causes_no_visit_of_every_key(lan: Lan) -> None:
    empty = LanPacket(1, True, lan.wall("b"), described=tuple(range(BUCKETS)))
    with counting_lines() as lines:
        lan.act("a", LanNode.receive, "b", empty)
    assert lines.count < 3 * KEYS
    assert {membership_key(name) for name in "abc"} <= {entry.key for entry in lan.packets("a", "b")[0].entries}
