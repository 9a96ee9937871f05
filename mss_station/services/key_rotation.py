"""Key rotation in a running station: announce the next keys, wait until every peer accepts them, then install them.

`mss_station/config/keys.py` explains which files each step writes, and why the process may stop at any step.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

import zmq

from roamcast.middleware.model.effects import Notice
from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.config import keys as rotation
from roamcast.mss_station.config.own_record import OwnRecord
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.log.writer import DeliveryLog
from roamcast.mss_station.net.dialer import Dialer, PeerAddress
from roamcast.mss_station.net.listeners import Listeners
from roamcast.mss_station.runtime.bootstrap import LocalConfig
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.system.files import StationInfo
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.errors import KeyFileError
from roamcast.transport.identity.curve import CurveKeys
from roamcast.transport.sockets.monitor import UP, LinkMonitor
from roamcast.transport.sockets.station import connect_peer, rekey_router

PAUSE: Final = 10 * SECOND
"""The delay before probing a peer again that refused the key."""

_log = logging.getLogger("roamcast.station")


class KeyProbes:
    """Test connections that find out which peers accept the new key pair `keys`.

    A peer authenticates against its durable configuration, so a successful handshake proves that it stored the key.
    """

    def __init__(self, context: zmq.Context[zmq.Socket[bytes]], keys: CurveKeys) -> None:
        self._context = context
        self._keys = keys
        self._open: dict[str, tuple[zmq.Socket[bytes], LinkMonitor]] = {}
        self._due: dict[str, int] = {}
        self._accepted: set[str] = set()

    def poll(self, peers: Mapping[str, PeerAddress], now: int) -> list[str]:
        """Advance the probes without blocking. Call this about once a second.

        Args:
            peers: The addresses of all active peers, by id.
            now: Monotonic microseconds.

        Returns:
            The ids of the peers that have not accepted the key yet.
        """
        for gone in [id for id in self._open if id not in peers]:
            self._close_probe(gone)
        self._accepted &= set(peers)
        waiting = [id for id in sorted(peers) if id not in self._accepted]
        for id in waiting:
            address, key = peers[id]
            if id in self._open:
                self._check_probe(id, now)
            elif address is not None and now >= self._due.get(id, now):
                with suppress(zmq.ZMQError):  # no descriptor is free; the next poll tries again
                    self._open[id] = connect_peer(self._context, address, self._keys, key)
        return [id for id in waiting if id not in self._accepted]

    def close(self) -> None:
        """Close all probes."""
        for id in list(self._open):
            self._close_probe(id)

    def _check_probe(self, id: str, now: int) -> None:
        changes = self._open[id][1].changes()
        if not changes:
            return
        self._close_probe(id)
        self._due[id] = now + PAUSE
        if UP in changes:
            self._accepted.add(id)

    def _close_probe(self, id: str) -> None:
        socket, monitor = self._open.pop(id)
        monitor.close()
        socket.close()


class ProofSecret:
    """The secret behind the proofs that hosts get. It follows the key for hosts, so every start derives the same."""

    def __init__(self, path: Path, own: StationInfo, engine: Engine) -> None:
        self._path = path
        self._own = own
        self._engine = engine
        self._secret = self._derive()
        engine.on_first_tick(self._apply)

    def renew(self) -> None:
        """Follow a new key. Earlier proofs matter only to earlier copies of the directory, which have the old key."""
        self._secret = self._derive()
        self._apply()

    def _derive(self) -> bytes:
        return f"{rotation.read_host_keys(self._path).secret} {self._own.slot} {self._own.generation}".encode()

    def _apply(self) -> None:
        self._engine.core.set_secret(self._secret)


class KeyInstaller:
    """The switch of the running station to the keys in its directory."""

    def __init__(
        self,
        *,
        local: LocalConfig,
        listeners: Listeners,
        dialer: Dialer,
        log: DeliveryLog,
        own_record: OwnRecord,
        proofs: ProofSecret,
    ) -> None:
        self._local = local
        self._listeners = listeners
        self._dialer = dialer
        self._log = log
        self._own_record = own_record
        self._proofs = proofs

    def install_station_keys(self) -> None:
        """Use the new keys for peer links and signatures."""
        self._log.close_segment()  # a segment is signed with the key that its header names
        self._local.reload()
        rekey_router(self._listeners.stations, self._local.config.keys)
        self._dialer.reconnect()
        _log.info("keys_rotated: %s now uses its new keys", self._local.config.info.id)

    def rotate_host_key(self) -> None:
        """Generate a new key for host connections, use it at once, and announce it."""
        rekey_router(self._listeners.hosts, rotation.rotate_hosts(self._local.path))
        self._proofs.renew()
        self._own_record.invalidate()


class KeyRotation:
    """The rotation of the station keys. A rotation that an earlier start left unfinished is resumed.

    Args:
        path: The station directory.
        make_probes: Returns the probes for a new key pair.
        addresses: Returns the current addresses of all active peers, by id.
        announce: Called when this station's record needs an update.
        install: Called when the new keys have replaced the old ones in the directory.
    """

    def __init__(
        self,
        *,
        path: Path,
        registry: ConfigRegistry,
        make_probes: Callable[[CurveKeys], KeyProbes],
        addresses: Callable[[], Mapping[str, PeerAddress]],
        announce: Callable[[], None],
        install: Callable[[], None],
        metrics: Metrics,
    ) -> None:
        self._path = path
        self._registry = registry
        self._make_probes = make_probes
        self._addresses = addresses
        self._announce = announce
        self._install = install
        self._metrics = metrics
        self._next_key: str | None = None
        """The next CURVE public key."""
        self._probes: KeyProbes | None = None
        self._waits_for: list[str] = []
        if (next_keys := rotation.pending(path)) is not None:
            self._start_probing(next_keys)

    def begin(self) -> None:
        """Generate and announce the next keys.

        Raises:
            KeyFileError: The keys cannot be written.
            UsageError: A rotation cannot begin at present.
        """
        record = self._registry.own_record()
        if record is None:
            raise UsageError("the group does not know this station yet; try again")
        self._start_probing(rotation.begin(self._path, record))
        self._announce()

    def _start_probing(self, next_keys: rotation.NextKeys) -> None:
        self._next_key = next_keys.curve.public
        self._probes = self._make_probes(next_keys.curve)
        self._waits_for = sorted(self._addresses())

    def poll(self, now: int) -> None:
        """Probe the peers, and switch keys once all accept. Call this once a second with the monotonic time."""
        if self._probes is None:
            return
        record = self._registry.own_record()
        if record is None or record.keys[0] != self._next_key:
            return  # the new key is not announced yet
        self._waits_for = self._probes.poll(self._addresses(), now)
        if self._waits_for:
            return
        try:
            rotation.switch(self._path)
        except KeyFileError as error:  # a full disk; the next poll tries again
            self._metrics.notice(Notice("warning", "keys_not_switched", {"reason": str(error)}))
            return
        self.close()
        self._install()
        self._announce()

    def close(self) -> None:
        """Stop probing."""
        if self._probes is not None:
            self._probes.close()
        self._probes = None
        self._next_key = None

    def waits_for(self) -> list[str] | None:
        """Return the ids of the peers that have yet to accept the new key, or None if no rotation is in progress."""
        return None if self._probes is None else self._waits_for
