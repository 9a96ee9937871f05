"""Directed scenarios of delta-causal delivery. Mutants show what happens without each rule."""

from __future__ import annotations

import pytest

from roamcast.middleware.delta_causal.errors import LiveRefused
from roamcast.middleware.delta_causal.settings import LiveSettings, Rule

DELTA, SKEW, T = 100, 20, 1_000


def without(*names: str) -> frozenset[str]:
    return frozenset(names)


def relay(net, body: str = "b", at: int = T + 5):
    """Let 0 send "a" to 1 and 2, and 1 then send `body` to 2. Return both messages."""
    first = net.send(0, "a", [1, 2], T)
    assert net.arrive(1, first, at) == ["a"]
    return first, net.send(1, body, 2, at)


# ---- the last instant before expiry ----


@pytest.mark.parametrize("timer_first", [True, False])
def test_a_predecessor_that_arrives_at_its_deadline_is_delivered_first(group, timer_first):
    net = group(3)
    first, second = relay(net)
    assert net.arrive(2, second, T + 10) == []
    if timer_first:
        assert net.timer(2, T + DELTA) == []
    assert net.arrive(2, first, T + DELTA) == ["a", "b"]
    assert net.timer(2, T + DELTA) == [] and net.up[2].next_deadline() is None


def test_the_successor_may_also_arrive_at_that_instant(group):
    for mutants, results in [(without(), [[], ["a", "b"]]), (without("deadline_inclusive"), [["b"], ["a"]])]:
        net = group(3, mutants)
        first, second = relay(net)
        assert [net.arrive(2, second, T + DELTA), net.arrive(2, first, T + DELTA)] == results


def test_the_predecessor_expires_one_microsecond_later(group):
    net = group(3)
    first, second = relay(net)
    assert net.arrive(2, second, T + 10) == []
    assert net.up[2].next_deadline() == T + DELTA + 1
    assert net.timer(2, T + DELTA + 1) == ["b"]
    assert net.arrive(2, first, T + DELTA + 1) == ["-late"]


# ---- clocks that differ ----


def fast_relay(net):
    """Let the fast station 1 relay to 2 after the message to 3 has expired at 1. The slow station 2 then sends to 3."""
    slow = net.send(0, "a", [1, 3], T)
    assert net.arrive(1, slow, T + DELTA) == ["a"]
    onward = net.send(1, "b", 2, T + DELTA + 1)
    assert net.arrive(2, onward, T + DELTA + 1 - SKEW) == ["b"]
    third = net.send(2, "c", 3, T + DELTA + 2 - SKEW)
    return slow, third


def test_hybrid_timestamps_separate_a_pair_that_a_fast_relay_has_pruned(group):
    net = group(4)
    slow, third = fast_relay(net)
    assert third.stamp > slow.stamp + DELTA
    net = group(4, without("raw_stamps"))
    slow, third = fast_relay(net)
    assert third.stamp <= slow.stamp + DELTA, "related"
    assert net.arrive(3, third, T + DELTA - SKEW) == ["c"] and net.arrive(3, slow, T + DELTA) == ["a"]


def test_a_lost_predecessor_from_a_fast_sender_expires_in_time(group):
    net = group(3)
    first = net.send(0, "a", [1, 2], T + SKEW)
    assert net.arrive(1, first, T + 1) == ["a"]
    second = net.send(1, "b", 2, T + 2)
    assert second.stamp == T + SKEW + 1
    assert net.arrive(2, second, T + 4) == []
    assert net.up[2].next_deadline() == first.stamp + DELTA + 1 == second.stamp + DELTA
    assert net.timer(2, first.stamp + DELTA + 1) == ["b"]


def test_mutant_raw_stamps_makes_the_successor_undeliverable(group):
    """Its predecessor has a later timestamp, so the tag is rejected as malformed."""
    net = group(3, without("raw_stamps"))
    first = net.send(0, "a", [1, 2], T + SKEW)
    net.arrive(1, first, T + 1)
    assert net.arrive(2, net.send(1, "b", 2, T + 2), T + 4) == ["live-tag"]


