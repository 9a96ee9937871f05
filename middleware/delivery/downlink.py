"""The downlink: the MSG frames that carry the log to the attached hosts.

Hosts that are up to date share frames, so the work of a tick grows with the number of distinct frames and of hosts with
messages of their own, not with the number of hosts. Each attached host is in one of these places:

- *front*: it has been sent everything up to `Downlink.position`, where the last shared broadcast frame ended.
- *beside* the front: it is up to date, but past that position, because it received a direct or topic message in a tick
  without a broadcast. The next broadcast returns it to the front.
- *blocked*: it waits for an acknowledgement, of entries or of a wildcard's retained messages.
- *awaiting*: it waits for a body, or for the delivery of its JOIN or of the end of a subscription.
- *due*: it is served individually at the end of this tick, or of a later one if many hosts read the backlog.

Hosts at or beside the front with the same pending entries get one frame, also on topics. All others get individual
frames. A shared frame always extends to the last position of its tick. Hosts with a resume token get the same frames
with the station's DELIV vector added.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Collection, Sequence
from itertools import chain
from operator import itemgetter

from roamcast.middleware.delivery.bodies import Bodies
from roamcast.middleware.delivery.retained import accompanying, begin_transfer, has_credit, send_page
from roamcast.middleware.delivery.subscriptions import Subscriptions
from roamcast.middleware.model.effects import Channel, Deliver
from roamcast.middleware.model.rows import FAMILIES_FROM, Kind, Row, SpoolItem, Vector, entry, is_wildcard, wildcard_of
from roamcast.middleware.state.record import Record, Transfer
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream import in_flight, pending_entries

Entry = Row | SpoolItem
Entries = list[tuple[int, Entry]]
FrameGroup = tuple[int, Collection[int], list[Channel]]
"""Hosts that share a tick's frames: (last position sent, positions of their non-broadcast entries, channels)."""

FIRST_FRAME_BYTES = 2_048
"""A backlog starts with frames of this size. Later ones hold a quarter of what the session has sent, up to
`frame_bytes`: on a slow link the first messages arrive early, and a short session still delivers some."""
BACKLOG_ENTRIES_PER_TICK = 1_024
BACKLOG_BYTES_PER_TICK = 4 << 20
"""After reading this much from the backlog, a tick leaves the remaining hosts with a backlog to the next one."""
SKIPPED_MAX = 8_192
"""The most triples in `Msg.skipped` that the wire format allows."""
HOST_COST = 16
"""The cost of looking up a host's backlog, in entries."""


