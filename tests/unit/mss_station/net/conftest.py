"""Fixtures for the tests of the port for hosts."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from tests.unit.mss_station.host_rig import Port


@pytest.fixture
def make_port(router: Any) -> Callable[..., Port]:
    return lambda **settings: Port(router, **settings)