# ---- truncated lists ----


def full(net):
    """Let 0 and 1 send to 2 and 3, and return the next message from 2 to 3, whose list has two entries."""
    early = [net.send(0, "a", [2, 3], T), net.send(1, "b", [2, 3], T + 1)]
    assert [net.arrive(2, message, T + 5) for message in early] == [["a"], ["b"]]
    last = net.send(2, "c", 3, T + 6)
    assert last.past.of(3).entries == ((T, 0), (T + 1, 1))
    for message in early:
        net.arrive(3, message, T + 8)
    return last


def test_a_full_but_uncut_list_delays_only_under_the_papers_rule(group):
    net = group(4, entries_max=2)
    assert net.arrive(3, full(net), T + 10) == ["c"]
    net = group(4, entries_max=2, rule=Rule.PAPER)
    assert net.arrive(3, full(net), T + 10) == []
    assert net.up[3].next_deadline() == T + 1 + DELTA + 1
    assert net.timer(3, T + DELTA + 2) == ["c"]


@pytest.mark.parametrize("rule", Rule)
def test_a_cut_entry_is_still_awaited(group, rule):
    """Merging {a, b} and {b, c} into a list of two cuts a, which then arrives last."""
    for mutants in (without(), without("cut_ignored")):
        net = group(6, mutants, entries_max=2, rule=rule)
        sent = {name: net.send(slot, name, [3, 4, 5], T + slot) for slot, name in enumerate("abc")}
        for name in "ab":
            net.arrive(3, sent[name], T + 5)
        for name in "bc":
            net.arrive(4, sent[name], T + 5)
        onward = [net.send(3, "d", 0, T + 6), net.send(4, "e", 0, T + 7)]
        for message in onward:
            net.arrive(0, message, T + 8)
        last = net.send(0, "f", 5, T + 9)
        assert len(last.past.of(5).entries) <= 2
        net.arrive(5, sent["b"], T + 10)
        net.arrive(5, sent["c"], T + 10)
        results = net.arrive(5, last, T + 11)
        assert results == (["f"] if mutants else [])
        net.arrive(5, sent["a"], T + 60)
        net.timer(5, T + DELTA + 3)
        assert net.delivered[5] == (["b", "c", "f", "a"] if mutants else ["b", "c", "a", "f"])


# ---- message ids ----


def test_a_burst_from_one_sender_takes_one_entry(group):
    net = group(3, entries_max=1)
    burst = [net.send(0, f"{number}", 2, T + number) for number in range(10)]
    hint = net.send(0, "hint", 1, T + 10)
    assert hint.past.of(2).entries == ((T + 9, 0),) and hint.past.of(2).horizon == 0
    net.arrive(1, hint, T + 11)
    relayed = net.send(1, "relayed", 2, T + 12)
    assert net.arrive(2, relayed, T + 13) == []
    for message in reversed(burst):
        net.arrive(2, message, T + 14)
    assert net.delivered[2] == [*(f"{number}" for number in range(10)), "relayed"]


def test_the_papers_rule_lists_the_whole_burst(group):
    net = group(3, entries_max=4, rule=Rule.PAPER)
    for number in range(10):
        net.send(0, f"{number}", 2, T + number)
    assert len(net.send(0, "hint", 1, T + 10).past.of(2).entries) == 4


def test_two_sends_at_the_same_instant_get_different_timestamps(group):
    for mutants, results in [(without(), [["a"], ["b"]]), (without("equal_stamps"), [["a"], ["live-tag"]])]:
        net = group(2, mutants)
        pair = [net.send(0, name, 1, T) for name in "ab"]
        assert [net.arrive(1, message, T + 1) for message in pair] == results


