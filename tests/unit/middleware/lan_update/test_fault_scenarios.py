"""Directed scenarios with crashes, lost packets, backups, partitions and short overlaps."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import count, islice, permutations
from random import Random
from typing import Any

import pytest

from roamcast.middleware.lan_update.digest import bucket_of
from roamcast.middleware.lan_update.effects import Acknowledge, LanPersist
from roamcast.middleware.lan_update.node import LanNode
from roamcast.middleware.model.settings import DAY, SECOND
from roamcast.middleware.simulator.engine.lan_schedule import Schedule
from roamcast.middleware.simulator.nodes.lan import copy_image
from roamcast.middleware.simulator.scenarios.lan.options import draw_lan
from roamcast.middleware.simulator.scenarios.lan.run import LanRun

pytestmark = pytest.mark.full


@pytest.mark.parametrize("seed", range(6))
def test_an_update_crosses_two_relays_with_minimal_overlaps(seed):
    wanted = {"nodes": 4, "keys": 1, "slow": True, "updates": 0, "crashes": 0, "crash_per_effect": 0.0}
    options = draw_lan(seed, {"story": "plain", **wanted})
    w = options.window
    runs = (((0, w + 1),), ((0, 2 * w + 2),), ((w + 1, 3 * w + 3),), ((2 * w + 2, 4 * w),))
    run = LanRun(seed, options, schedule=Schedule("chain", runs, 4 * w))
    run.set_up()
    run.world.at(0, run.adversary.put, run.nodes[0], "k0", b"1")
    run.advance_to(4 * w)
    run.checker.check_theorem_1(run.uptime.runs(), w, 4 * w)
    assert run.checker.checks == 3, "one for each other node"
    assert run.checker.has(3)["k0"].value == b"1"


def test_the_source_stops_after_its_first_send(lan):
    lan.put("a", "k", b"1")
    lan.wire = [flight for flight in lan.wire if flight[1][1] == "b"]
    lan.stop("a")
    lan.deliver()
    assert lan.all_get("k") == [b"1"] * 2


def test_the_source_stops_between_its_write_and_its_first_send(lan):
    lan.put("a", "k", b"1")
    lan.wire.clear()
    lan.stop("a")
    lan.start("a")
    lan.deliver()
    assert lan.all_get("k") == [b"1"] * 3


def test_a_packet_is_acknowledged_only_after_its_changes_are_durable(lan):
    lan.put("a", "k", b"1")
    node = lan.up["b"]
    node.begin(lan.now, lan.wall("b"))
    node.receive("a", lan.packets("a", "b")[0])
    kinds = [type(effect) for effect in node.flush()]
    assert kinds.index(LanPersist) < kinds.index(Acknowledge)


def test_a_receiver_that_stops_before_storing_gets_the_entry_again(lan):
    lan.put("a", "k", b"1")
    lan.wire.clear()
    lan.stop("b")
    lan.run(lan.settings.packet_timeout)
    lan.start("b")
    lan.deliver()
    assert lan.get("b", "k") == b"1"


def test_a_lost_acknowledgement_is_harmless(lan):
    lan.lose_ack = lambda source, target: target == "a"
    lan.put("a", "k", b"1")
    lan.deliver()
    lan.run(lan.settings.packet_timeout)
    assert lan.all_get("k") == [b"1"] * 3
    assert lan.status("a")["lapsed"] == ["b", "c"]
    lan.lose_ack = lambda source, target: False
    lan.run(2 * lan.settings.exchange_interval)
    assert lan.status("a")["lapsed"] == []
    assert lan.is_equal()


def test_an_old_packet_from_a_stopped_sender_is_merged_normally(lan):
    lan.cut("a")
    lan.put("a", "k", b"old")
    old = lan.packets("a", "b")[0]
    lan.stop("a")
    lan.now += 1
    lan.put("c", "k", b"new")
    lan.deliver()
    lan.deliver_packet("a", "b", old)
    lan.deliver()
    assert lan.all_get("k") == [b"new"] * 2


def test_two_nodes_write_one_key_at_the_same_instant(lan):
    lan.put("a", "k", b"a")
    lan.put("b", "k", b"b")
    lan.deliver()
    assert lan.all_get("k") == [b"b"] * 3


def test_writes_at_one_instant_and_across_a_backward_clock_step(lan):
    lan.put("a", "k", b"1")
    lan.put("a", "k", b"2")
    lan.skew["a"] = -200 * SECOND
    lan.put("a", "k", b"3")
    lan.deliver()
    assert lan.all_get("k") == [b"3"] * 3


@pytest.mark.parametrize("order", ["receive first", "put first"])
def test_a_local_and_a_received_update_in_the_same_tick(lan, order):
    """An entry is compared and stored in one step."""
    lan.put("a", "k", b"received")
    received = lan.packets("a", "b")[0]
    lan.wire.clear()
    lan.skew["b"] = -SECOND
    node = lan.up["b"]
    node.begin(lan.now, lan.wall("b"))
    if order == "receive first":
        node.receive("a", received)
        node.put("k", b"put")
    else:
        node.put("k", b"put")
        node.receive("a", received)
    lan.perform("b", node)
    lan.run(2 * lan.settings.exchange_interval)
    assert lan.all_get("k") == [b"put" if order == "receive first" else b"received"] * 3


def test_put_delete_and_put_at_three_nodes_that_meet_in_pairs(lan):
    lan.lose = lambda source, target, packet: True
    lan.put("a", "k", b"first")
    lan.now += 1
    lan.put("b", "k", None)
    lan.now += 1
    lan.put("c", "k", b"last")
    for pair in ({"c", "a"}, {"a", "b"}, {"b", "c"}):
        lan.lose = lambda source, target, packet, pair=pair: {source, target} != pair
        lan.run(2 * lan.settings.exchange_interval)
    assert lan.all_get("k") == [b"last"] * 3


def test_a_recent_backup_catches_up_and_regains_its_own_updates(lan):
    backup = copy_image(lan.images["c"])
    lan.put("c", "mine", b"1")
    lan.put("a", "k", b"1")
    lan.put("b", "m", None)
    lan.deliver()
    lan.stop("c")
    lan.images["c"] = backup
    lan.leap(10 * DAY)
    lan.start("c")
    lan.deliver()
    assert lan.is_equal()
    assert lan.get("c", "mine") == b"1"


@pytest.mark.parametrize(("mutants", "equal"), [((), True), (("no_boot",), False)])
def test_a_backup_with_a_clock_set_back_issues_no_version_twice(make_lan, mutants, equal):
    lan = make_lan("a", "b", mutants=frozenset(mutants))
    backup = copy_image(lan.images["b"])
    then = lan.now
    lan.put("b", "k", b"first")
    lan.deliver()
    lan.stop("b")
    lan.images["b"] = backup
    lan.now += 100 * SECOND
    lan.skew["b"] = then - lan.now
    lan.cut("b")
    lan.start("b")
    lan.put("b", "k", b"second")
    lan.cut()
    lan.run(2 * lan.settings.exchange_interval)
    assert lan.is_equal() is equal


def test_a_partition_heals_without_any_restart(make_lan):
    lan = make_lan("a", "b", "c", "d")
    lan.cut("a", "b")
    for number, name in enumerate("abcd"):
        lan.now += 1
        lan.put(name, f"of {name}", b"1")
        lan.put(name, "all", name.encode())
        lan.put(name, f"gone {number % 2}", None)
    lan.run(3 * lan.settings.exchange_interval)
    assert lan.is_equal("a", "b") and lan.is_equal("c", "d")
    lan.cut()
    lan.run(2 * lan.settings.exchange_interval)
    assert lan.is_equal()
    assert lan.get("a", "all") == b"d"


@pytest.mark.parametrize("kinds", list(permutations("ab", 2)))
def test_mutant_no_repeat_never_heals_a_partition(make_lan, kinds):
    lan = make_lan("a", "b", mutants=frozenset({"no_repeat"}))
    lan.cut("a")
    lan.put(kinds[0], "k", b"1")
    lan.run(lan.settings.packet_timeout)
    lan.cut()
    lan.run(20 * lan.settings.exchange_interval)
    assert not lan.is_equal()


def one_bucket() -> Iterator[str]:
    return (key for number in count() if bucket_of(key := f"k{number}") == 0)


def windows_needed(make_lan: Any, packets: int) -> list[int]:
    """Return how many of 500 keys b has after each run of `packets` packet timeouts. Node a runs throughout."""
    lan = make_lan("a", "b", entries_max=10, exchange_interval=10**9 * SECOND)
    lan.stop("b")
    for key in islice(one_bucket(), 500):
        lan.put("a", key, b"1")
    lan.run(2 * lan.settings.packet_timeout)
    lan.delay = lan.settings.packet_timeout * 9 // 10
    progress = []
    while len(progress) < 100 and (not progress or progress[-1] < 500):
        lan.start("b")
        lan.run(packets * lan.settings.packet_timeout)
        lan.stop("b")
        lan.run(2 * lan.settings.packet_timeout)
        progress.append(len(lan.images["b"].entries) - 2)
    return progress


@pytest.mark.parametrize(("packets", "most"), [(6, 9), (4, 13), (3, 18), (2, 25)])
def test_many_keys_of_one_bucket_cross_in_several_short_overlaps(make_lan, packets, most):
    progress = windows_needed(make_lan, packets)
    assert progress[-1] == 500
    assert progress == sorted(progress)
    assert len(progress) <= most


@pytest.mark.parametrize(("mutants", "keys"), [((), ["k"]), (("kept_forgotten",), [])])
def test_the_entries_of_a_failed_packet_need_no_comparison(make_lan, mutants, keys):
    lan = make_lan("a", "b", mutants=frozenset(mutants))
    lan.stop("b")
    lan.put("a", "k", b"1")
    lan.run(2 * lan.settings.packet_timeout)
    lan.forget()
    lan.restart("b")
    assert [entry.key for entry in lan.packets("a")[0].entries] == keys


def test_keys_written_by_a_fast_clock_stay_writable(make_lan):
    lan = make_lan("a", "b", "c", skew_max=2 * DAY)
    lan.skew["a"] = DAY
    lan.put("a", "k", b"ahead")
    lan.put("a", "j", None)
    lan.deliver()
    lan.skew["a"] = 0
    lan.restart("a")
    for value, name in enumerate("abc"):
        lan.put(name, "k", b"%d" % value)
        lan.put(name, "j", b"%d" % value)
        lan.deliver()
    assert lan.all_get("k") == lan.all_get("j") == [b"2"] * 3


@pytest.mark.parametrize("seed", range(10))
def test_randomly_lost_and_reordered_packets_converge(make_lan, seed):
    """Packets of several boots are lost, duplicated and reordered. A final exchange makes the nodes equal."""
    print(f"seed {seed}")
    rng = Random(seed)
    lan = make_lan("a", "b", "c")
    for _ in range(150):
        name = rng.choice("abc")
        lan.now += rng.choice((0, 1, SECOND))
        if rng.random() < 0.1:
            lan.stop(name)
            lan.start(name)
        lan.put(name, f"k{rng.randrange(8)}", rng.choice((b"%d" % rng.randrange(99), None)))
        rng.shuffle(lan.wire)
        for _, flight in lan.wire[: rng.randrange(4)]:
            lan.deliver_packet(*flight)
        lan.wire = lan.wire[rng.randrange(3) :][:50]
    lan.wire.clear()
    lan.run(5 * lan.settings.exchange_interval)
    assert lan.is_equal()
    lan.act("a", LanNode.expire)
    assert lan.wire == []
