"""The permissions and quotas of senders (docs/reference/settings.md and limits.md).

The station that accepts a message applies them once, on entry. A refusal is itself a log entry, so stations cannot
disagree about a message, even while their configurations or counts differ.

`state.sender_backlog` and `state.queue_room` have the limits on the disk space of a sender and of a queue. The second
is no quota of the operator's, so it applies to every host.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from roamcast.middleware.model import packs
from roamcast.middleware.model.backlog import EVERYBODY, NOBODY, queue_of
from roamcast.middleware.model.host_frames import PACKS_VERSION, Data, TopicData
from roamcast.middleware.model.rows import MESSAGE_KINDS, SUBSCRIPTION_KINDS, HostId, Item, Kind
from roamcast.middleware.model.settings import SECOND, Settings
from roamcast.middleware.state.queue_room import QUEUE_BYTES_MIN, QueueRoom
from roamcast.middleware.state.rates import Buckets
from roamcast.middleware.state.sender_backlog import SenderBacklog
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.unread import Unread

REFUSAL_BYTES_MIN = 64 << 10
"""The size of unread refusals that a sender may have, however small `sender_backlog_max` is."""
PACK_SHARE = 32
"""A pack may take one part in this many of a quota, or of a second's rate."""
HOLD = "hold"
"""The value that is reported in place of a setting's name when a hold delays a message."""
DISK_ROOM = "disk-room"
"""The same when a queue is too large for the disk."""
HELD = "this host is held back until the backend has handled its earlier messages"
REPORTED_FOR = 60 * SECOND
REPORTED_MAX = 100
"""The status lists the senders that were limited most recently, within `REPORTED_FOR`."""


class Refusal(NamedTuple):
    """The cause of a refusal."""

    setting: str
    text: str

    @property
    def reason(self) -> str:
        """The explanation for the sender."""
        return self.text if self.setting == DISK_ROOM else f"{self.text} (settings/{self.setting})"


NO_BROADCAST = Refusal("may-broadcast", "no right to broadcast")
NO_DIRECT = Refusal("may-send-direct", "no right to send direct messages to this host")
QUEUE_FULL = Refusal(
    DISK_ROOM,
    "the queue is full: the messages that wait for these recipients take their share of the station's disk; try again "
    "when they have been read, or ask an operator to see `mss-station status`",
)


