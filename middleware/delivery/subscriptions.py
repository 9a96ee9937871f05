"""The index of subscribers, and the revocation of subscriptions (docs/internals/subscriptions.md).

The index maps each topic and wildcard to the attached hosts that are subscribed at the end of the log, so a message
costs work only for its recipients.

Once a station knows that a permission is revoked, it delivers nothing more on that topic to the host, not even its
backlog. The host's station ends the subscription with a PROGRESS entry. The host's stream waits for that entry, so that
no station that the host moves to can continue the subscription. The end is reported until the host confirms it.
A station with peers first makes sure that the permission is not merely missing (`delivery.denials` and
`delivery.unexplained`).
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import replace

from roamcast.middleware.delivery.denials import Denials, Subs
from roamcast.middleware.delivery.places import Places
from roamcast.middleware.delivery.unexplained import Unexplained
from roamcast.middleware.model.effects import Channel
from roamcast.middleware.model.host_frames import Pong, Unsubscribed
from roamcast.middleware.model.host_state import EndedSub, HostProgress, HostState, Stage, unpack_progress
from roamcast.middleware.model.rows import HostId, Kind, MessageId, Row, SpoolItem, is_wildcard, owner_of, wildcard_of
from roamcast.middleware.model.topics import Topics
from roamcast.middleware.model.writes import UnexplainedKey, Write
from roamcast.middleware.state import stream
from roamcast.middleware.state.host_rules import subs_since_floor
from roamcast.middleware.state.log_events import log_ended
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.session import HostSession
from roamcast.middleware.state.station import StationState

ALL_SUBS: MessageId = (0, 0)
"""In place of the id of a SUB: all subscriptions of the host."""
HOST_WEIGHT = 50
"""The work of ending subscriptions of one host, in addition to one unit for each subscription that it has."""
WEIGHT_PER_ENTRY = 10_000
"""The work beyond which a PROGRESS entry ends no further subscriptions. It bounds the tick that delivers the entry."""


def _subs(ends: dict[int, EndedSub]) -> Subs:
    return {(topic, (end.slot, end.n)) for topic, end in ends.items()}


class Subscriptions:
    """The subscriptions of the hosts at one station."""

    def __init__(self, station: StationState, places: Places, unexplained: Collection[UnexplainedKey] = ()) -> None:
        self.station = station
        self._places = places
        self.revoked_channels: set[Channel] = set()
        """The channels that lost a permission in this tick, and whose early frames must be withdrawn."""
        self._by_topic: dict[int, dict[Channel, None]] = {}
        self._by_channel: dict[Channel, set[int]] = {}
        self._to_end: dict[HostId, dict[int, EndedSub]] = {}
        """The ends that have yet to be published, by host and topic."""
        self.denials = Denials()
        self.unexplained = Unexplained(station, unexplained)

    # ---- the index of attached hosts ----

    def attach(self, session: HostSession) -> None:
        """Index the subscriptions of `session`."""
        channel = session.channel
        self.detach(channel)
        topics = set(stream.subs_after(self.station, session.record, self.station.table.last_position))
        self._by_channel[channel] = topics
        by_topic = self._by_topic
        for topic in topics:
            channels = by_topic.get(topic)
            if channels is None:
                channels = by_topic[topic] = {}
            channels[channel] = None

    def detach(self, channel: Channel) -> None:
        """Remove `channel` from the index."""
        for topic in list(self._by_channel.get(channel, ())):
            self._end(channel, topic)
        self._by_channel.pop(channel, None)

    def subscribers(self, topic: int) -> Collection[Channel]:
        """Return the channels of the hosts that are subscribed to `topic` at the end of the log."""
        return self._by_topic.get(topic, ())

    def recipients(self, topic: int) -> Collection[Channel]:
        """Return the `subscribers` of `topic` and those of its wildcard, each once."""
        own, to_all = self._by_topic.get(topic, {}), self._by_topic.get(wildcard_of(topic))
        return own | to_all if to_all else own

    def subscriber_count(self, topic: int) -> int:
        """Return the number of `subscribers` of a topic. For a wildcard, those of the family's members count too."""
        if not is_wildcard(topic):
            return len(self.subscribers(topic))
        return len({c for other, channels in self._by_topic.items() if wildcard_of(other) == topic for c in channels})

    def count(self, channel: Channel) -> int:
        """Return the number of subscriptions of the host on `channel`."""
        return len(self._by_channel.get(channel, ()))

    def has_room(self, channel: Channel, topic: int, limit: int) -> bool:
        """Return whether the host is already subscribed to `topic` or has fewer than `limit` subscriptions."""
        topics = self._by_channel.get(channel, ())
        return topic in topics or len(topics) < limit

    def names(self, record: Record) -> list[str]:
        """Return the sorted names of the topics to which the host is subscribed at the end of the log."""
        station = self.station
        topics: Iterable[int] = stream.subs_after(station, record, station.table.last_position)
        if not station.is_current(record.host_id):  # its JOIN entry waits for a second copy
            for row in station.table.waiting():
                if row.kind is Kind.JOIN and (row.host, row.incarnation) == record.host_id and row.item:
                    topics = unpack_progress(row.item)[0].inherited[::3]
        return sorted(map(station.topic_name, topics))

    def answer(self, record: Record, query: int, pong: Pong) -> Pong:
        """Return `pong`, with the host's subscriptions if its PING had a `query`."""
        return replace(pong, query=query, topics=tuple(self.names(record))) if query else pong

    def _end(self, channel: Channel, topic: int) -> None:
        if topic in self._by_channel[channel]:
            self._by_channel[channel].remove(topic)
            channels = self._by_topic[topic]
            del channels[channel]
            if not channels:
                del self._by_topic[topic]

    # ---- delivered entries ----

    def placed(self, row: Row) -> None:
        """Apply a delivered SUB, UNSUB or NOSUB to the index, and revoke a SUB that is not permitted."""
        station = self.station
        host_id = HostId(row.host, row.incarnation)
        for record in station.stays(host_id):
            channel = record.channel
            if channel in self._by_channel:
                self._end(channel, row.addressee)
                if row.kind is Kind.SUB:
                    self._by_channel[channel].add(row.addressee)
                    self._by_topic.setdefault(row.addressee, {})[channel] = None
        if row.kind is not Kind.SUB:
            self._reconsider(self.unexplained.drop_topic(row.host, row.addressee))
        elif not station.topics.may_receive(row.addressee, row.host):
            self.revoke_denied(row.host)

    def state_changed(self, host_id: HostId, before: HostState) -> None:
        """Apply the delivered end, inheritance or migration of subscriptions to the host's session here."""
        station = self.station
        state = station.registry.state(host_id.number)
        fresh = [end for topic, end in state.ended.items() if before.ended.get(topic) != end]
        for record in station.stays(host_id):
            record.confirmed_subs &= {(end.slot, end.n) for end in state.ended.values()}
            if (session := station.session_of(record)) is None:
                continue
            session.is_paused = self._must_pause(host_id)
            self.attach(session)
            self._places.serve(session.channel)
            if fresh:
                self.revoked_channels.add(session.channel)
                if writes := self.drop_revoked(record):
                    station.persist(*writes)
                for end in fresh:
                    log_ended(station, record, end.topic, (end.slot, end.n), 0)
                self.report_ended(session)
        self.revoke_denied(host_id.number)
        self._reconsider(self.unexplained.drop_obsolete([host_id.number]))

    # ---- unexplained subscriptions ----

    def review_unexplained(self) -> None:
        """Bring the unexplained subscriptions up to date with the permissions, the hosts and the group's members."""
        self._reconsider(self.unexplained.note_inherited())
        self._reconsider(self.unexplained.drop_obsolete(self.unexplained.hosts()))

    def source_answered(self, slot: int, serial: int) -> None:
        """Let a check decide about the unexplained subscriptions from station `slot`, up to the record `serial`."""
        self._reconsider(self.unexplained.drop_source(slot, serial))

    def _reconsider(self, hosts: Iterable[int]) -> None:
        """Pause, check or resume the hosts whose unexplained subscriptions have changed."""
        for host in hosts:
            self.revoke_denied(host)
            for record in self.station.records_of(host):
                if record.channel is not None:
                    self.pause_if_denied(record)
                    self._update_pause(record)

    def _checkable(self, host: int, subs: Subs) -> Subs:
        unexplained = self.unexplained.topics(host)
        return {sub for sub in subs if sub[0] not in unexplained}

    def _deny(self, host: int, subs: Subs) -> None:
        if host in self.unexplained:
            self.denials.exclude(host, self.unexplained.topics(host))
        self.denials.add(host, self._checkable(host, subs))

    # ---- permissions ----

    def configure(self, topics: Topics, is_local: bool = False) -> None:
        """Adopt new topics and permissions, and revoke what they deny. `is_local` if this station has changed them.

        Retained messages of abandoned topics are deleted. Those of a topic that this station does not know yet stay.
        """
        station = self.station
        before, station.topics = station.topics, topics
        changed = topics.changed(before) if station.configured else None
        station.configured = True
        retained = station.retained
        removed = [] if changed is not None else list(filter(station.is_abandoned, retained.topics()))
        for topic in retained.configured_topics():
            if (before.exists(topic) or topics.was_removed(topic)) and not topics.exists(topic):
                removed += [topic, *retained.members(topic)]
        if writes := retained.remove(removed):
            station.persist(*writes)
        denied = self._newly_denied(changed, topics.departed_since(before))
        self._review_local_denials(is_local)
        for host in sorted(denied):
            self.revoke_denied(host, denied[host])
            if is_local and station.catch_up.is_settled and host in self.denials:
                subs = self._checkable(host, _subs(self.ends(host, denied[host])))
                self.denials.local.setdefault(host, set()).update(subs)
        for session in station.channels.values():
            if session.record.spool:
                self.pause_if_denied(session.record)
                if writes := self.drop_revoked(session.record):
                    station.persist(*writes)
            host = session.host_id.number
            is_waiting = session.is_paused and (host in self.denials or host in self.unexplained)
            if is_waiting and not self._denied_subs(session.record):
                self.denials.withdraw(host)
                self._update_pause(session.record)
        if station.catch_up.is_settled:
            self.review_unexplained()

    def _review_local_denials(self, is_local: bool) -> None:
        """End the subscriptions that this station has revoked and now grants again, before their check is over.

        No entry was missing then, and the host must not receive what was published between the two changes.
        """
        for host, subs in self.denials.local.items():
            permitted = {sub for sub in subs if self.station.topics.may_receive(sub[0], host)}
            subs.difference_update(permitted)
            if is_local and permitted:
                self._schedule_ends(host, self.ends(host), permitted)

    def _schedule_ends(self, host: int, ends: dict[int, EndedSub], among: Subs) -> None:
        ends = {topic: end for topic, end in ends.items() if (topic, (end.slot, end.n)) in among}
        if ends and (records := self._current_records(host)):
            self._to_end.setdefault(records[0].host_id, {}).update(ends)

    def _newly_denied(self, changed: set[int] | None, departed: Collection[int] | None) -> dict[int, list[int]]:
        """Return the denied topics by host, among the `changed` topics and the `departed` hosts. None means all."""
        station = self.station
        subscribers = station.registry.subscribers
        if changed is None or departed is None:
            candidates = list(subscribers)
        else:
            candidates = [topic for topic in subscribers if (wildcard_of(topic) or topic) in changed] if changed else []
        denied: dict[int, list[int]] = {}
        for topic in sorted(candidates):
            for host in subscribers[topic]:
                if not station.topics.may_receive(topic, host):
                    denied.setdefault(host, []).append(topic)
        for host in sorted(departed or ()):
            if ends := self.denied(host):
                denied[host] = sorted(ends)
        return denied

    def ends(self, host: int, among: Collection[int] | None = None) -> dict[int, EndedSub]:
        """Return an end for each of the host's subscriptions, or for those to the topics `among`, by topic."""
        station = self.station
        return {
            topic: EndedSub(topic, sub.number, sub.slot, sub.n, station.topic_name(topic))
            for topic, sub in subs_since_floor(station.registry.state(host), among)
        }

    def denied(self, host: int, among: Collection[int] | None = None) -> dict[int, EndedSub]:
        """Return the `ends` of the subscriptions that are not permitted."""
        station = self.station
        state = station.registry.state(host)
        if not station.configured or state.stage is Stage.PROVISIONAL:
            return {}
        topics = [topic for topic, _ in subs_since_floor(state, among) if not station.topics.may_receive(topic, host)]
        return self.ends(host, dict.fromkeys(topics)) if topics else {}

    def revoke_denied(self, host: int, among: Collection[int] | None = None) -> None:
        """If the host's last session was here, stop its stream and schedule the end of its denied subscriptions."""
        records = self._current_records(host)
        if not records or not (ends := self.denied(host, among)):
            return
        if self.station.catch_up.has_peers:
            self._deny(host, _subs(ends))
        else:
            self._to_end.setdefault(records[0].host_id, {}).update(ends)
        for record in records:
            self._update_pause(record)

    def pause_if_denied(self, record: Record) -> None:
        """At a station with peers, stop the stream of a host that has denied subscriptions or spooled messages."""
        if self.station.catch_up.has_peers and ((subs := self._denied_subs(record)) or record.host_id in self._to_end):
            self._deny(record.host_id.number, subs)
            self._update_pause(record)
        elif record.host_id.number in self.denials:  # the permission has arrived since, perhaps while the host was away
            self.denials.withdraw(record.host_id.number)
            for each in self.station.records_of(record.host_id.number):
                self._update_pause(each)

    def end_check(self) -> None:
        """End the subscriptions that are still denied after a check, and resume the other streams."""
        for host, checked in self.denials.end_check().items():
            subs = self._checkable(host, checked)
            self._schedule_ends(host, self.denied(host), subs)
            for record in self._current_records(host):
                if record.channel is not None and (writes := self.drop_revoked(record, subs)):
                    self.station.persist(*writes)
            for record in self.station.records_of(host):
                self._update_pause(record)

    def _current_records(self, host: int) -> list[Record]:
        station = self.station
        return [r for r in station.records_of(host) if r.moved_to is None and station.is_current(r.host_id)]

    def _denied_subs(self, record: Record) -> Subs:
        host = record.host_id.number
        subs = _subs(self.denied(host))
        return subs | {(one.item.topic, one.item.sub) for one in record.spool if self._is_denied(one.item, host)}

    def _is_denied(self, item: SpoolItem, host: int) -> bool:
        station = self.station
        is_on_subscription = bool(item.topic) and item.sub != ALL_SUBS
        return is_on_subscription and station.configured and not station.topics.may_receive(item.topic, host)

    def _must_pause(self, host_id: HostId) -> bool:
        return host_id in self._to_end or host_id.number in self.denials or self.unexplained.pauses(host_id.number)

    def _update_pause(self, record: Record) -> None:
        if (session := self.station.session_of(record)) is not None:
            session.is_paused = self._must_pause(record.host_id)
            if session.is_paused:
                self.revoked_channels.add(session.channel)
            self._places.serve(session.channel)

    @property
    def has_ends(self) -> bool:
        """Whether `publish_ends` has work."""
        return bool(self._to_end) and self.station.may_write

    def publish_ends(self) -> None:
        """Publish some of the scheduled ends in one PROGRESS entry."""
        station = self.station
        updates = []
        weight = 0
        while self._to_end and weight < WEIGHT_PER_ENTRY:
            host_id = next(iter(self._to_end))
            state = station.registry.state(host_id.number)
            weight += HOST_WEIGHT + len(state.subs) + len(state.changes)
            ends = tuple(self._to_end.pop(host_id).values())
            updates.append(HostProgress(*host_id, ended=ends))
            self.report_to_operator(host_id.number, ends)
        station.publish(updates)

    def report_to_operator(self, host: int, ends: Collection[EndedSub]) -> None:
        """Log that this station ends some of a host's subscriptions."""
        for end in ends:
            self.station.notice("info", "unsubscribed", host=self.station.name_of(host), topic=end.name)

    def drop_revoked(self, record: Record, checked: Subs | None = None) -> list[Write]:
        """Remove the messages of denied and ended subscriptions from the record's spool, and return the writes.

        At a station with peers, only the denials in `checked` count.
        """
        station = self.station
        host = record.host_id.number
        state = station.registry.state(host)
        in_force = {(sub.slot, sub.n) for _, sub in subs_since_floor(state)} if record.spool else set()

        def is_revoked(item: SpoolItem) -> bool:
            if not item.topic or item.sub == ALL_SUBS:
                return False
            # Suppose that a host brings a spool to a station that is catching up and lacks the host's permission. If
            # that station deleted the spooled messages at once, the host would never get them, although nothing was
            # revoked.
            is_certain = not station.catch_up.has_peers or (item.topic, item.sub) in (checked or ())
            is_denied = is_certain and self._is_denied(item, host)
            return is_denied or (item.topic in state.ended and item.sub not in in_force)

        return station.spools.drop(record, is_revoked)

    # ---- reports to the host ----

    def unreported(self, record: Record, sent: int) -> list[EndedSub]:
        """Return the ends whose confirmation has not been published, and mark them as sent.

        An agent forgets an end that a WELCOME omits, so WELCOME must list all that another station could repeat.
        An end is left out if a later SUB on its topic has been sent, up to position `sent`.
        """
        station = self.station
        ended = station.registry.state(record.host_id.number).ended if station.is_current(record.host_id) else {}
        # Suppose that a host misses the report that its subscription was revoked, regains the permission, and
        # subscribes again at another station. If the report were repeated after that SUB, the application would take
        # the new subscription for ended.
        renewed = stream.subs_after(station, record, sent) if ended else {}
        ends = [end for topic, end in ended.items() if topic not in renewed]
        record.reported_subs = tuple((slot, n) for slot, n, _ in self.listed(ends))
        return ends

    def listed(self, ends: Iterable[EndedSub]) -> list[tuple[int, int, str]]:
        """Return `ends` as a host receives them.

        A station that did not know a member's owner yet has put its number into the name. Such an end is listed only
        once the owner's name is known here, because the application could not recognise the topic.
        """
        names = self.station.names
        listed = []
        for end in ends:
            owner = owner_of(end.topic)
            prefix = end.name.removesuffix(str(owner)) if owner else end.name
            if prefix == end.name or not prefix.endswith((".", "/")):
                listed.append((end.slot, end.n, end.name))
            elif owner in names:
                listed.append((end.slot, end.n, prefix + names[owner]))
        return listed

    def report_ended(self, session: HostSession) -> None:
        """Send UNSUBSCRIBED for `unreported`, unless the session is unconfirmed and may still be discarded."""
        station, record = self.station, session.record
        if not record.session_confirmed:
            return
        if station.registry.state(record.host_id.number).ended:
            self._places.serve(session.channel)  # this brings `session.sent` up to date
            ends = (e for e in self.unreported(record, session.sent) if (e.slot, e.n) not in record.confirmed_subs)
            if listed := tuple(sorted(self.listed(ends))):
                past = station.vector() if record.tokens else ()
                station.send_to_host(session.channel, Unsubscribed(session.epoch, listed, past))

    def report_acknowledged(self, record: Record) -> None:
        """Note that the host has received the last WELCOME or UNSUBSCRIBED. The next collection publishes that."""
        if record.reported_subs and record.session_confirmed:
            record.confirmed_subs = record.confirmed_subs.union(record.reported_subs)
            record.reported_subs = ()
            self.station.touched[record] = None
