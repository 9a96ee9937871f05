"""A node that is in step stores a peer's whole queue at once, or nothing of it."""

from __future__ import annotations

import pytest

from roamcast.middleware.simulator.nodes.lan import REMOVED, membership, membership_key
from tests.unit.middleware.lan_update.transfers import KEYS, behind, count, cut_short, missed, step_until, write_all


@pytest.fixture
def lan(make_lan):
    return make_lan("a", "b", "c", entries_max=5)


def parts_sent(lan, source, target):
    return sum(packet.step.part > 0 for packet in lan.packets(source, target))


def test_a_burst_makes_no_node_behind_or_incomplete(lan):
    write_all(lan, "a")
    while lan.wire:
        lan.deliver_packet(*lan.wire.pop(0)[1])
        assert {count(lan, name) for name in "bc"} <= {0, len(KEYS)}
        assert not any(behind(lan, name) or lan.images[name].incomplete for name in "abc")
    assert lan.is_equal()


def test_a_key_that_is_rewritten_during_a_batch_waits_for_the_next(lan):
    write_all(lan, "a")
    lan.act("a", lambda node: [node.put(key, b"2") for key in ("other", KEYS[-1])])
    step_until(lan, lambda: count(lan, "b"))
    assert (lan.get("b", "other"), lan.get("b", KEYS[-1])) == (None, b"1")
    lan.deliver()
    assert lan.all_get(KEYS[-1]) == [b"2"] * 3


def test_a_membership_entry_overtakes_a_batch(lan):
    write_all(lan, "a")
    lan.put("a", membership_key("c"), membership("c", REMOVED))
    step_until(lan, lambda: lan.up["b"].peers() == ("a",))
    assert count(lan, "b") == 0


def test_a_node_that_restarts_ignores_the_rest_of_a_batch_and_needs_no_timeout(lan):
    lan.stop("c")
    write_all(lan, "a")
    step_until(lan, lambda: parts_sent(lan, "a", "b") == len(KEYS) // 5)
    lan.start("b")
    lan.deliver_packet(*lan.wire.pop(0)[1])
    assert count(lan, "b") == 0
    lan.deliver()
    assert lan.is_equal()
    assert not lan.images["b"].incomplete


@pytest.mark.parametrize("limit", [{"kept_max": 30}, {"batch_bytes_max": 1_000}])
def test_a_queue_that_is_too_large_is_a_transfer(make_lan, limit):
    lan = make_lan("a", "b", entries_max=5, **limit)
    write_all(lan, "a")
    step_until(lan, lambda: count(lan, "b"))
    step_until(lan, lambda: not lan.images["b"].incomplete)
    assert count(lan, "b") == len(KEYS)


def test_a_mark_follows_the_last_part(lan):
    write_all(lan, "a")
    ticket = lan.act("b", lambda node: node.catch_up.fetch())
    step_until(lan, lambda: "a" in lan.up["b"].catch_up.answered(ticket))
    assert count(lan, "b") == len(KEYS)


def test_an_offer_is_confirmed_only_by_peers_that_have_stored_the_batch(lan):
    write_all(lan, "a")
    ticket = lan.act("a", lambda node: node.catch_up.offer())
    step_until(lan, lambda: "b" not in lan.up["a"].catch_up.lacking(ticket))
    assert count(lan, "b") == len(KEYS)


def test_the_first_part_tells_that_a_later_one_has_provisional_entries(make_lan):
    lan = missed(make_lan, "b", "c")
    cut_short(lan)
    lan.start("b")
    lan.run(2 * lan.settings.exchange_interval)
    lan.forget()
    lan.act("c", lambda node: ([node.put(f"own{number}", b"1") for number in range(5)], node.resend("b", KEYS)))
    (first,) = lan.packets("c", "b")
    assert {entry.version.node for entry in first.entries} == {"c"}
    assert first.progress.has_provisional


def test_missed_heartbeats_make_no_node_behind(lan):
    catch_up = lan.up["a"].catch_up
    lan.act("a", lambda node: catch_up.unreachable("c", is_linked=True))
    lan.act("a", lambda node: catch_up.returned("c"))
    assert behind(lan, "a") == []
    assert catch_up.expected() == ["b", "c"]
