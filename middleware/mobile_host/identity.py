"""The host's incarnation: a random 64-bit identity of its state, which is replaced when the state is lost."""

from __future__ import annotations

import random

from roamcast.middleware.mobile_host.attachment import Attachment
from roamcast.middleware.mobile_host.effect_buffer import EffectBuffer
from roamcast.middleware.mobile_host.effects import StateLost
from roamcast.middleware.mobile_host.optional_facts import expiring
from roamcast.middleware.mobile_host.session import Session
from roamcast.middleware.mobile_host.state import NewIncarnation, Queued


class Identity:
    """The incarnation of one host. A new incarnation names the station `enrolled_at` (a slot) as its last one."""

    def __init__(
        self, enrolled_at: int, effects: EffectBuffer, session: Session, attachment: Attachment, rng: random.Random
    ) -> None:
        self.renewed = False
        """Whether the incarnation was replaced and has not had a session yet."""
        self._enrolled_at = enrolled_at
        self._effects = effects
        self._session = session
        self._attachment = attachment
        self._rng = rng

    def restart(self, reason: str, last_number: int = 0) -> None:
        """Continue as a new incarnation on a new connection. If that happens twice in a row, pause first.

        The stations have the old incarnation's messages up to `last_number`.
        """
        self._effects.report("state-lost", reason=reason)
        self.new_incarnation(lost=True, last_number=last_number)
        self._session.inbox.notify(StateLost(0))
        if self.renewed:
            self._attachment.pause(reason)
        else:
            self.renewed = True
            self._attachment.start_round(self._attachment.station)

    def new_incarnation(self, lost: bool, last_number: int = 0) -> None:
        """Draw a new incarnation and renumber the unsent messages. `lost` means that there was an earlier one."""
        incarnation = 0
        while incarnation == 0:
            incarnation = self._rng.getrandbits(64)
        outbox = self._session.outbox
        unknown, moved = outbox.renumber(last_number)
        self._attachment.last = self._enrolled_at
        self._session.renew(incarnation)
        self._session.outcomes.renew(incarnation, unknown, moved, last_number)
        self._session.keys.renew(incarnation, moved)
        queued = (Queued(n, entry.to, entry.body, False, entry.kind) for n, entry in outbox.entries.items())
        self._effects.save(NewIncarnation(incarnation, self._enrolled_at, lost), *queued, *expiring(outbox.lifetimes))
