"""The index of subscribers, and the revocation of subscriptions (docs/internals/subscriptions.md).

The index maps each topic to the attached hosts that are subscribed at the end of the log, so a message costs work only
for its recipients.

Once a station knows that a permission is revoked, it delivers nothing more on that topic to the host, not even its
backlog. The ended subscriptions are reported to the host until it confirms them.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator

from roamcast.middleware.model.effects import Channel
from roamcast.middleware.model.host_frames import Unsubscribed
from roamcast.middleware.model.rows import Kind, MessageId, Row, entry
from roamcast.middleware.model.topics import Topics
from roamcast.middleware.model.writes import PutRecord, Write
from roamcast.middleware.state import stream
from roamcast.middleware.state.extensions import Subs
from roamcast.middleware.state.log_events import log_ended
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.station import StationState

ALL_SUBS: MessageId = (0, 0)
"""In place of the id of a SUB: all subscriptions of the host."""
ENDED_MAX = 1_000
"""The number of ended subscriptions that are remembered per host. The oldest are forgotten first."""


class Subscriptions:
    """The subscriptions of the hosts in one station's custody."""

    def __init__(self, station: StationState) -> None:
        self.station = station
        self.revoked_channels: set[Channel] = set()
        """The channels that lost a subscription in this tick, and whose frames must be computed again."""
        self._by_topic: dict[int, dict[Channel, Record]] = {}
        self._by_channel: dict[Channel, Subs] = {}

    # ---- the index of attached hosts ----

    def attach(self, channel: Channel, record: Record) -> None:
        """Index the subscriptions of a session that has opened on `channel`."""
        subs = dict(stream.subs_after(self.station, record, self.station.table.last_position))
        self._by_channel[channel] = subs
        by_topic = self._by_topic
        for topic in subs:
            channels = by_topic.get(topic)
            if channels is None:
                channels = by_topic[topic] = {}
            channels[channel] = record

    def detach(self, channel: Channel) -> None:
        """Remove `channel` from the index."""
        for topic in list(self._by_channel.get(channel, ())):
            self._end(channel, topic)
        self._by_channel.pop(channel, None)

    def subscribers(self, topic: int) -> Collection[Channel]:
        """Return the channels of the hosts that are subscribed to `topic` at the end of the log."""
        return self._by_topic.get(topic, ())

    def count(self, channel: Channel) -> int:
        """Return the number of subscriptions of the host on `channel`."""
        return len(self._by_channel.get(channel, ()))

    def has_room(self, channel: Channel, topic: int, limit: int) -> bool:
        """Return whether the host is already subscribed to `topic` or has fewer than `limit` subscriptions."""
        subs = self._by_channel.get(channel, ())
        return topic in subs or len(subs) < limit

    def _end(self, channel: Channel, topic: int) -> None:
        if self._by_channel[channel].pop(topic, None) is not None:
            channels = self._by_topic[topic]
            del channels[channel]
            if not channels:
                del self._by_topic[topic]

    # ---- delivered entries ----

    def placed(self, row: Row) -> None:
        """Apply a delivered SUB, UNSUB or NOSUB to the index, and revoke a SUB that is not permitted."""
        for record in list(self.station.records.get((row.host, row.incarnation), {}).values()):
            channel = record.channel
            if channel in self._by_channel and row.n > entry(record.base, row.slot):
                self._end(channel, row.addressee)
                if row.kind is Kind.SUB and row.id not in record.ended_subs:
                    self._by_channel[channel][row.addressee] = row.id
                    self._by_topic.setdefault(row.addressee, {})[channel] = record
            if row.kind is Kind.SUB and not self.station.topics.may_receive(row.addressee, row.host):
                self.revoke_denied(record)

    # ---- permissions ----

    def configure(self, topics: Topics) -> None:
        """Adopt new topics and permissions, and revoke what they deny.

        Retained messages of removed topics are deleted. Those of a topic that this station does not know yet stay.
        """
        station = self.station
        before, station.topics = station.topics, topics
        changed = topics.changed(before) if station.configured else None
        station.configured = True
        removed = [
            t for t in station.retained.topics() if (before.exists(t) or topics.was_removed(t)) and not topics.exists(t)
        ]
        if writes := station.retained.remove(removed):
            station.persist(*writes)
        for record in station.all_records() if changed is None or changed else ():
            self.revoke_denied(record, changed)

    def revoke_denied(self, record: Record, among: Collection[int] | None = None) -> None:
        """End the record's denied subscriptions durably, and notify the host if attached. See `end_denied`."""
        writes = self.end_denied(record, among=among)
        if writes is not None:
            self.station.persist(PutRecord(record.image()), *writes)
            self.report_ended(record)

    def end_denied(self, record: Record, opening: int = 0, among: Collection[int] | None = None) -> list[Write] | None:
        """End the record's subscriptions that are not permitted, and remove their entries from its spool.

        This covers every SUB in force between `base` and the end of the log, and every SUB with spooled entries.

        Args:
            record: The record to check.
            opening: The epoch of the session that is about to open, or 0.
            among: The topics to check, if the others are unchanged since the last check; None for all.

        Returns:
            The writes to persist atomically with the record, or None if nothing has changed.
        """
        station = self.station
        host = record.host_id[0]
        if not station.configured or record.state != "open":
            return None
        found: dict[MessageId, int] = {}

        may_receive = station.topics.may_receive

        def check(topic: int, sub: MessageId) -> None:
            if among is not None and topic not in among:
                return
            if sub not in record.ended_subs and sub != ALL_SUBS and not may_receive(topic, host):
                found[sub] = topic

        subs = record.subs
        for topic in subs if among is None else subs.keys() & among:
            if not may_receive(topic, host):
                check(topic, subs[topic])
        for _, row in stream.changes(station, record):
            if row.kind is Kind.SUB:
                check(row.addressee, row.id)
        for spooled in record.spool:
            if spooled.item.topic:
                check(spooled.item.topic, spooled.item.sub)
        if not found:
            return None
        writes = station.spools.drop(record, lambda item: item.topic > 0 and item.sub in found)
        self._mark_ended(record, {sub: station.topic_name(topic) for sub, topic in found.items()})
        record.set_subs({topic: sub for topic, sub in record.subs.items() if sub not in found})
        if record.channel in self._by_channel:
            self.revoked_channels.add(record.channel)
            for topic in [topic for topic, sub in self._by_channel[record.channel].items() if sub in found]:
                self._end(record.channel, topic)
        for (slot, n), topic in found.items():
            log_ended(station, record, topic, (slot, n), opening)
            station.notice("info", "unsubscribed", host=station.name_of(host), topic=station.topic_name(topic))
        return writes

    def end_all(self, record: Record, opening: int = 0) -> None:
        """End all subscriptions of a host whose state was lost or discarded, so that it must subscribe again.

        Its stored SUBs are ended too: the host may have received them elsewhere, and would not report them again.
        `opening` is the epoch of the session that is about to open, or 0. The caller saves the record.
        """
        station = self.station
        if not station.topics and not station.topics.presence and not record.subs:
            return
        rows = [*(row for _, row in stream.changes(station, record)), *station.table.waiting()]
        subs = [row for row in rows if row.kind is Kind.SUB and (row.host, row.incarnation) == record.host_id]
        record.set_ended_subs(record.ended_subs | {ALL_SUBS: ("", False)} | {row.id: ("", True) for row in subs})
        log_ended(station, record, 0, ALL_SUBS, opening)
        record.set_subs({})

    def _mark_ended(self, record: Record, ended: dict[MessageId, str]) -> None:
        remembered = record.ended_subs | {sub: (name, False) for sub, name in ended.items()}
        record.set_ended_subs(dict(list(remembered.items())[-ENDED_MAX:]))

    # ---- reports to the host ----

    def unreported(self, record: Record) -> tuple[tuple[int, int, str], ...]:
        """Return (slot, n, topic) of each ended subscription that the host has not confirmed; mark it as sent."""
        unconfirmed = {sub: name for sub, (name, confirmed) in record.ended_subs.items() if not confirmed}
        record.reported_subs = frozenset(unconfirmed)
        return tuple((*sub, name) for sub, name in sorted(unconfirmed.items()))

    def session_confirmed(self, record: Record) -> None:
        """Confirm the ended subscriptions in WELCOME, and report newer ones. The caller saves the record."""
        self._mark_reported(record)
        self.report_ended(record)

    def report_acknowledged(self, record: Record) -> None:
        """Handle HEARD: the host has received the last UNSUBSCRIBED."""
        if record.reported_subs and record.last_epoch == record.session_epoch:
            self._mark_reported(record)
            self.station.persist(PutRecord(record.image()))

    def _mark_reported(self, record: Record) -> None:
        if record.reported_subs:
            updated = {
                sub: (name, reported or sub in record.reported_subs)
                for sub, (name, reported) in record.ended_subs.items()
            }
            if ALL_SUBS in record.reported_subs:
                updated.pop(ALL_SUBS, None)
            record.set_ended_subs(updated)
            record.reported_subs = frozenset()

    def report_ended(self, record: Record) -> None:
        """Send UNSUBSCRIBED for `unreported`, unless the session is unconfirmed and may still be discarded."""
        confirmed = record.last_epoch == record.session_epoch
        if record.channel is None or not confirmed or record.join:
            return
        if ended := self.unreported(record):
            self.station.send_to_host(record.channel, Unsubscribed(record.session_epoch, ended))

    def names(self, record: Record) -> Iterator[str]:
        """Return the names of the topics to which the host is subscribed at the end of the log."""
        subs = stream.subs_after(self.station, record, self.station.table.last_position)
        return (self.station.topic_name(topic) for topic in sorted(subs))
