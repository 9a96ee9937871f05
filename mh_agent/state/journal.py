"""The agent's journal: a record of the messages that the application sent and received, as evidence for the audit.

`JournalingCore` extends the protocol core, and is imported only if a journal is requested. The events of a tick count
once the tick is over, because the same facts are then in the agent's state. The network thread writes them within a
second, or at once if BATCH_EVENTS are waiting or the agent is suspended. A killed process may lose that much, and the
next segment's header reports it. docs/internals/delivery-log.md lists the events.
"""

from __future__ import annotations

import logging
import time
from collections import deque
from collections.abc import Sequence
from contextlib import ExitStack
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path
from typing import Any, Final

from roamcast.middleware.mobile_host import effects as do
from roamcast.middleware.mobile_host.attachment import Phase
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.inbox import Entry
from roamcast.middleware.mobile_host.lifetimes import Lifetime
from roamcast.middleware.model.delivery_log import GAP, GIVEN, HEARD, LOST, SENT, SKIPPED
from roamcast.middleware.model.host_frames import DownFrame, LiveMsg
from roamcast.middleware.model.packs import ID_STEP
from roamcast.middleware.model.rows import Item, Kind, MessageId
from roamcast.middleware.model.settings import SECOND
from roamcast.transport.segment.files import SegmentFolder
from roamcast.transport.segment.format import JOURNAL, SegmentHeader
from roamcast.transport.segment.rows import Event

BATCH_EVENTS: Final = 256
BATCH_AGE: Final = SECOND
LIVE_MAX: Final = 4_096
"""Limit on remembered live messages, and on those waiting for an earlier acknowledgement. Others are not recorded."""
# The manual gives this name for the journal's logger.
_log = logging.getLogger("roamcast.transport.witness")


def _wall() -> int:
    return time.time_ns() // 1_000


def _software() -> str:
    try:
        return f"roamcast {version('roamcast')}"
    except PackageNotFoundError:
        return "roamcast"


def _addressee(to: str | None, kind: int) -> str:
    """Return the `addressee` column of `sent`: a host's name, '' for a broadcast, or '#' and a topic's name."""
    return to or "" if kind in (Kind.BROADCAST, Kind.MAIL) else f"#{to}"


