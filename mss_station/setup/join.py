"""The client side of `mss-station join`: a new station asks its sponsor for membership.

The client connects with the one-time key of its token and repeats JOIN until it gets a final answer. Meanwhile the
sponsor has every member confirm the slot, and reports which members it is waiting for. CURVE authenticates the sponsor.
This module verifies the signature of each station record in the answer, anchored by the signing key in the token.

A join that is interrupted at any point resumes when the same command is run again.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Mapping
from contextlib import closing, nullcontext, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

import zmq

from roamcast.middleware.errors import Error
from roamcast.middleware.model.config_records import Entry
from roamcast.middleware.model.join_frames import Join, Joined, JoinRefused
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import LINK_VERSION
from roamcast.mss_station.config.keys import recover
from roamcast.mss_station.config.replacements import next_id
from roamcast.mss_station.config.schema import ACTIVE, STATIONS, StationRecord, author_keys, is_permanent, read_station
from roamcast.mss_station.config.signing import verify
from roamcast.mss_station.config.stored import read_group
from roamcast.mss_station.errors import SchemaError, StoreError
from roamcast.mss_station.setup.join_files import (
    PendingStation,
    complete,
    finish,
    has_begun,
    prepare,
    prepare_rejoin,
)
from roamcast.mss_station.system.datadir import DirectoryLock
from roamcast.mss_station.system.files import STATION_FILE, StationConfig, StationInfo
from roamcast.transport.errors import DecodeError, KeyFileError
from roamcast.transport.identity.curve import CurveKeys
from roamcast.transport.identity.endpoints import BadEndpoint, advertised, normalise
from roamcast.transport.plain_text import printable
from roamcast.transport.sockets.address_cycle import AddressCycle
from roamcast.transport.sockets.context import new_context
from roamcast.transport.sockets.monitor import UNKNOWN_KEY, UP, WRONG_KEY, LinkMonitor
from roamcast.transport.sockets.station import connect_peer
from roamcast.transport.wire.invitation import Token, parse, utc
from roamcast.transport.wire.join import decode_join_answer, encode_join

REPEAT_S: Final = 3.0
LOOKUP_POLL_S: Final = 0.05
TIMEOUT_S: Final = 600.0
OWN_TOKEN_VALID_S: Final = 3_600
RESUME_HINT: Final = "run the same command with the same token to resume"
RETRY_HINT: Final = "; the keys in this directory are kept: correct the problem and run the command again"
KEYS_REFUSED: Final = ("generation", "key")
"""Refusal codes that reject this directory's keys themselves, so that retrying with them cannot succeed."""

Fill = Callable[[StationInfo, int, tuple[Entry, ...]], None]
"""Creates the store, given the new station, its sponsor's slot and all station records (see `complete`)."""


class JoinError(Error):
    """The station has not joined. The message gives the cause and the remedy."""

    def __init__(self, text: str) -> None:
        super().__init__(printable(text))  # it may quote the token or the sponsor


class SponsorRefused(JoinError):
    """The sponsor has refused the request. `code` and `reason` are those of its answer."""

    def __init__(self, sponsor: str, code: str, reason: str) -> None:
        super().__init__(f"{sponsor} refuses: {reason}{'' if code in KEYS_REFUSED else RETRY_HINT}")
        self.code = code
        self.reason = reason


class IdTaken(SponsorRefused):
    """A current or former station of the group has the joining station's id."""


class SponsorSilent(JoinError):
    """The sponsor has not been reached within the time that the caller allows for that."""


class JoinInterrupted(JoinError):
    """The operator has interrupted the join."""


class NotAdmitted(JoinError):
    """The time for the join has run out. `state` is the last line of progress."""

    def __init__(self, timeout_s: float, state: str) -> None:
        super().__init__(f"not admitted within {timeout_s:g} s: {state}; {RESUME_HINT}")
        self.state = state


class KeyRefused(JoinError):
    """The sponsor or the joining station has refused the other's key."""


@dataclass(frozen=True, slots=True)
class NewStation:
    """The id and addresses that the operator chose for a new station."""

    id: str
    hosts: str
    """Endpoint that hosts connect to."""
    stations: str
    """Endpoint that other stations connect to."""
    binds: Mapping[str, str] = field(default_factory=dict, compare=False)
    """Addresses to listen on, by their keys in station.toml."""


