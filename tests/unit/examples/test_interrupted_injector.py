"""Ctrl-C at any point of the start of the proxies' thread lets the program end."""

import subprocess
import sys

PROGRAM = """
import asyncio, itertools, os, signal, sys, threading
from roamcast.mss_station.testing.fault_proxy import FaultInjector

NOT_REACHED = 3
create = asyncio.new_event_loop
asyncio.new_event_loop = lambda: may_create.wait() and create()

def interrupt(frame, event, argument):
    if event in ("call", "c_return") and next(steps) == point:
        may_create.set()
        raise KeyboardInterrupt
    waits_for_queue = event == "c_call" and argument.__qualname__ == "SimpleQueue.get"
    waits_for_future = frame.f_code.co_name == "wait" and frame.f_back.f_code.co_name == "result"
    if waits_for_queue or waits_for_future:
        may_create.set()

for point in itertools.count():
    if child := os.fork():  # each point has a process, because an interruption can leave a lock of `threading` held
        code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        assert code in (0, NOT_REACHED), (point, code)
        if code == NOT_REACHED:
            break
        continue
    signal.alarm(60)
    steps = itertools.count()
    may_create = threading.Event()  # the loop is not ready before its owner is interrupted or waits for it
    try:
        sys.setprofile(interrupt)
        FaultInjector()
        sys.setprofile(None)
    except (KeyboardInterrupt, RuntimeError):  # `threading` raises the latter while it handles the former
        sys.exit(0)
    sys.exit(NOT_REACHED if next(steps) <= point else 0)
print(point)
"""


def test_no_point_of_interruption_leaves_a_thread_that_is_waited_for():
    done = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
    assert int(done.stdout) > 10
