"""The downlink: the MSG frames that carry the log to the attached hosts.

Hosts that are up to date share frames, so the work of a tick grows with the number of distinct frames and of hosts with
messages of their own, not with the number of hosts. Each attached host is in one of these places:

- *front*: it has been sent everything up to `Downlink.position`, where the last shared broadcast frame ended.
- *beside* the front: it is up to date, but past that position, because it received a direct or topic message in a tick
  without a broadcast. The next broadcast returns it to the front.
- *apart*: it is up to date, but has received entries elsewhere that this station has not delivered yet, or its join is
  unconfirmed.
- *blocked*, *stalled* or *awaiting*: it waits for an acknowledgement, for the log to grow, or for a body.
- *due*: it is served individually at the end of this tick.

Hosts at or beside the front with the same pending entries get one frame, also on topics. All others get individual
frames. A shared frame always extends to the last position of its tick.
"""

from __future__ import annotations

from bisect import bisect_right
from itertools import chain, takewhile
from operator import itemgetter

from roamcast.middleware.delivery.bodies import Bodies
from roamcast.middleware.delivery.subscriptions import Subscriptions
from roamcast.middleware.model.effects import Channel, Deliver
from roamcast.middleware.model.rows import Kind, Row, SpoolItem, covers
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream import is_change, is_sub, pending_count, pending_entries

Entry = Row | SpoolItem
Entries = list[tuple[int, Entry]]
FrameGroup = tuple[int, list[int], list[Channel]]
"""Hosts that share a tick's frames: (last position sent, positions of their non-broadcast entries, channels)."""

FIRST_FRAME_BYTES = 2_048
"""A backlog starts with frames of this size. Later ones hold a quarter of what the session has sent, up to
`frame_bytes`: on a slow link the first messages arrive early, and a short session still delivers some."""


