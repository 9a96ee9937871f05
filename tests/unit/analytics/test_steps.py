"""Every SQL step explains itself to a reader who has not seen the others."""

from __future__ import annotations

from itertools import takewhile

from roamcast.analytics.engines.steps import Step, all_steps


def opening_comment(step: Step) -> str:
    """Return the comment lines that directly follow the step's header."""
    return "\n".join(takewhile(lambda line: line.startswith("--"), step.source.splitlines()))


def names(steps: list[Step]) -> list[str]:
    return [f"{step.file}.sql: {step.name}" for step in steps]


def test_every_relation_says_what_one_row_is() -> None:
    relations = [step for step in all_steps() if step.kind != "check"]
    assert relations
    assert names([step for step in relations if not opening_comment(step).startswith("-- One row ")]) == []


def test_every_check_says_what_it_finds() -> None:
    checks = [step for step in all_steps() if step.kind == "check"]
    assert checks
    assert names([step for step in checks if not opening_comment(step).startswith(("-- Finds ", "-- Finds, "))]) == []


def test_every_check_has_an_example() -> None:
    checks = [step for step in all_steps() if step.kind == "check"]
    assert names([step for step in checks if "\n-- Example: " not in opening_comment(step)]) == []
