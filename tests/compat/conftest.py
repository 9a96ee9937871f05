"""Fixtures of the compatibility tests. A test that takes `release` runs once for each, unless a mark restricts it."""

from __future__ import annotations

import compileall
from collections.abc import Iterable
from pathlib import Path

import pytest

from tests.compat.releases import LATEST, RELEASES, Release
from tests.support.databases import database, postgres  # noqa: F401 (fixtures)


def cases(releases: Iterable[Release]) -> list[object]:
    """Return parameters for these releases, of which all but the latest release are in the long tier."""
    return [pytest.param(one, id=str(one), marks=[] if one == LATEST else [pytest.mark.long]) for one in releases]


def only(*releases: Release) -> pytest.MarkDecorator:
    """Restrict a test to these releases."""
    return pytest.mark.parametrize("release", releases, ids=str)


def latest_in_ci(*releases: Release) -> pytest.MarkDecorator:
    """Restrict a test to these releases, and move all but the latest to the long tier."""
    return pytest.mark.parametrize("release", cases(releases))


@pytest.fixture(params=RELEASES, ids=str)
def release(request: pytest.FixtureRequest) -> Release:
    return request.param


@pytest.fixture(scope="session")
def released_code(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with the agent and the station of the latest release."""
    code = LATEST.unpack("source", tmp_path_factory.mktemp("released"))
    compileall.compile_dir(code, quiet=1)  # once, even if PYTHONDONTWRITEBYTECODE would make every process do it
    return code
