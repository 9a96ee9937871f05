"""A benchmark says when the hypervisor has withheld CPU time."""

from pathlib import Path

import pytest

from benchmarks.rig.machine import CpuTicks, cpu_ticks, steal_line, steal_share


@pytest.mark.parametrize(("stolen", "share", "warns"), [(50, 0.0, False), (150, 0.25, True)])
def test_steal_time_counts_only_the_run_and_no_idle_time(tmp_path: Path, stolen: int, share: float, warns: bool):
    stat = tmp_path / "stat"
    stat.write_text(f"cpu  300 10 80 9000 70 4 6 {stolen} 0 0\ncpu0 1 1 1 1 1 1 1 1 0 0\n")
    assert steal_share(CpuTicks(100, 50), cpu_ticks(stat)) == share
    assert ("WARNING" in steal_line(share)) == warns


def test_a_system_without_the_counters_has_no_steal_time(tmp_path: Path):
    ticks = cpu_ticks(tmp_path / "missing")
    assert steal_share(ticks, ticks) == 0
