"""Module and class names are specific and hide nothing in the standard library."""

from __future__ import annotations

import ast
import re
import sys
from pathlib import PurePosixPath

EMPTY_WORDS = re.compile(r"(?i)(^|_)(utils?|helpers?|managers?|base|common|misc)(_|$)")


def test_names_say_something(sources):
    modules = [
        s.path for s in sources if any(EMPTY_WORDS.search(p) for p in PurePosixPath(s.path).with_suffix("").parts)
    ]
    classes = [
        f"{source.path}: {node.name}"
        for source in sources
        for node in ast.walk(source.tree)
        if isinstance(node, ast.ClassDef) and EMPTY_WORDS.search(re.sub(r"(?<=[a-z])(?=[A-Z])", "_", node.name))
    ]
    assert not modules + classes


def test_no_module_hides_one_of_the_standard_library(package_sources):
    parts = {part: s.path for s in package_sources for part in PurePosixPath(s.path).with_suffix("").parts[1:]}
    taken = {part: path for part, path in parts.items() if part in sys.stdlib_module_names and part != "__init__"}
    assert not taken
