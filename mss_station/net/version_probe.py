"""Asking the peers whether they run an older release, without a store and without a port of one's own.

The question is a `Link` with the start count 0, which no running station has. A peer of this release answers `NoLink`,
and an older one refuses the version. Neither stores anything. A station that is asking listens nowhere, so it looks
stopped to others that are asking, and they cannot block each other.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

import zmq

from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.model.station_frames import LINK_VERSION, Link
from roamcast.middleware.peer_link.core import is_from_older_release
from roamcast.mss_station.config.replacements import route_to
from roamcast.mss_station.errors import NotNow
from roamcast.mss_station.net.peer_sender import write
from roamcast.mss_station.system.files import StationConfig, StationInfo
from roamcast.transport.errors import DecodeError
from roamcast.transport.sockets.address_cycle import AddressCycle
from roamcast.transport.sockets.context import HANDSHAKE_MS
from roamcast.transport.sockets.monitor import NO_HANDSHAKE, NOT_NOW, UNREACHABLE, UP, LinkMonitor
from roamcast.transport.sockets.station import connect_peer
from roamcast.transport.wire.peer import decode_peer, encode_peer

CONNECT_WAIT: Final = 3 * SECOND
"""The time after which an address that neither accepts nor refuses a connection counts as that of a stopped peer."""
ANSWER_WAIT: Final = HANDSHAKE_MS * MS
"""The time that a name lookup, or a peer that has accepted the connection, has for its answer."""


def older_peers_text(ids: Collection[str]) -> str:
    """Return the cause and remedy for a station that has found the peers `ids` running an older release."""
    return (
        f"{', '.join(ids)} {'runs' if len(ids) == 1 else 'run'} an older release, and such a station cannot serve "
        "hosts together with this one; stop all stations of the older release, upgrade them, and start them again"
    )


class _Outcome(Enum):
    CLEAR = auto()  # no older peer runs at the address
    OLDER = auto()
    SILENT = auto()  # something runs there, but does not answer


@dataclass(slots=True)
class _Question:
    """A connection to one address of a peer, with one of its keys."""

    id: str
    socket: zmq.Socket[bytes]
    monitor: LinkMonitor
    since: int
    outcome: _Outcome | None = None
    is_unsent: bool = False
    """True from the end of the handshake until the socket accepts the question."""


class VersionProbe:
    """One round of questions. Call `poll` until `is_answered`, and then `close`. Times are monotonic microseconds.

    Args:
        peers: The active peers, each once for every key with which it may listen.
    """

    def __init__(
        self, context: zmq.Context[zmq.Socket[bytes]], config: StationConfig, peers: Iterable[StationInfo], now: int
    ) -> None:
        own = config.info
        self._context = context
        self._config = config
        self._link = encode_peer(Link(LINK_VERSION, own.group, own.id, own.slot, own.generation, 0, 0, 0, 0, 0, 0))
        self._began_at = self._now = now
        self._unresolved = {peer: AddressCycle(route_to(peer, config.routes)) for peer in peers}
        self._questions: list[_Question] = []

    def is_answered(self, *, except_silent: bool = False) -> bool:
        """Return whether every question has an outcome, or with `except_silent` is at least overdue."""
        pending = [question for question in self._questions if question.outcome is None]
        return not self._unresolved and all(except_silent and self._is_silent(question) for question in pending)

    @property
    def older(self) -> list[str]:
        """The ids of the peers that have answered as an older release."""
        return sorted({question.id for question in self._questions if question.outcome is _Outcome.OLDER})

    @property
    def silent(self) -> list[str]:
        """The ids of the peers that accept connections but are late to answer, as a frozen process is."""
        return sorted({question.id for question in self._questions if self._is_silent(question)})

    def poll(self, now: int) -> None:
        """Connect to the addresses that have become known, and read the answers.

        Raises:
            NotNow: No socket can be opened.
        """
        self._now = now
        for peer, addresses in list(self._unresolved.items()):
            while (address := addresses.next()) is not None:
                self._connect(peer, address)
                if addresses.is_round_over:
                    break
            if address is not None or addresses.error is not None or now >= self._began_at + ANSWER_WAIT:
                del self._unresolved[peer]
        for question in self._questions:
            question.outcome = question.outcome or self._outcome(question)

    def close(self) -> None:
        """Close the connections."""
        while self._questions:
            question = self._questions.pop()
            question.monitor.close()
            question.socket.close(0)

    def _is_silent(self, question: _Question) -> bool:
        if question.outcome is None:
            return self._now >= question.since + CONNECT_WAIT
        return question.outcome is _Outcome.SILENT

    def _connect(self, peer: StationInfo, address: str) -> None:
        try:
            socket, monitor = connect_peer(self._context, address, self._config.keys, peer.key)
        except zmq.ZMQError as error:
            if error.errno == zmq.EINVAL:  # no station can be reached at such an address
                return
            cause = zmq.strerror(error.errno or 0)
            raise NotNow(f"cannot ask {peer.id} for its release ({cause}); check the limit of open files") from error
        self._questions.append(_Question(peer.id, socket, monitor, self._now))

    def _outcome(self, question: _Question) -> _Outcome | None:
        with suppress(zmq.Again, DecodeError):
            answer = decode_peer(question.socket.recv(zmq.NOBLOCK))
            return _Outcome.OLDER if is_from_older_release(answer, self._config.info.id) else _Outcome.CLEAR
        for change in question.monitor.changes():
            if change != UP:
                # A peer that refuses a key may learn it only from this station, so waiting for it could last for ever.
                return _Outcome.SILENT if change in (NO_HANDSHAKE, NOT_NOW) else _Outcome.CLEAR
            question.is_unsent = True
        question.is_unsent = question.is_unsent and not write(question.socket, self._link)
        waited = self._now - question.since
        if question.monitor.reason == UNREACHABLE:
            return _Outcome.CLEAR if waited >= CONNECT_WAIT else None
        return _Outcome.SILENT if waited >= ANSWER_WAIT else None
