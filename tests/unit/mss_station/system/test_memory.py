"""Cyclic garbage is collected in short runs, and memory that the C library has freed goes back to the system."""

from __future__ import annotations

import gc
import os
import platform
import sys
import weakref
from pathlib import Path

import pytest

from roamcast.mss_station.system.memory import LOADED_BLOCKS, CollectionPacer, paced_collections, returning_free_memory
from tests.support.waiting import until

MIB = 1 << 20


def resident():
    return int(Path("/proc/self/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="needs Linux with glibc, for malloc_trim")
def test_the_gaps_between_live_blocks_are_returned():
    blocks = [b"x" * (64 * 1024 + index % 2) for index in range(1_600)]
    blocks[:] = blocks[15::16]
    before = resident()
    with returning_free_memory(interval_s=0.01):
        until(lambda: resident() < before - 64 * MIB, "most of the 94 MiB that were freed are returned")


class Cycle:
    def __init__(self):
        self.itself = self


def test_young_garbage_goes_at_each_step_and_old_garbage_once_the_heap_has_grown(monkeypatch):
    blocks = 1_000
    monkeypatch.setattr(sys, "getallocatedblocks", lambda: blocks)
    thresholds = gc.get_threshold()
    with paced_collections():
        pacer, survivor = CollectionPacer(), Cycle()
        gc.collect()
        young, old = weakref.ref(Cycle()), weakref.ref(survivor)
        del survivor
        blocks = 1_500
        pacer.step()
        assert young() is None
        assert old() is not None
        blocks = 1_501
        pacer.step()
        assert old() is None
    assert gc.get_threshold() == thresholds


@pytest.mark.parametrize("is_loading", [False, True])
def test_later_collections_omit_only_the_state_that_a_new_station_has_loaded(monkeypatch, is_loading):
    blocks = 1_000
    monkeypatch.setattr(sys, "getallocatedblocks", lambda: blocks)
    with paced_collections():
        pacer, state, garbage = CollectionPacer(), Cycle(), weakref.ref(Cycle())
        blocks += LOADED_BLOCKS + 1
        try:
            pacer.step(is_loading=is_loading)
            assert garbage() is None
            assert any(each is state for each in gc.get_objects()) != is_loading
        finally:
            gc.unfreeze()


def test_the_collector_of_an_application_is_left_alone(monkeypatch):
    monkeypatch.setattr(gc, "collect", lambda *_: pytest.fail("a collection was started"))
    CollectionPacer().step()
