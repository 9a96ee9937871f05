"""Broadcasts over PUB/SUB, for stations with many peers: one PUB socket, and a SUB socket to each publishing peer.

Only log entries and CLAIMS (acknowledgement vectors) are published. Both tolerate loss, duplication and reordering:
entries are numbered, acknowledgements stay true, and the next CLAIMS corrects an outdated membership view. Live
messages keep their own connections and short queues, and all other frames are for a single peer.

A SUB socket receives only from the station whose key it connected to, and its frames count only while that station is
linked. Sockets are opened and closed by timers and configuration changes, never while one is being read.
"""

from __future__ import annotations

import logging
import secrets
import selectors
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Generic, TypeVar

import zmq

from roamcast.middleware.model.settings import MS
from roamcast.middleware.model.station_frames import Claims, DataBatch, Hearing, Publish, PublishFrame, StationFrame
from roamcast.middleware.peer_link.core import Links
from roamcast.middleware.peer_link.publication import EVERYBODY, Audience, Publication, Reception, unconfirmed
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.files import StationConfig
from roamcast.mss_station.system.loop import Wakeup
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.errors import CannotBind, DecodeError
from roamcast.transport.identity.endpoints import at_port
from roamcast.transport.sockets.pubsub import PREFIX_BYTES, bind_publisher, connect_subscriber, prefix, read_prefix
from roamcast.transport.wire.peer import decode_peer, encode_peer

NOBLOCK: Final = int(zmq.NOBLOCK)
FRAMES_MAX: Final = 64
"""The most frames read from one peer before the others get their turn."""
ROUND_TRIP_MAX: Final = 500 * MS
"""A peer on a slower link is not offered PUB/SUB, which has neither fragments nor marks."""

T = TypeVar("T")
Socket = zmq.Socket[bytes]
Feed = Callable[[int, DataBatch | Claims], None]
"""A consumer of (slot, frame) from linked peers."""
Send = Callable[[int, bytes], bool]
"""A function that sends an encoded frame on the ordinary link to a slot, and returns whether it succeeded."""


def claims_request(own: int) -> Claims:
    """Return the frame by which a peer would ask the station `own` for its full acknowledgement vector."""
    return Claims(False, (), (), (), 0, 0, want=(own,))


class SocketSelector(Generic[T]):
    """A set of ZeroMQ sockets behind one file descriptor, which is readable when any of them may be.

    libzmq's poller checks every socket on every call, at half a microsecond each; epoll and kqueue report only the
    active ones. But the descriptor of a ZeroMQ socket is edge-triggered, so this class remembers the sockets that were
    not read to the end.
    """

    def __init__(self) -> None:
        self._selector = selectors.DefaultSelector()
        self._more = Wakeup()
        self._unfinished: dict[int, T] = {}
        self._selector.register(self._more.descriptor, selectors.EVENT_READ)
        self.descriptor: int = self._selector.fileno()

    def add(self, socket: Socket, tag: T) -> None:
        """Add a socket. `read` identifies it by `tag`."""
        self._selector.register(_descriptor(socket), selectors.EVENT_READ, tag)

    def remove(self, socket: Socket) -> None:
        """Remove a socket before closing it. Do not call this from within `read`."""
        descriptor = _descriptor(socket)
        self._selector.unregister(descriptor)
        self._unfinished.pop(descriptor, None)

    def read(self, drain: Callable[[T], bool]) -> None:
        """Call `drain` with the tag of each active socket. If it returns False, input is left for the next `read`."""
        active, self._unfinished = self._unfinished, {}
        for key, _ in self._selector.select(0):
            if key.fd == self._more.descriptor:
                self._more.clear()
            else:
                active[key.fd] = key.data
        for descriptor, tag in active.items():
            if not drain(tag):
                self._unfinished[descriptor] = tag
        if self._unfinished:
            self._more.set()

    def close(self) -> None:
        """Release the descriptors. All sockets must have been removed."""
        self._more.close()
        self._selector.close()


def _descriptor(socket: Socket) -> int:
    return int(socket.getsockopt(zmq.FD))


class PublishSockets:
    """The factory of PUB and SUB sockets.

    Args:
        config: Returns the station's current configuration, whose keys a rotation may change.
        addresses: The numeric addresses at which the station listens for peers.
    """

    def __init__(
        self, context: zmq.Context[Socket], config: Callable[[], StationConfig], addresses: Sequence[str]
    ) -> None:
        self._addresses = addresses
        self._context = context
        self._config = config

    def bind(self) -> tuple[Socket, int]:
        """Return a bound PUB socket and its port.

        Raises:
            CannotBind: The port is unavailable.
        """
        config = self._config()
        addresses = [at_port(address, config.publish_port) for address in self._addresses]
        return bind_publisher(self._context, addresses, config.keys)

    def subscribe(self, endpoint: str, key: str, offer: Publish) -> Socket:
        """Return a SUB socket for the `offer` of the peer with this numeric `endpoint` and CURVE `key`."""
        address = at_port(endpoint, offer.port)
        return connect_subscriber(self._context, address, self._config().keys, key, offer.token, offer.audiences)


