"""Evidence, in a host's HELLO, that this station's store is an old copy (docs/internals/restore.md).

A station commits a session before its WELCOME, and an entry or a position before any host learns of it. An honest host
that names a later state of this station therefore got it from a store that no longer exists. A faulty host can name
anything, so a *claim* stops the station only with support:

- a *proof*, which is the end of the log as this station once stated it to that host, with a MAC;
- or a store file that was copied into place, unless a peer vouches for it and holds a second copy of its entries.

The claims of further hosts are no support, because one person may control any number of hosts.

A state from another group or an earlier enrolment makes no claim, unless the store was copied into place, so it does
not wait a minute for a proof. If its resume token covers entries that this station has not written, the station logs
`host-knows-more` and answers `bad-claim` without a time limit, until its log has grown that long. Otherwise it sends
RESET at once. The bridge checks for the state of another group before it attaches.

Only a host's first session since the start is examined, because a store cannot roll back under a running station.
"""

from __future__ import annotations

from enum import Enum, auto
from hashlib import blake2b
from hmac import compare_digest

from roamcast.middleware.model.host_frames import Hello
from roamcast.middleware.model.rows import HostId, entry
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.state.session import HostSession
from roamcast.middleware.state.station import StationState

POSITION_BYTES = 6
MAC_BYTES = 10
"""A forger needs one HELLO for each guess."""
CLAIM_TIMEOUT = 60 * SECOND
"""The time for which a host with an unsupported claim is refused, so that another can bring a proof."""


class Verdict(Enum):
    """The consequence of a host's claim."""

    ROLLED_BACK = auto()  # the station must stop
    UNSUPPORTED = auto()  # the host is refused for now
    DISMISSED = auto()  # the host must continue as a new incarnation


class RollbackEvidence:
    """The comparison of HELLOs with the state in which the station started."""

    def __init__(self, station: StationState) -> None:
        self._station = station
        self._last_position = station.table.last_position
        """The end of the log when the station started."""
        self._last_number = station.table.origins[station.own].stored
        """The number of this station's last own entry at that time."""
        self._served: set[int] = set()
        """The hosts that have had a session since the start."""
        self._copied_hosts: frozenset[int] | None = None
        """The hosts in the store at the start, if it was copied into place."""
        self._claimed_at: dict[int, int] = {}
        """The monotonic time of each host's first claim."""
        self._started_at = 0
        self._key = b""

    def start(self) -> None:
        """Note the time of the first tick."""
        self._started_at = self._station.now

    def set_secret(self, secret: bytes) -> None:
        """Derive the key of proofs from a secret that every copy of this station's directory has, and no other."""
        self._key = blake2b(secret, digest_size=32, person=b"roamcast proof").digest()

    def store_was_copied(self) -> None:
        """Note, before the first tick, that the store is another file than at the last start."""
        self._copied_hosts = frozenset(self._station.registry.states)

    def served(self, host: int) -> None:
        """Note that the host has had a session since the start."""
        self._served.add(host)

    def forget(self, host: int) -> None:
        """Drop the notes about a forgotten host."""
        self._served.discard(host)
        self._claimed_at.pop(host, None)

    def proof(self, session: HostSession, *, precedes_commit: bool = False) -> bytes:
        """Return a proof for the next frame of a session; empty if the agent has the newest.

        A frame that `precedes_commit` must not name this tick's positions. If the station crashed before the commit,
        the host would return with the proof of a longer log, and stop a station whose store is intact.
        """
        position = self._station.committed_position if precedes_commit else self._station.table.last_position
        if position <= session.proven or not self._key:
            return b""
        session.proven = position
        return self._sign(session.host_id.number, position.to_bytes(POSITION_BYTES))

    def _sign(self, host: int, position: bytes) -> bytes:
        return position + blake2b(position + host.to_bytes(8), digest_size=MAC_BYTES, key=self._key).digest()

    def assess(self, host_id: HostId, hello: Hello) -> tuple[Verdict, str] | None:
        """Return the verdict on a HELLO that knows more than the store, and what it knows; otherwise None."""
        host = host_id.number
        if host in self._served:
            return None
        claim = self._claim(host_id, hello)
        if self._is_proven(host, hello.proof):
            return Verdict.ROLLED_BACK, claim or "proof of log entries"
        if claim is None:
            return None
        now = self._station.now
        claimed_at = self._claimed_at.setdefault(host, now)
        # With one copy, a peer cannot know whether the last entries are missing.
        if self._copied_hosts is not None and (not self._station.fifo.guarantees_copy or self._is_unchecked_by_peers()):
            return Verdict.ROLLED_BACK, claim
        return Verdict.UNSUPPORTED if now - claimed_at < CLAIM_TIMEOUT else Verdict.DISMISSED, claim

    def _is_proven(self, host: int, proof: bytes) -> bool:
        position = proof[:POSITION_BYTES]
        is_ahead = int.from_bytes(position) > self._last_position
        return is_ahead and bool(self._key) and compare_digest(proof, self._sign(host, position))

    def _is_unchecked_by_peers(self) -> bool:
        """Return whether the station runs although no peer has checked its store."""
        station = self._station
        if not station.fifo.peers:
            return True
        has_waited = station.now - self._started_at >= station.settings.down_after
        return station.linked and has_waited and not station.fifo.last_heard

    def _claim(self, host_id: HostId, hello: Hello) -> str | None:
        """Return the part of the HELLO that the store does not know, or None."""
        station = self._station
        host = host_id.number
        if hello.last != station.own or not hello.last_epoch:
            return None
        if not station.is_current(host_id):
            # The state file of an earlier enrolment looks the same, so this needs the driver's finding too.
            is_unknown = station.bound_order(host_id) is None and not station.records.get(host_id)
            never_attached = host in (self._copied_hosts or ()) and station.is_current(HostId(host, 0))
            return "had a session" if is_unknown and never_attached else None
        record = station.find(host_id, hello.last_epoch)
        if record is None:
            was_discarded = station.registry.state(host).life > 0 and not station.records.get(host_id)
            return "had a session" if hello.last_epoch > station.highest_epoch(host_id) and not was_discarded else None
        cursor = hello.cursor - record.stream.shift
        received = hello.last_epoch == record.session_epoch and cursor > self._last_position
        if received or (hello.token is not None and entry(hello.token.past, station.own) > self._last_number):
            return "received messages"
        return "receipts for messages" if hello.first_unacked - 1 > station.registry.accepted(host_id) else None
