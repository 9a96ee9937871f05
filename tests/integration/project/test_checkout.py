"""`dev.py` and a developer's tools work in a copy of the source without git, whose path has spaces and accents."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from uv import find_uv_bin

import dev
from tests.support.tools import find_tool
from tests.unit.project.files import list_files

OF_THE_OUTER_RUN = ("CI", "PYTEST_", "PYTHON", "ROAMCAST_", "TOX_", "VIRTUAL_ENV")


@pytest.fixture
def checkout(tmp_path) -> Path:
    folder = tmp_path / "My Projects" / "röamcast é"
    for name in list_files(dev.ROOT):
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(dev.ROOT / name, folder / name)
    return folder


def run(checkout: Path, *command: str) -> str:
    variables = {name: value for name, value in os.environ.items() if not name.startswith(OF_THE_OUTER_RUN)}
    variables |= {"UV_PYTHON_DOWNLOADS": "never", "UV_NATIVE_TLS": "1"}
    done = subprocess.run(command, cwd=checkout, env=variables, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.long
def test_dev_adopts_the_environment_of_uv_and_runs_a_named_test_through_tox(checkout):
    run(checkout, find_uv_bin(), "venv", "--python", sys.executable)
    (checkout / ".venv/of-the-user").touch()
    test = "tests/unit/transport/test_wire_contract.py::test_golden_vectors_are_what_the_code_makes"
    output = run(checkout, sys.executable, "dev.py", "test", "-e", "agent59", test, "--", "-n0")
    assert output.splitlines()[-1].endswith(" passed, 0 failed, 0 skipped")
    assert (checkout / ".venv/of-the-user").exists()


@pytest.mark.long
def test_the_commands_of_the_readme_work_between_commands_of_uv(checkout):
    uv = find_uv_bin()
    assert "usage" in run(
        checkout, uv, "run", "--python", sys.executable, "--extra", "station", "mss-station", "--help"
    )
    run(checkout, uv, "run", "--python", sys.executable, "dev.py", "demo")
    run(checkout, uv, "sync")  # removes what dev.py has installed
    for command in ("demo", "audit", "test"):
        run(checkout, sys.executable, "dev.py", command)


def test_pyright_resolves_the_imports_to_the_checkout(checkout):
    find_tool("node")
    # Without an installed Roamcast, as the editable installation is invisible to Pyright.
    run(checkout, sys.executable, "-m", "venv", "--without-pip", ".venv")
    run(checkout, sys.executable, "-c", "import dev; dev.link_typing_root()")
    report = run(checkout, sys.executable, "-m", "pyright", "--outputjson", "mss_station/net/memory_budget.py")
    assert json.loads(report)["summary"]["filesAnalyzed"] == 1
    assert json.loads(report)["generalDiagnostics"] == []
