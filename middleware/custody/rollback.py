"""Evidence, in a host's HELLO, that this station's store is an old copy (docs/internals/restore.md).

A station commits a session before its WELCOME, and an entry before any host learns of it. A host that names a later
state of this station therefore got it from a store that no longer exists.

Only a host's first session since the start is examined. A store cannot roll back under a running station, so any later
claim of this kind is the host's fault.
"""

from __future__ import annotations

from roamcast.middleware.model.host_frames import Hello
from roamcast.middleware.model.rows import HostId, entry
from roamcast.middleware.state.station import StationState


class RollbackEvidence:
    """The comparison of HELLOs with the state in which the station started."""

    def __init__(self, station: StationState) -> None:
        self._station = station
        self._last_position = station.table.last_position
        self._last_number = station.table.origins[station.own].stored
        self._served: set[int] = set()
        self._copied_hosts: frozenset[int] = frozenset()
        """The hosts in the store at the start, if it was copied into place."""

    def store_was_copied(self) -> None:
        """Note, before the first tick, that the store is another file than at the last start."""
        self._copied_hosts = frozenset(self._station.registry.states)

    def served(self, host: int) -> None:
        """Note that the host has had a session since the start."""
        self._served.add(host)

    def find(self, host_id: HostId, hello: Hello) -> str | None:
        """Return the part of the HELLO that the store does not know, or None."""
        station = self._station
        host = host_id[0]
        if hello.last != station.own or not hello.last_epoch or host in self._served:
            return None
        if not station.is_current(host_id):
            # The state file of an earlier enrolment looks the same, so this needs the driver's finding too.
            is_unknown = station.bound_order(host_id) is None and not station.records.get(host_id)
            never_attached = host in self._copied_hosts and station.is_current((host, 0))
            return "had a session" if is_unknown and never_attached else None
        record = station.find(host_id, hello.last_epoch)
        if record is None:
            was_discarded = station.registry.state(host).life > 0 and not station.records.get(host_id)
            return "had a session" if hello.last_epoch > station.highest_epoch(host_id) and not was_discarded else None
        received = hello.last_epoch == record.session_epoch and hello.cursor - record.shift > self._last_position
        if received or (hello.token is not None and entry(hello.token.past, station.own) > self._last_number):
            return "received messages"
        return "receipts for messages" if hello.first_unacked - 1 > station.registry.accepted(host_id) else None
