"""The fixtures of the store's unit tests."""

from tests.unit.mss_station.store.conftest import directory, identity, make_row

__all__ = ["directory", "identity", "make_row"]
