"""Memory that the C library has freed goes back to the operating system."""

from __future__ import annotations

import os
import platform
from pathlib import Path

import pytest

from roamcast.mss_station.system.memory import returning_free_memory
from tests.support.waiting import until

MIB = 1 << 20


def resident():
    return int(Path("/proc/self/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="only glibc has malloc_trim")
def test_the_gaps_between_live_blocks_are_returned():
    blocks = [b"x" * (64 * 1024 + index % 2) for index in range(1_600)]
    blocks[:] = blocks[15::16]
    before = resident()
    with returning_free_memory(interval_s=0.01):
        until(lambda: resident() < before - 64 * MIB, "most of the 94 MiB that were freed are returned")
