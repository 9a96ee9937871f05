"""Kill points end a real process."""

from __future__ import annotations

import signal
import subprocess
import sys


def test_a_kill_point_kills_at_its_count() -> None:
    program = (
        "from roamcast.mss_station.system.failpoints import KillPoint\n"
        "kill = KillPoint('after-commit:2')\n"
        "for name in ('before-commit', 'after-commit', 'after-commit'): kill.reached(name); print(name, flush=True)\n"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert done.returncode == -signal.SIGKILL
    assert done.stdout.split() == ["before-commit", "after-commit"]
