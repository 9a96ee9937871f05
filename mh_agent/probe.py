"""Find out whether a host reaches a station, and is known there, without disturbing the agent that has its session.

This module is not part of the public interface.
"""

from __future__ import annotations

import time
import zlib
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from enum import Enum, auto
from typing import Final

import cbor2
import zmq

from roamcast.mh_agent.network.connection import Connection
from roamcast.mh_agent.network.dialer import Dialer, Race
from roamcast.mh_agent.network.route_options import RouteOptions
from roamcast.mh_agent.state.log import StateLog
from roamcast.middleware.mobile_host.state import AgentImage
from roamcast.middleware.model.host_frames import (
    PROBE_VERSION,
    DownFrame,
    Hello,
    Move,
    Refused,
    Replaced,
    Reset,
    Stale,
)
from roamcast.transport.errors import DecodeError
from roamcast.transport.identity.credential import Credential, StationAddress
from roamcast.transport.limits import SLOT_MAX
from roamcast.transport.wire.host import decode_down, encode_up

STEP_S: Final = 0.02


class Recognition(Enum):
    """The stations' answer to whether a state belongs to their group. An earlier member overrules a later one."""

    KNOWN = auto()
    FOREIGN = auto()
    UNDECIDED = auto()  # as after a restore from a backup that is older than the state's first session


class _StateCopy:
    """A `StateStore` that is only read."""

    def __init__(self, data: bytes) -> None:
        self._data = data

    def load(self) -> bytes:
        return self._data

    def append(self, data: bytes, /) -> None:
        raise TypeError("a copy of a state cannot be written")


def read_state(state: bytes) -> AgentImage:
    """Return the content of an agent's state. Raises StateError if it is damaged."""
    return StateLog(_StateCopy(state), cbor2.dumps, cbor2.loads, zlib.crc32).initial_image


def reaches_station(credential: Credential, state: bytes, timeout_s: float) -> bool:
    """Return whether a station of the credential or of the agent's `state` accepts the host's key. No HELLO is sent.

    Raises StateError if the state is damaged.
    """
    deadline = time.monotonic() + timeout_s
    with _connections(credential, [*credential.stations, *_saved_stations(read_state(state))]) as connections:
        trying = list(connections.values())
        while trying and time.monotonic() < deadline:
            for connection in trying:
                connection.advance()
                if connection.dealer is not None:
                    return True
            trying = [connection for connection in trying if connection.failure is None]
            time.sleep(STEP_S)
    return False


def ask_stations(credential: Credential, image: AgentImage, timeout_s: float) -> Recognition | None:
    """Ask whether a state that has had a session belongs to the credential's group. Return None without an answer."""
    deadline = time.monotonic() + timeout_s
    answers: set[Recognition | None] = set()
    with _connections(credential, [*credential.stations, *_saved_stations(image)]) as connections:
        inquiries = [_Inquiry(credential, image, station, connection) for station, connection in connections.items()]
        while inquiries and Recognition.KNOWN not in answers and time.monotonic() < deadline:
            time.sleep(STEP_S)
            for inquiry in inquiries:
                inquiry.advance()
                answers.add(inquiry.answer)
            inquiries = [inquiry for inquiry in inquiries if not inquiry.is_over]
    return next((answer for answer in Recognition if answer in answers), None)


class _Inquiry:
    """The questions to one station.

    Each is a HELLO with the epoch 0, which starts no attempt. A station refuses it with `bad-last` if the group has
    never had the slot `last`, and otherwise answers STALE with the highest epoch that it knows of the incarnation.

    A station saves a session before its WELCOME, so only the station of the last session is sure to know it. A restored
    one has the same address and key, but a new slot. The second question therefore asks for the slot after the
    credential's.
    """

    def __init__(
        self, credential: Credential, image: AgentImage, station: StationAddress, connection: Connection | Race
    ) -> None:
        self.answer: Recognition | None = None
        self.is_over = False
        self._name = credential.name
        self._login = credential.login
        self._image = image
        self._station = station
        self._connection = connection
        self._next_slot = max(listed.slot for listed in credential.stations) + 1
        self._asked = 0

    def advance(self) -> None:
        self._connection.advance()
        if self._connection.failure is not None:
            self.is_over = True
        elif self._connection.dealer is None:
            return
        elif self._station in _saved_stations(self._image):  # a station of the state's group accepts the host's key
            self._finish(Recognition.KNOWN)
        else:
            with suppress(zmq.Again, DecodeError):
                self._converse(self._connection.dealer)

    def _converse(self, dealer: zmq.Socket[bytes]) -> None:
        if not self._asked:
            self._ask(dealer, self._image.last)
        frame = decode_down(dealer.recv(zmq.NOBLOCK))
        if self._asked == 2:
            self._finish(self._interpret_second(frame))
        elif frame == Stale(0) and self._station.slot == self._image.last and self._next_slot <= SLOT_MAX:
            self._ask(dealer, self._next_slot)
        else:
            self._finish(self._interpret_first(frame))

    def _ask(self, dealer: zmq.Socket[bytes], last: int) -> None:
        hello = Hello(
            version=PROBE_VERSION,
            name=self._name,
            incarnation=self._image.incarnation,
            ephemeral=False,
            epoch=0,
            last=last,
            last_epoch=self._image.last_epoch,
            cursor=0,
            first_unacked=1,
            ping_s=0,
            login=self._login,
        )
        dealer.send(encode_up(hello), zmq.NOBLOCK)
        self._asked += 1

    def _interpret_first(self, frame: DownFrame) -> Recognition | None:
        match frame:
            case Stale(0) | Move():
                return Recognition.UNDECIDED
            case Stale() | Replaced() | Reset():
                return Recognition.KNOWN
            case Refused("bad-last") if self._image.last >= self._next_slot:
                return Recognition.FOREIGN
            case Refused(code) if code not in ("rate", "revoked"):  # those two can pass
                return Recognition.UNDECIDED
        return None

    def _interpret_second(self, frame: DownFrame) -> Recognition | None:
        match frame:
            case Refused("bad-last"):
                return Recognition.FOREIGN
            case Stale():
                return Recognition.UNDECIDED
        return None

    def _finish(self, answer: Recognition | None) -> None:
        self.answer, self.is_over = answer, True


def _saved_stations(image: AgentImage) -> list[StationAddress]:
    return [StationAddress(id, slot, endpoint, key.decode()) for id, slot, endpoint, key in image.stations]


@contextmanager
def _connections(
    credential: Credential, stations: Iterable[StationAddress]
) -> Iterator[dict[StationAddress, Connection | Race]]:
    """Begin to connect to each distinct station, and close the connections afterwards."""
    dialer = Dialer(credential, RouteOptions(relays=credential.relays), wake=lambda: None)
    with ExitStack() as stack:
        stack.callback(dialer.release)
        yield {
            station: stack.enter_context(closing(dialer.connect(station.id, station.endpoint, station.key)))
            for station in dict.fromkeys(stations)
        }
