"""The DEALERs to the active peers: made, replaced and given up while the station runs, as the group's records say."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Final

import zmq

from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.peer_link.effects import Member, Seen
from roamcast.mss_station.net.peers import PeerPort
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.services.key_rotation import PeerAddress
from roamcast.mss_station.system.files import StationInfo
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.sockets.address_cycle import AddressCycle
from roamcast.transport.sockets.monitor import NOT_NOW, UNKNOWN_KEY, WRONG_KEY, LinkMonitor

Connect = Callable[[str, str], tuple[zmq.Socket[bytes], LinkMonitor]]
"""(numeric address, CURVE public key of the peer) -> a DEALER on its way, and its monitor."""
ConnectLive = Callable[[str, str], zmq.Socket[bytes]]
"""The same -> a DEALER on its way, for live messages."""

REFUSED: Final = (UNKNOWN_KEY, WRONG_KEY, NOT_NOW)
PAUSE: Final = 2 * SECOND
"""Until a peer that refused the connection is called again: libzmq does not do so by itself."""
RESOLVING: Final = "waiting for the name lookup"


@dataclass(slots=True)
class _Connection:
    address: str
    dealer: zmq.Socket[bytes]
    monitor: LinkMonitor
    live: zmq.Socket[bytes]
    since: int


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
    """Refused handshakes at the current address."""
    lookup_error: str | None = None
    """The failure that was logged last."""


class Dialer:
    """Connections by slot.

    Args:
        routes: endpoints that this station uses in the place of those in the records, by station id.
        seen: newest life seen of each slot.
        keys_of: CURVE public keys of a peer, newest first.
    """

    def __init__(
        self,
        server: Engine,
        peers: PeerPort,
        connect: Connect,
        connect_live: ConnectLive,
        routes: Mapping[str, str],
        seen: Mapping[int, Seen],
        keys_of: Callable[[str], tuple[str, ...]],
        metrics: Metrics,
    ) -> None:
        self._server = server
        self._peers = peers
        self._connect = connect
        self._connect_live = connect_live
        self._routes = routes
        self._seen = seen
        self._keys_of = keys_of
        self._metrics = metrics
        self._known: dict[int, _Peer] = {}

    def follow(self, cards: Sequence[StationInfo]) -> None:
        """The active peers are these: connect to new ones, and anew to those that have moved or lost their key."""
        wanted = {card.slot: card for card in cards}
        for slot in [slot for slot, peer in self._known.items() if not self._holds(peer, wanted.get(slot))]:
            self._disconnect(self._known.pop(slot))
            self._peers.reasons.pop(slot, None)
        self._peers.links.set_members([Member(card.slot, card.id, card.generation) for card in cards], self._seen)
        for slot, card in wanted.items():
            if slot not in self._known:
                endpoint = self._endpoint(card)
                addresses = AddressCycle(endpoint, self._server.maintain_soon)
                self._known[slot] = _Peer(slot, card.id, endpoint, card.key, addresses)
                self._try_next_address(self._known[slot])
        self._peers.published.check()

    def look(self) -> None:
        """Retry the peers that are unreachable, refuse the connection or do not answer. Call it about once a second."""
        now = self._server.clock.now()
        for slot, peer in self._known.items():
            failure = self._peers.failures.get(slot)
            if peer.connection is None or self._peers.links.is_mute(slot):
                self._disconnect(peer)
                self._try_next_address(peer)
            elif failure in REFUSED:
                if now - peer.connection.since >= PAUSE:
                    self._try_next_key(peer, peer.connection.address)
            elif failure is not None:
                del self._peers.failures[slot]
                self._try_next_address(peer)

    def reconnect(self) -> None:
        """This station has other keys: call everybody again."""
        self._peers.published.close_publisher()
        for peer in self._known.values():
            if peer.connection is not None:
                self._connect_to(peer, peer.connection.address)

    def addresses(self) -> dict[str, PeerAddress]:
        """Return, by id, the numeric address and the key with which each peer is called now."""
        return {
            peer.id: (None if peer.connection is None else peer.connection.address, peer.key)
            for peer in self._known.values()
        }

    def close(self) -> None:
        """Give all connections up."""
        for peer in self._known.values():
            self._disconnect(peer)
        self._known.clear()
        self._peers.published.close()

    def _endpoint(self, card: StationInfo) -> str:
        return self._routes.get(card.id, card.stations)

    def _holds(self, peer: _Peer, card: StationInfo | None) -> bool:
        """Whether the connection is still one to the peer in its slot."""
        if card is None or card.id != peer.id:
            return False
        return peer.endpoint == self._endpoint(card) and peer.key in self._keys_of(card.id)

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
        """Move on to the next address. If it is the current one, libzmq's own retries go on."""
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
                dealer, monitor = self._connect(address, peer.key)
                on_error.callback(dealer.close, 0)
                on_error.callback(monitor.close)
                live = self._connect_live(address, peer.key)
            except zmq.ZMQError as error:
                self._peers.report(slot, f"cannot connect to {address!r}: {zmq.strerror(error.errno or 0)}")
                return
            on_error.pop_all()
        server = self._server
        peer.connection = _Connection(address, dealer, monitor, live, server.clock.now())
        if self._peers.reasons.get(slot) == RESOLVING:
            del self._peers.reasons[slot]
        self._peers.add(slot, dealer, monitor)
        self._peers.live.add(slot, live)
        self._peers.published.add(slot, address, peer.key)
        server.watch(monitor.socket, lambda: server.watch_dealer(slot))
        server.watch(dealer, lambda: server.drain_dealer(slot))

    def _disconnect(self, peer: _Peer) -> None:
        closed = peer.connection
        if closed is None:
            return
        peer.connection = None
        self._peers.links.disconnected(peer.slot)
        self._peers.remove(peer.slot)
        self._peers.live.remove(peer.slot)
        self._peers.published.remove(peer.slot)
        for polled in (closed.monitor.socket, closed.dealer):
            self._server.unwatch(polled)
        closed.monitor.close()
        closed.dealer.close(0)
        closed.live.close(0)