class Downlink:
    """The delivery progress of all attached hosts, and the frames of each tick."""

    def __init__(self, station: StationState, subscriptions: Subscriptions, bodies: Bodies) -> None:
        self.station = station
        self.bodies = bodies
        bodies.on_body_ready = self._body_ready
        self._subscriptions = subscriptions
        subscriptions.on_stream_changed = self.serve
        self.position = station.table.last_position
        """The position of the front."""
        self._front: dict[Channel, Record] = {}
        self._beside: dict[Channel, Record] = {}
        """Hosts that are up to date and past the front's position."""
        self._addressed: dict[Channel, list[int] | None] = {}
        """The positions of this tick's direct messages, by channel; None if the host must be served individually."""
        self._topic_positions: dict[int, list[int]] = {}
        """The positions of this tick's topic messages, by topic and wildcard. Subscribers are looked up at the end."""
        self._blocked: dict[Channel, Record] = {}
        """Hosts with a full window or send queue. They are served again on their next acknowledgement or ping."""
        self._awaiting: dict[Channel, Record] = {}
        """Hosts whose stream cannot go on yet. The event that they wait for calls `serve`."""
        self._due: dict[Channel, Record] = {}
        """Hosts to serve individually at the end of this tick."""
        self._by_host: dict[int, list[Record]] = {}
        """The attached records by host number. A host may still have a superseded session among them."""
        self._with_token: set[Channel] = set()
        self._served_to = self.position
        """The end of the log at the last flush."""
        self._swept_at = self.position
        self._bytes_since_sweep = 0

    # ---- attached hosts ----

    def add(self, record: Record) -> None:
        """Start serving a session that has opened."""
        channel = record.channel
        if channel is not None:
            self.remove(channel)
            self._by_host.setdefault(record.host_id[0], []).append(record)
            self._due[channel] = record
            self._subscriptions.attach(channel, record)
            if record.tokens:
                self._with_token.add(channel)

    def remove(self, channel: Channel) -> None:
        """Stop serving `channel`."""
        record = self._unlist(channel)
        if record is not None:
            self._subscriptions.detach(channel)
            self._with_token.discard(channel)
            attached = self._by_host[record.host_id[0]]
            attached.remove(record)
            if not attached:
                del self._by_host[record.host_id[0]]

    def _unlist(self, channel: Channel) -> Record | None:
        """Remove `channel` from its place and return its record. On leaving the front, `record.sent` is updated."""
        record = self._front.pop(channel, None)
        if record is not None:
            record.sent = self.position
            return record
        for place in (self._beside, self._blocked, self._awaiting, self._due):
            if channel in place:
                return place.pop(channel)
        return None

    def serve(self, channel: Channel) -> None:
        """Serve the host on `channel` individually at the end of this tick."""
        record = self._unlist(channel)
        if record is not None:
            self._due[channel] = record

    def full(self, channel: Channel, prev: int | None) -> None:
        """Block a channel whose send queue refused the frames after position `prev`, and rewind it to `prev`."""
        record = self._unlist(channel)
        if record is not None:
            self._blocked[channel] = record
            if prev is not None:
                record.sent = min(record.sent, prev)
                record.transfer = None  # its SUB was in the last of these frames

    def window_opened(self, record: Record) -> None:
        """Serve a blocked host again, after a frame from it."""
        if record.channel is not None and record.channel in self._blocked:
            self.serve(record.channel)

    def _body_ready(self, record: Record) -> None:
        """Serve a host again whose awaited body has arrived or is lost."""
        if record.channel is not None and record.channel in self._awaiting:
            self.serve(record.channel)

    def sent_to(self, record: Record) -> int:
        """Return the last position sent to the host in its session."""
        return self.position if record.channel in self._front else record.sent

    def backlog_end(self, record: Record) -> int:
        """Return the position that covers everything that is now pending for the host."""
        last = self.station.table.last_position
        is_up_to_date = self._served_to == last and (record.channel in self._front or record.channel in self._beside)
        return self.sent_to(record) if is_up_to_date else last

    def records_of(self, host: int) -> Sequence[Record]:
        """Return the attached records of the host number `host`."""
        return self._by_host.get(host, ())

    def by_token(self, channels: Sequence[Channel]) -> tuple[Sequence[Channel], Sequence[Channel]]:
        """Split `channels` into those without and those with a resume token."""
        with_token = self._with_token
        if with_token.isdisjoint(channels):
            return channels, ()
        if with_token.issuperset(channels):
            return (), channels
        return [c for c in channels if c not in with_token], [c for c in channels if c in with_token]

    @property
    def has_due(self) -> bool:
        """Whether a host waits for the next tick."""
        return bool(self._due)

    def channels_of(self, host: int) -> list[Channel]:
        """Return the channels of all sessions of the host number `host`."""
        return [record.channel for record in self._by_host.get(host, ()) if record.channel is not None]

    def end_of(self, channel: Channel) -> int | None:
        """Return the last position sent on `channel` if its host is at or beside the front; otherwise None."""
        record = self._beside.get(channel)
        return self.position if channel in self._front else None if record is None else record.sent

    # ---- the frames of a tick ----

    def placed(self, row: Row) -> None:
        """Note which attached hosts need a newly delivered entry that is not a broadcast."""
        position = row.position or 0
        match row.kind:
            case Kind.MAIL | Kind.REFUSED:  # a direct message or a refusal, for one host
                for record in self._by_host.get(row.addressee, ()):
                    self._note(record.channel, None if row.lean else position)
            case Kind.SUB | Kind.UNSUB | Kind.NOSUB:
                for record in self._by_host.get(row.host, ()):
                    self._note(record.channel, None)
            case Kind.TOPIC | Kind.RETAINED | Kind.CLEAR | Kind.ONLINE | Kind.OFFLINE:
                self._topic_positions.setdefault(row.addressee, []).append(position)
                if row.addressee >= FAMILIES_FROM:
                    self._topic_positions.setdefault(wildcard_of(row.addressee), []).append(position)

    def _note(self, channel: Channel | None, position: int | None) -> None:
        """Add `position` to the channel's entries of this tick. None means that the host is served individually."""
        if channel is None:
            return
        positions = self._addressed.setdefault(channel, [])
        if position is None:
            self._addressed[channel] = None
        elif positions is not None:
            positions.append(position)

    def flush(self, early: bool = False) -> None:
        """Emit the frames for the entries delivered so far.

        With `early`, which precedes a live message, only the shared frames are emitted.
        """
        table = self.station.table
        end = table.last_position
        self._subscriptions.revoked_channels.clear()
        if end != self._served_to:
            self._sweep_bytes(end)
            broadcasts: Entries = list(table.broadcasts(max(self.position, self._served_to), end))
            self._fan_out(broadcasts, self._groups(bool(broadcasts)), end)
            self._sweep(end)
            self._served_to = end
        self._addressed.clear()
        self._topic_positions.clear()
        if self._due and not early:
            self._serve_due(end)

    def _serve_due(self, end: int) -> None:
        """Serve the hosts that are due, as far as this tick's budget for reading the backlog allows."""
        station = self.station
        boundary = station.table.first_logged - 1 if station.queues.entries else None
        entries_left, bytes_left = BACKLOG_ENTRIES_PER_TICK, BACKLOG_BYTES_PER_TICK
        due, self._due = self._due, {}
        for channel, record in due.items():
            if (boundary is None or record.acked_cursor >= boundary) and record.transfer is None:
                self._serve(channel, record, end)
            elif entries_left > 0 and bytes_left > 0:
                before = record.served_bytes
                entries_left -= HOST_COST + self._serve(channel, record, end)
                bytes_left -= record.served_bytes - before
            else:
                self._due[channel] = record

    def _groups(self, broadcast: bool) -> list[FrameGroup]:
        """Group the hosts at or beside the front by last position sent and by the entries that they need.

        Hosts that cannot share a frame become due. `broadcast` is true if the tick contains a broadcast.
        """
        addressed = self._addressed
        topics, sets = self._topics_of_channels()
        groups: dict[tuple[int, tuple[int, ...], int], list[Channel]] = {}
        if broadcast:
            concerned = addressed.keys() | topics.keys()
            others = [c for c in self._front if c not in concerned] if concerned else list(self._front)
            groups = {(self.position, (), 0): others} if others else {}
        for channel in chain(addressed, (c for c in topics if c not in addressed)):
            if channel in self._front:
                prev = self.position
            elif channel in self._beside:
                prev = self._beside[channel].sent
            else:
                if channel in self._awaiting:
                    self.serve(channel)
                continue
            positions = addressed.get(channel, ())
            if positions is None:
                self.serve(channel)
            else:
                groups.setdefault((prev, tuple(positions), topics.get(channel, 0)), []).append(channel)
        if broadcast:
            for channel, record in self._beside.items():
                if channel not in concerned:
                    groups.setdefault((record.sent, (), 0), []).append(channel)
        on_topic = self._topic_positions
        return [
            (prev, dict.fromkeys(chain(mail, *(on_topic[topic] for topic in sets[number]))), channels)
            for (prev, mail, number), channels in groups.items()
        ]

    def _topics_of_channels(self) -> tuple[dict[Channel, int], list[tuple[int, ...]]]:
        """Partition the subscribers by the subset of this tick's topics to which they are subscribed.

        Return each channel's subset number, and the subsets by number. The cost is per subscriber, not per message. The
        index reflects the end of the tick; a host whose subscriptions changed during it is served individually.
        """
        found: dict[Channel, int] = {}
        sets: list[tuple[int, ...]] = [()]
        for topic in self._topic_positions:
            subscribers = self._subscriptions.subscribers(topic)
            if not found:
                found = dict.fromkeys(subscribers, len(sets))
                sets.append((topic,))
                continue
            # Maps the number of a subset to the number of that subset plus this topic.
            more: dict[int, int] = {}
            for channel in subscribers:
                before = found.get(channel, 0)
                number = more.get(before)
                if number is None:
                    number = more[before] = len(sets)
                    sets.append((*sets[before], topic))
                found[channel] = number
        return found, sets

    def _fan_out(self, broadcasts: Entries, groups: list[FrameGroup], end: int) -> None:
        """Emit the shared frames of each group. After a broadcast, all these hosts are at the front, at `end`."""
        table = self.station.table
        front = self._front
        beside = self._beside
        for prev, positions, channels in groups:
            entries = broadcasts
            if positions:
                own = [(position, row) for position in positions if (row := table.row_at(position)) is not None]
                entries = sorted([*broadcasts, *own], key=itemgetter(0))
            for last, part in self._cut(entries, end):
                self._emit(channels, prev, last, part)
                prev = last
            if not broadcasts:
                for channel in channels:
                    record = front.pop(channel, None)
                    if record is not None:
                        beside[channel] = record
                    beside[channel].sent = end
        if broadcasts:
            front.update(beside)
            beside.clear()
            self.position = end

    def _emit(self, channels: Sequence[Channel], prev: int, last: int, entries: Entries) -> None:
        """Emit one frame, in two variants if only some of the channels have a resume token."""
        station = self.station
        plain, with_token = self.by_token(channels)
        if plain:
            station.out.append(Deliver(plain, prev, last, entries))
        if with_token:
            self._emit_with_token(with_token, prev, last, entries)

    def _emit_with_token(self, channels: Sequence[Channel], prev: int, last: int, entries: Entries) -> None:
        skipped = self._skipped(prev, last, entries)
        if len(skipped) <= SKIPPED_MAX:
            self.station.out.append(Deliver(channels, prev, last, entries, skipped, self.station.hlc))
            return
        middle = skipped[len(skipped) // 2][0]
        split = bisect_right(entries, middle, key=itemgetter(0))
        self._emit_with_token(channels, prev, middle, entries[:split])
        self._emit_with_token(channels, middle, last, entries[split:])

    def _skipped(self, prev: int, last: int, entries: Entries) -> tuple[tuple[int, int, int], ...]:
        """Return `Msg.skipped`: the growth of DELIV in (prev, last] that the ids of `entries` do not show."""
        vector_at = self.station.table.vector_at
        skipped: list[tuple[int, int, int]] = []
        reached = max(prev, 0)
        known: tuple[int, Vector] = (0, ())
        for position, own_slot in [*((position, holder.slot) for position, holder in entries), (last, -1)]:
            if position > reached + 1 or (position > reached and own_slot < 0):
                before = known[1] if known[0] == reached else vector_at(reached)
                known = (position, vector_at(position))
                grown = ((slot, n) for slot, n in enumerate(known[1]) if n > entry(before, slot) and slot != own_slot)
                skipped += [(position, slot, n) for slot, n in grown]
            reached = max(reached, position)
        return tuple(skipped)

    def _cut(self, entries: Entries, end: int, record: Record | None = None) -> list[tuple[int, Entries]]:
        """Split `entries` into (last position, entries) frames that extend to `end`. A position is never split.

        `record` is the only receiver, whose frames start small; None for shared frames.
        """
        frames: list[tuple[int, Entries]] = []
        part: Entries = []
        size = 0
        limit = self._frame_bytes(record)
        for item in entries:
            if part and size + item[1].size > limit and item[0] > part[-1][0]:
                frames.append((part[-1][0], part))
                part, size = [], 0
                limit = self._frame_bytes(record)
            part.append(item)
            size += item[1].size
            if record is not None:
                record.served_bytes += item[1].size
        frames.append((end, part))
        return frames

    def _frame_bytes(self, record: Record | None) -> int:
        limit = self.station.settings.frame_bytes
        return limit if record is None else min(limit, max(FIRST_FRAME_BYTES, record.served_bytes // 4))

    # ---- individual frames ----

    def _serve(self, channel: Channel, record: Record, end: int) -> int:
        """Send as much as the host's window allows, and put the host in its new place. Return the number of entries."""
        station = self.station
        if record.ending or not station.is_current(record.host_id):
            self._awaiting[channel] = record
            return 0
        if record.transfer is not None:
            return self._serve_page(channel, record, record.transfer)
        entries, place = self._next_entries(record)
        # The host's floor must pass the entries that its stream omits although they are addressed to it.
        idle_end = end if station.duplicates or station.lost_bodies else self.position
        if entries:
            for last, part in self._cut(entries, end if place is None else entries[-1][0], record):
                self._emit((channel,), record.sent, last, part)
                record.sent = last
        elif place is None and record.sent < idle_end:
            self._emit((channel,), record.sent, idle_end, [])
            record.sent = idle_end
        if place is None:
            place = self._front if record.sent == self.position else self._beside
        place[channel] = record
        return len(entries)

    def _serve_page(self, channel: Channel, record: Record, transfer: Transfer) -> int:
        """Send one page of a wildcard's retained messages, if the host has room. Return its cost in entries."""
        if not has_credit(record):
            self._blocked[channel] = record
            return 0
        self._due[channel] = record
        return send_page(self.station, record, transfer, self._frame_bytes(record))

    def _next_entries(self, record: Record) -> tuple[Entries, dict[Channel, Record] | None]:
        """Return the next pending entries that fit into the host's window, and the place in which it must then wait.

        The place is None if the entries reach the end of the log. A full window never counts as reaching the end, so
        the host is served again on its next acknowledgement.
        """
        settings = self.station.settings
        room, room_bytes = self._room(record)
        if room <= 0:
            return [], self._blocked
        idle = room == settings.window_entries
        entries: Entries = []
        size = 0
        start = bisect_right(record.spool, record.sent, key=lambda spooled: spooled.position)
        spooled: Entries = [(one.position, one.item) for one in record.spool[start : start + room + 1]]
        spool_end = record.spool[-1].position if record.spool else record.sent
        after = max(record.sent, spool_end)
        for position, holder in chain(spooled, pending_entries(self.station, record, after)):
            first = idle and not entries
            if len(entries) >= room or (size + holder.size > room_bytes and not first):
                return entries, self._blocked
            if holder.lean:
                self.bodies.fetch(record, position - 1)
                return entries, self._awaiting
            entries.append((position, holder))
            size += holder.size
            if type(holder) is SpoolItem and holder.sub == (holder.slot, holder.n):
                if is_wildcard(holder.topic) and record.features.wildcards:
                    begin_transfer(self.station, record, holder)
                    return entries, self._due
                logged_at = None if spooled and position <= spool_end else position
                value = accompanying(self.station, record, holder.topic, holder.sub, logged_at)(holder.topic)
                if value is not None:
                    entries.append((position, value))
                    size += value.size
        return entries, None

    def _room(self, record: Record) -> tuple[int, int]:
        """Return the free space of the host's window, in entries and in bytes."""
        settings = self.station.settings
        low = bisect_right(record.spool, record.acked_cursor, key=lambda one: one.position)
        high = bisect_right(record.spool, record.sent, key=lambda one: one.position)
        spooled = record.spool[low:high]
        after = max(record.acked_cursor, record.spool[-1].position if record.spool else record.acked_cursor)
        entries = len(spooled)
        size = sum(one.item.size for one in spooled)
        if record.sent > after:
            logged_entries, logged_size = in_flight(self.station, record, after, record.sent)
            entries += logged_entries
            size += logged_size
        return settings.window_entries - entries, settings.window_bytes - size

    def _sweep_bytes(self, end: int) -> None:
        """Keep unacknowledged bytes within twice the window for the hosts that share frames.

        They are checked once per quarter of a window, before the tick's frames. A host that could exceed the bound
        before the next check is served by itself.
        """
        table = self.station.table
        window = self.station.settings.window_bytes
        added = table.bytes_between(self._served_to, end)
        self._bytes_since_sweep += added
        if self._bytes_since_sweep <= window // 4:
            return
        self._bytes_since_sweep = 0
        limit = 2 * window - window // 4 - added
        for channel, record in [*self._front.items(), *self._beside.items()]:
            sent = self.sent_to(record)
            in_backlog = record.acked_cursor < min(sent, table.first_logged - 1)  # the table cannot count those
            if in_backlog or record.spool_bytes + table.bytes_between(record.acked_cursor, sent) > limit:
                self.serve(channel)

    def _sweep(self, end: int) -> None:
        """Once per quarter of a window, take hosts that are a whole window behind out of the shared frames."""
        window = self.station.settings.window_entries
        if end < self._swept_at + max(1, window // 4):
            return
        self._swept_at = end
        for channel in [c for c, r in self._front.items() if r.acked_cursor < self.position - window]:
            self.serve(channel)
        for channel in [c for c, r in self._beside.items() if r.acked_cursor < r.sent - window]:
            self.serve(channel)
