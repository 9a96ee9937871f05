"""Fixtures for a real PostgreSQL. A server is shared by the tests of a process, and each has a database of its own."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

from tests.support.tools import find_tool

if TYPE_CHECKING:
    from examples.support.postgres import Postgres


def new_server() -> Postgres:
    """Return a server to use in a `with` block, or skip the test as `find_tool` does."""
    find_tool("postgres")
    from examples.support.postgres import Postgres

    return Postgres()


@pytest.fixture(scope="session")
def postgres() -> Iterator[Postgres]:
    """The shared server. A test that kills it must start it again."""
    with new_server() as server:
        yield server


@pytest.fixture
def database(postgres: Postgres) -> Iterator[str]:
    """The URL of a new database. It is dropped, because checkpoints and crash recoveries sync all of its 300 files."""
    yield (url := postgres.create_database())
    postgres.administer(f"DROP DATABASE {url.rpartition('/')[2]} WITH (FORCE)")
