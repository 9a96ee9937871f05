"""Outgoing connections to the active peers, which are opened, replaced and closed as the configuration changes.

A station has two connections to each peer, for durable and for live traffic, and a probe during a key rotation.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from typing import Final

import zmq

from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.peer_link.core import PROBE, RETRY_MAX
from roamcast.middleware.peer_link.effects import Member, Seen
from roamcast.mss_station.config.replacements import route_to
from roamcast.mss_station.net.peers import Feed, PeerPort
from roamcast.mss_station.system.files import StationInfo
from roamcast.mss_station.system.loop import EventLoop
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.identity.curve import CurveKeys
from roamcast.transport.sockets.address_cycle import AddressCycle
from roamcast.transport.sockets.monitor import CLOSED, NOT_NOW, UNKNOWN_KEY, UNREACHABLE, WRONG_KEY, LinkMonitor
from roamcast.transport.sockets.station import connect_live, connect_peer

REFUSED: Final = (UNKNOWN_KEY, WRONG_KEY, NOT_NOW)
PAUSE: Final = 2 * SECOND
"""The delay before redialling a peer that refused the handshake. libzmq does not reconnect in that case."""
SILENCE_MAX: Final = RETRY_MAX + PROBE
"""The time after which a connection that shows no activity is replaced.

libzmq does not reconnect after a protocol error, and keeps a connection on which nothing is answered. Probes notice
neither before the peer is linked. The time exceeds a CURVE handshake's timeout and the interval between two refusals.
"""
RESOLVING: Final = "waiting for the name lookup"
NO_ANSWER: Final = "no answer: the connection stayed silent, and was replaced"

PeerAddress = tuple[str | None, str]
"""A peer's numeric address (None if unknown) and its CURVE public key in Z85."""


class PeerSockets:
    """The factory of DEALER sockets. `address` is numeric, and `key` is the peer's CURVE public key.

    Args:
        own_keys: Returns the station's current key pair, which a rotation may change.
    """

    def __init__(self, context: zmq.Context[zmq.Socket[bytes]], own_keys: Callable[[], CurveKeys]) -> None:
        self._context = context
        self._own_keys = own_keys

    def connect(self, address: str, key: str) -> tuple[zmq.Socket[bytes], LinkMonitor]:
        """Start the main connection to a peer. Return its socket and monitor."""
        return connect_peer(self._context, address, self._own_keys(), key)

    def connect_live(self, address: str, key: str) -> zmq.Socket[bytes]:
        """Start the connection for live messages to a peer."""
        return connect_live(self._context, address, self._own_keys(), key)


@dataclass(slots=True)
class _Connection:
    address: str
    dealer: zmq.Socket[bytes]
    monitor: LinkMonitor
    live: zmq.Socket[bytes]
    since: int
    heard_at: int
    """The time of the last connection event or reply on `dealer`."""
    live_due: int | None = None
    """The time by which `live` must have accepted its first frame; None until the peer is linked."""


@dataclass(slots=True)
class _Peer:
    slot: int
    id: str
    endpoint: str
    key: str
    addresses: AddressCycle
    connection: _Connection | None = None
    """None while no usable address is known."""
    refusals: int = 0
    """The number of refused handshakes at the current address."""
    lookup_error: str | None = None
    """The last name lookup error that was logged."""


