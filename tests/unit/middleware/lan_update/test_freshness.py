"""A node that was down too long restores no deleted keys, loses no confirmed ones, and has no authority."""

from __future__ import annotations

import pytest

from roamcast.middleware.lan_update.digest import bucket_of
from roamcast.middleware.lan_update.errors import LanRefused
from roamcast.middleware.lan_update.node import LanNode
from roamcast.middleware.model.config_records import LanImage, LanPacket
from roamcast.middleware.simulator.nodes.lan import copy_image, membership, membership_key


def restore(lan, name: str, image: LanImage) -> None:
    """Stop the node and restart it on the backup `image`."""
    if name in lan.up:
        lan.stop(name)
    lan.images[name] = copy_image(image)
    lan.start(name)


@pytest.fixture
def forgotten(lan):
    """Return a network with a backup of c that has two keys which have since been deleted and purged."""
    lan.put("a", "k", b"1")
    lan.deliver()
    lan.cut("c")
    lan.put("c", "own", b"unsent")
    lan.backup = copy_image(lan.images["c"])
    lan.cut()
    lan.run(lan.settings.exchange_interval)
    lan.put("b", "k", None)
    lan.put("b", "own", None)
    lan.deliver()
    lan.purge()
    assert "k" not in lan.images["a"].entries
    return lan


def test_an_old_backup_restores_no_deleted_key(forgotten):
    lan = forgotten
    restore(lan, "c", lan.backup)
    lan.deliver()
    assert lan.all_get("k") == [None] * 3
    assert lan.is_equal()
    assert not lan.status("c")["stale"]


def test_a_key_that_is_never_deleted_reaches_the_peers_from_an_old_backup(lan):
    lan.permanent = {"own"}
    lan.cut("c")
    lan.put("c", "own", b"unsent")
    lan.put("c", "other", b"unsent")
    lan.stop("c")
    lan.cut()
    lan.purge()
    lan.start("c")
    lan.deliver()
    assert lan.all_get("own") == [b"unsent"] * 3
    assert [found.entry.key for found in lan.images["c"].found] == ["other"]


def test_doubtful_entries_move_to_lost_and_found_with_a_warning(forgotten):
    lan = forgotten
    restore(lan, "c", lan.backup)
    lan.deliver()
    assert sorted((found.entry.key, found.entry.value) for found in lan.images["c"].found) == [
        ("k", b"1"),
        ("own", b"unsent"),
    ]
    assert [event for event in lan.events("c") if event != "lan-clock-right"] == [
        "lan-stale",
        "lan-set-aside",
        "lan-set-aside",
        "lan-fresh",
    ]


def test_a_stale_node_refuses_updates_until_it_equals_a_fresh_one(forgotten):
    lan = forgotten
    lan.cut("c")
    restore(lan, "c", lan.backup)
    with pytest.raises(LanRefused, match="away for so long"):
        lan.put("c", "j", b"")
    lan.cut()
    lan.run(2 * lan.settings.exchange_interval)
    lan.put("c", "j", b"2")
    lan.deliver()
    assert lan.all_get("j") == [b"2"] * 3


def test_mutant_never_stale_restores_a_deleted_key(make_lan):
    lan = make_lan("a", "b", mutants=frozenset({"never_stale"}))
    lan.put("a", "k", b"1")
    lan.deliver()
    backup = copy_image(lan.images["b"])
    lan.put("a", "k", None)
    lan.deliver()
    lan.purge()
    restore(lan, "b", backup)
    lan.deliver()
    assert lan.all_get("k") == [b"1"] * 2


@pytest.mark.parametrize(("mutants", "outcome"), [((), None), (("fresh_on_list",), b"1")])
def test_one_version_list_is_not_enough_to_become_fresh(make_lan, mutants, outcome):
    """The list contains the tombstone, which is purged before it is requested."""
    lan = make_lan("a", "b", mutants=frozenset(mutants))
    lan.put("a", "k", b"1")
    lan.deliver()
    backup = copy_image(lan.images["b"])
    lan.put("a", "k", None)
    lan.deliver()
    lan.run(lan.settings.exchange_interval)
    lan.stop("b")
    lan.now += lan.settings.purge_after - lan.settings.exchange_interval
    lan.act("a", LanNode.expire)
    lan.delay = lan.settings.packet_timeout // 2
    restore(lan, "b", backup)
    lan.run(lan.delay)
    assert [bool(packet.described) for packet in lan.packets("a", "b")][-1]
    assert "k" in lan.images["a"].entries
    lan.now += 2 * lan.settings.exchange_interval
    lan.act("a", LanNode.expire)
    assert "k" not in lan.images["a"].entries
    lan.run(5 * lan.settings.exchange_interval)
    assert lan.all_get("k") == [outcome] * 2


