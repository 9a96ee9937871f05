"""Fixtures for the rig in `rig.py`."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from roamcast.middleware.mobile_host.effects import Delivered
from roamcast.middleware.mobile_host.state import Station
from roamcast.middleware.model.rows import Item, Kind
from tests.unit.middleware.mobile_host.rig import Rig, item, station


@pytest.fixture
def make_rig() -> type[Rig]:
    return Rig


@pytest.fixture
def rig(request) -> Rig:
    return Rig(grants="withheld_grant" not in request.fixturenames)


@pytest.fixture
def withheld_grant() -> None:
    """Make the stations of `rig` withhold the grant."""


@pytest.fixture
def make_item() -> Callable[..., Item]:
    return item


@pytest.fixture
def make_station() -> Callable[..., Station]:
    return station


@pytest.fixture
def subscribed(rig) -> Rig:
    """A rig that has subscribed to topic t with sequence number 1, and has a starting point for `seen`."""
    rig.attach(passed=((9, 0),))
    rig.submit_on(Kind.SUB)
    return rig


@pytest.fixture
def shape() -> Callable[[list[Any]], list[Any]]:
    """Summarise deliveries as (kind, id, retained), and notices as their type."""
    return lambda delivered: [(g.kind, g.id, g.retained) if isinstance(g, Delivered) else type(g) for g in delivered]
