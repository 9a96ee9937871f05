"""The station uses `StationCore` through its methods and properties, and never reaches into the core's parts."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from pathlib import Path

import pytest

from roamcast import mss_station
from roamcast.middleware.model.settings import Settings
from roamcast.middleware.model.writes import DurableState
from roamcast.middleware.station.core import StationCore
from roamcast.transport.wire.host_fast import decode_item, encode_item

CORE_NAMES = {"core", "main"}
"""The names under which the station's code refers to a core."""


@pytest.fixture(scope="module")
def internals() -> set[str]:
    """The core's instance attributes, and the properties that are aliases of its parts."""
    core = StationCore(
        slot=1,
        founders=[1, 2],
        settings=Settings(),
        image=DurableState(),
        encode_item=encode_item,
        decode_item=decode_item,
    )
    parts = {id(part) for part in vars(core).values() if hasattr(part, "__dict__")}
    return {*vars(core), *(name for name in dir(core) if id(getattr(core, name)) in parts), "newcomer"}


def reaches(source: str, internals: set[str]) -> Iterator[str]:
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Attribute) and node.attr in internals:
            owner = getattr(node.value, "id", None) or getattr(node.value, "attr", "")
            if owner.lstrip("_") in CORE_NAMES:
                yield f"line {node.lineno}: {ast.unparse(node)}"


def test_the_station_does_not_reach_into_the_core(internals):
    package = Path(mss_station.__file__).parent
    found = [
        f"{path.relative_to(package)}, {reach}"
        for path in sorted(package.rglob("*.py"))
        for reach in reaches(path.read_text(), internals)
    ]
    assert found == [], "add a query or command to StationCore"


@pytest.mark.parametrize("source", ["core.station.view", "self._engine.core.drain.obstacles()", "x = core.newcomer"])
def test_a_reach_is_detected(internals, source):
    assert len(list(reaches(source, internals))) == 1
