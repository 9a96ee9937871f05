"""A tombstone is purged only after every member has stored it, and the key does not return."""

from __future__ import annotations

import pytest

from roamcast.middleware.lan_update import purging
from roamcast.middleware.lan_update.effects import Dropped
from roamcast.middleware.model.config_records import LanImage
from roamcast.middleware.simulator.nodes.lan import membership

ALL = frozenset("abc")


def holders(lan, name: str, key: str = "k") -> frozenset[str]:
    return lan.images[name].entries[key].holders


@pytest.fixture
def deleted(lan):
    """Return a network in which a key was deleted while c was down."""
    lan.put("a", "k", b"1")
    lan.deliver()
    lan.stop("c")
    lan.put("b", "k", None)
    lan.run(lan.settings.packet_timeout)
    return lan


def test_everybody_comes_to_know_all_holders(lan):
    lan.put("a", "k", None)
    lan.deliver()
    assert [holders(lan, name) for name in "abc"] == [ALL] * 3


def test_a_tombstone_is_purged_everywhere_once_all_have_held_it_long_enough(lan):
    lan.put("a", "k", None)
    lan.deliver()
    lan.run(lan.settings.exchange_interval)
    lan.leap(lan.settings.purge_after - 2 * lan.settings.exchange_interval)
    assert "k" in lan.images["a"].entries
    lan.run(3 * lan.settings.exchange_interval)
    assert ["k" in lan.images[name].entries for name in "abc"] == [False] * 3
    assert lan.of("a", Dropped) == [Dropped("k")]
    assert lan.is_equal()


