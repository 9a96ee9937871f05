"""The downlink: the MSG frames that carry the log to the attached hosts.

Hosts that are up to date share frames, so the work of a tick grows with the number of distinct frames and of hosts with
messages of their own, not with the number of hosts. `delivery.places` defines when a host is up to date.

Up-to-date hosts with the same pending entries get one frame, also on topics. All other hosts get individual
frames. A shared frame always extends to the last position of its tick. Hosts with a resume token get the same frames
with the station's DELIV vector added.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Collection, Iterable, Sequence
from itertools import chain
from operator import itemgetter

from roamcast.middleware.delivery.bodies import Bodies
from roamcast.middleware.delivery.places import Place, Places
from roamcast.middleware.delivery.retained import accompanying, begin_transfer, send_page
from roamcast.middleware.delivery.subscriptions import Subscriptions
from roamcast.middleware.model.effects import Channel, Deliver
from roamcast.middleware.model.host_frames import PACKS_VERSION
from roamcast.middleware.model.rows import FAMILIES_FROM, Kind, Row, SpoolItem, Vector, entry, is_wildcard, wildcard_of
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.session import HostSession, Transfer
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
    """The frames of each tick, for all attached hosts."""

    def __init__(self, station: StationState, places: Places, subscriptions: Subscriptions, bodies: Bodies) -> None:
        self.station = station
        self.places = places
        self.bodies = bodies
        self._subscriptions = subscriptions
        self._addressed: dict[Channel, list[int] | None] = {}
        """The positions of this tick's direct messages, by channel; None if the host must be served individually."""
        self._topic_positions: dict[int, list[int]] = {}
        """The positions of this tick's topic messages, by topic and wildcard. Subscribers are looked up at the end."""
        self._by_host: dict[int, list[HostSession]] = {}
        """The sessions by host number. A host may still have a superseded one among them."""
        self._with_token: set[Channel] = set()
        self._without_packs: set[Channel] = set()
        self.outdated: dict[Channel, None] = {}
        """The channels that get no further frame, because of a pack that their agents cannot read."""
        self.receivers: list[Sequence[Channel]] = []
        """The channels of each frame since `Uplink.prove_deliveries` last took them."""
        self._served_to = places.position
        """The end of the log at the last flush."""
        self._swept_at = places.position
        """The end of the log when `_sweep` last looked for hosts that are a whole window behind."""
        self._bytes_since_sweep = 0
        """The payload bytes delivered since `_sweep_bytes` last checked the hosts' windows."""
        self._unswept: dict[Channel, None] = {}
        """The channels with a shared frame since the last `_sweep`. No other host has fallen further behind."""
        self._unswept_bytes: dict[Channel, None] = {}
        """The same for `_sweep_bytes`."""

    # ---- attached hosts ----

    def add(self, session: HostSession) -> None:
        """Start serving a session that has opened."""
        self._by_host.setdefault(session.host_id.number, []).append(session)
        self.places.put(session, self.places.due, session.sent)
        self._subscriptions.attach(session)
        if session.record.tokens:
            self._with_token.add(session.channel)
        if session.version < PACKS_VERSION:
            self._without_packs.add(session.channel)

    def remove(self, session: HostSession) -> None:
        """Stop serving a session. This brings `session.sent` up to date."""
        self.places.take(session.channel)
        self._subscriptions.detach(session.channel)
        self._with_token.discard(session.channel)
        self._without_packs.discard(session.channel)
        self.outdated.pop(session.channel, None)
        attached = self._by_host[session.host_id.number]
        attached.remove(session)
        if not attached:
            del self._by_host[session.host_id.number]

    def backlog_end(self, session: HostSession) -> int:
        """Return the position that covers everything that is now pending for the host."""
        last = self.station.table.last_position
        end = self.places.end_of(session.channel)
        return last if end is None or self._has_unserved(session.channel, last) else end

    def _has_unserved(self, channel: Channel, last: int) -> bool:
        """Return whether this tick has delivered an entry, up to the position `last`, that the host has yet to get."""
        return self._served_to != last and (
            channel in self._addressed
            or any(channel in self._subscriptions.subscribers(topic) for topic in self._topic_positions)
            or bool(self.station.table.broadcasts(self._served_to, last))
        )

    def sent_to(self, record: Record) -> int:
        """Return the last position sent in the record's newest session, or an upper bound after a crash."""
        channel = record.channel
        return record.stream.last_sent if channel is None else self.places.sent_to(self.station.channels[channel])

    def sessions_of(self, host: int) -> Sequence[HostSession]:
        """Return the sessions of the host number `host`."""
        return self._by_host.get(host, ())

    def by_token(self, channels: Sequence[Channel]) -> tuple[Sequence[Channel], Sequence[Channel]]:
        """Split `channels` into those without and those with a resume token."""
        with_token = self._with_token
        if with_token.isdisjoint(channels):
            return channels, ()
        if with_token.issuperset(channels):
            return (), channels
        return [c for c in channels if c not in with_token], [c for c in channels if c in with_token]

    def channels_of(self, host: int) -> list[Channel]:
        """Return the channels of all sessions of the host number `host`."""
        return [session.channel for session in self._by_host.get(host, ())]

    # ---- the frames of a tick ----

    def placed(self, row: Row) -> None:
        """Note which attached hosts need a newly delivered entry that is not a broadcast."""
        position = row.position or 0
        match row.kind:
            case Kind.MAIL | Kind.REFUSED | Kind.REPORT:  # for one host
                for session in self._by_host.get(row.addressee, ()):
                    self._note(session.channel, None if row.lean else position)
            case Kind.SUB | Kind.UNSUB | Kind.NOSUB:
                for session in self._by_host.get(row.host, ()):
                    self._note(session.channel, None)
            case Kind.TOPIC | Kind.RETAINED | Kind.CLEAR | Kind.ONLINE | Kind.OFFLINE:
                self._topic_positions.setdefault(row.addressee, []).append(position)
                if row.addressee >= FAMILIES_FROM:
                    self._topic_positions.setdefault(wildcard_of(row.addressee), []).append(position)

    def _note(self, channel: Channel, position: int | None) -> None:
        """Add `position` to the channel's entries of this tick. None means that the host is served individually."""
        positions = self._addressed.setdefault(channel, [])
        if position is None:
            self._addressed[channel] = None
        elif positions is not None:
            positions.append(position)

    def flush(self, early: bool = False) -> None:
        """Emit the frames for the entries delivered so far.

        With `early`, which precedes a live message, only the shared frames are emitted.
        """
        table, out, sessions = self.station.table, self.station.out, self.station.channels
        end, first = table.last_position, len(out)
        self._subscriptions.revoked_channels.clear()
        if end != self._served_to:
            broadcasts: Entries = list(table.broadcasts(max(self.places.position, self._served_to), end))
            self._sweep_bytes(end, bool(broadcasts))
            self._fan_out(broadcasts, self._groups(bool(broadcasts)), end)
            self._sweep(end)
            self._served_to = end
        self._addressed.clear()
        self._topic_positions.clear()
        if self.places.has_work and not early:
            self._serve_due(end)
        for effect in out[first:]:
            if type(effect) is Deliver:
                effect.records = [sessions[channel].entries for channel in effect.channels]
                self.receivers.append(effect.channels)

    def _serve_due(self, end: int) -> None:
        """Serve the hosts that are queued or due, as far as this tick's budget for reading the backlog allows."""
        station, places = self.station, self.places
        boundary = station.table.first_logged - 1 if station.queues.entries else None
        entries_left, bytes_left = BACKLOG_ENTRIES_PER_TICK, BACKLOG_BYTES_PER_TICK
        for session in chain(places.first_queued(entries_left // HOST_COST), places.take_due()):
            is_in_log = boundary is None or session.record.stream.acked_cursor >= boundary
            if is_in_log and session.pages.transfer is None:
                places.take(session.channel)
                self._serve(session, end)
            elif entries_left > 0 and bytes_left > 0:
                places.take(session.channel)
                before = session.served_bytes
                entries_left -= HOST_COST + self._serve(session, end)
                bytes_left -= session.served_bytes - before
            else:
                places.put(session, places.queued, session.sent)

    def _groups(self, broadcast: bool) -> list[FrameGroup]:
        """Group the up-to-date hosts by last position sent and by the entries that they need.

        Hosts that cannot share a frame become due. `broadcast` is true if the tick contains a broadcast.
        """
        addressed, places = self._addressed, self.places
        at_broadcast, past_broadcast = places.at_broadcast, places.past_broadcast
        topics, sets = self._topics_of_channels()
        groups: dict[tuple[int, tuple[int, ...], int], list[Channel]] = {}
        if broadcast:
            concerned = addressed.keys() | topics.keys()
            others = [c for c in at_broadcast if c not in concerned] if concerned else list(at_broadcast)
            groups = {(places.position, (), 0): others} if others else {}
        for channel in chain(addressed, (c for c in topics if c not in addressed)):
            if channel in at_broadcast:
                prev = places.position
            elif channel in past_broadcast:
                prev = past_broadcast[channel].sent
            else:
                places.wake(channel)
                continue
            positions = addressed.get(channel, ())
            if positions is None:
                places.serve(channel)
            else:
                groups.setdefault((prev, tuple(positions), topics.get(channel, 0)), []).append(channel)
        if broadcast:
            for channel, session in past_broadcast.items():
                if channel not in concerned:
                    groups.setdefault((session.sent, (), 0), []).append(channel)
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
        """Emit the shared frames of each group. After a broadcast, all these hosts have been sent `end`."""
        table = self.station.table
        for prev, positions, channels in groups:
            entries = broadcasts
            if positions:
                own = [(position, row) for position in positions if (row := table.row_at(position)) is not None]
                entries = sorted([*broadcasts, *own], key=itemgetter(0))
            for last, part in self._cut(entries, end):
                self._emit(channels, prev, last, part)
                prev = last
            written = dict.fromkeys(channels)
            self._unswept |= written
            self._unswept_bytes |= written
            if not broadcasts:
                self.places.advance(channels, end)
        if broadcasts:
            self.places.advance_broadcast(end)

    def _emit(self, channels: Sequence[Channel], prev: int, last: int, entries: Entries) -> None:
        """Emit one frame, in two variants if only some of the channels have a resume token."""
        station = self.station
        # Another station may have learnt before this one that the group no longer admits these agents.
        if self._without_packs and any(holder.count > 1 for _, holder in entries):
            self.outdated |= {channel: None for channel in channels if channel in self._without_packs}
        if self.outdated:
            channels = [channel for channel in channels if channel not in self.outdated]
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
        # The token must also cover the entries that the host's stream has skipped. Suppose that this station orders a
        # topic message m before the host's SUB, and then sends the host a message that follows m. The host fails over
        # to a station that has m after the SUB. Unless the token covers m, the host gets m there, after its successor.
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

    def _cut(self, entries: Entries, end: int, session: HostSession | None = None) -> list[tuple[int, Entries]]:
        """Split `entries` into (last position, entries) frames that extend to `end`. A position is never split.

        `session` is the only receiver, whose frames start small; None for shared frames.
        """
        frames: list[tuple[int, Entries]] = []
        part: Entries = []
        size = 0
        limit = self._frame_bytes(session)
        for item in entries:
            added = item[1].size
            if size + added > limit and part and item[0] > part[-1][0]:
                frames.append((part[-1][0], part))
                if session is not None:
                    session.served_bytes += size
                part, size = [], 0
                limit = self._frame_bytes(session)
            part.append(item)
            size += added
        if session is not None:
            session.served_bytes += size
        frames.append((end, part))
        return frames

    def _frame_bytes(self, session: HostSession | None) -> int:
        limit = self.station.settings.frame_bytes
        return limit if session is None else min(limit, max(FIRST_FRAME_BYTES, session.served_bytes // 4))

    # ---- individual frames ----

    def _serve(self, session: HostSession, end: int) -> int:
        """Send as much as the host's window allows, and put the host in its new place. Return the number of entries."""
        station, places = self.station, self.places
        channel, sent = session.channel, session.sent
        if session.is_paused or not station.is_current(session.host_id):
            places.put(session, places.awaiting, sent)
            return 0
        if session.pages.transfer is not None:
            return self._serve_page(session, session.pages.transfer)
        entries, place = self._next_entries(session)
        # Duplicates, lost bodies and inherited SUBs are never sent. An empty frame lets the host acknowledge past them.
        has_unsent = station.duplicates or station.lost_bodies or self._has_inherited_sub(session)
        idle_end = end if has_unsent else places.position
        if entries:
            for last, part in self._cut(entries, end if place is None else entries[-1][0], session):
                self._emit((channel,), sent, last, part)
                sent = last
        elif place is None and sent < idle_end:
            self._emit((channel,), sent, idle_end, [])
            sent = idle_end
        places.put(session, place, sent)
        return len(entries)

    def _has_inherited_sub(self, session: HostSession) -> bool:
        changes = self.station.registry.state(session.host_id.number).changes
        return bool(changes) and not changes[0].number  # inherited ones come first

    def _serve_page(self, session: HostSession, transfer: Transfer) -> int:
        """Send one page of a wildcard's retained messages, if the host has room. Return its cost in entries."""
        places = self.places
        if not session.pages.has_credit:
            places.put(session, places.blocked, session.sent)
            return 0
        places.put(session, places.due, session.sent)
        considered, size = send_page(self.station, session, transfer, self._frame_bytes(session))
        session.served_bytes += size
        return considered

    def _next_entries(self, session: HostSession) -> tuple[Entries, Place | None]:
        """Return the next pending entries that fit into the host's window, and the place in which it must then wait.

        The place is None if the entries reach the end of the log. A full window never counts as reaching the end, so
        the host is served again on its next acknowledgement.
        """
        settings, record = self.station.settings, session.record
        room, room_bytes = self._room(record, session.sent)
        if room <= 0:
            return [], self.places.blocked
        idle = room == settings.window_entries
        entries: Entries = []
        messages = size = 0
        start = bisect_right(record.spool, session.sent, key=lambda spooled: spooled.position)
        spooled: Entries = [(one.position, one.item) for one in record.spool[start : start + room + 1]]
        spool_end = record.spool[-1].position if record.spool else session.sent
        after = max(session.sent, spool_end)
        for position, holder in chain(spooled, pending_entries(self.station, record, after, wanted=room + 1)):
            first = idle and not entries
            if messages >= room or (size + holder.size > room_bytes and not first):
                return entries, self.places.blocked
            if holder.lean:
                self.bodies.fetch(record, position - 1)
                return entries, self.places.awaiting
            entries.append((position, holder))
            messages += 1 if first else holder.count  # as in `in_flight`
            size += holder.size
            if type(holder) is SpoolItem and holder.sub == (holder.slot, holder.n):
                if is_wildcard(holder.topic):
                    begin_transfer(self.station, session, holder)
                    return entries, self.places.due
                logged_at = None if spooled and position <= spool_end else position
                value = accompanying(self.station, record, holder.topic, holder.sub, logged_at)(holder.topic)
                if value is not None:
                    entries.append((position, value))
                    messages += 1
                    size += value.size
        return entries, None

    def _room(self, record: Record, sent: int) -> tuple[int, int]:
        """Return the free space of the window of a host that has been sent position `sent`, in messages and bytes."""
        settings = self.station.settings
        acked = record.stream.acked_cursor
        low = bisect_right(record.spool, acked, key=lambda one: one.position)
        high = bisect_right(record.spool, sent, key=lambda one: one.position)
        spooled = record.spool[low:high]
        after = max(acked, record.spool[-1].position if record.spool else acked)
        entries = sum(one.item.count for one in spooled[1:]) + bool(spooled)
        size = sum(one.item.size for one in spooled)
        if sent > after:
            logged_entries, logged_size = in_flight(self.station, record, after, sent)
            entries += logged_entries
            size += logged_size
        return settings.window_entries - entries, settings.window_bytes - size

    def _sweep_bytes(self, end: int, broadcast: bool) -> None:
        """Keep unacknowledged bytes within twice the window for the hosts that share frames.

        They are checked once per quarter of a window, before the tick's frames. A host that could exceed the bound
        before the next check is served by itself. A host that has got nothing since the last check, and gets nothing
        now, stays within the bound until the next one.
        """
        table = self.station.table
        window = self.station.settings.window_bytes
        added = table.bytes_between(self._served_to, end)
        self._bytes_since_sweep += added
        if self._bytes_since_sweep <= window // 4:
            return
        self._bytes_since_sweep = 0
        limit = 2 * window - window // 4 - added
        places = self.places
        unswept, self._unswept_bytes = self._unswept_bytes, {}
        for session in places.sharing(dict.fromkeys(chain(self._receivers(broadcast), unswept))):
            record = session.record
            acked, sent = record.stream.acked_cursor, places.sent_to(session)
            in_backlog = acked < min(sent, table.first_logged - 1)  # the table cannot count those
            if in_backlog or record.spool_bytes + table.bytes_between(acked, sent) > limit:
                places.serve(session.channel)

    def _receivers(self, broadcast: bool) -> Iterable[Channel]:
        """Return the channels that may get a shared frame in this tick, some of them more than once."""
        if broadcast:
            return chain(self.places.at_broadcast, self.places.past_broadcast)
        return chain(self._addressed, *map(self._subscriptions.subscribers, self._topic_positions))

    def _sweep(self, end: int) -> None:
        """Once per quarter of a window, take hosts that are a whole window behind out of the shared frames."""
        window, packed = self.station.settings.window_entries, self.station.table.packed_between
        if end - self._swept_at + packed(self._swept_at, end) < max(1, window // 4):
            return
        self._swept_at = end
        places = self.places
        unswept, self._unswept = self._unswept, {}
        for session in places.sharing(unswept):
            acked, sent = session.record.stream.acked_cursor, places.sent_to(session)
            if sent - acked + packed(acked, sent) > window:
                places.serve(session.channel)