def test_equal_timestamps_of_different_senders_are_different_messages(group):
    for mutants, results in [(without(), []), (without("stamp_only"), ["c"])]:
        net = group(4, mutants)
        awaited, other = net.send(0, "a", [2, 3], T), net.send(1, "b", 3, T)
        net.arrive(2, awaited, T + 1)
        assert net.arrive(3, other, T + 2) == ["b"]
        assert net.arrive(3, net.send(2, "c", 3, T + 2), T + 3) == results


# ---- messages that must be dropped ----


def test_duplicates_before_at_and_after_the_deadline(group):
    for mutants, results in [(without(), "-duplicate"), (without("duplicates_taken"), "a")]:
        net = group(2, mutants)
        message = net.send(0, "a", 1, T)
        assert net.arrive(1, message, T + 1) == ["a"]
        assert [net.arrive(1, message, at) for at in (T + 2, T + DELTA)] == [[results], [results]]
        assert net.arrive(1, message, T + DELTA + 1) == ["-late"] and net.up[1].kept == 0
    net = group(3)
    _, waiting = relay(net)
    net.arrive(2, waiting, T + 10)
    assert net.arrive(2, waiting, T + 11) == ["-duplicate"]


def test_a_restart_just_before_a_delivery(group):
    """The accepted message is lost, everything that lists it expires in the quiet period, and nothing is repeated."""
    net = group(3)
    first, second = relay(net)
    net.arrive(2, second, T + 10)
    net.restart(2, T + DELTA)
    pause = T + DELTA + net.settings.quiet
    assert net.arrive(2, first, T + DELTA) == ["-quiet"]
    with pytest.raises(LiveRefused, match="pauses") as refused:
        net.send(2, "x", 0, pause)
    assert refused.value.code == "quiet"
    naming = net.send(1, "c", 2, T + DELTA - 1)
    assert naming.past.of(2).entries == (second.id,)
    assert net.arrive(2, naming, pause) == ["-quiet"]
    later = net.send(1, "d", 2, pause)
    assert later.past.of(2) == ((), 0)
    assert net.arrive(2, later, pause + 1) == ["d"] and net.up[2].next_deadline() is None


def test_mutant_no_quarantine_sends_ahead_of_the_forgotten_past(group):
    """Station 2 has "a", restarts, and sends to 3, where "a" arrives later."""
    net = group(4, without("no_quarantine"))
    first = net.send(0, "a", [2, 3], T)
    net.arrive(2, first, T + 1)
    net.restart(2, T + 2)
    net.arrive(3, net.send(2, "b", 3, T + 3), T + 4)
    net.arrive(3, first, T + 5)
    assert net.delivered[3] == ["b", "a"], "a was first"


@pytest.mark.parametrize("pause", [DELTA + SKEW + 1, DELTA + 2 * SKEW + 1])
def test_the_quiet_period_covers_leading_timestamps_and_a_clock_set_back(group, monkeypatch, pause):
    """The worst case: timestamps lead by `skew`, and the clock is set back by `skew` during the restart."""
    monkeypatch.setattr(LiveSettings, "quiet", pause)
    net = group(3)
    for _ in range(SKEW):
        net.send(0, "x", 2, T)
    last = net.send(0, "a", 1, T)
    with pytest.raises(LiveRefused) as refused:
        net.send(0, "b", 1, T)
    assert refused.value.code == "ahead" and last.stamp == T + SKEW
    net.restart(0, T - SKEW)
    after = net.send(0, "b", 1, net.up[0].quiet_until + 1)
    is_related = after.stamp <= last.stamp + DELTA
    assert is_related == (pause < DELTA + 2 * SKEW)
    if is_related:
        assert net.arrive(1, after, T + DELTA + 3) == ["b"] and net.arrive(1, last, T + DELTA + 4) == ["a"]


