"""Find the names of log events and loggers in the source of the agent and the station."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

PACKAGES = ("mh_agent", "middleware", "mss_station", "transport")

Source = dict[str, list[ast.AST]]
"""Module name -> all nodes of its syntax tree."""


def parse(root: Path) -> Source:
    """Parse the agent and the station below `root`. The simulator is left out."""
    source = {}
    for package in PACKAGES:
        for file in (root / package).rglob("*.py"):
            parts = file.relative_to(root).with_suffix("").parts
            if "simulator" not in parts:
                name = ".".join(("roamcast", *parts)).removesuffix(".__init__")
                source[name] = list(ast.walk(ast.parse(file.read_text())))
    return source


def text_of(node: ast.AST) -> str | None:
    """Return the value of a string literal, or the constant start of an f-string."""
    if isinstance(node, ast.JoinedStr):
        node = node.values[0]
    return node.value if isinstance(node, ast.Constant) and isinstance(node.value, str) else None


def literals(source: Source) -> set[str]:
    return {text for nodes in source.values() for node in nodes if (text := text_of(node))}


def calls(source: Source, *functions: str) -> Iterator[tuple[str, list[ast.expr]]]:
    """Yield the module and the positional arguments of each call of a function or method with one of these names."""
    for module, nodes in source.items():
        for node in nodes:
            if isinstance(node, ast.Call) and getattr(node.func, "attr", getattr(node.func, "id", "")) in functions:
                yield module, node.args


def literal_arguments(source: Source, position: int, *functions: str) -> set[str]:
    arguments = [arguments[position] for _, arguments in calls(source, *functions) if len(arguments) > position]
    return {text for argument in arguments if (text := text_of(argument))}


def event_prefixes(messages: set[str]) -> set[str]:
    """Return `event` for each message of the form ``event: text``."""
    return {match[1] for message in messages if (match := re.match(r"([a-z_]+): ", message))}


def logger_names(source: Source) -> set[str]:
    arguments = [(module, arguments[0]) for module, arguments in calls(source, "getLogger")]
    return {module if ast.unparse(name) == "__name__" else text_of(name) for module, name in arguments}


def event_names(source: Source) -> set[str]:
    """Return the names that are certainly events. The computed names of the two ends of a handoff are added."""
    events = literal_arguments(source, 1, "Notice", "notice", "_notice", "line")
    events |= event_prefixes(literal_arguments(source, 0, "info", "warning", "error", "critical"))
    return events - {"handoff-"} | {"handoff-done", "handoff-overtaken"}


def possible_event_names(source: Source) -> set[str]:
    """Return every string that could name an event, however it reaches the log."""
    return literals(source) | event_prefixes(literals(source))
