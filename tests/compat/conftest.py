"""Fixtures of the compatibility tests."""

from __future__ import annotations

import compileall
from pathlib import Path

import pytest

from tests.compat.archives import unpack


@pytest.fixture(scope="session")
def released_code(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with the agent and the station of the release."""
    code = unpack("source", tmp_path_factory.mktemp("released"))
    compileall.compile_dir(code, quiet=1)  # once, even if PYTHONDONTWRITEBYTECODE would make every process do it
    return code
