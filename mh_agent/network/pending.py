"""The core's network effects on their way to the link, and the rules that make them wait.

Frames normally leave at the end of the call that produced them. They wait

- for the network thread, behind a change of the connection;
- for a deferred sync;
- for further messages, while the application sends in quick succession and an earlier message is unconfirmed, as in
  Nagle's algorithm. Messages that leave together share a frame, a commit at the station and a confirmation.
  `Agent.flush` and `Receipt.wait` end this wait.

While a message waits, the core may replace its frame by a pack that also has the next messages.
"""

from __future__ import annotations

from typing import Final, cast

from roamcast.mh_agent.network.uplink_queue import LiveLoad
from roamcast.middleware.mobile_host.effects import Connect, Disconnect, SendLive, SendUp
from roamcast.middleware.model.host_frames import Data, TopicData
from roamcast.middleware.model.settings import MS

HOLD: Final = 10 * MS
"""The longest wait for further messages, and the longest pause between two that counts as quick succession."""
HELD_MESSAGES_MAX: Final = 24

NetworkEffect = Connect | Disconnect | SendUp


class PendingEffects:
    """The effects that the link has not got yet, in order. Guarded by the agent's lock; times are those of `clock`."""

    def __init__(self) -> None:
        self.live = LiveLoad()
        self.changes_requested = 0
        """Connects and disconnects that the core has requested."""
        self.changes_done = 0
        """Connects and disconnects that the network thread has performed."""
        self.sync_due = False
        """A message was written and not synced."""
        self.syncing = False
        """The network thread is syncing such messages."""
        self.held_until: int | None = None
        """The end of the wait for further messages; None unless the frames wait only for that."""
        self._effects: list[NetworkEffect] = []
        self._submitted_at = -HOLD
        self._messages = 0
        """The messages that were added since no effect was waiting."""
        self.may_extend_last = False
        """Whether the last effect is the frame of a message or pack that a longer pack can still replace."""

    def __len__(self) -> int:
        return len(self._effects)

    @property
    def is_changing_connection(self) -> bool:
        """Whether a connect or disconnect is outstanding."""
        return self.changes_done != self.changes_requested

    @property
    def needs_thread(self) -> bool:
        """Whether the network thread must act before anything can leave."""
        return self.sync_due or self.is_changing_connection

    def begin_sync(self) -> int:
        """Note that the network thread takes over a due sync. Return the number of effects that may leave after it."""
        self.syncing, self.sync_due = self.sync_due, False
        if self.syncing:  # a longer pack would need another sync
            self.may_extend_last = False
        return len(self._effects)

    def add(self, effect: NetworkEffect) -> None:
        """Append an effect."""
        if type(effect) is SendUp and isinstance(frame := effect.frame, (Data, TopicData)):
            self._messages += frame.count
            self.may_extend_last = True
        else:
            self.may_extend_last = False
        self._effects.append(effect)
        if type(effect) is SendUp:
            return
        self.held_until = None
        if isinstance(effect, SendLive):
            self.live.add(effect.frame.body)
        else:
            self.changes_requested += 1

    def withhold_last(self) -> Data | TopicData:
        """Remove and return the last frame, so that it cannot leave while the core extends it."""
        frame = cast("Data | TopicData", cast(SendUp, self._effects.pop()).frame)
        self._messages -= frame.count
        self.may_extend_last = False
        return frame

    def hold(self, now: int, behind_unconfirmed: bool) -> bool:
        """Record that messages were submitted. Return whether their frames should wait for further ones."""
        is_quick = now - self._submitted_at < HOLD
        self._submitted_at = now
        if not (behind_unconfirmed and is_quick and self._messages < HELD_MESSAGES_MAX):
            return False
        self.held_until = self.held_until or now + HOLD
        return now < self.held_until

    def take(self, count: int) -> list[NetworkEffect]:
        """Remove and return the first `count` effects."""
        effects, self._effects = self._effects[:count], self._effects[count:]
        self.held_until = None
        if not self._effects:
            self._messages = 0
            self.may_extend_last = False
        if self.live:
            for effect in effects:
                if isinstance(effect, SendLive):
                    self.live.remove(effect.frame.body)
        return effects