@pytest.fixture
def sweeping(lan, monkeypatch):
    """Return a network with ten old tombstones, of which a has just purged the first two."""
    monkeypatch.setattr(purging, "TOMBSTONES_PER_STEP", 2)
    for number in range(10):
        lan.put("a", f"k{number}", None)
    lan.run(3 * lan.settings.exchange_interval // 2)
    lan.now += lan.settings.purge_after
    lan.act("a", lambda node: None)
    assert len(lan.of("a", Dropped)) == 2
    return lan


def test_a_sweep_continues_in_short_steps_and_spares_a_key_that_has_returned(sweeping):
    sweeping.put("a", "k9", b"back")
    sweeping.run(4 * purging.STEP_INTERVAL)
    assert len(sweeping.of("a", Dropped)) == 9
    assert sweeping.is_equal() and sweeping.all_get("k9") == [b"back"] * 3


def test_all_converge_if_a_member_joins_while_only_some_have_purged(sweeping):
    lan = sweeping
    lan.put("a", "m/d", membership("d"))
    lan.deliver()
    lan.images["d"] = LanImage({key: entry for key, entry in lan.images["a"].entries.items() if key.startswith("m/")})
    lan.start("d")
    lan.run(5 * lan.settings.exchange_interval)
    assert lan.is_equal() and lan.images["d"].alive and holders(lan, "a", "k0") == frozenset("abcd")
    lan.purge()
    assert lan.is_equal() and not any(lan.status(name)["tombstones"] for name in "abcd")


def test_a_tombstone_stays_while_one_member_lacks_it(deleted):
    deleted.purge()
    deleted.purge()
    assert holders(deleted, "a") == frozenset("ab")


def test_the_time_counts_from_when_all_held_it_and_survives_restarts(deleted):
    deleted.leap(deleted.settings.purge_after)
    deleted.skew["c"] = -deleted.settings.purge_after
    deleted.start("c")
    deleted.skew["c"] = 0
    deleted.run(2 * deleted.settings.exchange_interval)
    assert [holders(deleted, name) for name in "abc"] == [ALL] * 3
    deleted.run(3 * deleted.settings.exchange_interval)
    assert "k" in deleted.images["a"].entries
    deleted.leap(deleted.settings.stale_after - deleted.settings.exchange_interval)
    deleted.restart("a", "b", "c")
    deleted.leap(deleted.settings.purge_after - deleted.settings.stale_after)
    deleted.run(3 * deleted.settings.exchange_interval)
    assert ["k" in deleted.images[name].entries for name in "abc"] == [False] * 3


def test_a_member_that_was_removed_need_not_hold_it(deleted):
    deleted.put("a", "m/c", membership("c", b"removed"))
    deleted.purge()
    assert ["k" in deleted.images[name].entries for name in "ab"] == [False, False]


def test_a_new_member_must_hold_it(lan):
    lan.put("a", "k", None)
    lan.deliver()
    lan.put("a", "m/d", membership("d"))
    lan.deliver()
    lan.purge()
    assert holders(lan, "a") == ALL
    assert "d" not in holders(lan, "b")


def test_membership_entries_are_never_purged(lan):
    lan.put("a", "m/x", None)
    lan.deliver()
    lan.purge()
    assert holders(lan, "b", "m/x") == ALL


def test_a_purged_tombstone_is_not_accepted_again(lan):
    """Nodes purge at different times, and would otherwise return it to each other forever."""
    lan.put("a", "k", None)
    lan.deliver()
    lan.run(lan.settings.exchange_interval)
    lan.stop("c")
    lan.leap(lan.settings.purge_after)
    lan.run(2 * lan.settings.exchange_interval)
    lan.skew["c"] = -2 * lan.settings.exchange_interval
    assert "k" not in lan.images["a"].entries and "k" in lan.images["c"].entries
    lan.images["c"].alive += lan.settings.purge_after
    lan.start("c")
    lan.deliver()
    lan.restart("a", "b")
    assert "k" not in lan.images["a"].entries and "k" not in lan.images["b"].entries
    lan.run(5 * lan.settings.exchange_interval)
    assert lan.is_equal()


def test_mutant_purged_retaken_restores_the_tombstone(make_lan):
    lan = make_lan("a", "b", mutants=frozenset({"purged_retaken"}))
    lan.put("a", "k", None)
    lan.deliver()
    lan.run(lan.settings.exchange_interval)
    lan.stop("b")
    lan.leap(lan.settings.purge_after)
    lan.run(2 * lan.settings.exchange_interval)
    assert "k" not in lan.images["a"].entries
    lan.images["b"].alive += lan.settings.purge_after
    lan.start("b")
    lan.deliver()
    assert "k" in lan.images["a"].entries


def test_a_clock_that_is_off_purges_nothing(lan):
    lan.put("a", "k", None)
    lan.deliver()
    lan.run(lan.settings.exchange_interval)
    lan.skew["a"] = 2 * lan.settings.purge_after
    lan.run(3 * lan.settings.exchange_interval)
    assert "k" in lan.images["a"].entries


def test_mutant_purge_by_age_restores_a_deleted_key(make_lan):
    """Holders need no clock. Here the returning node's clock is wrong, so it does not know that it is stale."""
    for mutants, outcome in ((frozenset(), [None] * 3), (frozenset({"purge_by_age"}), [b"1"] * 3)):
        lan = make_lan("a", "b", "c", mutants=mutants)
        lan.put("a", "k", b"1")
        lan.deliver()
        lan.stop("c")
        lan.put("b", "k", None)
        lan.purge()
        lan.skew["c"] = -lan.settings.purge_after
        lan.start("c")
        lan.run(2 * lan.settings.exchange_interval)
        assert lan.all_get("k") == outcome


def test_a_key_may_be_set_again_before_and_after_the_purge(lan):
    lan.put("a", "k", None)
    lan.deliver()
    lan.put("b", "k", b"again")
    lan.deliver()
    assert lan.all_get("k") == [b"again"] * 3
    lan.put("c", "k", None)
    lan.deliver()
    lan.purge()
    lan.put("a", "k", b"again")
    lan.deliver()
    assert lan.all_get("k") == [b"again"] * 3


def drop_history(lan, name):
    keys = lan.up[name].search_purged(lambda key: True)
    ticket = lan.act(name, lambda node: node.catch_up.offer())
    lan.deliver()
    assert not lan.up[name].catch_up.lacking(ticket)
    return lan.act(name, lambda node: node.drop_history(keys))


def test_the_history_of_a_key_goes_only_when_no_member_has_its_tombstone(lan):
    lan.put("a", "k", None)
    lan.run(2 * lan.settings.exchange_interval)
    lan.leap(lan.settings.purge_after - 10 * lan.settings.exchange_interval)
    lan.stop("c")
    lan.run(12 * lan.settings.exchange_interval)
    lan.start("c")
    assert drop_history(lan, "a") == [] and ["k" in lan.images[name].entries for name in "abc"] == [False, False, True]
    lan.run(2 * lan.settings.exchange_interval)
    assert [drop_history(lan, name) for name in "abc"] == [["k"]] * 3
    lan.restart("a", "b", "c")
    lan.run(lan.settings.exchange_interval)
    assert not any("k" in image.entries or image.lines("k") for image in lan.images.values())


def test_a_key_that_is_written_again_during_the_search_keeps_its_history(lan):
    lan.put("a", "k", None)
    lan.purge()
    assert lan.up["a"].search_purged(lambda key: True) == ["k"]
    lan.put("a", "k", b"again")
    assert lan.act("a", lambda node: node.drop_history(["k"])) == []
