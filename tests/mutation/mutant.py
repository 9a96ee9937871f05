"""Data types that describe a mutant: a named set of edits to functions of the source."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class Edit:
    """One replacement inside one function.

    `old` is compared with the source as a syntax tree, so comments, quotes, parentheses and line breaks do not matter.
    It must match exactly once in the function.
    """

    path: str
    """The source file, relative to the root of the repository."""
    function: str
    """The name of a function, or `Class.method`."""
    old: str
    """One whole expression, or consecutive whole statements. If empty, `new` is inserted at the start of the body."""
    new: str
    """The replacement. Among statements, a line with only `...` stands for the statements that `old` matched."""


class Mutant:
    """A deliberate fault that breaks one rule of a protocol."""

    def __init__(self, name: str, description: str, *edits: Edit) -> None:
        self.name = name
        self.description = description
        self.edits = edits
