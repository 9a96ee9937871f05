"""Proofs, by which a host shows that this station has gone back to an earlier state (docs/internals/restore.md).

A station commits an entry before any host learns of it. With each WELCOME, UACK and PONG, it can therefore give the
host a *proof*: a statement about its durable state, with a MAC. The agent returns the newest one in HELLO. If the
present state contradicts a valid proof, the history in which it was issued has been lost.

A proof names the end of the log, and the run that wrote it. The end of every run is kept for ever, so neither later
traffic nor a restart can make a lost position look familiar. It also names the host's last sequence number, which no
other host's traffic can restore. That reveals a snapshot with memory even if the clocks have not shown the pause.

Nothing else in a HELLO is evidence, because a faulty host can name any session, position or number.
"""

from __future__ import annotations

from hashlib import blake2b
from hmac import compare_digest
from itertools import accumulate, pairwise

from roamcast.middleware.model.effects import Channel
from roamcast.middleware.model.rows import HostId, MessageId
from roamcast.middleware.state.session import HostSession
from roamcast.middleware.state.station import StationState

FIELD_BYTES = (6, 6, 2, 5, 6)
"""The sizes of a proof's fields: the position, the run, the slot and number of the entry that has bound the host's
incarnation, and that incarnation's last sequence number. A proof from before the first run has only the position, and
its other fields read as 0."""
FIELDS = tuple(slice(*ends) for ends in pairwise(accumulate(FIELD_BYTES, initial=0)))
NUMBER_MAX = (1 << 48) - 1
MAC_BYTES = 10
"""A forger needs one HELLO for each guess."""
UNBOUND: MessageId = (0, 0)


class RollbackEvidence:
    """The issuing and the examination of one station's proofs."""

    def __init__(self, station: StationState) -> None:
        self._station = station
        self._key = b""

    def set_secret(self, secret: bytes) -> None:
        """Derive the key of proofs from a secret that every copy of this station's directory has, and no other."""
        self._key = blake2b(secret, digest_size=32, person=b"roamcast proof").digest()

    def proof(self, session: HostSession, *, precedes_commit: bool = False) -> bytes:
        """Return a proof for the next frame of a session; empty if the agent has the newest.

        A frame that `precedes_commit` must not name anything of this tick. If the station crashed before the commit,
        the host would return with the proof of a later state, and stop a station whose store is intact.
        """
        station, host = self._station, session.host_id.number
        position = station.committed_position if precedes_commit else station.table.last_position
        if position <= session.proven or not self._key:
            return b""
        # Not the current run, which may be uncommitted. Besides, an old copy that was started by mistake and has
        # written nothing must not give out proofs against the newer directory.
        run = 0
        for each in reversed(station.table.timeline.runs(station.own)):
            if each.position < position:
                run = each.id
                break
        session.proven = position
        (slot, n), number = (UNBOUND, 0) if precedes_commit else self._progress(host)
        values = position, run, slot, n, min(number, NUMBER_MAX)
        content = b"".join(map(int.to_bytes, values, FIELD_BYTES, strict=True))
        return content + self._mac(host, content)

    def may_have_missed(self, channel: Channel) -> None:
        """Have the next UACK or PONG repeat the proof, because its frame may have been dropped."""
        if (session := self._station.channels.get(channel)) is not None:
            session.proven = 0

    def _mac(self, host: int, content: bytes) -> bytes:
        return blake2b(content + host.to_bytes(8), digest_size=MAC_BYTES, key=self._key).digest()

    def _progress(self, host: int) -> tuple[MessageId, int]:
        """Return the entry that has bound the host's newest incarnation, and the last number accepted from that."""
        station = self._station
        if (bound := station.hosts.get(host)) is None:
            return UNBOUND, 0
        return bound.stamp[1:], station.registry.accepted(HostId(host, bound.incarnation))

    def reveals_rollback(self, host: int, proof: bytes) -> bool:
        """Return whether a host's proof contradicts this station's state. If so, raise the alarm that stops it."""
        if (lacking := self._contradiction(host, proof)) is not None:
            self._station.notice("alarm", "store-went-back", host=self._station.name_of(host), knows=lacking)
        return lacking is not None

    def _contradiction(self, host: int, proof: bytes) -> str | None:
        """Return what a host's proof shows that this station lacks; None if nothing, or if the proof is not valid."""
        content, mac = proof[:-MAC_BYTES], proof[-MAC_BYTES:]
        if not self._key or not compare_digest(mac, self._mac(host, content)):
            return None
        position, run, slot, n, number = (int.from_bytes(content[field]) for field in FIELDS)
        if (end := self._end_of(run, self._station.own)) is None:
            return "proof of a run"
        if position > end:
            return "proof of log entries"
        # The numbers begin anew with each binding. Otherwise a host could stop the station by binding an old
        # incarnation once more, and presenting the proof from its first life.
        binding, accepted = self._progress(host)
        return "proof of receipts" if binding in ((slot, n), UNBOUND) and number > accepted else None

    def names_lost_history(self, slot: int, proof: bytes) -> bool:
        """Return whether a host says that it has seen a history of `slot` which this restored station lacks.

        The proof's key has gone with the old station, so the answer may only affect that host.
        """
        position, run, *_ = (int.from_bytes(proof[:-MAC_BYTES][field]) for field in FIELDS)
        end = self._end_of(run, slot)
        return end is None or position > end

    def _end_of(self, id: int, slot: int) -> int | None:
        """Return the end of the log at the end of the run `id`, or None if this store has had no such run.

        `slot` is this station's, or that of the station whose store it continues.
        """
        station = self._station
        runs, end = station.table.timeline.runs, station.table.last_position
        for run in reversed(runs(slot) if slot == station.own else (*runs(slot), *runs(station.own))):
            if run.id == id:
                return end
            end = run.position
        return None if id else end
