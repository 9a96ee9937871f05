"""Ctrl-C at any point of the start of the proxies' thread lets the program end."""

import subprocess
import sys

PROGRAM = """
import asyncio, itertools, sys, time
from roamcast.mss_station.testing.fault_proxy import FaultInjector

create = asyncio.new_event_loop
asyncio.new_event_loop = lambda: time.sleep(0.01) or create()

def interrupt(frame, event, argument):
    if event in ("call", "c_return") and next(steps) == point:
        raise KeyboardInterrupt

for point in itertools.count():
    steps = itertools.count()
    try:
        sys.setprofile(interrupt)
        FaultInjector()
        sys.setprofile(None)
    except (KeyboardInterrupt, RuntimeError):  # `threading` raises the latter while it handles the former
        continue
    if next(steps) <= point:
        break
print(point)
"""


def test_no_point_of_interruption_leaves_a_thread_that_is_waited_for():
    done = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
    assert int(done.stdout) > 10
