"""Peer ports without a station: one on fake sockets, and one on real sockets with CURVE and ZAP."""

from __future__ import annotations

import time
import weakref
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any, cast

import zmq

from roamcast.middleware.peer_link.core import Links
from roamcast.middleware.peer_link.effects import Identity, Member
from roamcast.mss_station.net.live import LivePort
from roamcast.mss_station.net.live_budget import LiveBudget
from roamcast.mss_station.net.peers import PeerPort
from roamcast.mss_station.net.pubsub import PublishPort, PublishSockets
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.files import StationConfig, StationInfo
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.identity.curve import CurveKeys, generate
from roamcast.transport.sockets.context import new_context
from roamcast.transport.sockets.pubsub import PUBLISH
from roamcast.transport.sockets.station import STATIONS, bind_stations, connect_live, connect_peer
from roamcast.transport.sockets.zap import ZapResponder


def make_peer_port(socket: Any, links: Links, metrics: Metrics, **options: Any) -> PeerPort:
    """Return a port that knows no stations and never publishes, unless `options` override its arguments."""
    arguments = {"slot_of": {}.get, "dismissal_of": {}.get, "remember": lambda slot, seen: None, **options}
    if "pubsub" not in arguments:
        arguments["pubsub"] = PublishPort(
            links=links,
            metrics=metrics,
            clock=Clock(),
            sockets=cast(PublishSockets, None),
            own=1,
            threshold=lambda: 1_000,
            peer_keys=frozenset,
        )
        weakref.finalize(socket, arguments["pubsub"].close)
    live = LivePort(links, metrics, Clock(), LiveBudget(lambda: 0))
    return PeerPort(socket=socket, links=links, metrics=metrics, live=live, **arguments)


MAINTAIN_S = 0.05
"""The interval of PUB/SUB maintenance, much shorter than a station's."""


