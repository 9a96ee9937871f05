"""Authentication of connections: the answers to ZeroMQ's ZAP requests, and the identity behind a connection.

ZAP gives each connection a User-Id: "host:NAME/KEY", "station:ID", or "join:KEY" for an invitation's one-time key. A
host's key is part of it because the host may be given another one while the connection exists.

A connection also has a routing id, the first part of each message on a ROUTER. ZAP assigns a random one
(`transport/sockets/zap.py`). If its reply came too early for that, the id is the ROUTER's own (a zero and four bytes)
or one that the client chose. Only the User-Id proves an identity; a routing id never does.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

import zmq

from roamcast.middleware.model.settings import MS, SECOND
from roamcast.mss_station.config.registry import Directory
from roamcast.mss_station.config.schema import ENDED, HostRecord
from roamcast.mss_station.net.rate_limit import TokenBuckets
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.sockets.station import HOSTS, STATIONS
from roamcast.transport.sockets.zap import TRY_LATER

ROUTER_ID_BYTES: Final = 5

FILES_SPARE: Final = 64
"""File descriptors kept for the store, peers and commands. Hosts are refused before these are used up."""
COUNT_INTERVAL: Final = 100 * MS
"""The time between two counts of the open files near the limit."""
RELAXED_COUNT_INTERVAL: Final = 10 * SECOND
"""The same far from it, because a count takes milliseconds in a large fleet."""

HANDSHAKES_BURST: Final = 20
HANDSHAKE_INTERVAL: Final = SECOND
"""The rate limit per key, raised to the attach rate if that is higher.

Without it, a client could exhaust the file descriptors, or advance libzmq's routing ids to a value that it wants.
"""


class AuthState(Enum):
    """The treatment that an open connection's User-Id gets under the current configuration."""

    TRUSTED = auto()
    """An active peer."""
    LIMITED = auto()
    """Any other client, such as a valid host or a joining station. The guard's limits apply to it."""
    INVALID = auto()
    """A host whose key was revoked or replaced."""
    BANNED = auto()
    """A host that is locked out for a protocol violation."""


@dataclass(frozen=True, slots=True)
class Owner:
    """The host that a channel belongs to."""

    number: int
    name: str
    user: str
    """The connection's User-Id."""


def user_id(part: zmq.Frame) -> str | None:
    """Return the User-Id of the connection that `part` arrived on, or None if it is not authenticated."""
    try:
        return str(part.get("User-Id"))
    except zmq.ZMQError:
        return None


def kind_and_name(part: zmq.Frame) -> tuple[str, str]:
    """Return the two halves of the User-Id of the connection that `part` arrived on; empty strings if it has none."""
    kind, _, name = (user_id(part) or "").partition(":")
    return kind, name


def user_of(part: zmq.Frame, kind: str) -> str | None:
    """Return the name in the connection's User-Id, or None if the User-Id is not of this `kind`."""
    found, name = kind_and_name(part)
    return name if found == kind and name else None


def has_chosen_id(channel: bytes, part: zmq.Frame) -> bool:
    """Return whether the client chose the routing id `channel`, so that neither ZAP nor the ROUTER assigned it."""
    if len(channel) == ROUTER_ID_BYTES and channel[0] == 0:
        return False
    try:
        return channel != str(part.get("Identity")).encode()
    except zmq.ZMQError, UnicodeDecodeError:
        return True


