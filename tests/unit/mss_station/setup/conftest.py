"""Fixtures for the tests of joining."""

from __future__ import annotations

import pytest

from tests.support.station_records import Records


@pytest.fixture
def group() -> Records:
    return Records()
