"""The list of ignored channels and the token buckets, which both have bounded memory."""

from __future__ import annotations

from roamcast.mss_station.net.rate_limit import DropList, TokenBuckets


def test_the_drop_list_keeps_the_newest() -> None:
    dropped = DropList(channels_max=3)
    for name in (b"a", b"b", b"c", b"a", b"d"):
        dropped.add(name, answer=name == b"d")
    assert [name in dropped for name in (b"a", b"b", b"c", b"d")] == [True, False, True, True]
    assert len(dropped) == 3
    assert [dropped.take_answer(b"d"), dropped.take_answer(b"d"), dropped.take_answer(b"a")] == [True, False, False]


def test_token_buckets_refill_and_are_separate_per_key() -> None:
    buckets = TokenBuckets()
    assert [buckets.take("ann", 0, 2, 10) for _ in range(3)] == [True, True, False]
    assert buckets.take("bob", 0, 2, 10)
    assert [buckets.take("ann", now, 2, 10) for now in (9, 10, 15, 20)] == [False, True, False, True]
    assert [buckets.take("ann", 1_000, 2, 10) for _ in range(3)] == [True, True, False]


def test_the_buckets_of_past_keys_are_dropped_and_an_empty_one_is_kept():
    buckets, allowed = TokenBuckets(), 0
    for now in range(1_000):
        assert buckets.take(now, now, 2, 8)
        allowed += buckets.take("busy", now, 2, 8)
    assert (len(buckets), allowed) == (1 + 2 * 8, 2 + 999 // 8)
