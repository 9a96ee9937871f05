"""The static checks pass. As tests, they share the tests' environment and run beside them."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

import dev


def check(program, *arguments, **variables):
    dev.link_typing_root()
    command = [Path(sys.executable).with_name(program), *arguments]
    done = subprocess.run(command, cwd=dev.ROOT, env=os.environ | variables, capture_output=True, text=True)
    if done.returncode:
        pytest.fail(done.stdout + done.stderr, pytrace=False)


@pytest.mark.parametrize("step", dev.COMMANDS["lint"].steps)
def test_lint(step):
    check(*step.split(), PYTHONPATH=str(dev.TYPING_ROOT))


@pytest.mark.full
@pytest.mark.parametrize("step", dev.COMMANDS["types"].steps)
def test_types(step):
    check(*step.split())


@pytest.mark.full
def test_the_site_builds(tmp_path):
    check("mkdocs", "build", "--strict", "--site-dir", tmp_path)