def test_a_timestamp_a_day_ahead_is_dropped(group):
    day = 86_400_000_000
    for mutants in (without(), without("ahead_taken")):
        net = group(3, mutants)
        mad = net.send(0, "mad", [1, 2], T + day)
        assert net.arrive(1, mad, T + 1) == (["mad"] if mutants else ["-ahead"])
        sane = net.send(1, "sane", 2, T + 1) if not mutants else None
        if sane:
            assert sane.past.size == 0 and net.arrive(2, sane, T + 2) == ["sane"]
        else:
            with pytest.raises(LiveRefused, match="stamp"):
                net.send(1, "sane", 2, T + 1)
    assert net.arrive(0, net.send(2, "x", 0, T + 2), T + day) == ["-late"]


def test_a_timestamp_up_to_the_skew_ahead_is_accepted(group):
    net = group(2)
    message = net.send(0, "a", 1, T + SKEW + 1)
    assert net.arrive(1, message, T) == ["-ahead"] and net.arrive(1, message, T + 1) == ["a"]


# ---- clock steps and late timers ----


def test_a_clock_that_steps_back(group):
    """Timestamps keep rising, and expired messages stay expired."""
    for mutants, results in [(without(), ["-late"]), (without("clock_back"), ["a"])]:
        net = group(3, mutants)
        first, second = relay(net)
        net.arrive(2, second, T + 10)
        assert net.timer(2, T + DELTA + 1) == ["b"]
        assert net.arrive(2, first, T + 1) == results
    net = group(2)
    stamps = [net.send(0, "a", 1, now).stamp for now in (T + 50, T + 40, T + 41, T + 60)]
    assert stamps == [T + 50, T + 51, T + 52, T + 60]


def test_late_timers_drop_nothing_and_keep_the_order(group):
    for mutants, results in [(without(), ["b", "c", "d"]), (without("late_at_poll"), ["d"])]:
        net = group(3, mutants)
        _, second = relay(net)
        third = net.send(1, "c", 2, T + 7)
        assert net.arrive(2, third, T + 9) == net.arrive(2, second, T + 10) == []
        fresh = net.send(1, "d", 2, T + 100)
        late = T + DELTA + 50
        assert net.arrive(2, fresh, late) == results, "one input does the work of the timer that is late"
        assert net.timer(2, late) == []


def test_merging_happens_on_delivery_not_on_arrival(group):
    """ "a" waits for "x" at station 1, and enters the past of that station's messages only when it is delivered."""
    net = group(4)
    net.send(0, "x", 1, T)
    net.arrive(3, net.send(0, "hint", 3, T + 1), T + 5)
    first = net.send(3, "a", [1, 2], T + 7)
    assert first.past.of(1).entries == ((T, 0),)
    assert net.arrive(1, first, T + 8) == []
    assert net.send(1, "before", 2, T + 9).past.of(2).entries == ()
    assert net.timer(1, T + DELTA + 1) == ["a"]
    assert net.send(1, "after", 2, T + DELTA + 2).past.of(2).entries == ((T + 7, 3), (T + 9, 1))


def test_mutant_no_merge_breaks_the_order_at_the_third_station(group):
    net = group(3, without("no_merge"))
    first, second = relay(net)
    assert [net.arrive(2, second, T + 10), net.arrive(2, first, T + 11)] == [["b"], ["a"]]


def test_an_older_message_does_not_replace_its_senders_newest_entry(group):
    """ "a" is too old for "b" to wait for it. It arrives after "b", and station 1 must keep listing "b"."""
    net = group(3)
    old, new = net.send(0, "a", None, T), net.send(0, "b", None, T + DELTA + 1)
    assert new.past.size == 0
    net.up[1] = net.fresh(1, T - 2 * DELTA)
    assert net.arrive(1, new, T + DELTA - SKEW + 1) == ["b"] and net.arrive(1, old, T + DELTA) == ["a"]
    assert net.send(1, "c", None, T + DELTA).past.of(2).entries == (new.id,)
