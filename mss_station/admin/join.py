"""`mss-station join`: a new station asks its sponsor to be counted in.

It connects under the one-time key of its token, says Join, and says it again until the sponsor answers: the sponsor
first has the slot confirmed by every living station, and tells whom it waits for. That the answer is the sponsor's is
CURVE's affair; that each record in it is its author's is checked here, beginning with the key in the token. A join that
was interrupted, at whatever point, goes on when the same command is given again.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import zmq

from roamcast.middleware.errors import Error
from roamcast.middleware.model.config_records import Entry
from roamcast.middleware.model.host_frames import PROTOCOL_VERSION
from roamcast.middleware.model.join_frames import Join, Joined, JoinRefused
from roamcast.mss_station.admin.join_files import Draft, complete, finish, has_begun, prepare, prepare_rejoin
from roamcast.mss_station.config.keys import recover
from roamcast.mss_station.config.schema import ACTIVE, STATIONS, StationRecord, author_keys, read_station
from roamcast.mss_station.config.signing import verify
from roamcast.mss_station.config.stored import read_configuration
from roamcast.mss_station.errors import SchemaError, StoreError
from roamcast.mss_station.system.datadir import DirectoryLock
from roamcast.mss_station.system.files import STATION_FILE, StationConfig, StationInfo
from roamcast.transport.errors import DecodeError, KeyFileError
from roamcast.transport.identity.endpoints import BadEndpoint, normalise
from roamcast.transport.plain_text import printable
from roamcast.transport.sockets.address_cycle import AddressCycle
from roamcast.transport.sockets.common import new_context
from roamcast.transport.sockets.monitor import UNKNOWN_KEY, UP, WRONG_KEY, LinkMonitor
from roamcast.transport.sockets.station import connect_peer
from roamcast.transport.wire.invitation import Token, parse, utc
from roamcast.transport.wire.join import decode_join_answer, encode_join

REPEAT_S: Final = 3.0
LOOKUP_POLL_S: Final = 0.05
TIMEOUT_S: Final = 600.0
GO_ON: Final = "the same command with the same token goes on from here"
KEPT: Final = "; the keys that were made here are kept: put it right, and give the command again"
SPENT: Final = ("generation", "key")
"""Refusals of these very keys."""

Fill = Callable[[StationInfo, int, tuple[Entry, ...]], None]
"""(the new station, slot of its sponsor, all records): makes the store and puts them into it (see `complete`)."""


class JoinError(Error):
    """The station is not counted in; the text says why, and what to do."""

    def __init__(self, text: str) -> None:
        super().__init__(printable(text))  # it may quote the token or the sponsor


@dataclass(frozen=True, slots=True)
class NewStation:
    """What the operator gives a new station."""

    id: str
    hosts: str
    """Endpoint at which hosts reach it."""
    stations: str
    """Endpoint at which stations reach it."""
    binds: Mapping[str, str] = field(default_factory=dict, compare=False)
    """Addresses to listen on, by their keys in station.toml."""


@dataclass(frozen=True, slots=True)
class Rejoin:
    """The directory is that of a station which its group has given up: another one is to be made of it."""

    id: str | None = None
    """The new one; None: made from the old one."""


def join(
    directory: Path,
    pasted: str,
    who: NewStation | Rejoin,
    *,
    fill: Fill,
    wall: int,
    tell: Callable[[str], object],
    timeout_s: float = TIMEOUT_S,
) -> StationConfig:
    """Make `directory` that of a station which belongs to the group.

    Args:
        pasted: the token.
        wall: UTC microseconds.
        tell: shows the operator a line of progress.
        timeout_s: without success it ends after so long; nothing is lost by that.

    Raises:
        KeyFileError: the token, a name or the directory cannot be used.
        JoinError: refused, not reached, interrupted, or answered what cannot be.
        StoreError: by `fill`, or another process works on the directory.
    """
    token = parse(pasted)
    if (done := _done(directory, who, token)) is not None:
        return done
    if not has_begun(directory):
        parse(pasted, wall)
    if isinstance(who, NewStation):
        directory.mkdir(parents=True, exist_ok=True)
    with DirectoryLock(directory):
        finished = finish(directory)
        if finished is not None:
            return finished
        draft = _prepare(directory, who, token, wall)
        try:
            joined = _Asking(token, draft, tell).ask(timeout_s)
            sponsor = check_answer(token, draft, joined)
            return complete(
                directory,
                draft,
                joined.slot,
                joined.group,
                lambda card: fill(card, sponsor.slot, joined.entries),
                who.binds if isinstance(who, NewStation) else None,
            )
        except KeyboardInterrupt:
            raise JoinError(f"interrupted; {GO_ON}") from None


def _done(directory: Path, who: NewStation | Rejoin, token: Token) -> StationConfig | None:
    """The station that this command has made before, if that is what `directory` holds; it may run."""
    if has_begun(directory) or not (directory / STATION_FILE).exists():
        return None
    try:
        config, _, known = read_configuration(directory)
    except (KeyFileError, StoreError):  # told by what follows
        return None
    card = config.info
    named = who == NewStation(card.id, card.hosts, card.stations) if isinstance(who, NewStation) else who.id == card.id
    signing = [key for record in known.members() if record.id == token.sponsor for key in record.signing]
    return config if named and card.group == token.group and token.signing_key in signing else None


def _prepare(directory: Path, who: NewStation | Rejoin, token: Token, wall: int) -> Draft:
    if isinstance(who, NewStation):
        return prepare(directory, id=who.id, hosts=who.hosts, stations=who.stations)
    recover(directory)
    draft = prepare_rejoin(directory, who.id, wall)
    if draft.group != token.group:
        raise KeyFileError(f"the token is for group {token.group!r}, {directory} belongs to {draft.group!r}")
    return draft


def check_answer(token: Token, draft: Draft, joined: Joined) -> StationRecord:
    """The sponsor's record, if the answer is one that a true sponsor gives to this newcomer.

    Raises:
        JoinError: it is not.
    """
    entries = {entry.key: entry for entry in joined.entries}
    if joined.group != token.group or len(entries) != len(joined.entries):
        raise JoinError(f"{token.sponsor} answers for group {joined.group!r}, or tells one record twice")
    records: dict[str, StationRecord] = {}
    for entry in joined.entries:
        if entry.value is None or not entry.key.startswith(STATIONS):
            raise JoinError(f"{token.sponsor} tells {entry.key!r}, which is no record of a station")
        try:
            record = read_station(entry.key, entry.value)
        except SchemaError as error:
            raise JoinError(f"{token.sponsor} tells a record that this release cannot read: {error}") from None
        if not verify(entry, token.group, author_keys(entry, entries)):
            raise JoinError(f"the record of {record.id} does not bear the signature of {entry.version.node}")
        records[record.id] = record
    sponsor, own = records.get(token.sponsor), records.get(draft.id)
    if sponsor is None or token.key not in sponsor.keys or token.signing_key not in sponsor.signing:
        raise JoinError(f"the record of {token.sponsor} does not name the keys of the token; ask for a new token")
    if len({record.slot for record in records.values()}) != len(records):
        raise JoinError(f"{token.sponsor} tells of two stations with one slot")
    if own is None or (own.slot, own.generation, own.state) != (joined.slot, draft.generation, ACTIVE):
        raise JoinError(f"{token.sponsor} has not counted in {draft.id} of this directory")
    if (own.hosts, own.stations) != (draft.hosts, draft.stations):
        raise JoinError(f"{own.id} is counted in at --hosts {own.hosts} --stations {own.stations}: give these")
    if draft.key not in own.keys or draft.signing_key not in own.signing:
        raise JoinError(f"{token.sponsor} has counted in {own.id} with other keys than those in this directory")
    return sponsor


class _Asking:
    """The conversation with the sponsor."""

    def __init__(self, token: Token, draft: Draft, tell: Callable[[str], object]) -> None:
        self._token = token
        self._join = encode_join(
            Join(
                PROTOCOL_VERSION,
                draft.id,
                draft.generation,
                draft.hosts,
                draft.stations,
                draft.key,
                draft.host_key,
                draft.signing_key,
            )
        )
        self._show = tell
        self._told = f"{token.sponsor} at {token.endpoint} is not reached"
        self._up = False
        self._reached = False
        """It has shown that it has the key of the token: what looks like another key is a link that broke."""
        self._due = 0.0

    def ask(self, timeout_s: float) -> Joined:
        """The sponsor's answer. Raises JoinError."""
        token = self._token
        try:
            normalise(token.endpoint)
        except BadEndpoint as error:
            raise JoinError(
                f"{token.sponsor} at {token.endpoint}: the address must be {error}; correct the key stations in its "
                "station.toml, restart it, and ask for a new token"
            ) from None
        end = time.monotonic() + timeout_s
        addresses = AddressCycle(token.endpoint)
        failures: set[str] = set()
        context = new_context()
        try:
            while time.monotonic() < end:
                address = addresses.next()
                if address is None:
                    if addresses.error is not None:
                        self._tell(f"{token.sponsor} at {token.endpoint}: {addresses.error}")
                    time.sleep(LOOKUP_POLL_S)
                    continue
                outcome = self._attempt(context, address, end)
                if isinstance(outcome, Joined):
                    return outcome
                if outcome is None:
                    break
                failures.add(outcome)
                if outcome == UNKNOWN_KEY or addresses.is_round_over:
                    self._check_failures(failures)
                    failures.clear()
                    self._tell(f"{token.sponsor} at {token.endpoint}: {outcome}")
                    time.sleep(max(0, min(REPEAT_S / 3, end - time.monotonic())))
        finally:
            context.destroy(0)
        raise JoinError(f"not counted in within {timeout_s:g} s: {self._told}; {GO_ON}")

    def _attempt(self, context: zmq.Context[zmq.Socket[bytes]], address: str, end: float) -> Joined | str | None:
        """Ask on one connection. Return the answer, or why the connection ended, or None when the time is up."""
        token = self._token
        try:
            dealer, monitor = connect_peer(context, address, token.keys, token.key)
        except zmq.ZMQError as error:
            raise JoinError(f"{token.sponsor} at {token.endpoint}: {error.strerror}") from None
        self._up = False
        with dealer, closing(monitor):
            return self._converse(dealer, monitor, end)

    def _converse(self, dealer: zmq.Socket[bytes], monitor: LinkMonitor, end: float) -> Joined | str | None:
        poller = zmq.Poller()
        for socket in (dealer, monitor.socket):
            poller.register(socket, zmq.POLLIN)
        while (now := time.monotonic()) < end:
            if now >= self._due:
                self._due = now + REPEAT_S
                if self._up:
                    with suppress(zmq.Again):  # the connection has just ended, which the monitor reports
                        dealer.send(self._join, zmq.NOBLOCK)
            poller.poll(1 + int(1_000 * (min(self._due, end) - now)))
            if (joined := self._hear(dealer)) is not None:
                return joined
            for change in monitor.changes():
                if change != UP:
                    return change
                self._up = True
                self._reached = True
                self._due = 0.0
                self._tell(f"{self._token.sponsor} is reached, and asked")
        return None

    def _check_failures(self, failures: set[str]) -> None:
        """Raise JoinError if the failures of one round over all addresses show that retrying is useless."""
        token = self._token
        if UNKNOWN_KEY in failures:
            raise JoinError(
                f"{token.sponsor} does not let this token in: it was used by another station, or withdrawn, or it has "
                f"expired there (it was good until {utc(token.expires_s)}); ask for a new token"
            )
        if WRONG_KEY in failures and not self._reached:
            raise JoinError(
                f"at {token.endpoint} there is not the {token.sponsor} of this token, or it has changed its key since, "
                "or it ended just now: try once more, then ask for a new token"
            )

    def _hear(self, dealer: zmq.Socket[bytes]) -> Joined | None:
        while True:
            try:
                parts = dealer.recv_multipart(zmq.NOBLOCK)
            except zmq.Again:
                return None
            try:
                frame = decode_join_answer(b"".join(parts))
            except DecodeError as error:
                raise JoinError(f"{self._token.sponsor} answers what this release cannot read: {error.text}") from None
            match frame:
                case Joined():
                    return frame
                case JoinRefused(_, text, True):
                    self._tell(text)
                case JoinRefused(code, text):
                    kept = "" if code in SPENT else KEPT
                    raise JoinError(f"{self._token.sponsor} refuses: {text}{kept}")

    def _tell(self, text: str) -> None:
        if text != self._told:
            self._told = text
            self._show(printable(text))
