"""The project's own import contract finds what it should."""

from __future__ import annotations

import grimp
import pytest

from tests.static.contracts import NoImportsOfTests


@pytest.mark.parametrize(
    ("importer", "imported", "is_kept"),
    [
        ("tests.unit.test_a", "tests.unit.test_b", False),
        ("tests.support.helper", "tests.unit.test_b", False),
        ("tests.unit.test_a", "tests.support.latest_state", True),
        ("tests.test_the_suite", "tests.unit.test_b", True),
    ],
)
def test_only_allowed_modules_import_a_test_module(importer, imported, is_kept):
    graph = grimp.ImportGraph()
    graph.add_import(importer=importer, imported=imported, line_number=1, line_contents="")
    contract = NoImportsOfTests("", {}, {"allowed_importers": ["tests.test_the_suite"]})
    assert contract.check(graph, verbose=False).kept == is_kept