def test_a_stale_node_relays_nothing(make_lan):
    """Two backups have a deleted key. The newer value passes from one to the other, but must go no further."""
    for mutants, outcome in (((), [None] * 3), (("stale_relays",), [b"2"] * 3)):
        lan = make_lan("a", "b", "c", mutants=frozenset(mutants))
        lan.put("a", "k", b"1")
        lan.deliver()
        one = copy_image(lan.images["b"])
        lan.put("a", "k", b"2")
        lan.deliver()
        other = copy_image(lan.images["c"])
        lan.put("a", "k", None)
        lan.deliver()
        lan.purge()
        lan.cut("a")
        lan.stop("b", "c")
        restore(lan, "b", one)
        restore(lan, "c", other)
        lan.deliver()
        assert lan.get("b", "k") == b"2"
        lan.cut("c")
        lan.run(2 * lan.settings.exchange_interval)
        lan.cut()
        lan.run(2 * lan.settings.exchange_interval)
        assert lan.all_get("k") == outcome


def test_two_old_backups_together_restore_no_deleted_key(make_lan):
    """One has an old tombstone and the other a later value. The purged tombstone is newer than both."""
    lan = make_lan("a", "b", "c", "d")
    lan.put("a", "k", None)
    lan.deliver()
    one = copy_image(lan.images["c"])
    lan.put("a", "k", b"deleted later")
    lan.deliver()
    other = copy_image(lan.images["d"])
    lan.put("a", "k", None)
    lan.deliver()
    lan.purge()
    lan.stop("c", "d")
    restore(lan, "c", one)
    lan.deliver()
    restore(lan, "d", other)
    lan.deliver()
    lan.run(2 * lan.settings.exchange_interval)
    assert lan.all_get("k") == [None] * 4
    assert lan.is_equal()


def test_an_entry_from_a_fresh_peer_is_not_set_aside(lan):
    """The stale node c gets a new key from a, and then a version list from b that still lacks it."""
    lan.stop("c")
    lan.now += lan.settings.stale_after + 1
    lan.start("c")
    lan.lose = lambda source, target, packet: "c" in (source, target)
    lan.put("a", "new", b"1")
    packet = lan.packets("a", "c")[-1]
    assert [entry.key for entry in packet.entries] == ["new"]
    lan.deliver_packet("a", "c", packet)
    lan.deliver_packet("b", "c", LanPacket(1, False, lan.wall("b"), described=(bucket_of("new"),)))
    assert lan.status("c")["stale"]
    assert lan.get("c", "new") == b"1"
    assert lan.images["c"].found == []


def test_a_membership_entry_is_never_set_aside(lan):
    """Membership entries are never purged, so a peer that lacks one never had it."""
    lan.cut("c")
    lan.put("c", "m/x", membership("x"))
    image = copy_image(lan.images["c"])
    lan.stop("c")
    lan.leap(lan.settings.stale_after + 1)
    lan.cut()
    restore(lan, "c", image)
    lan.deliver()
    assert lan.images["c"].found == []
    assert all("x" in lan.up[name].peers() for name in "abc")


@pytest.fixture
def all_stale(lan):
    """Return a network that was down for longer than `stale_after`, with one unreplicated update at each node."""
    for name in "abc":
        lan.cut(name)
        lan.put(name, f"of {name}", name.encode())
        lan.wire.clear()
    lan.stop("a", "b", "c")
    lan.cut()
    lan.now += lan.settings.stale_after + 1
    lan.forget()
    return lan


def test_nothing_is_lost_when_all_were_away(all_stale):
    lan = all_stale
    lan.start("a", "b", "c")
    lan.run(2 * lan.settings.exchange_interval)
    assert [lan.all_get(f"of {name}") for name in "abc"] == [[b"a"] * 3, [b"b"] * 3, [b"c"] * 3]
    assert not any(lan.images[name].found for name in "abc")
    assert not any(lan.status(name)["stale"] or lan.status(name)["former"] for name in "abc")


@pytest.mark.parametrize(
    ("names", "writers"), [("ab", ""), ("ab", "a"), ("ab", "b"), ("ab", "ab"), ("abc", "c"), ("abcd", "abcd")]
)
def test_a_group_that_was_away_accepts_updates_without_waiting_for_a_timer(make_lan, names, writers):
    lan = make_lan(*names)
    lan.deliver()
    for name in writers:
        lan.cut(name)
        lan.put(name, f"of {name}", b"")
        lan.wire.clear()
    lan.stop(*names)
    lan.cut()
    lan.now += lan.settings.stale_after + 1
    lan.start(*names)
    lan.deliver()
    for name in names:
        lan.put(name, "k", b"")
    lan.deliver()
    assert [lan.all_get(f"of {name}") for name in writers] == [[b""] * len(names)] * len(writers)


