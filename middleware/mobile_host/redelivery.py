"""Recognise the events that the application may have been given before, also by an earlier run.

The messages of one origin arrive in order, so one *mark* per slot covers all that were given. Before the first message
that the saved marks do not cover is given, they are raised over the whole buffer: one write per frame at most. The end
of a session saves the exact marks. After a crash, the messages that had reached the agent count as redelivered.

A mark is a *rank*: an entry's `n` times the largest size of a pack, less the messages of its pack that it leaves out.

Marks are written but not synced, except for a session's first record, which names the current boot of the operating
system. If a later boot finds that record, further marks may have been lost with the power. The agent is then in *doubt*
about all messages, as is a new incarnation that replaces an older one. The doubt ends with the backlog, at the
position that a PONG names. It also ends after more messages than a station sends without an ACK.

A state that has had a session, and has neither marks nor `Marking`, starts in doubt too.

With a resume token, the station's `Grant.past` covers everything that was given, and replaces the doubt. It also
replaces the marks of unacknowledged messages at another station, which may know a resent message under another id.

If such a message was lost with a station, its sender may resend it at any time. Every message of this run then counts
as redelivered.
"""

from __future__ import annotations

from collections.abc import Iterable

from roamcast.middleware.mobile_host.backlog import BacklogMark
from roamcast.middleware.mobile_host.effect_buffer import EffectBuffer
from roamcast.middleware.mobile_host.effects import Delivered, Notice, SubscriptionEnded
from roamcast.middleware.mobile_host.optional_facts import Marking, Unread
from roamcast.middleware.mobile_host.session import ITEM_OVERHEAD, Session
from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.mobile_host.state import AgentImage, Given
from roamcast.middleware.model.host_frames import Msg, Pong, Welcome
from roamcast.middleware.model.packs import ID_STEP, MESSAGES_MAX
from roamcast.middleware.model.rows import Kind, entry

UNKNOWN_BOOT = "unknown"
"""Stands for a boot that cannot be told from others."""
_SUB = Kind.SUB  # reading a member of an enum is slow


