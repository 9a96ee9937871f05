"""A stream is stalled only while it is behind and does not advance."""

from __future__ import annotations

from roamcast.mss_station.monitoring.sampler import STALLED_AFTER, Stalls


def stream(slot, stored, known):
    return {"origin": slot, "stored": stored, "known": known}


def test_only_a_stream_that_stays_behind_without_progress_is_stalled():
    stalls = Stalls()
    stalls.observe([stream(1, 5, 5), stream(2, 5, 9), stream(3, 5, 9)], 0)
    assert stalls.slots(STALLED_AFTER - 1) == ()
    stalls.observe([stream(1, 5, 6), stream(2, 5, 12), stream(3, 6, 9)], STALLED_AFTER)
    assert stalls.slots(STALLED_AFTER) == (2,)
    stalls.observe([stream(1, 6, 6), stream(2, 12, 12), stream(3, 9, 9)], STALLED_AFTER + 1)
    assert stalls.slots(3 * STALLED_AFTER) == ()
