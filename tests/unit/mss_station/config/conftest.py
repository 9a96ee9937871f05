"""Fixtures for the tests of the configuration's replication."""

from __future__ import annotations

import pytest

from tests.unit.mss_station.config.replicating_stations import Pair


@pytest.fixture
def pair() -> Pair:
    pair = Pair()
    pair.one.tick()
    pair.other.tick()
    pair.settle()
    return pair
