"""Run a Python program with the current code, or with that of a release."""

from __future__ import annotations

import os
import subprocess
import sys


def python(program: str, *arguments: str, code=None, stdin: str = "") -> str:
    """Return the output of `program`. `code` is a directory with the packages of a release."""
    environment = {**os.environ, "PYTHONPATH": str(code)} if code else None
    command = [sys.executable, "-c", program, *arguments]
    return subprocess.run(command, env=environment, input=stdin, stdout=subprocess.PIPE, text=True, check=True).stdout
