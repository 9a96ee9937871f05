"""Open a direct connection: by libzmq alone if the station is near, and otherwise through a tunnel.

A tunnel saves two round trips of the handshake, but then has to copy every byte. libzmq therefore dials first. If the
station has sent nothing after `ANSWER_S`, that socket is closed, before either side has spent anything on CURVE, and a
tunnel dials again. This needs no memory of earlier connections, so it also serves a process that a push has just
started.

A busy machine can make a near station look far. The tunnel then sees a quick answer, and libzmq dials once more.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

import zmq

from roamcast.mh_agent.network.connection import Connection, Monitored
from roamcast.middleware.mobile_host.handshakes import TUNNEL_ROUND_TRIPS
from roamcast.transport.sockets.monitor import UNREACHABLE
from roamcast.transport.sockets.resolver import Lookup

if TYPE_CHECKING:
    from roamcast.mh_agent.network.direct_tunnel import DirectTunnel

NEAR_S: Final = 0.01
"""The longest round trip to a near station."""
ANSWER_S: Final = 2 * NEAR_S
"""A station's first bytes take two round trips. A tunnel to a far one saves more time than this wait costs."""


@dataclass(slots=True)
class _Dial:
    address: str
    answer_by: float = math.inf
    """The time at which a tunnel takes over, unless the station has answered."""
    tunnel: DirectTunnel | None = None


class DirectConnection(Connection):
    """A connection to a station that may be near or far.

    Args:
        lookup: The resolution of the station's endpoint.
        connect: Opens a socket to a numeric address, and is told whether that is a tunnel's.
        open_tunnel: Opens a tunnel to a numeric address; it returns None if that is not possible or not wanted.
        on_near: Called if the station turns out to be near.
    """

    def __init__(
        self,
        lookup: Lookup,
        connect: Callable[[str, bool], Monitored],
        open_tunnel: Callable[[str], DirectTunnel | None],
        on_near: Callable[[], None],
    ) -> None:
        super().__init__(lookup, lambda address: self._open(_Dial(address, time.monotonic() + ANSWER_S)))
        self._open_socket = connect
        self._open_tunnel = open_tunnel
        self._on_near = on_near
        self._dials: dict[Monitored, _Dial] = {}

    def register(self, poller: zmq.Poller) -> float:
        """Watch the monitors. Return the seconds after which `advance` is due even without an event."""
        answer_by = min((dial.answer_by for dial in self._dials.values()), default=math.inf)
        return min(super().register(poller), max(0.0, answer_by - time.monotonic()))

    def _open(self, dial: _Dial) -> Monitored:
        tunnel = dial.tunnel
        monitored = self._open_socket(dial.address if tunnel is None else tunnel.endpoint, tunnel is not None)
        self._dials[monitored] = dial
        return monitored

    def _reason(self, monitored: Monitored) -> str:
        tunnel = self._dials[monitored].tunnel
        return super()._reason(monitored) if tunnel is None or tunnel.is_accepted else UNREACHABLE

    def _process_events(self, monitored: Monitored) -> None:
        dial, (dealer, monitor) = self._dials[monitored], monitored
        super()._process_events(monitored)
        if monitored not in self._dials:
            return
        if dial.tunnel is not None and dealer is self.dealer:
            self.round_trips = TUNNEL_ROUND_TRIPS
        elif dial.answer_by != math.inf and (dealer is self.dealer or time.monotonic() >= dial.answer_by):
            dial.answer_by = math.inf
            if dealer is self.dealer or monitor.has_received:
                self._on_near()
            elif (tunnel := self._open_tunnel(dial.address)) is not None:
                self._replace(monitored, _Dial(dial.address, tunnel=tunnel))

    def _handshake_failed(self, monitored: Monitored, reason: str) -> None:
        dial = self._dials[monitored]
        if dial.tunnel is not None and dial.tunnel.is_needless:
            self._on_near()
            if self._replace(monitored, _Dial(dial.address)):
                return
        super()._handshake_failed(monitored, (dial.tunnel and dial.tunnel.failure) or reason)

    def _replace(self, monitored: Monitored, dial: _Dial) -> bool:
        """Close a socket in favour of a new one. Return False, and keep it, if the process has no descriptors."""
        try:
            self._sockets.append(self._open(dial))
        except OSError, zmq.ZMQError:
            if dial.tunnel is not None:
                dial.tunnel.close()
            return False
        self._close_socket(monitored)
        return True

    def _close_socket(self, monitored: Monitored, linger_ms: int = 0) -> None:
        super()._close_socket(monitored, linger_ms)
        if (tunnel := self._dials.pop(monitored).tunnel) is not None:
            tunnel.close(linger_ms / 1_000)