class Downlink:
    """The delivery progress of all attached hosts, and the frames of each tick."""

    def __init__(self, station: StationState, subscriptions: Subscriptions, bodies: Bodies) -> None:
        self.station = station
        self.bodies = bodies
        bodies.on_body_ready = self._body_ready
        self._subscriptions = subscriptions
        self.position = station.table.last_position
        """The position of the front."""
        self._front: dict[Channel, Record] = {}
        self._beside: dict[Channel, Record] = {}
        """Hosts that are up to date and past the front's position."""
        self._apart: dict[Channel, Record] = {}
        """Hosts that cannot share frames, because their `base` is ahead of this log or their join is unconfirmed."""
        self._addressed: dict[Channel, list[int] | None] = {}
        """The positions of this tick's direct messages, by channel; None if the host must be served individually."""
        self._topic_positions: dict[int, list[int]] = {}
        """The positions of this tick's topic messages, by topic. Subscribers are looked up once, at the end."""
        self._blocked: dict[Channel, Record] = {}
        """Hosts with a full window or send queue. They are served again on their next acknowledgement or ping."""
        self._stalled: dict[Channel, Record] = {}
        """Hosts before a SUB whose retained message may not have arrived. They are served when the log grows."""
        self._awaiting: dict[Channel, Record] = {}
        """Hosts before a header-only entry. They are served when its body arrives."""
        self._due: dict[Channel, Record] = {}
        """Hosts to serve individually at the end of this tick."""
        self._by_host: dict[int, list[Record]] = {}
        """The attached records by host number. A host may still have a superseded session among them."""
        self._served_to = self.position
        """The end of the log at the last flush."""
        self._swept_at = self.position
        self._bytes_since_sweep = 0

    # ---- attached hosts ----

    def add(self, record: Record) -> None:
        """Start serving a session that has opened, or whose join has been confirmed."""
        channel = record.channel
        if channel is not None:
            self.remove(channel)
            self._by_host.setdefault(record.host_id[0], []).append(record)
            self._due[channel] = record
            self._subscriptions.attach(channel, record)

    def remove(self, channel: Channel) -> None:
        """Stop serving `channel`."""
        record = self._unlist(channel)
        if record is not None:
            self._subscriptions.detach(channel)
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
        for place in (self._beside, self._apart, self._blocked, self._stalled, self._awaiting, self._due):
            if channel in place:
                return place.pop(channel)
        return None

    def serve(self, channel: Channel) -> None:
        """Serve the host on `channel` individually at the end of this tick."""
        record = self._unlist(channel)
        if record is not None:
            self._due[channel] = record

    def serve_from_spool(self, record: Record) -> None:
        """Take a host out of the shared frames, which are built from the log, because its entries are being spooled."""
        if record.channel is not None:
            self.serve(record.channel)

    def full(self, channel: Channel, prev: int | None) -> None:
        """Block a channel whose send queue refused the frames after position `prev`, and rewind it to `prev`."""
        record = self._unlist(channel)
        if record is not None:
            self._blocked[channel] = record
            if prev is not None:
                record.sent = min(record.sent, prev)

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

    def channels_of(self, host: int) -> list[Channel]:
        """Return the channels of all sessions of the host number `host`."""
        return [record.channel for record in self._by_host.get(host, ()) if record.channel is not None]

    def end_of(self, channel: Channel) -> int | None:
        """Return the last position sent on `channel` if its host is at or beside the front; otherwise None."""
        record = self._beside.get(channel)
        return self.position if channel in self._front else None if record is None else record.sent

    def recheck(self, channel: Channel) -> None:
        """Let a host that is apart rejoin the shared frames, if this log has caught up with its `base`."""
        record = self._apart.get(channel)
        if record is not None and not record.join and covers(self.station.table.vector("delivered"), record.base):
            self.serve(channel)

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
        if self._addressed or self._topic_positions:
            self._addressed.update(dict.fromkeys(self._subscriptions.revoked_channels))
        self._subscriptions.revoked_channels.clear()
        if end != self._served_to:
            self._sweep_bytes(end)
            broadcasts: Entries = list(table.broadcasts(max(self.position, self._served_to), end))
            self._fan_out(broadcasts, self._groups(bool(broadcasts)), end)
            self._sweep(end)
            self._served_to = end
            for channel in list(self._stalled):
                self.serve(channel)
        self._addressed.clear()
        self._topic_positions.clear()
        due, self._due = ({}, self._due) if early else (self._due, {})
        for channel, record in due.items():
            self._serve(channel, record, end)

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
                if channel in self._apart or channel in self._awaiting:
                    self.serve(channel)
                continue
            positions = addressed.get(channel, ())
            if positions is None:
                self.serve(channel)
            else:
                groups.setdefault((prev, tuple(positions), topics.get(channel, 0)), []).append(channel)
        if broadcast:
            for channel in list(self._apart):
                self.serve(channel)
            for channel, record in self._beside.items():
                if channel not in concerned:
                    groups.setdefault((record.sent, (), 0), []).append(channel)
        on_topic = self._topic_positions
        return [
            (prev, [*mail, *chain.from_iterable(on_topic[topic] for topic in sets[number])], channels)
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
                self.station.out.append(Deliver(channels, prev, last, part))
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

    def _cut(self, entries: Entries, end: int, record: Record | None = None) -> list[tuple[int, Entries]]:
        """Split `entries` into (last position, entries) frames that extend to `end`. A position is never split.

        `record` is the only receiver, whose frames start small; None for shared frames.
        """
        frames: list[tuple[int, Entries]] = []
        part: Entries = []
        size = 0
        limit = self._frame_bytes(record)
        for entry in entries:
            if part and size + entry[1].size > limit and entry[0] > part[-1][0]:
                frames.append((part[-1][0], part))
                part, size = [], 0
                limit = self._frame_bytes(record)
            part.append(entry)
            size += entry[1].size
            if record is not None:
                record.served_bytes += entry[1].size
        frames.append((end, part))
        return frames

    def _frame_bytes(self, record: Record | None) -> int:
        limit = self.station.settings.frame_bytes
        return limit if record is None else min(limit, max(FIRST_FRAME_BYTES, record.served_bytes // 4))

    # ---- individual frames ----

    def _serve(self, channel: Channel, record: Record, end: int) -> None:
        """Send as much as the host's window allows, and put the host in its new place."""
        if record.join:
            self._apart[channel] = record  # no MSG before the join is confirmed
            return
        entries, reached, stalled = self._next_entries(record)
        if entries:
            last = end if reached else entries[-1][0]
            for cut, part in self._cut(entries, last, record):
                self.station.out.append(Deliver((channel,), record.sent, cut, part))
                record.sent = cut
        elif reached and record.sent < self.position:
            self.station.out.append(Deliver((channel,), record.sent, self.position, ()))
            record.sent = self.position
        if stalled is not None:
            stalled[channel] = record
        elif not reached:
            self._blocked[channel] = record
        elif not covers(self.station.table.vector("delivered"), record.base):
            self._apart[channel] = record
        elif record.sent == self.position:
            self._front[channel] = record
        else:
            self._beside[channel] = record

    def _next_entries(self, record: Record) -> tuple[Entries, bool, dict[Channel, Record] | None]:
        """Return the next pending entries that fit into the host's window.

        Returns:
            The entries; whether they reach the end of the log; and the place in which the host must wait, or None. A
                host waits before a missing body. It also waits before a SUB until this log covers its `base`, because
                the retained message is not known earlier. A full window never counts as reaching the end, so the host
                is served again on its next acknowledgement.
        """
        settings = self.station.settings
        room, room_bytes = self._room(record)
        if room <= 0:
            return [], False, None
        covered = covers(self.station.table.vector("delivered"), record.base)
        idle = room == settings.window_entries
        entries: Entries = []
        size = 0
        start = bisect_right(record.spool, record.sent, key=lambda entry: entry.position)
        spooled: Entries = [(entry.position, entry.item) for entry in record.spool[start : start + room + 1]]
        spool_end = record.spool[-1].position if record.spool else record.sent
        after = max(record.sent, spool_end)
        for position, holder in chain(spooled, pending_entries(self.station, record, after)):
            first = idle and not entries
            if len(entries) >= room or (size + holder.size > room_bytes and not first):
                return entries, False, None
            if not covered and is_sub(holder):
                return entries, False, self._stalled
            if holder.lean:
                self.bodies.first_missing(record, after)
                return entries, False, self._awaiting
            entries.append((position, holder))
            size += holder.size
            value = self._retained_with(record, position, holder, bool(spooled) and position <= spool_end)
            if value is not None:
                entries.append((position, value))
                size += value.size
        return entries, True, None

    def _retained_with(self, record: Record, position: int, holder: Row | SpoolItem, spooled: bool) -> Entry | None:
        """Return the retained message to send with the SUB `holder`, unless the message follows anyway."""
        if not isinstance(holder, SpoolItem) or not is_sub(holder):
            return None
        value = self.station.retained.for_subscription(holder.topic, None if spooled else position, record.base)
        if value is None or not spooled:
            return value
        behind = (entry.item for entry in record.spool if entry.position > position)
        # The retained message itself, or an end of the subscription, may follow in the spool.
        other = (item for item in behind if item.topic == holder.topic)
        return None if any((item.slot, item.n) == (value.slot, value.n) or is_change(item) for item in other) else value

    def _room(self, record: Record) -> tuple[int, int]:
        """Return the free space of the host's window, in entries and in bytes."""
        settings = self.station.settings
        table = self.station.table
        low = bisect_right(record.spool, record.acked_cursor, key=lambda entry: entry.position)
        high = bisect_right(record.spool, record.sent, key=lambda entry: entry.position)
        spooled = record.spool[low:high]
        after = max(record.acked_cursor, record.spool[-1].position if record.spool else record.acked_cursor)
        entries = len(spooled)
        size = sum(entry.item.size for entry in spooled)
        if record.sent > after:
            entries += pending_count(self.station, record, after, record.sent)
            logged = table.bytes_between(after, record.sent)
            if logged > settings.window_bytes // 4:  # this bound includes other hosts' messages: count exactly
                sent = takewhile(lambda entry: entry[0] <= record.sent, pending_entries(self.station, record, after))
                logged = sum(holder.size for _, holder in sent)
            size += logged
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
            if record.spool_bytes + table.bytes_between(record.acked_cursor, self.sent_to(record)) > limit:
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
