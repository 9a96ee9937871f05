"""A rotation of keys in the running station: begins it, waits for the peers, and lets the new keys take over.

What is durable at which step, and why a process may end at any of them, is told in `rotation`.

Which peers let a new CURVE key in: found out by connecting to them under it (see `rotation`).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

import zmq

from roamcast.middleware.model.effects import Notice
from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.config import keys as rotation
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.errors import KeyFileError
from roamcast.transport.identity.curve import CurveKeys
from roamcast.transport.sockets.monitor import UP, LinkMonitor
from roamcast.transport.sockets.station import connect_peer

PAUSE: Final = 10 * SECOND
"""Until a peer that did not let the key in is asked again."""

PeerAddress = tuple[str | None, str]
"""(numeric address for stations or None if none is known, CURVE public key under which that is served, Z85)."""


class KeyProbes:
    """One connection to each peer until it lets the key in. A peer's ZAP answers from what it has durably.

    Args:
        keys: the new pair.
    """

    def __init__(self, context: zmq.Context[zmq.Socket[bytes]], keys: CurveKeys) -> None:
        self._context = context
        self._keys = keys
        self._open: dict[str, tuple[zmq.Socket[bytes], LinkMonitor]] = {}
        self._due: dict[str, int] = {}
        self._let_in: set[str] = set()

    def look(self, peers: Mapping[str, PeerAddress], now: int) -> list[str]:
        """Carry on, without waiting; call it about once a second.

        Args:
            peers: every active member but this station, by id.
            now: monotonic microseconds.

        Returns:
            Ids of the peers that have not let the key in yet.
        """
        for gone in [id for id in self._open if id not in peers]:
            self._hang_up(gone)
        self._let_in &= set(peers)
        waiting = [id for id in sorted(peers) if id not in self._let_in]
        for id in waiting:
            address, key = peers[id]
            if id in self._open:
                self._see(id, now)
            elif address is not None and now >= self._due.get(id, now):
                with suppress(zmq.ZMQError):  # out of files; the next look tries again
                    self._open[id] = connect_peer(self._context, address, self._keys, key)
        return [id for id in waiting if id not in self._let_in]

    def close(self) -> None:
        """Hang up."""
        for id in list(self._open):
            self._hang_up(id)

    def _see(self, id: str, now: int) -> None:
        changes = self._open[id][1].changes()
        if not changes:
            return
        self._hang_up(id)
        self._due[id] = now + PAUSE
        if UP in changes:
            self._let_in.add(id)

    def _hang_up(self, id: str) -> None:
        socket, monitor = self._open.pop(id)
        monitor.close()
        socket.close()


class KeyRotation:
    """The rotation that is under way here, if any.

    Args:
        path: the station's directory.
        probe: makes the probes of a new pair.
        addresses: every active peer by id, as it is reached now.
        announce: the station's record may have to say something else.
        take_over: the new keys are in the directory: use them.
    """

    def __init__(
        self,
        path: Path,
        directory: ConfigRegistry,
        probe: Callable[[CurveKeys], KeyProbes],
        addresses: Callable[[], Mapping[str, PeerAddress]],
        announce: Callable[[], None],
        take_over: Callable[[], None],
        metrics: Metrics,
    ) -> None:
        self._path = path
        self._directory = directory
        self._probe = probe
        self._addresses = addresses
        self._announce = announce
        self._take_over = take_over
        self._metrics = metrics
        self._coming: str | None = None
        """The next CURVE key."""
        self._probes: KeyProbes | None = None
        self._waits_for: list[str] = []
        coming = rotation.pending(path)
        if coming is not None:
            self._wait(coming)

    def begin(self) -> None:
        """`keys rotate`. Raises KeyFileError, WrongUse."""
        record = self._directory.own_record()
        if record is None:
            raise UsageError("the group does not know this station yet; try again")
        self._wait(rotation.begin(self._path, record))
        self._announce()

    def _wait(self, coming: rotation.NextKeys) -> None:
        self._coming = coming.curve.public
        self._probes = self._probe(coming.curve)
        self._waits_for = sorted(self._addresses())

    def look(self, now: int) -> None:
        """Once a second. now: monotonic microseconds."""
        if self._probes is None:
            return
        record = self._directory.own_record()
        if record is None or record.keys[0] != self._coming:
            return  # nobody can know the new key yet
        self._waits_for = self._probes.look(self._addresses(), now)
        if self._waits_for:
            return
        try:
            rotation.switch(self._path)
        except KeyFileError as error:  # a full disk: the next look finishes it
            self._metrics.notice(Notice("warning", "keys_not_switched", {"reason": str(error)}))
            return
        self.close()
        self._take_over()
        self._announce()

    def close(self) -> None:
        """Ask the peers no more."""
        if self._probes is not None:
            self._probes.close()
        self._probes = self._coming = None

    def waits_for(self) -> list[str] | None:
        """Ids of the peers that have still to let the new key in; None: no rotation is under way."""
        return None if self._probes is None else self._waits_for
