"""Tell whether the group has ended the membership of a directory's station, without opening it for writing."""

from __future__ import annotations

from pathlib import Path

from roamcast.middleware.model.view import View
from roamcast.middleware.model.writes import DurableState
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.own_record import check_membership
from roamcast.mss_station.config.stored import read_part
from roamcast.mss_station.errors import StationRetired, StoreError
from roamcast.mss_station.store import STORE_NAME
from roamcast.mss_station.store.failures import translate_errors
from roamcast.mss_station.store.group import load_group
from roamcast.mss_station.store.opening import reading
from roamcast.mss_station.system.files import StationInfo


def has_ended(directory: Path, own: StationInfo) -> bool:
    """Return whether the station would refuse to start because it is no member."""
    store = directory / STORE_NAME
    try:
        record = read_part(directory, [schema.station_key(own.id)]).own_record()
        check_membership(own, record, translate_errors(store, lambda: _read_view(store)))
    except StationRetired:
        return True
    except StoreError:
        pass  # the station migrates such a store, or reports its fault
    return False


def _read_view(store: Path) -> View | None:
    state = DurableState()
    with reading(store) as connection:
        load_group(connection, state)
    return state.view