@dataclass(frozen=True, slots=True)
class Rejoin:
    """A request to turn the directory of a station that was declared lost into a new station."""

    id: str | None = None
    """The new id, or None to derive it from the old one."""


def join(
    directory: Path,
    token_text: str,
    station: NewStation | Rejoin,
    *,
    fill: Fill,
    wall: int,
    progress: Callable[[str], object],
    timeout_s: float = TIMEOUT_S,
    reach_s: float = math.inf,
    is_locked: bool = False,
) -> StationConfig:
    """Turn `directory` into a station that is a member of the token's group.

    Args:
        directory: The new station's directory.
        token_text: The invitation token.
        station: The new station's id and addresses, or a request to rejoin.
        fill: Creates the store once the station is a member.
        wall: The current time in UTC microseconds.
        progress: Shows the operator a line of progress.
        timeout_s: Seconds after which to give up. The join can be resumed later.
        reach_s: Seconds after which to give up if the sponsor has not been reached.
        is_locked: Whether the caller holds the directory's lock.

    Raises:
        KeyFileError: The token, the id, an address or the directory cannot be used.
        JoinError: The sponsor refused, was unreachable or gave an invalid answer, or the command was interrupted.
        StoreError: `fill` failed, or another process has locked the directory.
    """
    token = parse(token_text)
    if (done := _already_joined(directory, station, token)) is not None:
        return done
    if not has_begun(directory):
        parse(token_text, wall)
    if isinstance(station, NewStation):
        directory.mkdir(parents=True, exist_ok=True)
    elif not (directory / STATION_FILE).exists():
        error = KeyFileError if directory.is_dir() else JoinError  # exit codes 2 and 3
        raise error(
            f"{directory} has no {STATION_FILE}, so there is no station to rejoin; join without --rejoin, with a new "
            "--id and with --hosts and --stations, which may be the lost station's addresses"
        )
    with nullcontext() if is_locked else DirectoryLock(directory):
        finished = finish(directory)
        if finished is not None:
            return finished
        joiner = _prepare(directory, station, token, wall)
        try:
            joiner, joined = _ask(token, joiner, progress, timeout_s, reach_s, picks_id=station == Rejoin())
            sponsor = check_answer(token, joiner, joined)
            return complete(
                directory,
                joiner,
                joined.slot,
                joined.group,
                lambda info: fill(info, sponsor.slot, joined.entries),
                station.binds if isinstance(station, NewStation) else None,
            )
        except KeyboardInterrupt:
            raise JoinInterrupted(f"interrupted; {RESUME_HINT}") from None


def own_token(keys: CurveKeys, peer: StationInfo, wall: int) -> Token:
    """Return a token with a station's own link `keys`. A peer accepts it as a request to replace that station."""
    return Token(
        group=peer.group,
        sponsor=peer.id,
        slot=peer.slot,
        endpoint=advertised(peer.stations),
        key=peer.key,
        signing_key=peer.signing_key,
        keys=keys,
        expires_s=wall // SECOND + OWN_TOKEN_VALID_S,
    )


def ask_sponsor(token: Token, joiner: PendingStation, timeout_s: float) -> Joined:
    """Return the sponsor's first answer to `joiner`, without touching any file. Raises JoinError if it is negative."""
    return _JoinClient(token, joiner, lambda _: None, waits=False).ask(time.monotonic(), timeout_s, timeout_s)


def _ask(
    token: Token,
    joiner: PendingStation,
    progress: Callable[[str], object],
    timeout_s: float,
    reach_s: float,
    *,
    picks_id: bool,
) -> tuple[PendingStation, Joined]:
    """Return the admitted station and the answer. With `picks_id`, skip the ids of earlier replacements."""
    start = time.monotonic()
    while True:
        try:
            return joiner, _JoinClient(token, joiner, progress).ask(start, timeout_s, reach_s)
        except IdTaken:
            if not picks_id:
                raise
            joiner = replace(joiner, id=next_id(joiner.id))