class Dialer:
    """The owner of the DEALER sockets. It hands them to the peer port, and retries failed connections once a second.

    Args:
        feed: The consumer of the frames that arrive on a DEALER.
        routes: Endpoints, by station id, that override those in the peers' records.
        seen: The newest boot seen of each slot.
        keys_of: Returns a peer's CURVE public keys, newest first.
    """

    def __init__(
        self,
        *,
        loop: EventLoop,
        peers: PeerPort,
        feed: Feed,
        sockets: PeerSockets,
        routes: Mapping[str, str],
        seen: Mapping[int, Seen],
        keys_of: Callable[[str], tuple[str, ...]],
        metrics: Metrics,
    ) -> None:
        self._loop = loop
        self._peers = peers
        self._feed = feed
        self._sockets = sockets
        self._routes = routes
        self._seen = seen
        self._keys_of = keys_of
        self._metrics = metrics
        self._known: dict[int, _Peer] = {}
        loop.every_second(self.retry)
        loop.after_poll(self.redial_returned)

    def set_peers(self, stations: Sequence[StationInfo]) -> None:
        """Connect to exactly these peers. Reconnect to any whose endpoint has changed or whose key was withdrawn."""
        wanted = {info.slot: info for info in stations}
        for slot in [slot for slot, peer in self._known.items() if not self._is_current(peer, wanted.get(slot))]:
            self._disconnect(self._known.pop(slot))
            self._peers.reasons.pop(slot, None)
        self._peers.links.set_members([Member(info.slot, info.id, info.generation) for info in stations], self._seen)
        for slot, info in wanted.items():
            if slot not in self._known:
                endpoint = self._endpoint(info)
                addresses = AddressCycle(endpoint, self._loop.run_timers_soon)
                self._known[slot] = _Peer(slot, info.id, endpoint, info.key, addresses)
                self._try_next_address(self._known[slot])
        self._peers.endpoints = {slot: peer.endpoint for slot, peer in self._known.items()}

    def retry(self) -> None:
        """Redial the peers that are unreachable, refuse the connection or have stopped answering."""
        now = self._loop.clock.now()
        for slot, peer in self._known.items():
            failure = self._peers.failures.get(slot)
            if peer.connection is None or self._peers.links.is_unresponsive(slot):
                self._disconnect(peer)
                self._try_next_address(peer)
            elif failure in REFUSED:
                if now - peer.connection.since >= PAUSE:
                    self._try_next_key(peer, peer.connection.address)
            elif failure is not None:
                del self._peers.failures[slot]
                self._try_next_address(peer)
            elif self._peers.links.is_linked(slot):
                self._check_live(peer, peer.connection, now)
            elif now - peer.connection.heard_at >= SILENCE_MAX:
                self._peers.report(slot, NO_ANSWER)
                self._disconnect(peer)
                self._try_next_address(peer)

    def _check_live(self, peer: _Peer, connection: _Connection, now: int) -> None:
        """Replace a live connection whose handshake was refused, although that of the main one succeeded.

        One that has accepted a frame is kept, because its queue can stay full for long on a slow link.
        """
        if connection.live_due is None:
            connection.live_due = now + SILENCE_MAX
            self._peers.live.has_written[peer.slot] = False
        elif now >= connection.live_due and not self._peers.live.has_written[peer.slot]:
            with suppress(zmq.ZMQError):  # no descriptor is free; the next call tries again
                live = self._sockets.connect_live(connection.address, peer.key)
                connection.live.close(0)
                connection.live, connection.live_due = live, None
                self._peers.live.add(peer.slot, live)

    def redial_returned(self) -> None:
        """Redial the peers that have just connected to this station, instead of waiting for libzmq's backoff."""
        while self._peers.returned:
            peer = self._known.get(self._peers.returned.pop())
            if peer is None or peer.connection is None:
                continue
            has_failed = self._peers.reasons.get(peer.slot) in (CLOSED, UNREACHABLE)
            if has_failed and peer.connection.monitor.reason == UNREACHABLE:  # no handshake is under way
                self._connect_to(peer, peer.connection.address)

    def reconnect(self) -> None:
        """Replace all connections, after this station's keys have changed."""
        for peer in self._known.values():
            if peer.connection is not None:
                self._connect_to(peer, peer.connection.address)

    def addresses(self) -> dict[str, PeerAddress]:
        """Return the address and key in use for each peer, by id."""
        return {
            peer.id: (None if peer.connection is None else peer.connection.address, peer.key)
            for peer in self._known.values()
        }

    def close(self, linger_ms: int = 0) -> None:
        """Close all connections. Frames that are queued on a main connection may leave for `linger_ms`."""
        for peer in self._known.values():
            self._disconnect(peer, linger_ms)
        self._known.clear()

    def _endpoint(self, info: StationInfo) -> str:
        return route_to(info, self._routes)

    def _is_current(self, peer: _Peer, info: StationInfo | None) -> bool:
        """Return whether the connection still matches `info`, the station in its slot."""
        if info is None or info.id != peer.id:
            return False
        return peer.endpoint == self._endpoint(info) and peer.key in self._keys_of(info.id)

    def _try_next_key(self, peer: _Peer, address: str) -> None:
        """Try each key at one address before the next address: a peer announces a new key before it uses it."""
        keys = self._keys_of(peer.id)
        turn = keys.index(peer.key) + 1 if peer.key in keys else 0
        peer.key = keys[turn % len(keys)]
        peer.refusals += 1
        if peer.refusals < len(keys):
            self._connect_to(peer, address)
        else:
            self._disconnect(peer)
            self._try_next_address(peer)

    def _try_next_address(self, peer: _Peer) -> None:
        """Move on to the next address. If that is the current address, libzmq's own retries continue."""
        peer.refusals = 0
        address = peer.addresses.next()
        error = peer.addresses.error
        if error is not None and error != peer.lookup_error:
            self._metrics.count("lookup_failed")
            remedy = f"check DNS, or give an address for {peer.id} under [routes] in station.toml"
            self._metrics.line(logging.WARNING, "lookup_failed", f"{error}; {remedy}", peer.id)
        peer.lookup_error = error
        if address is None:
            self._peers.reasons[peer.slot] = error or RESOLVING
        elif peer.connection is None or peer.connection.address != address:
            self._connect_to(peer, address)

    def _connect_to(self, peer: _Peer, address: str) -> None:
        self._disconnect(peer)
        slot = peer.slot
        with ExitStack() as on_error:
            try:
                dealer, monitor = self._sockets.connect(address, peer.key)
                on_error.callback(dealer.close, 0)
                on_error.callback(monitor.close)
                live = self._sockets.connect_live(address, peer.key)
            except zmq.ZMQError as error:
                self._peers.report(slot, f"cannot connect to {address!r}: {zmq.strerror(error.errno or 0)}")
                return
            on_error.pop_all()
        now = self._loop.clock.now()
        connection = peer.connection = _Connection(address, dealer, monitor, live, since=now, heard_at=now)
        if self._peers.reasons.get(slot) == RESOLVING:
            del self._peers.reasons[slot]
        self._peers.add(slot, dealer, monitor)
        self._peers.live.add(slot, live)
        self._loop.add_reader(monitor.socket, lambda: self._read_events(slot, connection))
        self._loop.add_reader(dealer, lambda: self._read_replies(slot, connection))

    def _read_events(self, slot: int, connection: _Connection) -> None:
        now = connection.heard_at = self._loop.clock.now()
        connection.live_due = None  # whatever broke the main connection has probably broken the live one too
        self._peers.watch_dealer(slot, now)

    def _read_replies(self, slot: int, connection: _Connection) -> None:
        now = connection.heard_at = self._loop.clock.now()
        self._peers.drain_dealer(slot, now, self._loop.clock.wall(), self._feed)

    def _disconnect(self, peer: _Peer, linger_ms: int = 0) -> None:
        closed = peer.connection
        if closed is None:
            return
        peer.connection = None
        self._peers.links.disconnected(peer.slot)
        self._peers.remove(peer.slot)
        self._peers.live.remove(peer.slot)
        self._loop.remove(closed.monitor.socket)
        self._loop.remove(closed.dealer)
        closed.monitor.close()
        closed.dealer.close(linger_ms)
        closed.live.close(0)
