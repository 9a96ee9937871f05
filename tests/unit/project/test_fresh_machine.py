"""On a machine that has only Python, tests skip what they cannot run, and `dev.py test` ends by listing it."""

from __future__ import annotations

import os
import signal
import subprocess
import sys

import pytest

import dev
from tests.unit.project.files import list_files

TESTS = """
import shutil, pytest
from tests.support import tools

@pytest.fixture(autouse=True)
def only_the_path(monkeypatch):
    monkeypatch.setattr(tools, "find_server", shutil.which)

@pytest.mark.parametrize("name", ["node", "npm", "promtool"])
def test_with_a_tool(name):
    tools.find_tool(name)

def test_for_another_agent():
    pytest.skip("the agent lacks: topics")

def test_with_python_alone():
    pass
"""

DEV = """
import pathlib, sys, dev
dev.ROOT = dev.VENV = pathlib.Path(sys.argv[1])
dev.install = dev.link_typing_root = lambda *_: None
sys.exit(dev.main(["test"]))
"""


@pytest.fixture
def start_dev(root, tmp_path):
    """A function that starts `dev.py test` with a script in place of tox, and Node.js 18 as the only other program."""

    def start(script: str, **variables: str) -> subprocess.Popen[str]:
        (programs := tmp_path / "bin").mkdir()
        for name, text in {"tox": script, "node": "echo v18.19.0", "npm": "echo 9.2.0"}.items():
            (programs / name).write_text(f"#!/bin/sh\n{text}\n")
            (programs / name).chmod(0o755)
        (tmp_path / "test_sample.py").write_text(TESTS)
        environment = {name: value for name, value in os.environ.items() if name not in ("CI", "ROAMCAST_TOOLS")}
        environment |= {"PATH": str(programs), "PYTHONPATH": str(root), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        return subprocess.Popen([sys.executable, "-c", DEV, tmp_path], env=environment | variables, text=True, **pipes)

    return start


PYTEST = f'"{sys.executable}" -m pytest --basetemp=temporary --junitxml={dev.RESULTS}/sample.xml test_sample.py'


def test_the_run_passes_and_ends_with_what_it_skipped_and_the_remedies(start_dev):
    process = start_dev(PYTEST)
    output, summary = process.communicate()
    assert process.returncode == 0, output
    assert summary.splitlines()[:3] == [
        "dev: tests skipped for lack of a program or a permission: 3",
        "      2  needs Node.js 26 or newer with npm: see https://nodejs.org/en/download",
        "      1  needs promtool: install the package prometheus",
    ]
    assert dev.SYSTEM_PACKAGES_FLAG in summary and "lacks" not in summary


def test_in_ci_a_missing_program_fails_the_run(start_dev):
    process = start_dev(PYTEST, ROAMCAST_TOOLS="required")
    output, summary = process.communicate()
    assert process.returncode == 1 and "3 failed, 1 passed, 1 skipped" in output
    assert summary == "dev: no test was skipped for lack of a program or a permission\n"


def test_results_of_an_earlier_run_are_not_reported(start_dev, tmp_path):
    (tmp_path / dev.RESULTS).mkdir(parents=True)
    (tmp_path / dev.RESULTS / "old.xml").write_text('<testcase><skipped message="needs nginx" /></testcase>')
    process = start_dev("exit 5")
    assert (*process.communicate(), process.returncode) == ("", "", 5)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_reaches_tox(start_dev, number):
    with start_dev("echo started; read line") as process:
        assert process.stdout.readline() == "started\n"
        process.send_signal(number)
        assert (process.wait(60), process.stderr.read()) == (128 + number, "")


def test_without_git_the_files_are_those_that_it_would_list(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", "")
    kept = {".ci/run": "", ".gitignore": "site/\n*.egg-info/\n", "web/.gitignore": "node_modules/\n", "web/a.ts": ""}
    ignored = dict.fromkeys((".git/HEAD", "site/a.html", "a.egg-info/a", "web/site/a", "web/node_modules/a/b.md"), "")
    for name, text in (kept | ignored).items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert list_files(tmp_path) == list(kept)
