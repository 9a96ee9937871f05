"""Fixtures for the simulator's tests."""

from tests.mutation.fixtures import restore_mutated_code  # noqa: F401 (an autouse fixture)