def _already_joined(directory: Path, station: NewStation | Rejoin, token: Token) -> StationConfig | None:
    """Return the station in `directory` if an earlier run of the same command created it. It may be running."""
    if has_begun(directory) or not (directory / STATION_FILE).exists():
        return None
    try:
        config, registry = read_group(directory)
    except KeyFileError, StoreError:  # reported by the later steps
        return None
    info = config.info
    named = (
        station == NewStation(info.id, info.hosts, info.stations)
        if isinstance(station, NewStation)
        else station.id == info.id
    )
    signing = [key for record in registry.members() if record.id == token.sponsor for key in record.signing]
    return config if named and info.group == token.group and token.signing_key in signing else None


def _prepare(directory: Path, station: NewStation | Rejoin, token: Token, wall: int) -> PendingStation:
    if isinstance(station, NewStation):
        return prepare(directory, id=station.id, hosts=station.hosts, stations=station.stations)
    recover(directory)
    joiner = prepare_rejoin(directory, station.id, wall)
    if joiner.group != token.group:
        raise KeyFileError(f"the token is for group {token.group!r}, {directory} belongs to {joiner.group!r}")
    return joiner


def check_answer(token: Token, joiner: PendingStation, joined: Joined) -> StationRecord:
    """Verify the sponsor's answer against the token and the joining station, and return the sponsor's record.

    Raises:
        JoinError: The answer is inconsistent, wrongly signed, or about a different station.
    """
    entries = {entry.key: entry for entry in joined.entries}
    if joined.group != token.group or len(entries) != len(joined.entries):
        raise JoinError(f"{token.sponsor} answered for group {joined.group!r}, or sent a record twice")
    records: dict[str, StationRecord] = {}
    for entry in joined.entries:
        if is_permanent(entry.key) and verify(entry, token.group, author_keys(entry, entries)):
            continue
        if entry.value is None or not entry.key.startswith(STATIONS):
            raise JoinError(f"{token.sponsor} sent {entry.key!r}, which is not a station record")
        try:
            record = read_station(entry.key, entry.value)
        except SchemaError as error:
            raise JoinError(f"{token.sponsor} sent a record that this release cannot read: {error}") from None
        if not verify(entry, token.group, author_keys(entry, entries)):
            raise JoinError(f"the record of {record.id} is not signed by {entry.version.node}")
        records[record.id] = record
    sponsor = records.get(token.sponsor)
    own = records.get(joiner.id)
    if sponsor is None or token.key not in sponsor.keys or token.signing_key not in sponsor.signing:
        raise JoinError(f"the record of {token.sponsor} does not contain the keys of the token; ask for a new token")
    if len({record.slot for record in records.values()}) != len(records):
        raise JoinError(f"{token.sponsor} sent two stations with the same slot")
    if own is None or (own.slot, own.generation, own.state) != (joined.slot, joiner.generation, ACTIVE):
        raise JoinError(f"{token.sponsor} has not admitted {joiner.id} from this directory")
    if (own.hosts, own.stations) != (joiner.hosts, joiner.stations):
        raise JoinError(f"{own.id} was admitted with --hosts {own.hosts} --stations {own.stations}: use these")
    if joiner.key not in own.keys or joiner.signing_key not in own.signing:
        raise JoinError(f"{token.sponsor} has admitted {own.id} with other keys than those in this directory")
    return sponsor