def test_a_former_has_no_authority(all_stale):
    """Node a has met both others, and is a former, when it sends its versions to the stale nodes b and c."""
    lan = all_stale
    lan.lose = lambda source, target, packet: {source, target} == {"b", "c"}
    lan.start("a", "b", "c")
    lan.deliver()
    assert [lan.status(name)["stale"] for name in "abc"] == [False, True, True]
    assert lan.status("a")["former"]
    lan.run(3 * lan.settings.exchange_interval)
    lan.cut()
    lan.run(3 * lan.settings.exchange_interval)
    assert not any(lan.images[name].found for name in "abc")
    assert lan.all_get("of c") == [b"c"] * 3


def test_mutant_former_speaks_loses_updates(make_lan):
    lan = make_lan("a", "b", "c", mutants=frozenset({"former_speaks"}))
    for name in "abc":
        lan.cut(name)
        lan.put(name, f"of {name}", name.encode())
        lan.wire.clear()
    lan.stop("a", "b", "c")
    lan.now += lan.settings.stale_after + 1
    lan.lose = lambda source, target, packet: {source, target} == {"b", "c"}
    lan.start("a", "b", "c")
    lan.deliver()
    lan.run(3 * lan.settings.exchange_interval)
    assert lan.images["c"].found or lan.images["b"].found


def test_a_former_refuses_updates(all_stale):
    lan = all_stale
    lan.lose = lambda source, target, packet: {source, target} == {"b", "c"}
    lan.start("a", "b", "c")
    lan.deliver()
    assert lan.status("a")["former"]
    with pytest.raises(LanRefused, match="away for so long"):
        lan.put("a", "j", b"1")
    lan.cut()
    lan.run(3 * lan.settings.exchange_interval)
    lan.put("a", "j", b"1")
    lan.deliver()
    assert lan.all_get("j") == [b"1"] * 3


def test_a_former_is_not_fresh_after_a_restart(all_stale):
    """Otherwise it would have authority before it has received the others' entries."""
    lan = all_stale
    lan.lose = lambda source, target, packet: {source, target} == {"b", "c"}
    lan.start("a", "b", "c")
    lan.deliver()
    lan.stop("a")
    lan.start("a")
    lan.deliver()
    assert lan.status("a")["former"] or lan.status("a")["stale"]


def test_a_single_member_is_never_stale(make_lan):
    lan = make_lan("a")
    lan.stop("a")
    lan.now += lan.settings.stale_after + 1
    lan.start("a")
    assert not lan.status("a")["stale"] and not lan.status("a")["former"]


def test_declare_fresh_ends_the_wait_for_a_missing_member(all_stale):
    lan = all_stale
    lan.start("a", "b")
    lan.run(3 * lan.settings.exchange_interval)
    assert lan.status("a")["stale"] and lan.status("b")["stale"]
    lan.act("a", LanNode.declare_fresh)
    lan.act("b", LanNode.declare_fresh)
    lan.run(2 * lan.settings.exchange_interval)
    assert [lan.all_get("of a"), lan.all_get("of b")] == [[b"a"] * 2, [b"b"] * 2]
    lan.put("a", "j", b"1")
    lan.put("b", "m/c", membership("c", b"removed"))
    lan.run(2 * lan.settings.exchange_interval)
    assert not lan.status("a")["former"] and not lan.status("b")["former"]
    assert lan.all_get("j") == [b"1"] * 2


def test_a_joining_node_has_no_authority_over_a_stale_sponsor(make_lan):
    lan = make_lan("a")
    lan.put("a", "k", b"1")
    lan.stop("a")
    lan.now += lan.settings.stale_after + 1
    lan.images["b"] = LanImage()
    lan.introduce("a", to="b")
    lan.start("b")
    lan.put("b", membership_key("b"), membership("b"))
    lan.start("a")
    lan.run(2 * lan.settings.exchange_interval)
    assert lan.all_get("k") == [b"1"] * 2
    assert lan.images["a"].found == []
    assert not lan.status("b")["former"]


def test_a_shorter_outage_does_not_make_a_node_stale(lan):
    lan.stop("c")
    lan.now += lan.settings.stale_after - lan.settings.exchange_interval
    lan.start("c")
    assert not lan.status("c")["stale"]
