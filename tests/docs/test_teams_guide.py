"""The guide to teams shows excerpts of the files that the tests run, and its commands work with those files."""

from __future__ import annotations

import re
import shutil
from contextlib import closing
from pathlib import Path

import pytest

from tests.docs.pages import Terminal, steps

ROOT = Path(__file__).resolve().parents[2]
GUIDE = (ROOT / "docs/applications/teams.md").read_text()
FILES = {f"examples/teams/{name}" for name in ("teams.sql", "worker.py", "device.py")}


def without_indentation(code: str) -> str:
    return "\n".join(line.strip() for line in code.splitlines())


@pytest.mark.quick
def test_each_listing_occurs_in_its_file():
    listings = re.findall(r'```\w+ title="(\S+)"\n(.*?)```', GUIDE, re.DOTALL)
    assert {name for name, _ in listings} == FILES
    for name, code in listings:
        assert without_indentation(code) in without_indentation((ROOT / name).read_text()), name


@pytest.mark.quick
def test_the_functions_have_the_arguments_that_the_guide_gives():
    declared = re.findall(r"CREATE FUNCTION teams\.(\w+)\((.*?)\)", (ROOT / "examples/teams/teams.sql").read_text())
    signatures = {f"{name}({re.sub(r'(?<=\w) [^,]+', '', arguments)})" for name, arguments in declared}
    listed = set(re.findall(r"^\| `(\w+\(.*?\))` \|", GUIDE, re.MULTILINE))
    assert listed and listed <= signatures


@pytest.mark.long
def test_the_commands_run(tmp_path):
    for name in FILES:
        shutil.copy(ROOT / name, tmp_path)
    blocks = steps(GUIDE.replace(f"<!-- test: skip tests/docs/{Path(__file__).name} runs it -->", ""))
    assert blocks[-1].output
    with closing(Terminal(tmp_path)) as terminal:
        for step in blocks:
            terminal.perform(step)
