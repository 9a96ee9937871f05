"""Names that programs and monitoring rules of the releases rely on: import paths, log events, counters and loggers.

The expected names are read from the released source in ``recorded/``.
"""

from __future__ import annotations

import ast
import importlib
import re
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from roamcast.middleware.released_paths import MOVED
from tests.compat.conftest import cases
from tests.compat.deployment import CURRENT_CODE
from tests.compat.releases import RELEASES, V0_1, Release
from tests.compat.removed_names import REMOVED_CLASSES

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


@pytest.fixture(scope="module", params=cases(RELEASES))
def released(request: pytest.FixtureRequest, code_of: Callable[[Release], Path]) -> Source:
    return parse(code_of(request.param) / "roamcast")


@pytest.fixture(scope="module")
def current() -> Source:
    return parse(CURRENT_CODE)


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


@pytest.mark.parametrize("released", [V0_1], indirect=True, ids=str)
@pytest.mark.parametrize("path", MOVED)
def test_a_moved_module_keeps_its_path_and_classes(path: str, released: Source) -> None:
    name = f"roamcast.middleware.{path}"
    classes = {node.name for node in released[name][0].body if isinstance(node, ast.ClassDef)}
    module = importlib.import_module(name)
    missing = {name for name in classes if not name.startswith("_") and not hasattr(module, name)}
    assert missing == REMOVED_CLASSES.get(path, set())


def test_log_event_names(released: Source, current: Source) -> None:
    events = literal_arguments(released, 1, "Notice", "notice", "_notice", "line")
    events |= event_prefixes(literal_arguments(released, 0, "info", "warning", "error", "critical"))
    events.discard("handoff-")  # the constant start of these two names
    events |= {"handoff-done", "handoff-overtaken"}
    assert {"gateway_changed", "host-replaced", "name_refused", "keys_rotated"} <= events
    assert sorted(events - literals(current) - event_prefixes(literals(current))) == []


def test_counter_names(released: Source, current: Source) -> None:
    counters = literal_arguments(released, 0, "count")
    assert {"commits", "reject.name"} <= counters
    assert sorted(counters - literals(current)) == []


def test_logger_names(released: Source, current: Source) -> None:
    loggers = logger_names(released)
    assert {"roamcast.station", "roamcast.mh_agent.agent"} <= loggers
    assert sorted(loggers - logger_names(current)) == []