@dataclass(slots=True)
class _Subscription:
    socket: Socket
    state: Reception


@dataclass(slots=True)
class _Peer:
    endpoint: str
    key: str
    offer: Publish | None = None
    """The offer received since the last `maintain`."""
    subscription: _Subscription | None = None
    stale: bool = False
    """Whether the subscription belongs to an earlier boot of the peer."""


class PublishPort:
    """This station's publisher and its subscriptions to peers. Call `drain` when `descriptor` is readable.

    Args:
        own: This station's slot.
        threshold: Returns the number of peers above which the station publishes.
        peer_keys: Returns the CURVE keys of all active peers, including both keys of a rotation in progress.
    """

    def __init__(
        self,
        *,
        links: Links,
        metrics: Metrics,
        clock: Clock,
        sockets: PublishSockets,
        own: int,
        threshold: Callable[[], int],
        peer_keys: Callable[[], frozenset[str]],
    ) -> None:
        self._links = links
        self._metrics = metrics
        self._now = clock.now
        self._sockets = sockets
        self._own = own
        self._threshold = threshold
        self._peer_keys = peer_keys
        self._subscribers: SocketSelector[int] = SocketSelector()
        self.descriptor = self._subscribers.descriptor
        self._peers: dict[int, _Peer] = {}
        self._publisher: Socket | None = None
        self._publication: Publication | None = None
        self._unicast_max = 0
        """The largest audience that is served by unicast."""
        self._used: set[int] = set()
        """The audiences that had a frame since the last `maintain`, and so need no heartbeat."""
        self._bind_failed = False
        self._admitted: frozenset[str] = frozenset()
        """The keys with which a subscriber may have connected to the PUB socket."""

    # ---- peers ----

    def add(self, slot: int, endpoint: str, key: str) -> None:
        """Record the numeric address and the CURVE key of the peer `slot`."""
        self._peers[slot] = _Peer(endpoint, key)

    def remove(self, slot: int) -> None:
        """Forget the peer `slot` and close the subscription to it."""
        self._unsubscribe(self._peers.pop(slot))
        self.peer_reconnected(slot)

    def peer_reconnected(self, slot: int) -> None:
        """Serve the peer by unicast until it confirms its subscriptions again."""
        if self._publication is not None:
            self._publication.forget(slot)

    def peer_restarted(self, slot: int) -> None:
        """Ignore the offer and the published frames of the peer's earlier boot."""
        if (peer := self._peers.get(slot)) is not None:
            peer.stale = True
            peer.offer = None

    # ---- sending ----

    def broadcast(self, data: bytes, to: Audience, targets: Sequence[int]) -> Sequence[int]:
        """Publish an encoded frame, and return the slots that still need it by unicast.

        Args:
            to: The audience. A small audience is always served by unicast.
            targets: The slots in the audience.
        """
        if self._publisher is None or self._publication is None or len(targets) <= self._unicast_max:
            return targets
        number = self._publication.number(to)
        unsubscribed = unconfirmed(targets, self._publication.receivers(number))
        if len(unsubscribed) < len(targets):
            self._metrics.count("published")
            self._publisher.send(prefix(self._publication.token, number) + data, NOBLOCK)
            self._used.add(number)
        return unsubscribed

    # ---- receiving ----

    def receive(self, slot: int, frame: PublishFrame, feed: Feed) -> None:
        """Handle an offer or a subscription report that arrived on the ordinary link."""
        if isinstance(frame, Hearing):
            if self._publication is not None and self._publication.take(slot, frame, self._now()):
                feed(slot, claims_request(self._own))  # the peer may have missed published CLAIMS
        elif slot in self._peers:
            self._peers[slot].offer = frame

    def drain(self, feed: Feed) -> None:
        """Feed the frames that peers have published."""
        self._subscribers.read(lambda slot: self._drain_peer(slot, feed))

    def _drain_peer(self, slot: int, feed: Feed) -> bool:
        """Read up to `FRAMES_MAX` frames from one peer. Return whether its socket is empty."""
        peer = self._peers[slot]
        subscription = peer.subscription
        if subscription is None:
            return True
        for _ in range(FRAMES_MAX):
            try:
                part = subscription.socket.recv(NOBLOCK, False)
            except zmq.Again:
                return True
            if part.more:
                while subscription.socket.recv(0, False).more:
                    pass
                self._metrics.count("reject.peer-parts")
            elif peer.stale or not self._links.is_linked(slot):
                self._metrics.count("published_without_link")
            else:
                self._receive_published(slot, subscription.state, part.bytes, feed)
        return False

    def _receive_published(self, slot: int, state: Reception, data: bytes, feed: Feed) -> None:
        now = self._now()
        read = read_prefix(data)  # (token, audience number)
        if read is None or read[0] != state.offer.token or not state.frame_received(read[1], now):
            self._metrics.count("reject.peer.prefix")
            return
        self._links.frame_received(slot, now)
        if len(data) == PREFIX_BYTES:  # a heartbeat
            return
        frame = self._decode(slot, data[PREFIX_BYTES:])
        if isinstance(frame, DataBatch | Claims):
            self._metrics.count("heard_published")
            feed(slot, frame)
        elif frame is not None:
            self._metrics.count("reject.peer.published")

    def _decode(self, slot: int, data: bytes) -> StationFrame | None:
        try:
            return decode_peer(data)
        except DecodeError as error:
            self._metrics.count(f"reject.peer.{error.code}")
            self._metrics.line(logging.WARNING, "bad_peer_frame", f"published by slot {slot}: {error.text}", slot)
            return None

    # ---- maintenance ----

    def maintain(self, send: Send, round_trips: Mapping[int, int]) -> None:
        """Send offers and heartbeats, and open, renew or close subscriptions. Call this about once a second.

        Args:
            round_trips: The measured round trips by slot, in microseconds.
        """
        now = self._now()
        self.update_publisher()
        if self._publisher is not None and self._publication is not None:
            near = (slot for slot in self._peers if round_trips.get(slot, 0) <= ROUND_TRIP_MAX)
            for slot, frame in self._publication.offers(filter(self._links.is_linked, near), now):
                send(slot, encode_peer(frame))
            for number in self._publication.numbers():
                if number not in self._used:
                    self._publisher.send(prefix(self._publication.token, number), NOBLOCK)
            self._used.clear()
        for slot, peer in self._peers.items():
            self._apply_offer(slot, peer, now)
            if peer.subscription is not None and self._links.is_linked(slot):
                state = peer.subscription.state
                if (report := state.due_confirmation(now)) is not None and send(slot, encode_peer(report)):
                    state.confirmation_sent(report, now)

    def _apply_offer(self, slot: int, peer: _Peer, now: int) -> None:
        offer, peer.offer = peer.offer, None
        if peer.subscription is not None and (peer.stale or peer.subscription.state.is_expired(now)):
            self._unsubscribe(peer)
        if offer is None:
            return
        if peer.subscription is None or not peer.subscription.state.renew_offer(offer, now):
            self._unsubscribe(peer)
            self._subscribe(slot, peer, offer, now)
        else:
            peer.subscription.state.offer = offer
            for number in offer.audiences:
                peer.subscription.socket.setsockopt(zmq.SUBSCRIBE, prefix(offer.token, number))

    def _subscribe(self, slot: int, peer: _Peer, offer: Publish, now: int) -> None:
        try:
            socket = self._sockets.subscribe(peer.endpoint, peer.key, offer)
        except zmq.ZMQError as error:
            text = f"to slot {slot}: {error}; using the ordinary link"
            self._metrics.line(logging.WARNING, "cannot_subscribe", text, slot)
            return
        peer.subscription = _Subscription(socket, Reception(offer, now, now))
        self._subscribers.add(socket, slot)

    def _unsubscribe(self, peer: _Peer) -> None:
        peer.stale = False
        if peer.subscription is not None:
            self._subscribers.remove(peer.subscription.socket)
            peer.subscription.socket.close(0)
            peer.subscription = None

    def update_publisher(self) -> None:
        """Open or close the PUB socket to suit the number of peers. Reopen it to disconnect a withdrawn key."""
        self._unicast_max = self._threshold()
        if len(self._peers) <= self._unicast_max:
            self.close_publisher()
            return
        keys = self._peer_keys()
        if self._publisher is not None and self._admitted - keys:
            self.close_publisher()
        self._admitted = keys
        if self._publisher is None:
            try:
                self._publisher, port = self._sockets.bind()
            except CannotBind as error:
                if self._bind_failed:  # one failure is normal: the previous socket may still hold the port
                    self._metrics.line(logging.WARNING, "cannot_publish", f"{error}; sending to each peer separately")
                self._bind_failed = True
                return
            self._bind_failed = False
            self._publication = Publication(secrets.randbits(64), port)

    def close_publisher(self) -> None:
        """Close the PUB socket, which disconnects all subscribers."""
        if self._publisher is not None:
            self._publisher.close(0)
            self._publisher = None
            self._publication = None

    def close(self) -> None:
        """Close everything. All peers must have been removed."""
        self.close_publisher()
        self._subscribers.close()

    def status(self) -> tuple[int | None, frozenset[int], frozenset[int]]:
        """Return the PUB port (None if not publishing), the slots published to, and the slots received from."""
        now = self._now()
        sources = frozenset(
            slot
            for slot, peer in self._peers.items()
            if peer.subscription is not None and not peer.stale and peer.subscription.state.hearing(now)
        )
        if self._publication is None:
            return None, frozenset(), sources
        return self._publication.port, frozenset(self._publication.receivers(EVERYBODY)), sources
