"""A group with real agents, and the `rules` marker."""

from __future__ import annotations

import pytest

from tests.unit.middleware.custody.fixtures import (  # noqa: F401
    mutant,
    net,
    pytest_configure,
    pytest_generate_tests,
    pytest_pyfunc_call,
)
from tests.unit.middleware.failover.group import Group


@pytest.fixture
def make_net() -> type[Group]:
    return Group
