"""Idempotency keys, with which an application can repeat a sending call. They never leave the host.

A key is saved in the same `Save` as its messages, so a crash leaves both or neither. It names those messages, and
outcomes.py knows what became of them. Keys outlive an incarnation, because its messages may have arrived.
"""

from __future__ import annotations

from roamcast.middleware.mobile_host.effect_buffer import EffectBuffer
from roamcast.middleware.mobile_host.key_table import Run, rows_of
from roamcast.middleware.mobile_host.optional_facts import Keyed, KeysTrimmed
from roamcast.middleware.mobile_host.outbox import Outbox
from roamcast.middleware.mobile_host.outcomes import Numbered
from roamcast.middleware.mobile_host.state import AgentImage


class IdempotencyKeys:
    """The digests of the newest `limit` keys, and of all whose messages are in the outbox."""

    def __init__(self, image: AgentImage, limit: int, outbox: Outbox, effects: EffectBuffer) -> None:
        self._table = image.keys.copy()
        self._incarnation32 = image.incarnation & 0xFFFFFFFF
        self._limit = limit
        self._outbox = outbox
        self._effects = effects

    def __contains__(self, digest: object) -> bool:
        return digest in self._table

    def messages(self, digest: bytes) -> list[Numbered]:
        """Return the messages that were queued under a known key."""
        return [(incarnation32, number) for incarnation32, numbers in self._table.runs(digest) for number in numbers]

    def add(self, digest: bytes, numbers: range) -> None:
        """Save a new key for messages that were queued in this tick. An empty batch does not use its key."""
        if numbers:
            self._save(digest, [(self._incarnation32, numbers)])

    def trim(self) -> None:
        """Forget the keys beyond the limit. Call this before a tick that adds keys, because that may be withdrawn."""
        table = self._table
        keep = len(table)
        for digest in table:
            if keep <= self._limit or table.reaches(digest, self._incarnation32, self._outbox.first_unacked):
                break
            keep -= 1
        if keep < len(table):
            table.trim(keep)
            self._effects.save_lazily(KeysTrimmed(keep))

    def withdraw(self, first: int) -> None:
        """Free the keys of the messages from number `first` on, whose Save failed."""
        self._table.withdraw(self._incarnation32, first)

    def renew(self, incarnation: int, moved: list[tuple[int, int]]) -> None:
        """Start a new incarnation, in which the keys follow the messages that `Outbox.renumber` has `moved`."""
        former, self._incarnation32 = self._incarnation32, incarnation & 0xFFFFFFFF
        if not moved:
            return
        became = {(former, old): (self._incarnation32, new) for old, new in moved}
        for digest in [digest for digest in self._table if self._table.reaches(digest, former, moved[0][0])]:
            self._save(digest, _runs_of([became.get(message, message) for message in self.messages(digest)]))

    def _save(self, digest: bytes, runs: list[Run]) -> None:
        rows = rows_of(digest, runs)
        self._table.update(rows)
        self._effects.save(Keyed(rows))


def _runs_of(messages: list[Numbered]) -> list[Run]:
    runs: list[Run] = []
    for incarnation32, number in messages:
        continues = runs and runs[-1][0] == incarnation32 and runs[-1][1].stop == number
        first = runs.pop()[1].start if continues else number
        runs.append((incarnation32, range(first, number + 1)))
    return runs
