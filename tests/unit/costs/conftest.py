"""A meter that sees every SQLite connection."""

import sqlite3

import pytest

from tests.unit.costs.meter import Meter


@pytest.fixture
def meter(monkeypatch):
    meter, connect = Meter(), sqlite3.connect
    monkeypatch.setattr(sqlite3, "connect", lambda *args, **options: meter.trace(connect(*args, **options)))
    return meter
