"""Membership entries: joins through one sponsor, removals, and removed nodes that return."""

from __future__ import annotations

from typing import Any

import pytest

from roamcast.middleware.lan_update.errors import LanRefused
from roamcast.middleware.model.config_records import LanImage
from roamcast.middleware.simulator.nodes.lan import membership, membership_key


def join(lan: Any, name: str, sponsor: str) -> None:
    """Start a node that knows only its sponsor, and let it write its membership entry."""
    lan.images[name] = LanImage()
    lan.introduce(sponsor, to=name)
    lan.start(name)
    lan.put(name, membership_key(name), membership(name))


def remove(lan: Any, name: str, by: str) -> None:
    lan.put(by, membership_key(name), membership(name, b"removed"))


def test_a_joining_node_needs_only_one_sponsor(lan):
    for number in range(30):
        lan.put("b", f"k{number}", b"1")
    lan.deliver()
    join(lan, "d", sponsor="a")
    lan.run(lan.settings.packet_timeout)
    assert lan.is_equal()
    assert [lan.up[name].peers() for name in "ad"] == [("b", "c", "d"), ("a", "b", "c")]


@pytest.mark.parametrize(("mutants", "joined"), [((), True), (("no_repeat",), False)])
def test_a_joining_node_retries_until_its_sponsor_is_up(make_lan, mutants, joined):
    lan = make_lan("a", "b", mutants=frozenset(mutants))
    lan.stop("a")
    join(lan, "d", sponsor="a")
    lan.run(3 * lan.settings.exchange_interval)
    lan.start("a")
    lan.run(3 * lan.settings.exchange_interval)
    assert ("d" in lan.up["b"].peers()) is joined
    assert lan.is_equal() is joined


def test_nodes_that_learn_of_each_other_exchange_digests(lan):
    """Neither node starts at that moment, but each may have entries that the other lacks."""
    lan.cut("c")
    lan.put("c", "k", b"1")
    lan.run(lan.settings.packet_timeout)
    join(lan, "d", sponsor="a")
    lan.run(lan.settings.packet_timeout)
    lan.lose = lambda source, target, packet: "c" in (source, target) and "d" not in (source, target)
    lan.run(2 * lan.settings.exchange_interval)
    assert lan.get("d", "k") == b"1"


def test_a_node_removed_while_down_is_notified_and_its_updates_are_refused(lan):
    lan.cut("c")
    lan.put("c", "k", b"of c")
    lan.put("c", "own", b"of c")
    lan.wire.clear()
    lan.stop("c")
    lan.cut()
    remove(lan, "c", by="a")
    lan.put("a", "k", b"of a")
    lan.deliver()
    before = [dict(lan.images[name].entries) for name in "ab"]
    lan.forget()
    lan.start("c")
    lan.run(5 * lan.settings.exchange_interval)
    assert [lan.images[name].entries for name in "ab"] == before
    assert lan.status("c")["removed"]
    assert "lan-removed" in lan.events("c")
    sent_keys = [entry.key for name in "ab" for packet in lan.packets(name, "c") for entry in packet.entries]
    assert set(sent_keys) == {"m/c"}


def test_a_removed_node_serves_nothing_and_pushes_nothing(lan):
    remove(lan, "c", by="a")
    lan.deliver()
    assert lan.up["a"].peers() == ("b",)
    lan.run(lan.settings.packet_timeout)
    lan.forget()
    with pytest.raises(LanRefused, match="removed"):
        lan.put("c", "k", b"1")
    lan.stop("c")
    lan.start("c")
    lan.put("a", "j", b"1")
    lan.run(5 * lan.settings.exchange_interval)
    assert lan.packets("c") == []
    assert lan.get("c", "j") is None
    assert [packet for name in "ab" for packet in lan.packets(name, "c")] == []


def test_a_peer_that_is_unaware_of_a_removal_gets_it_from_the_removed_node(lan):
    lan.lose = lambda source, target, packet: target == "b"
    remove(lan, "c", by="a")
    lan.deliver()
    assert lan.status("c")["removed"]
    lan.lose = lambda source, target, packet: "a" in (source, target)
    lan.put("b", "k", b"1")
    lan.run(lan.settings.packet_timeout)
    assert "c" not in lan.up["b"].peers()
    assert lan.get("c", "k") is None


def test_a_node_that_removes_itself_keeps_announcing_that(lan):
    lan.stop("b")
    remove(lan, "c", by="c")
    lan.run(2 * lan.settings.exchange_interval)
    lan.stop("a")
    lan.start("b")
    lan.run(3 * lan.settings.exchange_interval)
    assert "c" not in lan.up["b"].peers()
    lan.start("a")
    lan.run(lan.settings.packet_timeout)
    lan.forget()
    lan.run(5 * lan.settings.exchange_interval)
    assert lan.sent == []


def test_updates_before_a_self_removal_are_kept(lan):
    lan.delay = 10
    lan.put("c", "k1", b"1")
    lan.put("c", "k2", b"2")
    remove(lan, "c", by="c")
    lan.run(100)
    assert lan.get("a", "k1") == b"1"
    assert "c" not in lan.up["a"].peers()


def test_removed_nodes_are_not_waited_for(lan):
    lan.stop("c")
    lan.put("a", "k", b"1")
    lan.run(lan.settings.packet_timeout)
    remove(lan, "c", by="a")
    lan.run(lan.settings.packet_timeout)
    lan.forget()
    lan.run(5 * lan.settings.exchange_interval)
    assert lan.sent == []
    assert lan.status("a")["lapsed"] == []
