"""`mss-station run` logs a traceback only for errors that indicate a bug, and tells which errors may pass."""

from __future__ import annotations

import pytest

from roamcast.middleware.errors import Error, InvariantError, LocalProtocolError, RemoteProtocolError
from roamcast.middleware.lan_update.errors import LanRefused
from roamcast.mss_station.cli.run import may_be_transient, needs_traceback
from roamcast.mss_station.errors import DirectoryInUse, StationRetired, StoreDamaged, StoreFull, StoreWentBack
from roamcast.transport.errors import CannotBind, DecodeError, KeyFileError


@pytest.mark.parametrize("kind", [Error, InvariantError, LocalProtocolError, RemoteProtocolError, LanRefused])
def test_an_error_of_a_protocol_core_needs_a_traceback(kind: type[Error]) -> None:
    assert needs_traceback(kind.__new__(kind))


@pytest.mark.parametrize("kind", [StationRetired, StoreDamaged, StoreWentBack, CannotBind, DecodeError, KeyFileError])
def test_an_error_that_names_its_remedy_needs_none(kind: type[Error]) -> None:
    assert not needs_traceback(kind.__new__(kind))


def test_a_restart_cannot_cure_a_bad_directory_or_an_ended_membership() -> None:
    final = [StationRetired, StoreDamaged, StoreWentBack, KeyFileError]
    transient = [CannotBind, DirectoryInUse, StoreFull, InvariantError, MemoryError]
    assert [kind for kind in (*final, *transient) if may_be_transient(kind.__new__(kind))] == transient
