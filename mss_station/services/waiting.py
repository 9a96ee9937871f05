"""The answer to the control request `hosts waiting`: the absent hosts of the group for which messages wait."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from typing import Final

from roamcast.middleware.station.absence import Absence
from roamcast.mss_station.errors import NotNow
from roamcast.mss_station.runtime.commit import CLOSED
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.runtime.replies import on_one_core
from roamcast.mss_station.system.control import Json
from roamcast.mss_station.system.control_server import Client
from roamcast.mss_station.system.scans import Scans
from roamcast.transport.wire.host_fast import decode_item

SLICE_HOSTS: Final = 50
"""The hosts examined in one iteration of the loop. Each may cost a few reads of the backlog."""


class WaitingHosts:
    """The service that finds absent hosts, and lists those with waiting messages.

    Args:
        load_item: Returns the payload of the stored message (slot, n), or None.
    """

    def __init__(self, engine: Engine, load_item: Callable[[int, int], bytes | None]) -> None:
        self._engine = engine
        self._load_item = load_item
        self._scans = Scans(engine.loop)
        self.commands: dict[str, Callable[[Client, Json], None]] = {"hosts waiting": self._start_scan}
        """The control requests that this class answers."""

    def absence(self, host: int) -> Absence | None:
        """Return the view of the host number `host`, unless it is evidently present."""
        now = self._engine.clock.now()
        absence = self._engine.core.absences().of(host, now, self._read_expiry)
        return None if absence is None or absence.absent_from > now else absence

    def _read_expiry(self, slot: int, n: int) -> int | None:
        data = self._load_item(slot, n)
        return None if data is None else decode_item(data).expires

    def _start_scan(self, client: Client, request: Json) -> None:
        engine = self._engine
        if engine.committer.state == CLOSED or engine.core.standing.cause.stops_replication:
            raise NotNow("this station may lack the latest messages; ask another, and check `mss-station health` here")
        self._scans.add(client, on_one_core(engine, self._scan(client)))

    def _scan(self, client: Client) -> Iterator[None]:
        remaining = deque(self._engine.core.absences().hosts())
        found: list[Json] = []
        while remaining:
            for _ in range(min(SLICE_HOSTS, len(remaining))):
                host = remaining.popleft()
                if (absence := self.absence(host)) is None:
                    continue
                if (has_messages := absence.has_messages()) is None:
                    remaining.append(host)
                elif has_messages:
                    found.append({"name": absence.name, "direct": absence.has_direct()})
            yield
        client.answer({"ok": True, "hosts": found})
