"""A node knows from its peers' end marks whether it has caught up."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.config_records import LanImage
from roamcast.middleware.model.settings import MS
from roamcast.middleware.simulator.nodes.lan import REMOVED, membership, membership_key
from tests.unit.middleware.lan_update.transfers import KEYS, behind, count, cut_short, missed, step_until


@pytest.mark.parametrize("limits", [{}, {"kept_max": 7}, {"versions_max": 3}])
def test_a_node_is_behind_until_it_has_everything(make_lan, limits):
    lan = missed(make_lan, "c", **limits)
    lan.start("c")
    step_until(lan, lambda: len(behind(lan, "c")) < 2)
    assert count(lan, "c") == len(KEYS)
    lan.deliver()
    assert not any(behind(lan, name) or lan.images[name].incomplete for name in "abc")


def test_a_start_without_differences_takes_one_round_trip(lan):
    lan.stop("c")
    lan.delay = 10 * MS
    lan.start("c")
    lan.run(19 * MS)
    assert behind(lan, "c") == ["a", "b"]
    lan.run(MS)
    assert behind(lan, "c") == []


def test_writes_that_keep_the_queue_full_do_not_postpone_the_mark(make_lan):
    lan = missed(make_lan, "b", "c")
    lan.delay = 10 * MS
    lan.start("c")
    for number in range(200):
        lan.put("a", f"new{number}", b"1")
        lan.run(2 * MS)
    assert "a" not in lan.up["c"].catch_up.comparing() and count(lan, "c") == len(KEYS)
    assert not lan.is_equal("a", "c")


def test_a_silent_peer_ends_the_wait_but_not_the_record_of_its_transfer(make_lan):
    lan = missed(make_lan, "b", "c")
    cut_short(lan)
    lan.restart("c")
    lan.run(lan.settings.silent_after)
    assert behind(lan, "c") == [] and lan.images["c"].incomplete == {"a"}
    lan.put("c", "alone", b"1")
    lan.restart("a")
    lan.run(lan.settings.exchange_interval)
    assert lan.is_equal() and not lan.images["c"].incomplete


def test_a_peer_that_crashes_before_it_has_anything_to_give_leaves_the_others_complete(make_lan):
    lan = missed(make_lan, "c")
    lan.start("c")
    step_until(lan, lambda: count(lan, "c") >= 10)
    lan.stop("c")
    lan.run(lan.settings.silent_after)
    assert not any(behind(lan, name) or lan.images[name].incomplete for name in "ab")


@pytest.mark.parametrize(("case", "straggler"), [("lacks", "c"), ("has more", None), ("is needed", None)])
def test_a_returning_peer_can_be_left_out_only_if_it_has_shown_nothing_and_another_answers(make_lan, case, straggler):
    lan = missed(make_lan, *("ab" if case == "has more" else "c"), writer="c" if case == "has more" else "a")
    lan.stop(*lan.up)
    lan.restart("a", "b")
    lan.run(lan.settings.silent_after)
    catch_up = lan.up["a"].catch_up
    lan.start("c")
    lan.act("a", lambda node: catch_up.linked("c"))
    step_until(lan, lambda: count(lan, "a") and catch_up.report_of("c"))
    if case == "is needed":
        lan.act("a", lambda node: catch_up.unreachable("b"))
    assert behind(lan, "a") == ["c"]
    assert catch_up.straggler() == straggler


def test_a_complete_peer_stands_in_for_the_source(make_lan):
    lan = missed(make_lan, "c")
    cut_short(lan)
    lan.run(lan.settings.packet_timeout)
    lan.stop("c")
    lan.start("c")
    lan.act("c", lambda node: node.catch_up.unreachable("a"))
    lan.delay = 10 * MS
    while behind(lan, "c"):
        lan.run(10 * MS)
    assert count(lan, "c") == len(KEYS) and not lan.images["c"].incomplete


def test_a_mixture_stays_one_at_the_next_node_until_its_source_is_removed(make_lan):
    lan = missed(make_lan, "b", "c")
    cut_short(lan)
    lan.start("b")
    lan.run(2 * lan.settings.exchange_interval)
    assert lan.is_equal() and lan.images["b"].incomplete == lan.images["c"].incomplete == {"a"}
    lan.put("c", "later", b"1")
    lan.deliver()
    assert not lan.up["b"].catch_up.completeness.is_provisional("later", if_unknown=True)
    lan.put("b", membership_key("a"), membership("a", REMOVED))
    lan.deliver()
    assert not lan.images["b"].incomplete and not lan.images["c"].incomplete


def test_a_crash_of_all_nodes_during_their_transfers_keeps_none_waiting(make_lan):
    lan = make_lan("a", "b", "c", entries_max=5)
    for name in "abc":
        lan.act(name, lambda node, name=name: [node.put(name + key, b"1") for key in KEYS])
    lan.wire.clear()
    lan.start(*"abc")
    step_until(lan, lambda: all(len(image.incomplete) == 2 for image in lan.images.values()))
    lan.wire.clear()
    lan.restart(*"abc")
    assert lan.is_equal() and not any(behind(lan, name) or lan.images[name].incomplete for name in "abc")


def test_a_stale_peer_keeps_nobody_behind(make_lan):
    lan = missed(make_lan, "c")
    lan.leap(lan.settings.stale_after)
    lan.run(lan.settings.packet_timeout)
    lan.start("c")
    while lan.up["c"].is_stale:
        assert behind(lan, "a") == behind(lan, "b") == []
        lan.deliver_packet(*lan.wire.pop(0)[1])
    assert count(lan, "c") == len(KEYS)


def test_two_new_nodes_do_not_take_each_other_for_complete(make_lan):
    lan = missed(make_lan, "b", "c")
    lan.stop("a")
    for name in "bc":
        lan.images[name] = LanImage(lan.images[name].entries, incomplete=frozenset({name}))
    lan.start("b", "c")
    lan.run(2 * lan.settings.exchange_interval)
    assert all(lan.up[name].catch_up.completeness.is_new for name in "bc")
    lan.lose = lambda source, target, packet: {source, target} == {"a", "c"}
    lan.delay = 10 * MS
    lan.run(lan.settings.packet_timeout)
    lan.start("a")
    while lan.up["c"].catch_up.completeness.is_new:  # b catches up first, because its link to c is slow
        lan.wire.sort(key=lambda sent: "c" in sent[1][:2])
        lan.deliver_packet(*lan.wire.pop(0)[1])
    assert count(lan, "c") == len(KEYS)
    lan.run(lan.settings.exchange_interval)
    assert lan.is_equal() and not any(image.incomplete for image in lan.images.values())