def pack_limits(station: StationState, host: int) -> tuple[int, int]:
    """Return `Welcome.pack_limits`. A pack waits or is refused as a whole, so it may take only a little of a quota."""
    settings = station.settings
    if settings.lowest_version < PACKS_VERSION:
        return 0, 0
    rate, sizes = 0, [settings.recipient_backlog_max]
    if not station.topics.senders.is_exempt(host):
        rate, sizes = settings.sender_rate, [*sizes, settings.sender_byte_rate, settings.sender_backlog_max]
    messages = min(packs.MESSAGES_MAX, rate // PACK_SHARE) if rate else packs.MESSAGES_MAX
    return messages, min([packs.BYTES_MAX, *(size // PACK_SHARE for size in sizes if size)])


def _note[K](times: dict[K, int], key: K, now: int) -> None:
    """Make `key` the newest in `times`, which keeps `REPORTED_MAX` keys."""
    times.pop(key, None)
    times[key] = now
    if len(times) > REPORTED_MAX:
        del times[next(iter(times))]


class Quotas:
    """The limits on the hosts that send through one station. Times are in monotonic microseconds."""

    def __init__(self, station: StationState) -> None:
        self.station = station
        self.room = QueueRoom(station)
        self._backlog = SenderBacklog(station, self.room)
        self._limits_senders = False
        """Whether a quota or a hold applies to the hosts that are not exempt."""
        self._holds: dict[int, int] = {}
        """By host, the time at which its hold ends."""
        self._unread = Unread(station)
        self._buckets: dict[int, Buckets] = {}
        self._retaining: dict[int, tuple[int, int]] = {}
        """By topic, (number, size) of this station's last retained message, until it is delivered."""
        self._limited: dict[tuple[int, str, str], int] = {}
        """The last time of each (host, action, setting), oldest first."""
        self._refused_at: dict[int, int] = {}
        """The time of the last refusal for each queue that was too large for the disk or a quota, oldest first."""
        self._settings = Settings()
        self.configure()

    def configure(self) -> None:
        """Apply the station's settings. New rates start with full buckets, so that raising them helps at once."""
        station = self.station
        before, settings = self._settings, station.settings
        self._settings = settings
        if (before.sender_rate, before.sender_byte_rate) != (settings.sender_rate, settings.sender_byte_rate):
            self._buckets.clear()
        has_rates = settings.sender_rate or settings.sender_byte_rate
        self._limits_senders = bool(has_rates or settings.sender_backlog_max or self._holds)
        station.queues.count_senders(settings.sender_backlog_max > 0)

    def set_holds(self, ends: Mapping[int, int]) -> None:
        """Replace the holds by these, each with the time at which it ends."""
        self._holds = dict(ends)
        self.configure()

    def applies_to(self, host: int) -> bool:
        """Return whether any limit on senders or queues could concern the host's next message."""
        return (self._limits_senders and not self._is_exempt(host)) or self.room.is_tight()

    # ---- slowing ----

    def is_held(self, host: int) -> bool:
        """Return whether a hold stops the host's messages."""
        return host in self._holds and self._holds[host] > self.station.now and not self._is_exempt(host)

    def forget(self, host: int) -> None:
        """Drop the token buckets of a forgotten host."""
        self._buckets.pop(host, None)

    def allowed_at(self, host: int) -> int:
        """Return the time from which the rates allow the host's next message."""
        return self._buckets[host].allowed_at(self._settings) if host in self._buckets else 0

    def exceeded_rate(self, host: int) -> str | None:
        """Return the setting of a rate that the host has used up, or None."""
        is_used_up = self.allowed_at(host) > self.station.now and not self._is_exempt(host)
        return self._buckets[host].setting if is_used_up else None

    def charge(self, host: int, size: int) -> None:
        """Count a message with a body of `size` bytes against the rates."""
        settings = self._settings
        if (settings.sender_rate or settings.sender_byte_rate) and not self._is_exempt(host):
            self._buckets[host] = self._buckets.get(host, Buckets()).charged(settings, size, self.station.now)

    def cause_of_delay(self, host: int, frame: Data | TopicData) -> str | None:
        """Return the setting for which the host's next message must wait, or None."""
        is_message = isinstance(frame, Data) or frame.kind not in SUBSCRIPTION_KINDS
        if is_message and self.is_held(host):
            return HOLD
        if (setting := self.exceeded_rate(host)) is not None:
            return setting
        if not is_message:
            return None
        audience = self._audience(frame)
        if self.room.is_tight():
            if self.room.is_too_large(-host):
                self.station.queues.count_senders(True)
                if self._refusal_bytes(host) > QUEUE_BYTES_MIN:
                    return DISK_ROOM
            if self.room.is_too_large(audience):
                return None  # the message is refused
            if self.room.is_over_share(audience):
                return DISK_ROOM
        limit = self._settings.sender_backlog_max
        if not limit or self._is_exempt(host):
            return None
        has_many_refusals = self._refusal_bytes(host) > max(limit, REFUSAL_BYTES_MIN)
        must_wait = has_many_refusals or self._backlog.must_wait(host, audience, len(frame.body))
        return "sender-backlog-max" if must_wait else None

    def _audience(self, frame: Data | TopicData) -> int:
        """Return the audience that a message has if it is accepted."""
        station = self.station
        if isinstance(frame, TopicData):
            return station.topics.number(frame.topic, station.numbers) or NOBODY
        return EVERYBODY if frame.to is None else -station.numbers.get(frame.to, 0) or NOBODY

    def _refusal_bytes(self, host: int) -> int:
        """Return the size of the host's stored refusals. Refusing further messages would only add to them."""
        return self.station.queues.refusal_bytes_of(host) + self.station.table.sums.refusals.get(host, 0)

    def has_too_many_changes(self, sender: HostId) -> bool:
        """Return whether a change of the host's subscriptions must wait until it has acknowledged earlier ones.

        Every station keeps them in the host's state, so no host is exempt. Any undelivered entry may be one more.
        """
        registry = self.station.registry
        undelivered = registry.accepted(sender) - registry.delivered.get(sender, 0)
        return len(registry.state(sender.number).changes) + undelivered >= self._settings.subscription_changes_max

    def _is_exempt(self, host: int) -> bool:
        return self.station.topics.senders.is_exempt(host)

    # ---- refusing; the caller reports a refusal once it is final ----

    def forbidden(self, host: int, addressee: int | None) -> Refusal | None:
        """Check the permission to send to `addressee`, which is None for a broadcast."""
        senders = self.station.topics.senders
        if addressee is None:
            return None if senders.may_broadcast(host) else NO_BROADCAST
        return None if senders.may_send(host, addressee) else NO_DIRECT

    def limits_recipient(self, host: int) -> bool:
        """Return whether `recipient_backlog_max` applies to direct messages for the host, whoever sends them."""
        return self._settings.recipient_backlog_max > 0 and self.station.topics.senders.has_backlog_limit(host)

    def over_quota(self, sender: HostId, kind: Kind, addressee: int, frame: Data | TopicData) -> Refusal | None:
        """Check the quotas for the entry that this station is about to write for `frame`."""
        station = self.station
        host, size = sender.number, len(frame.body)
        if kind not in MESSAGE_KINDS:
            return None
        audience = -addressee if kind is Kind.MAIL else addressee
        if (refusal := self._full_queue(host, audience, size)) is not None:
            _note(self._refused_at, queue_of(audience) if refusal is QUEUE_FULL else audience, station.now)
            return refusal
        limit = self._settings.retained_bytes_max
        if limit and kind is Kind.RETAINED and isinstance(frame, TopicData) and not self._is_exempt(host):
            n = station.table.origins[station.own].stored + 1
            item = Item(
                slot=station.own,
                n=n,
                sender=station.names[host],
                incarnation32=sender.incarnation & 0xFFFFFFFF,
                number=frame.number,
                kind=kind,
                body=frame.body,
                topic=frame.topic,
                hlc=station.wall,
            )
            payload = station.encode_item(item)
            if not self._reserve_retained(addressee, n, len(payload)):
                text = f"over quota: the retained messages of all topics would exceed {limit} bytes"
                return Refusal("retained-bytes-max", text)
        return None

    def _full_queue(self, host: int, audience: int, size: int) -> Refusal | None:
        """Check the limits on the queue that a message of `size` bytes is about to join."""
        if audience < NOBODY and (refusal := self._full_recipient(-audience)) is not None:
            return refusal
        if self.room.is_too_large(audience):
            return QUEUE_FULL
        limit = self._settings.sender_backlog_max
        if not limit or self._is_exempt(host) or not self._backlog.refuses(host, audience, size):
            return None
        waiting, total = self._backlog.unread(host, audience), self.station.queues.bytes_of(host)
        text = (
            f"over quota: at least {waiting} bytes of this sender are undelivered in this queue and {total} in all, "
            f"and {size} more would exceed its share of {limit}"
        )
        return Refusal("sender-backlog-max", text)

    def _full_recipient(self, host: int) -> Refusal | None:
        """Check the backlog of a direct message's recipient. No sender is exempt from this."""
        station, limit = self.station, self._settings.recipient_backlog_max
        if not (self.limits_recipient(host) and self._unread.exceeds(host, limit)):
            return None
        station.notice("warning", "recipient-full", host=station.name_of(host))
        return Refusal("recipient-backlog-max", f"over quota: the recipient has more than {limit} bytes to read")

    def _reserve_retained(self, topic: int, n: int, size: int) -> bool:
        """Count the retained message `n` until it is delivered, if it fits or is no larger than the last."""
        station = self.station
        size_of = station.retained.size_of
        delivered = station.table.origins[station.own].delivered
        self._retaining = {other: pending for other, pending in self._retaining.items() if pending[0] > delivered}
        others = sum(max(0, new - size_of(other)) for other, (_, new) in self._retaining.items() if other != topic)
        growth = size - size_of(topic)
        if growth > 0 and station.retained.bytes + others + growth > self._settings.retained_bytes_max:
            return False
        if growth > 0:
            self._retaining[topic] = n, size
        return True

    # ---- the operator's view ----

    def report(self, host: int, action: str, setting: str) -> None:
        """Tell the operator that a message of the host was 'slowed' or 'refused' because of `setting`."""
        station = self.station
        station.notice("warning", f"sender-{action}", host=station.name_of(host), setting=setting)
        _note(self._limited, (host, action, setting), station.now)

    def refused_queues(self) -> list[int]:
        """Return the queues for which a message was refused recently, because too much waits in them."""
        return [queue for queue, time in self._refused_at.items() if self.station.now - time < REPORTED_FOR]

    def limited_senders(self) -> list[dict[str, Any]]:
        """Return the senders that were limited recently, the latest first."""
        station = self.station
        return [
            {"host": station.name_of(host), "action": action, "setting": setting}
            for (host, action, setting), time in reversed(self._limited.items())
            if station.now - time < REPORTED_FOR
        ]
