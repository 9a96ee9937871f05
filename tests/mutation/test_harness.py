"""The harness matches edits as syntax trees, restores the code, and refuses patches that do not fit."""

from __future__ import annotations

import ast

import pytest

from tests.mutation.__main__ import main
from tests.mutation.harness import PatchError, apply_edit, compile_mutants, mutated, use_mutants
from tests.mutation.runs import simulate

SOURCE = """
def clamp(value, limit):
    log = []
    if (value  # a comment
            > limit):
        log.append("cut")
        value = limit
    return value, log
"""


def clamp_with(old, new):
    """Return the result of the edited `clamp(9, 5)`."""
    tree = ast.parse(SOURCE)
    apply_edit(tree.body[0], old, new)
    namespace = {}
    exec(compile(tree, "<test>", "exec"), namespace)
    return namespace["clamp"](9, 5)


@pytest.mark.parametrize(
    ("old", "new", "result"),
    [
        ("value > limit", "False", (9, [])),
        ("log.append('cut')", "pass", (5, [])),
        ("log.append('cut')\nvalue = limit", "value = 0", (0, [])),
        ("value = limit", "...\nvalue += 1", (6, ["cut"])),
        ("", "limit = 7", (7, ["cut"])),
    ],
)
def test_edits(old, new, result):
    assert clamp_with(old, new) == result


@pytest.mark.parametrize(("old", "count"), [("value >= limit", 0), ("limit", 2), ("value = 0", 0)])
def test_old_text_must_match_exactly_once(old, count):
    with pytest.raises(PatchError, match=f"matches {count} times"):
        clamp_with(old, "None")


def test_an_unknown_mutant_is_refused():
    with pytest.raises(PatchError, match="no_such_mutant"), mutated("no_such_mutant"):
        pass


def test_the_code_is_restored_after_an_exception():
    ((function, _),) = compile_mutants(("no_sent",))
    original = function.__code__
    with pytest.raises(ZeroDivisionError), mutated("no_sent"):
        raise ZeroDivisionError
    assert function.__code__ is original


def test_use_mutants_replaces_the_previous_mutants():
    ((first, _),) = compile_mutants(("no_sent",))
    ((second, second_mutated),) = compile_mutants(("prev_ignored",))
    originals = first.__code__, second.__code__
    try:
        use_mutants(["no_sent"])
        use_mutants(["prev_ignored"])
        assert (first.__code__, second.__code__) == (originals[0], second_mutated)
    finally:
        use_mutants(())
    assert (first.__code__, second.__code__) == originals


@pytest.fixture
def broken_core(monkeypatch):
    """Make the function that `no_sent` edits raise a stray exception, mutated or not."""
    ((function, _),) = compile_mutants(("no_sent",))
    monkeypatch.setitem(function.__globals__, "State", None)


def test_a_stray_exception_is_no_kill(broken_core, capsys):
    outcome = simulate("mixed", 21, {}, ["no_sent"])
    assert (outcome.violation, outcome.is_exception) == ("TypeError", True)
    assert main(["no_sent", "--seed", "21", "--count", "1"]) == 1
    assert "seed 21: TypeError" in capsys.readouterr().out


def test_the_search_prints_a_line_to_pin(capsys):
    assert main(["raw_clock"]) == 0
    assert "Kill('raw_clock', 'lan', 1, " in capsys.readouterr().out
