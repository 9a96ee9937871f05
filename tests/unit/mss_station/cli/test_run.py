"""`mss-station run` logs a traceback only for errors that indicate a bug."""

from __future__ import annotations

import pytest

from roamcast.middleware.errors import Error, InvariantError, LocalProtocolError, RemoteProtocolError
from roamcast.middleware.lan_update.errors import LanRefused
from roamcast.mss_station.cli.run import needs_traceback
from roamcast.mss_station.errors import StationRetired, StoreDamaged, StoreWentBack
from roamcast.transport.errors import CannotBind, DecodeError, KeyFileError


@pytest.mark.parametrize("kind", [Error, InvariantError, LocalProtocolError, RemoteProtocolError, LanRefused])
def test_an_error_of_a_protocol_core_needs_a_traceback(kind: type[Error]) -> None:
    assert needs_traceback(kind.__new__(kind))


@pytest.mark.parametrize("kind", [StationRetired, StoreDamaged, StoreWentBack, CannotBind, DecodeError, KeyFileError])
def test_an_error_that_names_its_remedy_needs_none(kind: type[Error]) -> None:
    assert not needs_traceback(kind.__new__(kind))