class Authenticator:
    """The admission of connections by their CURVE keys, which are looked up in the configuration registry.

    Args:
        files_max: The process's limit on open files, which includes connections.
        now: The monotonic clock, in microseconds.
        invited: Returns whether a key belongs to an open invitation.
        connections: Returns the number of accepted connections that are open.
        has_ended_queue: Returns whether many frames of a User-Id's ended connections are still unread.
    """

    def __init__(
        self,
        registry: Directory,
        files_max: int,
        metrics: Metrics,
        now: Callable[[], int],
        invited: Callable[[str], bool],
        connections: Callable[[], int] = lambda: 0,
        has_ended_queue: Callable[[str], bool] = lambda user: False,
    ) -> None:
        self._registry = registry
        self._invited = invited
        self._files_max = files_max
        self._metrics = metrics
        self._now = now
        self._bans: dict[str, int] = {}
        self._handshakes = TokenBuckets()
        self._connections = connections
        self._has_ended_queue = has_ended_queue
        self._other_files = 0
        """The open files other than accepted connections, at the last count."""
        self._counted_at = -RELAXED_COUNT_INTERVAL

    def number_of(self, user: str) -> int | None:
        """Return the number of the host with the User-Id "host:`user`", or None if its key is no longer valid."""
        name, _, key = user.partition("/")
        record = self._registry.host(key)
        return None if record is None or record.name != name else record.number

    def slot_of(self, station: str) -> int | None:
        """Return the slot of the active peer with the id `station`, or None."""
        record = self._registry.peer(station)
        return None if record is None else record.slot

    def auth_state(self, user: str) -> AuthState:
        """Return the state of a User-Id, given with its prefix."""
        kind, _, name = user.partition(":")
        if kind == "host" and self.number_of(name) is None:
            return AuthState.INVALID
        if kind == "host" and self._bans.get(name.partition("/")[0], 0) > self._now():
            return AuthState.BANNED
        return AuthState.TRUSTED if kind == "station" and self.slot_of(name) is not None else AuthState.LIMITED

    def is_exempt(self, user: str) -> bool:
        """Return whether a User-Id belongs to a host to which `sender-byte-rate` does not apply."""
        if (number := self.number_of(user.removeprefix("host:"))) is None:
            return False
        return not self._registry.settings().sender_byte_rate or self._registry.topics().senders.is_exempt(number)

    def dismissal_of(self, station: str) -> str | None:
        """Return the refusal text for a station whose membership has ended, or None for any other id."""
        ended = [record for record in self._registry.members() if record.id == station and record.state in ENDED]
        return f"the group has ended the membership of {station}: it is {ended[0].state}" if ended else None

    def ban(self, name: str, until: int) -> None:
        """Refuse the handshakes of the host `name` until the monotonic time `until`, for a protocol violation."""
        if self._registry.named(name) is not None:
            now = self._now()
            self._bans = {other: end for other, end in self._bans.items() if end > now} | {name: until}

    def allow(self, domain: str, key: str, address: str) -> str | None:
        """Return the User-Id for `key` in the ZAP `domain`, TRY_LATER for a temporary refusal, or None if unknown.

        A station whose membership has ended is admitted, so that it can be informed.
        """
        if domain == HOSTS and self._awaits_configuration(key):
            self._metrics.count("refused.configuration_incomplete")
            return TRY_LATER
        former = self._registry.former(key) if domain == STATIONS else None
        station = former or (self._registry.station(key) if domain == STATIONS else None)
        host = self._registry.host(key) if domain == HOSTS else None
        joins = station is None and domain == STATIONS and self._invited(key)
        if station is None and host is None and not joins:
            return None
        settings = self._registry.settings()
        burst = max(HANDSHAKES_BURST, settings.attach_burst)
        interval = min(HANDSHAKE_INTERVAL, settings.attach_interval)
        if not self._handshakes.take((domain, key), self._now(), burst, interval):
            self._metrics.count("refused.handshake_rate")
            return TRY_LATER
        if station is not None:
            return f"station:{station.id}"
        if joins:
            return f"join:{key}"
        return None if host is None else self._allow_host(host)

    def _awaits_configuration(self, key: str) -> bool:
        """Return whether a host's record may be on its way or, at a new station, its revocation."""
        registry = self._registry
        if registry.catch_up.is_settled or registry.is_withdrawn(key):
            return False
        return registry.catch_up.is_new or registry.host(key) is None

    def _allow_host(self, host: HostRecord) -> str:
        if self._bans.get(host.name, 0) > self._now():
            self._metrics.count("refused.banned")
            return TRY_LATER
        self._bans.pop(host.name, None)
        if self._has_ended_queue(user := f"host:{host.name}/{host.key}"):
            self._metrics.count("refused.unread_frames")
            return TRY_LATER
        if self._out_of_files():
            self._metrics.count("refused.out_of_files")
            self._metrics.line(
                logging.ERROR,
                "out_of_files",
                f"this process may open {self._files_max} files; hosts are refused until some are free",
            )
            return TRY_LATER
        return user

    def report(self, domain: str, count: int, key: str, address: str) -> None:
        """Log refused handshakes; ZAP calls this periodically. The public key is no secret and identifies its owner."""
        connections = "1 connection" if count == 1 else f"{count} connections"
        text = f"{connections} from {domain}, the last from {address} with key {key or 'none'}"
        self._metrics.line(logging.WARNING, "keys_refused", text, domain)

    def _out_of_files(self) -> bool:
        now, connections = self._now(), self._connections()
        is_near = self._other_files + connections + 2 * FILES_SPARE >= self._files_max
        if now - self._counted_at >= (COUNT_INTERVAL if is_near else RELAXED_COUNT_INTERVAL):
            self._counted_at = now
            try:
                files = len(os.listdir("/dev/fd"))
            except OSError:  # the platform has no /dev/fd, or no descriptor is left to list it
                files = self._files_max if os.path.isdir("/dev/fd") else 0
            self._other_files = files - connections
        return self._other_files + connections + FILES_SPARE >= self._files_max
