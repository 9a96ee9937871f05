"""Every patch fits the source. Run this file after any change to the code in middleware/."""

from __future__ import annotations

import builtins
import dis
import re
from collections.abc import Iterator
from pathlib import Path
from types import CodeType

import pytest

from roamcast import middleware
from tests.mutation.harness import compile_mutants, mutated
from tests.mutation.patches import AREAS, MUTANTS


def instructions(code: CodeType) -> Iterator[dis.Instruction]:
    """Yield the instructions of `code` and of the functions and comprehensions nested in it."""
    yield from dis.get_instructions(code)
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from instructions(constant)


@pytest.fixture(scope="module")
def known_attributes() -> set[str]:
    """All attribute names that the source uses or defines, and those of the built-in containers."""
    source = "\n".join(path.read_text("utf-8") for path in Path(middleware.__file__).parent.rglob("*.py"))
    return {*re.findall(r"(?:\.|def )(\w+)", source), *dir(list), *dir(dict), *dir(set)}


@pytest.mark.parametrize("name", MUTANTS)
def test_the_patch_applies_and_is_removed_again(name, known_attributes):
    compiled = compile_mutants((name,))
    assert compiled
    for function, code in compiled:
        original = function.__code__
        with mutated(name):
            assert function.__code__ is code
        assert function.__code__ is original

        # New text that uses a renamed variable or attribute would fail only when it runs.
        for instruction in instructions(code):
            used = instruction.argval
            if instruction.opname == "LOAD_GLOBAL":
                assert used in function.__globals__ or hasattr(builtins, used), f"{used} is not defined"
            elif instruction.opname in ("LOAD_ATTR", "LOAD_METHOD", "STORE_ATTR"):
                assert used in known_attributes, f"the source has no attribute {used}"


def test_names_are_unique():
    assert sum(len(area.MUTANTS) for area in AREAS) == len(MUTANTS)