class Redelivery:
    """The marks of one agent.

    Args:
        boot: identifies the current boot of the operating system. It is empty for a driver that never calls `check`;
            nothing is then saved or sent.
    """

    def __init__(
        self, image: AgentImage, settings: AgentSettings, session: Session, effects: EffectBuffer, boot: str
    ) -> None:
        stored = image.given
        self._settings = settings
        self._session = session
        self._inbox = session.inbox
        self._effects = effects
        self._boot = boot
        self._given = {slot: n * MESSAGES_MAX - entry(image.unread, slot) for slot, n in stored.marks}
        """Slot -> rank: messages of that slot up to that rank may have been given."""
        self._saved: dict[int, int] = {}
        """The marks that this session has saved."""
        self._inherited = dict(self._given)
        """The marks of messages that an earlier run may have left unacknowledged."""
        self._has_saved_marks = bool(stored.boot or stored.marks or stored.doubt)
        self._last_station = image.last
        self._old_notices = self._inbox.notices_waiting
        self._fresh_sub: tuple[int, int] | None = None
        """The place of the last SUB, if it was given for the first time."""
        self.doubt = stored.doubt or stored.boot == UNKNOWN_BOOT or stored.boot not in ("", boot)
        self._is_marking = image.is_marking
        # A state from release 0.1.0 has no marks. A message that was delivered and not acknowledged then would come
        # again without the flag `redelivered`.
        if boot and image.last_epoch and not (image.is_marking or self._has_saved_marks):
            self.doubt = True
        self._has_orphans = False
        self._window = 0
        self._entries = 0
        self._messages = 0
        self._bytes = 0
        """The entries that this session has received in doubt, their messages and their size."""
        self._idle_pongs = 0
        self._backlog = BacklogMark(session)

    def check(self, delivery: Delivered | Notice, count: int = 1) -> int:
        """Record that `count` events are being given: `delivery` and those behind it in its pack.

        Returns:
            The number of those that may have been given before. They are the first ones.
        """
        if type(delivery) is not Delivered:
            # A later session can repeat the end of all subscriptions, which has no id to tell it from a new end.
            ends_all = type(delivery) is SubscriptionEnded and not delivery.topic
            return ends_all or delivery.token <= self._old_notices
        if delivery.retained:  # outside the order of its origin; it is new if its SUB is
            return delivery.place != self._fresh_sub
        slot, n = delivery.id
        rank = _rank(n) + count - 1
        fresh = rank - self._given.get(slot, 0)
        if fresh > 0:
            self._given[slot] = rank
            if rank > self._saved.get(slot, 0):
                ahead = self._inbox.buffered
                self._saved = _merged(self._given, self._buffered()) if ahead else self._given.copy()
                self._save()
        if delivery.kind is _SUB:
            self._fresh_sub = None if fresh <= 0 or self.doubt else delivery.place
        return count if fresh <= 0 or self.doubt or self._has_orphans else max(0, count - fresh)

    def session_opened(self, frame: Welcome, station: int, joined: bool) -> None:
        """Start a session. `joined` means that the stations know an older incarnation of this host."""
        if not self._boot:
            return
        self._window = frame.window_entries
        self._entries = self._messages = self._bytes = self._idle_pongs = 0
        self._backlog = BacklogMark(self._session)
        self._inherited = self._unacknowledged(self._inherited)
        # The old incarnation's recent messages are still in the log, so their positions do not tell them from new ones.
        # The application may have handled any of them before it lost its state.
        self.doubt |= joined
        if not self._is_marking:
            self._is_marking = True
            self._effects.save(Marking())
        if frame.grant is not None:
            past = _ranks(enumerate(frame.grant.past))
            for slot in [slot for slot, rank in self._inherited.items() if rank > past.get(slot, 0)]:
                self._has_orphans = True
                self._inherited[slot] = self._given[slot] = past.get(slot, 0)
        if frame.grant is not None and (self.doubt or (self._inherited and station != self._last_station)):
            self._last_station = station
            self._end_doubt(past)
        elif self.doubt:
            self._save()
            self._session.ping()

    def received_in_doubt(self, frame: Msg | Pong) -> None:
        """Follow the backlog until its end is known. Later messages are certainly new."""
        if isinstance(frame, Msg):
            self._idle_pongs = 0
            self._entries += len(frame.entries)
            self._messages += sum(one.count for _, one in frame.entries)
            self._bytes += sum(
                2 * ITEM_OVERHEAD + len(one.sender + one.topic) + len(one.body) for _, one in frame.entries
            )
        else:
            self._idle_pongs = self._idle_pongs + 1 if self._window_is_open() else 0
        self._backlog.update()
        if self._backlog.is_received or self._entries > self._window * self._settings.window_excess:
            self._end_doubt(self._buffered())
        # The stream need not reach the position that a PONG has named, because the last entries may be for other hosts.
        # Without another PING, new messages would count as redelivered until the next regular one.
        elif self._idle_pongs == 1 and not self._session.liveness.awaits_pong:
            self._session.ping()

    def session_closed(self) -> None:
        """Save the exact marks of the messages that can come again. Nothing new is given until the next session."""
        self._saved = {}
        if self._has_saved_marks:
            self._save()

    def _window_is_open(self) -> bool:
        """Return whether the station would have sent more if it had any, at least after the last PING."""
        options = self._session.options
        if self._inbox.pages.is_awaited:
            return False
        is_little = options is not None and 2 * self._messages < self._window and 2 * self._bytes < options.window_bytes
        return is_little or not self._inbox.unacknowledged

    def _buffered(self) -> dict[int, int]:
        return _ranks(self._inbox.newest_buffered().items())

    def _end_doubt(self, backlog: dict[int, int]) -> None:
        """Replace the doubt by marks that cover the whole `backlog`."""
        self.doubt = False
        self._given = _merged(self._given, backlog)
        self._inherited = self._unacknowledged(self._given)
        self._saved = self._saved and _merged(self._saved, backlog)
        self._save()

    def _unacknowledged(self, marks: dict[int, int]) -> dict[int, int]:
        seen, within = self._inbox.seen, self._inbox.open_packs.last_acked
        return {
            slot: rank
            for slot, rank in marks.items()
            if rank > seen.get(slot, 0) * MESSAGES_MAX and rank > _rank(within.get(slot, 0))
        }

    def _save(self) -> None:
        """Save this session's marks, which are ahead of what was given, or the exact ones if it has none."""
        marks = self._saved or self._unacknowledged(self._given)
        self._has_saved_marks = bool(marks or self.doubt)
        entries = tuple([(slot, -(-rank // MESSAGES_MAX)) for slot, rank in marks.items()])
        self._effects.save(Given(entries, self._boot if self._saved else "", self.doubt))
        if not self._saved and any(rank % MESSAGES_MAX for rank in marks.values()):
            self._effects.save(Unread(tuple(-marks.get(slot, 0) % MESSAGES_MAX for slot in range(max(marks) + 1))))


def _rank(n: int) -> int:
    """Return the mark that ends with the message whose id has this `n`."""
    return n % ID_STEP * MESSAGES_MAX - n // ID_STEP


def _ranks(ids: Iterable[tuple[int, int]]) -> dict[int, int]:
    """Return the marks that cover these whole entries."""
    return {slot: n * MESSAGES_MAX for slot, n in ids}


def _merged(marks: dict[int, int], others: dict[int, int]) -> dict[int, int]:
    return marks | {slot: n for slot, n in others.items() if n > marks.get(slot, 0)}
