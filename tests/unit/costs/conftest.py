"""A meter that sees every SQLite connection, and a clock for stations and agents."""

import sqlite3

import pytest

from tests.unit.costs.meter import Meter
from tests.unit.costs.stepped import VirtualClock


@pytest.fixture
def meter(monkeypatch):
    meter, connect = Meter(), sqlite3.connect
    monkeypatch.setattr(sqlite3, "connect", lambda *args, **options: meter.trace(connect(*args, **options)))
    return meter


@pytest.fixture
def clock(monkeypatch):
    clock = VirtualClock()
    monkeypatch.setattr("roamcast.mh_agent.clock.now", clock.now)
    monkeypatch.setattr("roamcast.mh_agent.clock.wall", clock.wall)
    return clock