class JournalingCore(AgentCore):
    """An AgentCore that also writes a journal. A full disk stops nothing: it is logged once and shown in `status`.

    Args:
        path: the journal's folder.
        group: the name of the host's group.
        resources: the journal is closed with this stack.
        arguments: those of AgentCore.

    Raises:
        FolderInUse, OSError: the folder cannot be used.
    """

    def __init__(self, path: Path, group: str, resources: ExitStack, **arguments: Any) -> None:
        self._group = group
        self._host: str = arguments["name"]
        self._software = _software()
        self._tick_events: list[Event] = []
        """Events of the current tick, or of the last one. They are not known to be in the agent's state yet."""
        self._unwritten: list[Event] = []
        """Events of earlier ticks."""
        self._due: int | None = 1
        """The time of the next write. The first is immediate, so that even a very short run leaves a segment."""
        self._unacknowledged: deque[tuple[int, str, tuple[int, ...]]] = deque()
        """(token, event, values) of deliveries, which are recorded when they are acknowledged."""
        self._live_deadlines: dict[MessageId, int] = {}
        """Received live message -> its monotonic deadline, computed from its frame alone."""
        self._incarnation: int = arguments["image"].incarnation
        self._folder = SegmentFolder(path, self._header)
        resources.callback(self._close_journal)
        super().__init__(**arguments)
        self.session.inbox.on_skipped = self._record_skipped

    def begin(self, now: int) -> None:
        """Open a tick, and confirm the events of the previous one."""
        super().begin(now)
        if self._tick_events and not self.unsaved:
            self._unwritten += self._tick_events
            self._tick_events = []

    def expire(self) -> None:
        """Run the timers, and write the journal if that is due."""
        super().expire()
        due = self._due_at()
        if due is not None and self._now >= due:
            self._write()

    def next_deadline(self) -> int | None:
        """Return the earlier of the core's deadline and the journal's."""
        return min((at for at in (super().next_deadline(), self._due_at()) if at is not None), default=None)

    def flush(self) -> list[do.AgentEffect]:
        """Close the tick, and schedule the writing of its events."""
        effects = super().flush()
        if self.session.incarnation != self._incarnation:
            self._begin_incarnation(effects)
        if self._tick_events and self._due is None:
            self._due = self._now + BATCH_AGE
        return effects

    def submit_many(
        self,
        bodies: Sequence[bytes],
        to: str | None = None,
        kind: Kind = Kind.BROADCAST,
        lifetime: Lifetime | None = None,
    ) -> range:
        """Queue messages and record `sent` for each."""
        inbox = self.session.inbox
        numbers = super().submit_many(bodies, to, kind, lifetime)
        for number in numbers:
            self._record(SENT, number, inbox.last_epoch, inbox.delivered_position, _addressee(to, kind))
        return numbers

    def withdraw(self, first: int) -> None:
        """Undo the messages from number `first` on, and their events."""
        del self._tick_events[first - self.session.outbox.highest - 1 :]
        super().withdraw(first)

    def take(self, limit: int = 1) -> do.Delivery | None:
        """Return the next delivery, and remember it until it is acknowledged."""
        inbox = self.session.inbox
        place = (inbox.last_epoch, inbox.delivered_position)
        delivery = super().take(limit)
        if isinstance(delivery, do.Run):
            self._record_given(delivery.first, len(delivery.bodies))
        elif isinstance(delivery, do.Delivered) and not delivery.retained:  # a retained message is outside the order
            self._record_given(delivery, 1)
        elif isinstance(delivery, do.LiveDelivered):
            self._record_live(delivery)
        elif isinstance(delivery, do.Discontinuity):
            self._unacknowledged.append((delivery.token, GAP, place))
        return delivery

    def receive(self, frame: DownFrame) -> None:
        """Process a frame, and remember the deadline of a live message."""
        if isinstance(frame, LiveMsg):
            if len(self._live_deadlines) >= LIVE_MAX:
                self._live_deadlines = {key: at for key, at in self._live_deadlines.items() if at >= self._now}
            if len(self._live_deadlines) < LIVE_MAX:
                self._live_deadlines[frame.id] = self._now + frame.left
        super().receive(frame)

    def ack(self, token: int) -> None:
        """Acknowledge deliveries and record them."""
        super().ack(token)
        while self._unacknowledged and self._unacknowledged[0][0] <= token:
            _, event, values = self._unacknowledged.popleft()
            self._record(event, *values)

    def status(self) -> dict[str, Any]:
        """Return the core's status, with the journal's last write error and its count of unwritten events."""
        return super().status() | {"journal": {"problem": self._folder.problem, "unwritten": self._folder.unwritten}}

    def _record(self, event: str, *values: Any) -> None:
        self._tick_events.append((event, _wall(), values))

    def _record_given(self, first: do.Delivered, count: int) -> None:
        """Record `count` consecutive messages of one entry, once they are acknowledged."""
        slot, n = first.id
        for step in range(count):
            values = (*first.place, slot, n % ID_STEP, first.incarnation32, first.number + step)
            self._unacknowledged.append((first.token + step, GIVEN, values))

    def _record_skipped(self, entry: Entry, item: Item, numbers: range) -> None:
        """Record expired messages at their place in the stream, once they are acknowledged."""
        if entry.retained:
            return
        for number in numbers:
            given = (entry.last_epoch, entry.position, item.slot, item.n, item.incarnation32, number)
            for event, values in ((GIVEN, given), (SKIPPED, (item.slot, item.n))):
                if entry.acked:
                    self._record(event, *values)
                else:
                    self._unacknowledged.append((entry.token, event, values))

    def _record_live(self, live: do.LiveDelivered) -> None:
        """Record a live delivery (the event `heard`). It needs no acknowledgement, but follows earlier deliveries."""
        stamp, slot = live.id
        deadline = self._live_deadlines.get(live.id)
        if deadline is None or len(self._unacknowledged) >= LIVE_MAX:
            return
        inbox = self.session.inbox
        values = (
            inbox.last_epoch,
            inbox.delivered_position,
            slot,
            stamp,
            self.session.outbox.highest,
            deadline - self._now,
        )
        if self._unacknowledged:
            self._unacknowledged.append((live.token, HEARD, values))
        else:
            self._record(HEARD, *values)

    def _begin_incarnation(self, effects: list[do.AgentEffect]) -> None:
        """Write the old incarnation's events, then record `lost`, and `sent` again for each renumbered message."""
        if self._unwritten:
            self._write()
        self._incarnation = self.session.incarnation
        self._record(LOST)
        entries = self.session.outbox.entries
        for effect in effects:
            if isinstance(effect, do.Receipt) and effect.state == "renumbered":
                entry = entries[effect.became]
                self._record(SENT, effect.became, 0, 0, _addressee(entry.to, entry.kind))

    def _due_at(self) -> int | None:
        """Return the time of the next write, which is now if a batch is full. A suspended agent must set no timer."""
        if self.phase in (Phase.OFF, Phase.ENDED):
            return None if self._due is None or self.unsaved else self._now
        is_full = len(self._unwritten) + len(self._tick_events) >= BATCH_EVENTS
        return self._now if is_full and not self.unsaved else self._due

    def _write(self) -> None:
        events, self._unwritten = self._unwritten, []
        self._due = self._now + BATCH_AGE if self._tick_events else None
        previous_problem = self._folder.problem
        self._folder.write(events, _wall(), self._incarnation)
        if self._folder.problem is not None and previous_problem is None:
            _log.error("%s: the journal cannot be written: %s", self._host, self._folder.problem)

    def _close_journal(self) -> None:
        """Write the confirmed events and close. Unconfirmed ones may not be saved, and leave the segment unclosed."""
        if self._unwritten:
            self._write()
        self._folder.close(_wall(), whole=not self._tick_events)

    def _header(self, seq: int, prev: bytes, note: str, opened: int) -> SegmentHeader:
        return SegmentHeader(
            writer=JOURNAL,
            group=self._group,
            id=self._host,
            incarnation=self._incarnation,
            seq=seq,
            prev=prev,
            opened=opened,
            software=self._software,
            note=note,
        )
