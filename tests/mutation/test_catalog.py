"""Every mutant is exercised by some test, and the source has no switches for mutants."""

from __future__ import annotations

import ast
import re
from pathlib import Path

import pytest

from tests.mutation.patches import MUTANTS
from tests.mutation.runs import is_disk_fault
from tests.mutation.seeds import DRIFTED_SEEDS, KILLS, SURVIVORS

ROOT = Path(__file__).resolve().parents[2]
PACKAGES = ("analytics", "mh_agent", "middleware", "mss_station", "transport")
PINNED = {case.fault for case in (*KILLS, *SURVIVORS)}


@pytest.fixture(scope="module")
def directed() -> set[str]:
    """The mutants that directed tests name, by a string or by a scenario function of the same name."""
    names = set()
    for folder in ("tests/unit/middleware", "tests/simulation"):
        for path in (ROOT / folder).rglob("test_*.py"):
            text = path.read_text("utf-8")
            if re.search(r"mutant|mutated|mark\.rules", text):
                for node in ast.walk(ast.parse(text)):
                    if isinstance(node, ast.Constant):
                        names.add(node.value)
                    elif isinstance(node, ast.FunctionDef) and path.name == "test_mutants.py":
                        names.add(node.name)
    return names & MUTANTS.keys()


def test_every_mutant_has_a_pinned_seed_or_a_directed_test(directed):
    assert not MUTANTS.keys() - PINNED - directed


def test_a_directed_test_replaces_every_drifted_seed(directed):
    assert set(DRIFTED_SEEDS.values()) <= directed


def test_pinned_runs_name_existing_faults():
    assert not {name for name in PINNED if name not in MUTANTS and not is_disk_fault(name)}


def test_the_source_has_no_mutant_switches():
    paths = [path for package in PACKAGES for path in (ROOT / package).rglob("*.py")]
    assert paths
    for path in paths:
        text = path.read_text("utf-8")
        if "mutant" in text.lower():  # comments and docstrings may refer to a mutant
            tree = ast.parse(text)
            names = [getattr(node, field, None) for node in ast.walk(tree) for field in ("id", "attr", "arg", "name")]
            assert not [name for name in names if name and "mutant" in name.lower()], path
