"""Run a Python script many times, and kill it with SIGKILL at a chosen step.

The runs are forked from one process that has imported the agent, which makes each of them cheap.
"""

from __future__ import annotations

import importlib
import itertools
import json
import os
import re
import runpy
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

RUN_S_MAX = 300


@contextmanager
def script_runner(home: Path) -> Iterator[Callable[..., bool]]:
    """Yield `run(script, *arguments, step=0, within="")`, which returns whether the script was killed.

    The steps count from 1. They are the lines and returns that the main thread executes in the functions whose
    `PATH:NAME` matches the pattern `within`.
    """
    command = [sys.executable, "-P", __file__]
    with subprocess.Popen(command, cwd=home, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as server:

        def run(*arguments: object, step: int = 0, within: str = "") -> bool:
            print(json.dumps([list(map(str, arguments)), step, within]), file=server.stdin, flush=True)
            code = int(server.stdout.readline())
            assert code in (0, -signal.SIGKILL), f"{arguments} ended with {code}"
            return code != 0

        yield run


def _run(arguments: list[str], step: int, within: str) -> None:
    steps, matches = itertools.count(1), re.compile(within).search

    def trace(frame, event, _):
        if not matches(f"{frame.f_code.co_filename}:{frame.f_code.co_name}"):
            return None
        if event in ("line", "return") and next(steps) == step:
            os.kill(os.getpid(), signal.SIGKILL)
        return trace

    signal.alarm(RUN_S_MAX)
    os.dup2(2, 1)
    sys.argv = arguments
    sys.path.insert(0, os.getcwd())
    sys.settrace(trace if step else None)
    runpy.run_path(arguments[0], run_name="__main__")
    os._exit(0)


if __name__ == "__main__":
    for module in ("hashlib", "pkgutil", "sqlite3", "uuid", "roamcast.mh_agent.network.link"):
        importlib.import_module(module)
    for line in sys.stdin:
        if (child := os.fork()) == 0:
            _run(*json.loads(line))
        print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), flush=True)
