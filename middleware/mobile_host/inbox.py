"""The host's incoming stream: deliver each message once, across sessions and crashes.

An entry is first *buffered* (received), then *delivered* (the application took it), then *acknowledged*. Positions
belong to one session. The *cursor* is the position before the first unacknowledged entry, or the last position received
if there is none.

**Replay.** This is the path without a resume token. Stored hosts that have none return through it, and use it until
their token is valid.

From a HELLO until the next WELCOME the cursor is frozen, because the station may resume from any cursor
that it has received. Delivered but unacknowledged entries are remembered by their id (slot, n). An entry that is
acknowledged while its position in the next session is unknown is a *late acknowledgement*, and is saved by its id. When
the replay brings a remembered message, it takes its new position without being delivered again. A late acknowledgement
is removed in the same Save as the cursor that covers it.

Remembered ids do not accumulate. Within a session the messages of one origin arrive in order, so the arrival of (k, n)
drops all remembered ids of k below n: those messages were discarded in a gap. For an origin that stays silent after a
gap, `late_max` bounds the late acknowledgements. They outlive an incarnation, because the next one's stream may repeat
old messages. Dropping all ids at a gap would be wrong: a record that expired at an earlier station may replay messages
that the previous station had sent.

**Resume token.** Once the host has a token (`resume_token.py`), the next session starts after the last delivered
entry, so nothing is replayed to the same process, and remembered ids and late acknowledgements are not needed.

**Retained messages.** A retained message arrives at the position of its SUB and may be older than earlier ones. It is
outside the order: it is not remembered by id, and does not affect `seen`. Its SUB's entry refers to it, so a replay
delivers it again only if it is a different message. The cursor passes the SUB when both are acknowledged. Only the
cursor makes that acknowledgement durable, so after a crash the retained message is repeated even if the SUB is not.

The retained messages of a wildcard are outside the order too, but the cursor does not wait for them: see
`retained_pages.py`.

**Packs.** A pack is one entry, which is delivered and acknowledged with its last message. `open_packs.py` keeps track
of the messages before that one.

**Presence** that is outdated (`presence_order.py`) is skipped, and counts as acknowledged.

**Expired messages** are skipped when their turn comes. Each is acknowledged with the delivery before it, and remembered
like that one, so that a station with a slower clock cannot replay it after its successors.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from itertools import takewhile
from typing import NamedTuple

from roamcast.middleware.errors import LocalProtocolError
from roamcast.middleware.mobile_host.effects import (
    Delivered,
    Discontinuity,
    LiveDelivered,
    Notice,
    Run,
    StateLost,
    SubscriptionEnded,
)
from roamcast.middleware.mobile_host.ended import EndedSubscriptions
from roamcast.middleware.mobile_host.fingerprints import fingerprint_of, row_of
from roamcast.middleware.mobile_host.lifetimes import StationClock
from roamcast.middleware.mobile_host.live_age import LiveAge
from roamcast.middleware.mobile_host.open_packs import OpenPack, OpenPacks, Part
from roamcast.middleware.mobile_host.optional_facts import PresenceValue, Present
from roamcast.middleware.mobile_host.presence_order import PresenceOrder
from roamcast.middleware.mobile_host.repeats import Repeats
from roamcast.middleware.mobile_host.resume_token import TokenTracker
from roamcast.middleware.mobile_host.retained_pages import RetainedPages, Transfer
from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.mobile_host.state import AgentImage, Fact, LateAck, Told, Unfinished
from roamcast.middleware.model import packs
from roamcast.middleware.model.host_frames import Grant
from roamcast.middleware.model.rows import (
    MESSAGE_KINDS,
    PRESENCE_KINDS,
    SUBSCRIPTION_KINDS,
    Item,
    Kind,
    MessageId,
    has_expired,
    numbers_of,
)

PLAIN_KINDS = frozenset({Kind.BROADCAST, Kind.MAIL, Kind.TOPIC})
"""The frequent kinds, to which no special rule applies."""


class Entry:
    """The state of one message or pack of the stream, or of a retained message, without its content."""

    __slots__ = (
        "acked",
        "count",
        "fingerprint",
        "last_epoch",
        "late",
        "n",
        "number",
        "pack",
        "position",
        "presence",
        "retained",
        "retained_entry",
        "size",
        "slot",
        "token",
        "transfer",
        "unrepeatable",
    )

    def __init__(self, slot: int, n: int, size: int, retained: bool = False) -> None:
        self.slot = slot
        self.n = n
        self.count = 1
        """The number of its messages."""
        self.pack: OpenPack | None = None
        """Set for a pack once its turn has come."""
        self.size = size
        """The bytes that it counts towards the next ACK."""
        self.number = 0
        """For the host's own SUB, its sequence number. For a retained message of a wildcard, its owner's number."""
        self.fingerprint: bytes | None = None
        """For a message in a session with a resume token, its row as in `fingerprints.py`."""
        self.presence: PresenceValue | None = None
        """Set for delivered presence."""
        self.last_epoch = 0
        """The epoch of the session in which it was last received."""
        self.position = 0
        """Its position in the stream of session `last_epoch`. A replay assigns a new one, so positions from different
        sessions must not be compared."""
        self.token = 0
        """Its number among this process's deliveries, which `ack` takes; 0 until it is delivered. This is not the
        resume token."""
        self.acked = False
        self.late = False
        """Whether its acknowledgement is saved by its id, because the cursor does not cover it."""
        self.retained = retained
        self.unrepeatable = retained
        """Whether it can never be replayed under its id, so that a late acknowledgement is not needed."""
        self.retained_entry: Entry | None = None
        """For a SUB, the retained message that came with it, in its last session or an earlier one."""
        self.transfer: Transfer | None = None
        """For a SUB to a wildcard and for its retained messages, their transfer."""

    @property
    def passed(self) -> bool:
        """Whether it has been delivered, or needs no delivery."""
        return self.acked or self.token > 0

    @property
    def settled(self) -> bool:
        """Whether it is acknowledged, together with any retained message that came with it in this session."""
        retained_entry = self.retained_entry
        return self.acked and (
            retained_entry is None or retained_entry.acked or retained_entry.last_epoch != self.last_epoch
        )


class _BufferedLive(NamedTuple):
    """A live message that waits for its turn."""

    after_entries: int
    """Its turn comes once `Inbox._dequeued` has reached this, and `after_notices` notices have been delivered."""
    after_notices: int
    deadline: int
    """Its deadline in monotonic microseconds."""
    station_deadline: int
    """Its deadline by the station's clock, in microseconds."""
    message: LiveDelivered