class Rig:
    """One station's sockets: a ROUTER, a PublishPort, and DEALERs to the peers passed to `meet`.

    Args:
        slot: The station's slot. Its id is "s" followed by the slot.
        threshold: The number of peers above which it publishes.
        starts: Its start count.
        endpoint: The address of its ROUTER.
    """

    def __init__(
        self,
        slot: int,
        threshold: int = 0,
        keys: CurveKeys | None = None,
        starts: int = 1,
        endpoint: str = "tcp://127.0.0.1:*",
        publish_port: int | None = None,
    ) -> None:
        self.slot, self.threshold = slot, threshold
        self.keys = keys or generate()
        self.context = new_context()
        self.members: dict[str, int] = {}
        """The slots of the accepted peers, by CURVE key."""
        self.zap = ZapResponder(self.context, self._allow, lambda *_: None)
        self.router = bind_stations(self.context, endpoint, self.keys)
        self.endpoint = self.router.getsockopt_string(zmq.LAST_ENDPOINT)
        info = StationInfo(
            id=f"s{slot}",
            slot=slot,
            group="g",
            generation=100 + slot,
            hosts="tcp://127.0.0.1:1",
            stations=self.endpoint,
            key=self.keys.public,
            signing_key="",
        )
        self.config = StationConfig(
            info=info,
            keys=self.keys,
            bind_hosts=info.hosts,
            bind_stations=self.endpoint,
            durability=None,
            spacing_us=None,
            routes={},
            log_upload=None,
            publish_port=publish_port,
        )
        self.clock, self.metrics = Clock(), Metrics()
        self._read: dict[Any, Callable[[], object]] = {}
        self.poller = zmq.Poller()
        self.fed: list[tuple[int, Any]] = []
        me = Identity("g", info.id, slot, info.generation, 1_000 * starts + slot, starts)
        self.links = Links(me, [], {}, lambda slot: 0, False)
        sockets = PublishSockets(self.context, lambda: self.config, self.router.addresses)
        self.pubsub = PublishPort(
            links=self.links,
            metrics=self.metrics,
            clock=self.clock,
            sockets=sockets,
            own=slot,
            threshold=lambda: self.threshold,
            peer_keys=lambda: frozenset(self.members),
        )
        self.port = make_peer_port(
            self.router,
            self.links,
            self.metrics,
            slot_of=lambda id: int(id[1:]) if int(id[1:]) in self.members.values() else None,
            pubsub=self.pubsub,
        )
        self.watch(self.pubsub.descriptor, lambda: self.pubsub.drain(self.feed))
        self.watch(self.zap.socket, self.zap.answer)
        self.watch(self.router, self._drain)
        self._maintained_at = 0.0
        self._open: list[tuple[Any, Any, Any]] = []

    def watch(self, polled: Any, read: Callable[[], object]) -> None:
        self._read[polled] = read
        self.poller.register(polled, zmq.POLLIN)

    def _allow(self, domain: str, key: str, address: str) -> str | None:
        return f"station:s{self.members[key]}" if domain in (STATIONS, PUBLISH) and key in self.members else None

    def feed(self, slot: int, frame: Any) -> None:
        """Record a frame from a linked peer."""
        self.fed.append((slot, frame))

    def _drain(self) -> None:
        self.port.drain(200, self.clock.now(), self.clock.wall(), self.feed)

    def meet(self, peers: Mapping[int, tuple[str, str]]) -> None:
        """Connect to these peers: (endpoint, CURVE key) by slot."""
        self.members |= {key: slot for slot, (_, key) in peers.items()}
        old = [Member(slot, f"s{slot}", 100 + slot) for slot in self.members.values()]
        self.links.set_members(old, {})
        for slot, (endpoint, key) in peers.items():
            dealer, monitor = connect_peer(self.context, endpoint, self.keys, key)
            live = connect_live(self.context, endpoint, self.keys, key)
            self._open.append((monitor, dealer, live))
            self.port.add(slot, dealer, monitor)
            self.port.live.add(slot, live)
            self.pubsub.add(slot, endpoint, key)
            self.watch(monitor.socket, lambda slot=slot: self.port.watch_dealer(slot, self.clock.now()))  # type: ignore[misc]
            self.watch(dealer, lambda slot=slot: self._drain_dealer(slot))  # type: ignore[misc]

    def _drain_dealer(self, slot: int) -> None:
        self.port.drain_dealer(slot, self.clock.now(), self.clock.wall(), self.feed)

    def leave(self, key: str) -> None:
        """End the membership of the peer with this key."""
        self.pubsub.remove(self.members.pop(key))
        self.pubsub.update_publisher()

    def rekey(self, keys: CurveKeys) -> None:
        """Use `keys` for the sockets that are opened from now on."""
        self.keys, self.config = keys, replace(self.config, keys=keys)

    def turn(self, timeout_ms: int = 5) -> None:
        """Run one iteration of the event loop."""
        ready = dict(self.poller.poll(timeout_ms))
        for polled, read in list(self._read.items()):
            if polled in ready:
                read()
        self.port.run_timers(self.clock.now(), self.clock.wall())
        self.port.flush(self.clock.now())
        if time.monotonic() - self._maintained_at >= MAINTAIN_S:
            self._maintained_at = time.monotonic()
            self.maintain()

    def maintain(self) -> None:
        """Send offers and heartbeats, and update the subscriptions."""
        self.pubsub.maintain(self.port.send, self.port.round_trips)

    def close(self) -> None:
        """Close all sockets at once, like a killed process."""
        for slot in list(self.members.values()):
            self.pubsub.remove(slot)
        self.pubsub.close()
        for monitor, dealer, live in self._open:
            monitor.close()
            dealer.close(0)
            live.close(0)
        self.zap.close()
        self.router.close(0)
        self.context.destroy(0)


def introduce(*rigs: Rig) -> None:
    """Connect every rig to every other one."""
    for rig in rigs:
        rig.meet({other.slot: (other.endpoint, other.keys.public) for other in rigs if other is not rig})
