"""Fixtures for folders whose tests call `use_mutants`."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.mutation.harness import use_mutants


@pytest.fixture(autouse=True)
def restore_mutated_code() -> Iterator[None]:
    """Remove the mutants that the test has applied."""
    yield
    use_mutants(())