class Inbox:
    """One host's incoming stream. The session saves and clears `facts`, `covered_late` and `seen_changes`."""

    def __init__(self, image: AgentImage, settings: AgentSettings) -> None:
        self.last_epoch = image.last_epoch
        self.position = image.cursor
        """The last position received."""
        self.frozen = False
        """Set from a HELLO until the next WELCOME. The cursor does not move meanwhile."""
        self.facts: list[Fact] = []
        self.covered_late: list[MessageId] = []
        """Late acknowledgements that the next Acked fact removes."""
        self.unreported = 0
        """Messages that the cursor has passed since the last ACK, PING or HELLO."""
        self.unreported_bytes = 0
        self.seen = dict(image.seen)
        """Slot -> n: each message of that slot up to n is covered by the cursor, or was not for this host. Empty until
        a station has reported the starting point."""
        self.seen_changes: dict[int, int] = {}
        """Entries of `seen` that have not been saved."""
        self._settings = settings
        self._buffer: deque[tuple[Entry, Item, bool]] = deque()
        """Buffered entries, each with its content and whether this host sent it."""
        self._bodies: list[bytes] = []
        """The payloads of the pack at the head of the buffer, once this session has delivered one of them."""
        self._buffered_packed = 0
        """By how many the undelivered messages exceed the buffered entries."""
        self._queue: deque[Entry] = deque()
        """The session's entries after the cursor, in order of position."""
        self._queued_packed = 0
        """By how many their messages exceed them."""
        self.open_packs = OpenPacks(image.open_packs)
        self._dequeued = 0
        """The total number of entries that have left the buffer. It orders notices and live messages among them."""
        self._delivered: deque[Entry | Part | Notice] = deque()
        """Deliveries that are not acknowledged, in order of tokens."""
        self._notices: deque[tuple[int, Notice]] = deque()
        """Undelivered notices, each with the value of `_dequeued` at which it is next."""
        self._notices_delivered = 0
        self._live: deque[_BufferedLive] = deque()
        self._live_bytes = 0
        self._age = LiveAge()
        self.clock = StationClock()
        self.on_skipped: Callable[[Entry, Item, range], None] | None = None
        """Called with each expired entry, and the sequence numbers in it that the application does not get. The entry
        is acknowledged, or has the token that will acknowledge it."""
        self.live_delivered = 0
        self.live_expired = 0
        """Live messages that were dropped, because they were too old or the buffer was full."""
        self._presence = PresenceOrder(image.presences)
        self._subscribed: dict[str, MessageId] = {}
        """Topic -> the id of this host's last delivered SUB."""
        self._late: dict[MessageId, Entry] = {}
        """The late acknowledgements, oldest first. There are at most `late_max`."""
        self._remembered: dict[int, deque[Entry]] = {}
        """Origin -> entries from earlier sessions that have not been replayed yet, ascending."""
        self._token = 0
        """The token of the last delivery."""
        self._skipped_after = 0
        """The token of the delivery before the last expired message."""
        self._token_at_open = 0
        """The token of the last delivery before the current session."""
        self.resume = TokenTracker(image.token)
        self.pages = RetainedPages(image.unfinished)
        self.repeats = Repeats(image.unstable)
        for slot, n in image.late:
            entry = Entry(slot, n, 0)
            entry.acked = entry.late = True
            self._late[slot, n] = entry
        self._ended = EndedSubscriptions(image.ended)
        if image.lost:
            self.notify(StateLost(0))
        if image.gap:
            self.notify(Discontinuity(0))
        for notice in self._ended.unacknowledged():
            self.notify(notice)

    # ---- positions ----

    @property
    def cursor(self) -> int:
        """The position up to which the application has acknowledged everything."""
        return self._queue[0].position - 1 if self._queue else self.position

    @property
    def delivered_position(self) -> int:
        """The last position delivered. A SUB counts without its retained message, and a pack from its first message."""
        if not self._buffer:
            return self.position
        first = self._buffer[0][0]
        if first.last_epoch != self.last_epoch:
            return self.cursor
        return first.position if first.retained or self._bodies else first.position - 1

    @property
    def buffered(self) -> int:
        """The number of events that were received and not delivered yet, without notices and live messages."""
        return len(self._buffer) + self._buffered_packed

    @property
    def unacknowledged(self) -> int:
        """The number of the session's unacknowledged messages, and of a wildcard's outstanding retained messages."""
        pack = self._queue[0].pack if self._queued_packed else None
        return self.unacknowledged_entries + self._queued_packed - (pack.acked if pack else 0)

    @property
    def unacknowledged_entries(self) -> int:
        """The same as `unacknowledged`, with each pack counted as one."""
        return len(self._queue) + self.pages.unacknowledged

    @property
    def in_window(self) -> int:
        """The number of messages that the station's window counts. It counts the oldest entry as one."""
        return self.unacknowledged_entries + self._queued_packed - (self._queue[0].count - 1 if self._queue else 0)

    @property
    def unacknowledged_bytes(self) -> int:
        """The size of the session's entries after the cursor. This takes time in proportion to their number."""
        return sum(entry.size for entry in self._queue)

    @property
    def holds_skipped(self) -> bool:
        """Whether expired messages wait for the acknowledgement of the last delivery."""
        return bool(self._delivered) and self._skipped_after == self._token

    @property
    def notices_waiting(self) -> int:
        """The number of notices that were not delivered yet."""
        return len(self._notices)

    def newest_buffered(self) -> dict[int, int]:
        """Return for each slot the highest n among the buffered entries, without retained messages."""
        return {entry.slot: entry.n for entry, _, _ in self._buffer if not entry.retained}

    # ---- session ----

    def freeze(self) -> None:
        """Freeze the cursor, because a HELLO reports it."""
        self.frozen = True
        self.unreported = self.unreported_bytes = 0

    def drop_buffer(self) -> None:
        """Drop everything undelivered at the end of a session. The next session replays the durable messages."""
        self._live.clear()
        self._live_bytes = self._buffered_packed = 0
        self._bodies = []
        # The next session replays every message that was not delivered. One that also stayed in the buffer would be
        # delivered twice.
        kept = sum(1 for _ in takewhile(self._outlives_session, (entry for entry, _, _ in self._buffer)))
        while len(self._buffer) > kept:
            entry = self._buffer.pop()[0]
            if entry.transfer is not None and entry.retained:
                self.pages.release(entry.transfer, entry.size)
        self._notices = deque((min(at, self._dequeued + kept), notice) for at, notice in self._notices)
        self.resume.close()
        self.pages.close()

    def _outlives_session(self, entry: Entry) -> bool:
        """Return whether an entry at the head of the buffer is a retained message that no replay brings again.

        Its SUB has been delivered already. A session with a resume token does not replay that SUB, and the transfer of
        a wildcard's retained messages continues after the last one received.
        """
        return entry.retained and (self.resume.is_valid or entry.transfer is not None)

    def open(self, last_epoch: int, at: int, gap: bool, now: int, reading: int, grant: Grant | None = None) -> None:
        """Start a session whose positions begin after `at`. `reading` is the station's clock, or 0 if unknown."""
        self.last_epoch = last_epoch
        self.position = at
        self.frozen = False
        self._age.reset()
        if reading:
            self._age.observe(now, reading)
        self._queue.clear()
        self._queued_packed = self.unreported = self.unreported_bytes = 0
        if gap:
            self.notify(Discontinuity(0))
            # The newest presence of a host may have been lost with a station. If the agent kept that value, it would
            # skip the report that the host's previous session has ended, and the host would seem to stay online.
            self._forget_presence()
        self._token_at_open = self._token
        self.resume.open(grant, at)
        self.pages.open()
        if grant is not None:
            self._find_orphans(grant)
        keep = list(self._late.values())
        if not self.resume.is_valid:
            # The application has read message (2, 1), and the link breaks before it acknowledges. The new session
            # replays the message under another position, and only its id shows that it must not be delivered again.
            keep += [entry for entry in self._delivered if isinstance(entry, Entry) and not entry.unrepeatable]
        by_origin: dict[int, list[Entry]] = {}
        for entry in keep:
            by_origin.setdefault(entry.slot, []).append(entry)
        self._remembered = {
            slot: deque(sorted(entries, key=lambda entry: entry.n)) for slot, entries in by_origin.items()
        }
        self._advance_token()

    def _forget_presence(self) -> None:
        self._presence = PresenceOrder({})
        for entry in self._delivered:
            if isinstance(entry, Entry):
                entry.presence = None

    def _find_orphans(self, grant: Grant) -> None:
        given = (entry for entry in self._delivered if isinstance(entry, Entry))
        self.repeats.open(grant.past, [one.fingerprint for one in given if one.fingerprint])

    def renew(self) -> None:
        """Start a new incarnation, which has no session and has acknowledged nothing."""
        self.last_epoch = 0
        self.position = 0
        self.seen = {}
        self.seen_changes = {}
        self._queue.clear()
        self._dequeued += len(self._buffer)
        self._buffer.clear()
        self._bodies = []
        self._buffered_packed = self._queued_packed = 0
        self._ended = EndedSubscriptions({})
        self.resume = TokenTracker(AgentImage().token)
        self.pages = RetainedPages(Unfinished())
        for delivery in self._delivered:
            if isinstance(delivery, Entry):
                delivery.transfer = None
        self._notices = deque((at, notice) for at, notice in self._notices if not isinstance(notice, SubscriptionEnded))

    def notify(self, notice: Notice) -> None:
        """Queue a notice behind the buffered entries, unless an equal one is already waiting."""
        if all(waiting != notice for _, waiting in self._notices):
            self._notices.append((self._dequeued + len(self._buffer), notice))

    def end_subscriptions(self, ended: tuple[tuple[int, int, str], ...], welcome: bool) -> None:
        """Process a station's list of ended subscriptions, from its WELCOME or from UNSUBSCRIBED."""
        notices, fact = self._ended.receive(ended, self.last_epoch, welcome)
        # A station ends the subscription (1, 3). The host subscribes again and is given the new SUB (1, 5), before the
        # report of that end arrives. A notice at that point would tell the application that its current subscription
        # has ended.
        superseded = {notice.sub for notice in notices if self._is_former(notice)}
        for notice in notices:
            if notice.sub not in superseded:
                self.notify(notice)
        # The session's first ACK tells the station that it can stop repeating these ends. If the process crashed after
        # that ACK without having saved them, the application would never learn of them.
        if fact is not None:
            self.facts.append(fact)
        if superseded:
            self.facts.append(self._ended.acknowledge(superseded))

    def _is_former(self, notice: SubscriptionEnded) -> bool:
        """Return whether a later SUB to the topic was delivered. Only SUBs of the same origin can be compared."""
        slot, n = self._subscribed.get(notice.topic, notice.sub)
        return slot == notice.sub[0] and n > notice.sub[1]

    # ---- stream ----

    def put(self, position: int, item: Item, own: bool) -> None:
        """Add the entry at `position`. After the whole frame, the session sets `position` and calls `advance`."""
        remembered = self._remembered.get(item.slot)
        entry = self._recall(remembered, item.n) if remembered else None
        if entry is None:
            entry = Entry(item.slot, item.n, len(item.body))
            if self.resume.is_granted and item.kind in MESSAGE_KINDS:
                entry.fingerprint = row_of(item)
                if self.repeats.orphans and fingerprint_of(entry.fingerprint) in self.repeats.orphans:
                    entry.acked = True
                else:
                    self._buffer.append((entry, item, own))
            elif item.kind in PLAIN_KINDS:
                self._buffer.append((entry, item, own))
            elif item.kind is Kind.REFUSED or (item.kind in SUBSCRIPTION_KINDS and not own):
                entry.acked = True  # a receipt reports a refusal; the subscription is another incarnation's
            elif item.kind is Kind.SUB and item.number == self.resume.acked_sub:
                entry.acked = True  # it is replayed only for its retained message
            else:
                self._buffer.append((entry, item, own))
                entry.number = item.number if item.kind is Kind.SUB else 0
        if item.count > 1:
            entry.count = item.count
            self._queued_packed += item.count - 1
            if not entry.passed:
                self._buffered_packed += item.count - 1
        entry.position = position
        entry.last_epoch = self.last_epoch
        self._queue.append(entry)
        if self.resume.is_granted:
            self.resume.received(position, entry)

    def put_retained(self, item: Item, own: bool) -> None:
        """Add the retained message of the SUB that was added last."""
        sub = self._queue[-1]
        retained_entry = sub.retained_entry
        if (
            retained_entry is None
            or not retained_entry.token
            or (retained_entry.slot, retained_entry.n) != (item.slot, item.n)
        ):
            retained_entry = sub.retained_entry = Entry(item.slot, item.n, 0, retained=True)
            self._buffer.append((retained_entry, item, own))
        sub.size = len(item.body)
        retained_entry.position = sub.position
        retained_entry.last_epoch = self.last_epoch

    def await_pages(self) -> None:
        """Expect the retained messages of the wildcard SUB that was added last. Discard them if it is only replayed."""
        sub = self._queue[-1]
        self.pages.is_awaited = True
        if not sub.passed:
            sub.transfer = self.pages.begin(sub.number, (sub.last_epoch, sub.position))

    def put_page(self, entries: Iterable[tuple[int, Item, bool]], is_last: bool) -> None:
        """Add a page of a wildcard's retained messages, each with its owner and whether this host sent it."""
        if (transfer := self.pages.receiving) is not None:
            for owner, item, own in entries:
                entry = Entry(item.slot, item.n, len(item.body), retained=True)
                entry.transfer, entry.number = transfer, owner
                entry.last_epoch, entry.position = transfer.place
                self.pages.add(transfer, owner, entry.size)
                self._buffer.append((entry, item, own))
        self.pages.end_page(is_last)
        self.facts += self.pages.take_unsaved()

    def put_live(self, live: LiveDelivered, now: int, at: int, left: int) -> int:
        """Queue a live message behind everything buffered. It expires `left` after the station's time `at`.

        Returns:
            The time for which it was held up on its way, in microseconds.
        """
        # A message with 1 s left waits for 2 s in the socket's buffer while the device sleeps. If its deadline counted
        # from the moment at which it is read, it would be delivered late.
        age = self._age.observe(now, at)
        self._live_bytes += len(live.body)
        while self._live and (
            self._live[0].deadline < now
            or len(self._live) >= self._settings.live_in_hand
            or self._live_bytes > self._settings.live_in_hand_bytes
        ):
            self._live_bytes -= len(self._live.popleft().message.body)
            self.live_expired += 1
        after_entries = self._dequeued + len(self._buffer)
        after_notices = self._notices_delivered + len(self._notices)
        self._live.append(_BufferedLive(after_entries, after_notices, now - age + left, at + left, live))
        return age

    def _take_live(self, now: int) -> LiveDelivered | None:
        queue = self._live
        while queue and queue[0].after_entries <= self._dequeued and queue[0].after_notices <= self._notices_delivered:
            _, _, deadline, station_deadline, live = queue.popleft()
            self._live_bytes -= len(live.body)
            # Later frames may have lowered the base delay, and so shown that the message was already old.
            if now <= min(deadline, station_deadline + self._age.base_delay):
                live.token = self._token
                self.live_delivered += 1
                return live
            self.live_expired += 1
        return None

    def take(self, now: int, limit: int) -> Delivered | Run | LiveDelivered | Notice | None:
        """Deliver the next event, or up to `limit` messages of one pack. `now` is in monotonic microseconds."""
        while True:
            if self._live and (live := self._take_live(now)) is not None:
                return live
            if self._notices and self._notices[0][0] <= self._dequeued:
                return self._take_notice()
            if not self._buffer:
                return None
            entry, item, own = self._buffer[0]
            is_over = item.expires and (item.is_placeholder or has_expired(item.expires, self.clock.at(now)))
            # The station has sent this message although the estimate says that it has expired. If the station's clock
            # was set back by an hour, skipping it would lose a fresh message, so it waits for the next PONG.
            if is_over and self.clock.is_in_doubt and not item.is_placeholder:
                return None
            if item.count > 1:
                if not is_over:
                    return self._take_from_pack(entry, item, own, limit)
                self._skip_pack(entry, item)
                continue
            self._buffer.popleft()
            self._dequeued += 1
            if is_over:
                self._skip(entry, item, 1)
                continue
            if item.kind not in PLAIN_KINDS:
                if item.kind in PRESENCE_KINDS and self._is_old_presence(entry, item):
                    entry.acked = True
                    if entry.transfer is not None:
                        self.pages.release(entry.transfer, entry.size)
                        self.facts += self.pages.take_unsaved()
                    self.advance()
                    continue
                if item.kind is Kind.SUB:
                    self._subscribed[item.topic] = (item.slot, item.n)
                    if entry.transfer is not None:
                        entry.transfer.is_started = True
            self._token = entry.token = self._token + 1
            self._delivered.append(entry)
            # Positional, because keywords would add about 1 us to every message.
            return Delivered(
                entry.token,
                (entry.slot, entry.n),
                item.sender,
                item.incarnation32,
                item.number,
                item.kind,
                own,
                item.body,
                item.topic,
                item.hlc,
                entry.retained,
                (entry.last_epoch, entry.position),
                item.time,
                item.expires,
            )

    def _open_pack(self, entry: Entry, item: Item) -> OpenPack:
        """Return the progress in the pack at the head of the buffer."""
        if entry.pack is None:
            entry.pack = self.open_packs.open(item)
            self._buffered_packed -= entry.pack.given
        return entry.pack

    def _take_from_pack(self, entry: Entry, item: Item, own: bool, limit: int) -> Delivered | Run:
        """Deliver up to `limit` messages of the pack at the head of the buffer."""
        pack = self._open_pack(entry, item)
        self._bodies = self._bodies or packs.unpack(item.body, item.count)
        bodies, behind = self._bodies[pack.given : pack.given + limit], item.count - pack.given - 1
        first = Delivered(
            self._token + 1,
            (entry.slot, entry.n + behind * packs.ID_STEP),
            item.sender,
            item.incarnation32,
            item.number - behind,
            item.kind,
            own,
            bodies[0],
            item.topic,
            item.hlc and item.hlc - behind,
            False,
            (entry.last_epoch, entry.position),
            item.time,
            item.expires,
        )
        if before_last := min(limit, behind):
            pack.given += before_last
            self._buffered_packed -= before_last
            part_id = (entry.slot, entry.n + (item.count - pack.given) * packs.ID_STEP)
            self._delivered.append(Part(first.token, self._token + before_last, pack, pack.given, part_id))
        self._token += len(bodies)
        if limit > behind:
            self._dequeue_pack()
            entry.token = self._token
            self._delivered.append(entry)
        return Run(first, bodies) if len(bodies) > 1 else first

    def _skip_pack(self, entry: Entry, item: Item) -> None:
        """Skip the rest of the expired pack at the head of the buffer."""
        rest = item.count - self._open_pack(entry, item).given
        self._buffered_packed -= rest - 1
        self._dequeue_pack()
        self._skip(entry, item, rest)

    def _dequeue_pack(self) -> None:
        self._buffer.popleft()
        self._dequeued += 1
        self._bodies = []

    def _skip(self, entry: Entry, item: Item, count: int) -> None:
        # The entry counts as delivered. Suppose that the host skips message 2, delivers 3, and moves to a station whose
        # clock is a minute behind. That station replays 2 as unexpired, and the application would get it after 3.
        entry.token = self._skipped_after = self._token
        # A resend that has not expired at another station must not repeat the delivered start of a pack.
        pack, row = entry.pack, entry.fingerprint
        entry.fingerprint = pack.row(row) if row and pack and pack.given else None
        if item.is_placeholder and not entry.retained:  # the station's window counts the omitted body: ACK at once
            entry.size = self._settings.ack_bytes
        self._delivered.append(entry)
        if len(self._delivered) == 1:
            self.ack(entry.token)
        if self.on_skipped is not None:
            self.on_skipped(entry, item, numbers_of(item.number, count))

    def _take_notice(self) -> Notice:
        notice = self._notices.popleft()[1]
        self._notices_delivered += 1
        self._token = notice.token = self._token + 1
        self._delivered.append(notice)
        return notice

    def _is_old_presence(self, entry: Entry, item: Item) -> bool:
        entry.presence = self._presence.admit(item, entry.retained)
        return entry.presence is None

    def ack(self, token: int) -> None:
        """Acknowledge all deliveries up to `token`. Raises LocalProtocolError for a token that was never delivered.

        A message's acknowledgement becomes durable in one of three ways. With a valid resume token, `advance` moves
        that token past it. Otherwise `advance` moves the cursor past it, and what the cursor cannot cover is saved by
        its id, as a late acknowledgement.
        """
        if token > self._token:
            raise LocalProtocolError(f"token {token} was never delivered")
        notices: list[Notice] = []
        delivered = self._delivered
        in_session: list[Entry] = []
        presences: list[PresenceValue] = []
        has_transfer = False
        parts: dict[OpenPack, Part] = {}
        while delivered and delivered[0].token <= token:
            entry = delivered.popleft()
            if type(entry) is Part:
                parts[entry.pack] = entry
                continue
            if not isinstance(entry, Entry):
                notices.append(entry)
                continue
            entry.acked = True
            if entry.pack is not None:
                parts.pop(entry.pack, None)
                self.facts += self.open_packs.close(entry.pack)
            if entry.transfer is not None:
                self.pages.acknowledge(entry.transfer, entry.number if entry.retained else 0, entry.size)
                has_transfer = True
            if entry.fingerprint is not None:
                self.repeats.unsaved.append(entry.fingerprint)
            if entry.presence is not None:
                presences.append(entry.presence)
            if self.resume.is_valid:
                # This is a SUB whose retained message is unacknowledged, so the token cannot pass it yet. Unless it is
                # remembered, a restart delivers the SUB again.
                if entry.retained_entry is not None and not entry.settled:
                    self.resume.sub_acknowledged(entry.number)
            elif (self.frozen or entry.last_epoch != self.last_epoch) and not entry.unrepeatable:
                # The application acknowledges a message after HELLO has reported the cursor, so the next session will
                # replay it. Unless the acknowledgement is saved by id, a crash before that replay makes the application
                # get the message again.
                self._ack_late(entry)
            else:
                in_session.append(entry)
        if delivered and type(first := delivered[0]) is Part and first.first_token <= token:
            parts[first.pack] = first.split(token)
        for part in parts.values():
            self.facts.append(self.open_packs.acknowledge(part))
        if has_transfer:
            self.facts += self.pages.take_unsaved()
        if presences:
            self.facts.append(Present(tuple(presences)))
        if notices:
            self._ack_notices(notices)
        self.advance()
        # A replay in another order, or an unacknowledged retained message, can keep the cursor from covering an entry.
        if self._queue:
            first_uncovered = self._queue[0].position
            for entry in in_session:
                if entry.position >= first_uncovered and not entry.unrepeatable:
                    self._ack_late(entry)

    def _ack_notices(self, notices: list[Notice]) -> None:
        """Save the acknowledgement of notices, unless the same fact also covers one that is still outstanding."""
        outstanding = [notice for _, notice in self._notices]
        outstanding += [delivery for delivery in self._delivered if not isinstance(delivery, Entry | Part)]
        general = [notice for notice in notices if not isinstance(notice, SubscriptionEnded)]
        if general and all(isinstance(notice, SubscriptionEnded) for notice in outstanding):
            self.facts.append(Told())
        ended = {notice.sub for notice in notices if isinstance(notice, SubscriptionEnded)}
        ended -= {notice.sub for notice in outstanding if isinstance(notice, SubscriptionEnded)}
        if ended:
            self.facts.append(self._ended.acknowledge(ended))

    def advance(self) -> None:
        """Move the cursor past the acknowledged entries at the head of the queue, unless it is frozen."""
        queue = self._queue
        # A SUB is settled only together with its retained message. If the cursor passed an acknowledged SUB and the
        # process then crashed, no replay would bring the retained message that the application had not finished.
        while queue and queue[0].settled and not self.frozen:
            entry = queue.popleft()
            self.unreported += entry.count
            self._queued_packed -= entry.count - 1
            self.unreported_bytes += entry.size
            if self.seen:  # without a station's starting point, earlier messages are unknown
                self._raise_seen_entry(entry.slot, entry.n)
            if entry.late:
                self._forget(entry)
        self._advance_token()

    def _advance_token(self) -> None:
        """Move the token past the acknowledged entries. It becomes valid once no replay by id is outstanding."""
        resume = self.resume
        if resume.is_valid:
            resume.advance()
        elif resume.is_granted and not self.frozen and resume.advance_to(self.cursor):
            for entry in [entry for entry in self._late.values() if not resume.may_follow(entry.slot, entry.n)]:
                self._forget(entry)
            earlier = next((entry for entry in self._delivered if isinstance(entry, Entry)), None)
            # A valid token turns off the recognition of replays by id. If the application still held a message from a
            # session without a token, this session's replay of it would be delivered a second time.
            if not self._late and (earlier is None or earlier.token > self._token_at_open):
                self._remembered = {}
                resume.validate()

    def raise_seen(self, passed: Iterable[tuple[int, int]]) -> None:
        """Raise `seen`: a station reports that nothing up to each (slot, n) is pending for this host."""
        for slot, n in passed:
            self._raise_seen_entry(slot, n)

    def _raise_seen_entry(self, slot: int, n: int) -> None:
        if n > self.seen.get(slot, -1):
            self.seen[slot] = self.seen_changes[slot] = n

    def _ack_late(self, entry: Entry) -> None:
        entry.late = True
        self._late[entry.slot, entry.n] = entry
        self.facts.append(LateAck(entry.slot, entry.n))
        if len(self._late) > self._settings.late_max:
            self._forget(next(iter(self._late.values())))

    def _forget(self, entry: Entry) -> None:
        if self._late.pop((entry.slot, entry.n), None) is not None:
            self.covered_late.append((entry.slot, entry.n))

    def _recall(self, remembered: deque[Entry], n: int) -> Entry | None:
        """Return the remembered entry with number `n`, if any. Drop those below it, which will never be replayed."""
        while remembered and remembered[0].n < n:
            entry = remembered.popleft()
            entry.unrepeatable = True
            if entry.late:
                self._forget(entry)
        return remembered.popleft() if remembered and remembered[0].n == n else None
