"""The decoded contents of the tables `host_state` and `host`, which can be brought up to date row by row."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from roamcast.middleware.model.host_state import HostState
from roamcast.middleware.model.writes import DropHost, DropSnapshot, HostEntry, PutHost, PutHostState
from roamcast.mss_station.store import columns
from roamcast.mss_station.store.batch import StoreWrite
from roamcast.mss_station.store.locks import Connection
from roamcast.mss_station.store.replicated import load_host_states
from roamcast.mss_station.store.tables import HOST, HOST_STATE

HOSTS_PER_QUERY: Final = 500


class LoadedHosts:
    """Every host's state and membership entry, as read from the store.

    Decoding them is most of the work of rebuilding a core. A joining station therefore keeps this object, and reads
    the hosts while its snapshot arrives. Writes only name the rows to read again, so a rollback needs no undoing.

    Raises:
        sqlite3.Error, ValueError, struct.error: The tables cannot be read, or are corrupt.
    """

    def __init__(self, connection: Connection) -> None:
        self.states: dict[int, HostState] = {}
        self.entries: dict[int, HostEntry] = {}
        self.shared = columns.Interned()
        """The values that other rows about these hosts are likely to repeat."""
        self._connection = connection
        self._stale: set[int] = set()
        HOST.check_count(connection)
        HOST_STATE.check_count(connection)
        self._read("")

    def invalidate(self, writes: Iterable[StoreWrite]) -> None:
        """Note the hosts whose rows `writes` may change."""
        for write in writes:
            match write:
                case PutHostState():
                    self._stale.add(write.state.number)
                case PutHost():
                    self._stale.add(write.entry.number)
                case DropHost():
                    self._stale.add(write.number)
                case DropSnapshot():
                    self._stale.update(self.states, self.entries)

    def refresh(self) -> bool:
        """Read the invalidated hosts again, and return whether there were any. A call that raises can be repeated."""
        stale = sorted(self._stale)
        for number in stale:
            self.states.pop(number, None)
            self.entries.pop(number, None)
        for start in range(0, len(stale), HOSTS_PER_QUERY):
            numbers = stale[start : start + HOSTS_PER_QUERY]
            self._read(f"WHERE number IN ({','.join('?' * len(numbers))})", *numbers)
        self._stale.clear()
        return bool(stale)

    def _read(self, condition: str, *parameters: int) -> None:
        states = load_host_states(self._connection, condition, *parameters)
        self.states.update(states)
        known = (value for host in states.values() for value in (host.number, host.floor, host.cursor, host.since))
        self.shared.update((value, value) for value in known)
        for values in HOST.select(self._connection, condition, parameters):
            entry = columns.host_entry(values, self.shared)
            self.entries[entry.number] = entry
