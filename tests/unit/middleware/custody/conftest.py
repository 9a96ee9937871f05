"""The shared fixtures and the `rules` marker."""

from tests.unit.middleware.custody.fixtures import (  # noqa: F401
    crowd,
    mutant,
    net,
    pair,
    pytest_configure,
    pytest_generate_tests,
    pytest_pyfunc_call,
    trio,
)
