"""Import paths and fixtures of the compatibility tests."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

TESTS = Path(__file__).resolve().parents[1]
for folder in (TESTS, TESTS / "integration", TESTS.parent / "examples"):
    if str(folder) not in sys.path:
        sys.path.insert(0, str(folder))

from compat.archives import unpack  # noqa: E402  (found by the path set above)


@pytest.fixture(scope="session")
def released_code(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with the agent and the station of the release."""
    return unpack("source", tmp_path_factory.mktemp("released"))