class _JoinClient:
    """The exchange with the sponsor, over as many connections as it takes."""

    def __init__(
        self, token: Token, joiner: PendingStation, progress: Callable[[str], object], *, waits: bool = True
    ) -> None:
        self._token = token
        self._waits = waits
        """Whether to keep asking after a temporary refusal."""
        self._join = encode_join(
            Join(
                version=LINK_VERSION,
                id=joiner.id,
                generation=joiner.generation,
                hosts=joiner.hosts,
                stations=joiner.stations,
                key=joiner.key,
                host_key=joiner.host_key,
                signing_key=joiner.signing_key,
            )
        )
        self._show = progress
        self._last_progress = f"{token.sponsor} at {token.endpoint} has not been reached"
        self._up = False
        self._reached = False
        """Whether the sponsor has proved its key once. A later "wrong key" failure is then only a broken link."""
        self._due = 0.0
        """Monotonic time, in seconds, at which JOIN is sent next."""

    def ask(self, start: float, timeout_s: float, reach_s: float) -> Joined:
        """Return the sponsor's positive answer. `timeout_s` counts from the monotonic `start`. Raises JoinError."""
        token = self._token
        try:
            normalise(token.endpoint)
        except BadEndpoint as error:
            raise JoinError(
                f"{token.sponsor} at {token.endpoint}: the address must be {error}; correct the key stations in its "
                "station.toml, restart it, and ask for a new token"
            ) from None
        answer_by = start + timeout_s
        reach_by = min(answer_by, time.monotonic() + reach_s)
        addresses = AddressCycle(token.endpoint)
        failures: set[str] = set()
        context = new_context()
        try:
            while time.monotonic() < (end := answer_by if self._reached else reach_by):
                address = addresses.next()
                if address is None:
                    if addresses.error is not None:
                        self._report_progress(f"{token.sponsor} at {token.endpoint}: {addresses.error}")
                    time.sleep(LOOKUP_POLL_S)
                    continue
                outcome = self._attempt(context, address, end)
                if isinstance(outcome, Joined):
                    return outcome
                if outcome is None:
                    continue
                failures.add(outcome)
                if outcome == UNKNOWN_KEY or addresses.is_round_over:
                    self._check_failures(failures)
                    failures.clear()
                    self._report_progress(f"{token.sponsor} at {token.endpoint}: {outcome}")
                    time.sleep(max(0, min(REPEAT_S / 3, end - time.monotonic())))
        finally:
            context.destroy(0)
        if not self._reached and reach_by < answer_by:
            raise SponsorSilent(f"{token.sponsor} has not answered within {reach_s:g} s")
        raise NotAdmitted(timeout_s, self._last_progress)

    def _attempt(self, context: zmq.Context[zmq.Socket[bytes]], address: str, end: float) -> Joined | str | None:
        """Ask on one connection. Return the answer, or why the connection ended, or None when the time is up."""
        token = self._token
        try:
            dealer, monitor = connect_peer(context, address, token.keys, token.key)
        except zmq.ZMQError as error:
            raise JoinError(f"{token.sponsor} at {token.endpoint}: {error.strerror}") from None
        self._up = False
        with dealer, closing(monitor):
            return self._exchange(dealer, monitor, end)

    def _exchange(self, dealer: zmq.Socket[bytes], monitor: LinkMonitor, end: float) -> Joined | str | None:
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
            if (joined := self._receive_answer(dealer)) is not None:
                return joined
            for change in monitor.changes():
                if change != UP:
                    return change
                self._up = True
                self._reached = True
                self._due = 0.0
                self._report_progress(f"connected to {self._token.sponsor}, asking to join")
        return None

    def _check_failures(self, failures: set[str]) -> None:
        """Raise JoinError if the failures of one round over all addresses show that retrying is useless."""
        token = self._token
        if UNKNOWN_KEY in failures:
            raise KeyRefused(
                f"{token.sponsor} rejects this token: it was used by another station, was withdrawn, or has "
                f"expired (it was valid until {utc(token.expires_s)}); ask for a new token"
            )
        if WRONG_KEY in failures and not self._reached:
            raise KeyRefused(
                f"the station at {token.endpoint} does not have the key in this token: it is not {token.sponsor}, has "
                "changed its key, or has just stopped; try once more, then ask for a new token"
            )

    def _receive_answer(self, dealer: zmq.Socket[bytes]) -> Joined | None:
        while True:
            try:
                parts = dealer.recv_multipart(zmq.NOBLOCK)
            except zmq.Again:
                return None
            try:
                frame = decode_join_answer(b"".join(parts))
            except DecodeError as error:
                raise JoinError(
                    f"{self._token.sponsor} sent an answer that this release cannot read: {error.text}"
                ) from None
            match frame:
                case Joined():
                    return frame
                case JoinRefused(_, text, True) if self._waits:
                    self._report_progress(text)
                case JoinRefused(code, text):
                    raise (IdTaken if code == "id" else SponsorRefused)(self._token.sponsor, code, text)

    def _report_progress(self, text: str) -> None:
        if text != self._last_progress:
            self._last_progress = text
            self._show(printable(text))
