"""The ROUTER for hosts: who speaks on which channel, strict frames in, shared frames out.

A channel is the routing id of one connection. Its host is that of the connection's User-Id (set by ZAP from the key),
never what a frame says: HELLO is compared with it. The User-Id is looked at with every frame, for a client may bring a
routing id of its own, such as that of another host's former connection. The second part of a message is received as a
frame object, not as bytes: it carries the User-Id and tells whether more parts follow. Without that, a host could send
three parts of which the second is another host's channel. (Measured: 0.58 us a message, 0.5 for the User-Id; 0.21 with
bytes, 0.8 with bytes and asking RCVMORE; decoding the frame takes 2.)

Hosts whose queues were full: when to try again what is durable, if they give no sign of life before.

A flood of live messages fills the queue of a host that reads all the time; it is empty again after some milliseconds,
in which the host is given nothing live. A host that sleeps is tried again ever less often, and then not any more.
"""

from __future__ import annotations

import errno
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from heapq import heappop, heappush
from typing import Final, cast

import zmq

from roamcast.middleware.model.fragments import FRAGMENT_BYTES, Fragment, split
from roamcast.middleware.model.host_frames import (
    EXTENDED_VERSION,
    PROTOCOL_VERSION,
    Ack,
    Data,
    Detach,
    DownFrame,
    Hello,
    LiveData,
    LiveFlow,
    LiveRefused,
    NoSession,
    Ping,
    Refused,
    TopicData,
    UpFrame,
)
from roamcast.middleware.model.settings import SECOND, Settings
from roamcast.middleware.station.core import StationCore
from roamcast.mss_station.net.auth import Owner, brought_id, user_id, user_of
from roamcast.mss_station.net.host_streams import SNDMORE_NOBLOCK, HostStreams
from roamcast.mss_station.net.live_admission import TAKEN_MAX, LiveQueue, LiveShare, Waiting
from roamcast.mss_station.net.rate_limit import Buckets, DropList
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.errors import DecodeError, OtherVersion, UnknownKind
from roamcast.transport.wire.host import UP, encode_down
from roamcast.transport.wire.host_fast import decode_up

FIRST_US: Final = 2_000
LAST_US: Final = 500_000
FORGOTTEN_US: Final = 2_000_000
"""After so long without a full queue the first wait is short again."""

KNOWN_MAX: Final = 4_096


class FullQueues:
    """Of one station. Times are monotonic microseconds."""

    def __init__(self) -> None:
        self._due: list[tuple[int, bytes]] = []
        self._waits: dict[bytes, tuple[int, int]] = {}
        """Channel -> (the last wait, since when)."""

    def add(self, channel: bytes, now: int) -> None:
        """The channel did not take a frame."""
        wait, since = self._waits.pop(channel, (0, 0))
        wait = 2 * wait if wait and now < since + wait + FORGOTTEN_US else FIRST_US
        if wait <= LAST_US:
            if len(self._waits) >= KNOWN_MAX:
                self._waits.clear()
            self._waits[channel] = wait, now
            heappush(self._due, (now + wait, channel))

    def take(self, now: int) -> list[bytes]:
        """Channels that are to be tried again now."""
        found = []
        while self._due and self._due[0][0] <= now:
            found.append(heappop(self._due)[1])
        return found

    def next_deadline(self) -> int | None:
        """When `take` has something to return; None: never."""
        return self._due[0][0] if self._due else None


BAD_FRAMES_MAX: Final = 16
"""Frames that cannot be read, until the channel is closed and its host is refused for a while."""

LIVE_DATA: Final = UP.mark(LiveData)
SAY_RECEIVED: Final = (UP.mark(Ack), UP.mark(Ping))
"""Live messages that came before these may be taken later: they only follow more than they have to."""

LINK_FRAMES: Final = frozenset((Hello, Fragment, LiveFlow, Detach))
"""Frames that change the state of their connection."""

TAKEN_BEFORE_MAX: Final = 4
"""Live messages of a host that are taken at once when something durable of it comes: it waits no longer than that."""

SHED_MAX: Final = 24
"""Live messages that are dropped in one go: what is durable behind them waits no longer than that."""

BUSY: Final = LiveRefused("busy", "the station has no time for more live messages; send fewer")
BAN_US: Final = 60 * SECOND
CHANNELS_KNOWN_MAX: Final = 65_536
NOBLOCK: Final = int(zmq.NOBLOCK)

Feed = Callable[[bytes, int, UpFrame], None]
"""(channel, host number, frame) of an authenticated host."""


@dataclass(slots=True)
class Failure:
    """A channel did not take a frame."""

    gone: bool
    """The connection has ended; else its queue is full."""
    prev: int | None
    """`prev` of the first MSG that it did not take."""


class HostPort:
    """Everything that goes through the ROUTER for hosts.

    Args:
        socket: bound ROUTER with ROUTER_MANDATORY; every send is DONTWAIT.
        number_of: host number of an enrolled, unrevoked name; None otherwise.
        ban: lets ZAP refuse a host's name until a time (monotonic microseconds).
        share: what time there is for live messages.
    """

    def __init__(
        self,
        socket: zmq.Socket[bytes],
        settings: Settings,
        metrics: Metrics,
        number_of: Callable[[str], int | None],
        ban: Callable[[str, int], None],
        share: LiveShare,
    ) -> None:
        self._socket = socket
        self._settings = settings
        self._metrics = metrics
        self._number_of = number_of
        self._ban = ban
        self._known: dict[bytes, Owner] = {}
        self._bad: dict[bytes, int] = {}
        self._attachments = Buckets()
        self._share = share
        self._live = LiveQueue()
        self._busy: dict[bytes, int] = {}
        """Channels whose live messages were dropped -> when that may be told again."""
        self.dropped = DropList()
        self.failed: dict[bytes, Failure] = {}
        """Channels that did not take a frame since the last report to the core."""
        self.is_flooded = False
        """Live messages were dropped in the last `drain`: what is durable shall not wait for the rest of the flood."""
        self._full = FullQueues()
        self._streams = HostStreams(socket, self._lose)
        self._crowded: set[bytes] = set()
        """Those that did not take a live message since then."""

    # ---- in ----

    def drain(self, limit: int, now: int, feed: Feed) -> int:
        """Feed at most `limit` frames that have arrived; returns how many messages were taken off the socket."""
        recv = self._socket.recv
        known = self._known
        backlogs = self._streams.backlogs
        self.is_flooded = False
        shed = 0
        for taken in range(limit):
            try:
                channel = recv(NOBLOCK)
            except zmq.Again:
                return taken
            part = recv(0, False)
            surplus = part.more
            if surplus:
                self._skip_parts()
            owner = known.get(channel)
            if owner is None or user_id(part) != owner.user:
                owner = self._introduce(channel, part, now)
                if owner is None:
                    continue
            if surplus:
                self._metrics.count("reject.parts")
                self._refuse_bad(channel, owner, now, "a message of more than one part")
                continue
            data = part.bytes
            if data.startswith(LIVE_DATA, 1):
                if dropped := self._live.put(Waiting(channel, owner, data, now)):
                    self.is_flooded = True
                    self._dropped("live_shed", dropped, channel, now)
                    shed += 1
                    if shed == SHED_MAX:
                        return taken + 1
                continue
            if self._live.size and not data.startswith(SAY_RECEIVED, 1):
                self._take_before(channel, owner.number, now, feed)
            frame = self._read(channel, owner, data, now)
            if frame is not None and type(frame) in LINK_FRAMES:
                frame = self._link_frame(channel, owner, frame, now)
            if frame is not None:
                feed(channel, owner.number, frame)
            if channel in backlogs:
                self._streams.flush(channel)
        return limit

    def _link_frame(self, channel: bytes, owner: Owner, frame: UpFrame, now: int) -> UpFrame | None:
        """Apply a frame to its connection. Return the frame for the core, if any."""
        streams = self._streams
        match frame:
            case Hello():
                if not self._may_attach(channel, owner, frame, now):
                    return None
                if frame.version >= EXTENDED_VERSION:
                    streams.open(channel, owner.number)
            case Fragment():
                return self._reassemble(channel, owner, frame, now)
            case LiveFlow(paused=True) if channel in streams.channels:
                streams.live_paused.add(channel)
            case LiveFlow():
                streams.live_paused.discard(channel)
            case Detach():
                streams.close(channel)
        return frame

    def _reassemble(self, channel: bytes, owner: Owner, fragment: Fragment, now: int) -> UpFrame | None:
        """Return the message that the fragment completes, the fragment as a sign of progress, or None."""
        reassembly = self._streams.channels.get(channel)
        if reassembly is None:
            self.send(channel, NoSession())
            return None
        try:
            whole = reassembly.add(fragment)
        except ValueError as error:
            self._unreadable(channel, owner, now, DecodeError(0, str(error)))
            return None
        if whole is None:
            return fragment if self._streams.progress_due(channel, now) else None
        frame = self._read(channel, owner, whole, now)
        if frame is None or isinstance(frame, Data | TopicData):
            return frame
        self._unreadable(channel, owner, now, DecodeError(0, f"{type(frame).__name__} must not be fragmented"))
        return None

    def take_live(self, now: int, feed: Feed) -> None:
        """In an open tick, which began at `now`: feed live messages that wait, as many as there is time for."""
        while self._live.size and self._share.admits():
            waiting = self._live.take()
            while waiting is not None and not self._take_live(waiting, now, feed):
                waiting = self._live.take_of(waiting.owner.number)

    def _take_before(self, channel: bytes, number: int, now: int, feed: Feed) -> None:
        """Something durable comes next: what its host sent before goes now or never."""
        for _ in range(TAKEN_BEFORE_MAX):
            if not self._share.admits(2 * TAKEN_MAX) or (waiting := self._live.take_of(number)) is None:
                break
            self._take_live(waiting, now, feed)
        if dropped := self._live.drop(number):
            self._dropped("live_shed", dropped, channel, now)

    def _take_live(self, waiting: Waiting, now: int, feed: Feed) -> bool:
        """Feed the message with what is left of its time. False: that is over, or it is no message."""
        channel, owner = waiting.channel, waiting.owner
        with self._share.used():
            frame = cast(LiveData | None, self._read(channel, owner, waiting.data, now))
            if frame is None:
                return False
            if (waited := now - waiting.since) > 0:
                left = min(frame.deadline, self._settings.live_delta) - waited
                if left <= 0:
                    self._dropped("live_over", 1, channel, now)
                    return False
                frame = replace(frame, deadline=left)
            feed(channel, owner.number, frame)
        self._share.took()
        return True

    def _read(self, channel: bytes, owner: Owner, data: bytes, now: int) -> UpFrame | None:
        try:
            return decode_up(data)
        except DecodeError as error:
            self._unreadable(channel, owner, now, error)
            return None

    def _dropped(self, name: str, count: int, channel: bytes, now: int) -> None:
        """Count live messages that were dropped, and tell their host at most once a second."""
        self._metrics.count(name, count)
        if self._busy.get(channel, 0) <= now:
            if len(self._busy) >= CHANNELS_KNOWN_MAX:
                self._busy.clear()
            self._busy[channel] = now + SECOND
            self.send(channel, BUSY)

    def _skip_parts(self) -> None:
        while self._socket.recv(0, False).more:
            pass

    def _introduce(self, channel: bytes, part: zmq.Frame, now: int) -> Owner | None:
        """Who a channel belongs to that is unknown, or was another user's; None: its frames are ignored."""
        if channel in self.dropped:
            self._metrics.count("frames_dropped")
            if self.dropped.take_answer(
                channel
            ):  # a host that slept until it was hung up shall not wait for a time-out
                self.send(channel, NoSession())
            return None
        taken_over = channel in self._known
        if taken_over:  # the connection that had this id has ended
            self.failed[channel] = Failure(True, None)
        name = user_of(part, "host")
        number = None if name is None else self._number_of(name)
        if name is None or number is None:  # revoked since its handshake
            self._metrics.count("frames_of_unknown_hosts")
            self.close(channel, answer=False)
            return None
        if taken_over or brought_id(channel, part):  # no id is given twice
            self._metrics.count("reject.routing-id")
            self._metrics.line(30, "routing_id_refused", f"host {name!r} brought a routing id of its own", name)
            self._shut_out(channel, name, now)
            return None
        if len(self._known) >= CHANNELS_KNOWN_MAX:  # only a cache of what ZAP said
            for old in list(self._known)[: CHANNELS_KNOWN_MAX // 2]:
                del self._known[old]
        owner = self._known[channel] = Owner(number, name, f"host:{name}")
        return owner

    def _may_attach(self, channel: bytes, owner: Owner, hello: Hello, now: int) -> bool:
        name = owner.name
        if hello.version[0] != PROTOCOL_VERSION[0]:
            self._metrics.count("reject.version")
            self.send(channel, Refused("version", _versions(hello.version)))
            return False
        if hello.name != name:
            self._metrics.count("reject.name")
            self._metrics.line(30, "name_refused", f"{name!r} called itself {hello.name!r}", name)
            self.send(channel, Refused("name", "the name of HELLO is not that of the key"))
            self._refuse_bad(channel, owner, now, "another host's name")
            return False
        limits = self._settings
        if not self._attachments.take(owner.number, now, limits.attach_burst, limits.attach_interval):
            self._metrics.count("reject.rate")
            self.send(channel, Refused("rate", "too many attachments; wait a second"))
            return False
        return True

    def _unreadable(self, channel: bytes, owner: Owner, now: int, error: DecodeError) -> None:
        if isinstance(error, OtherVersion):
            self._metrics.count("reject.version")
            self.send(channel, Refused("version", error.text))
        elif isinstance(error, UnknownKind):
            self._metrics.count("reject.unknown-kind")
            self.send(channel, Refused(error.code, error.text))
        else:
            self._metrics.count("reject.bad-frame")
        self._refuse_bad(channel, owner, now, error.text)

    def _refuse_bad(self, channel: bytes, owner: Owner, now: int, why: str) -> None:
        if len(self._bad) >= CHANNELS_KNOWN_MAX:
            self._bad.clear()
        self._bad[channel] = self._bad.get(channel, 0) + 1
        self._metrics.line(30, "bad_frame", f"host {owner.name!r}: {why}", owner.name)
        if self._bad[channel] >= BAD_FRAMES_MAX:
            self._metrics.count("channels_closed_for_bad_frames")
            self._shut_out(channel, owner.name, now)

    def _shut_out(self, channel: bytes, name: str, now: int) -> None:
        self._ban(name, now + BAN_US)
        self.close(channel, answer=False)

    # ---- out ----

    def send(self, channel: bytes, frame: DownFrame) -> None:
        """Send `frame` to one host, or note the channel in `failed`."""
        self.deliver((channel,), encode_down(frame))

    def deliver(self, channels: Sequence[bytes], data: bytes, prev: int | None = None) -> None:
        """Send the same bytes to each channel in order (hot-path.md rule 6). prev: that of a MSG, else None.

        A channel that did not take a frame gets no further one until `failed` has been reported: what comes later
        would look like a lost frame to its host.
        """
        shared = zmq.Frame(data)
        send, failed = self._socket.send, self.failed
        left = self._not_failed(channels, prev) if failed else iter(channels)
        if len(data) > FRAGMENT_BYTES:
            left = self._send_fragments(left, data, prev)
        elif self._streams.backlogs:
            left = self._send_behind_backlogs(left, shared, prev)
        while True:
            channel = b""
            try:
                for channel in left:
                    send(channel, SNDMORE_NOBLOCK)
                    send(shared, 0, False)
                return
            except zmq.Again:
                self._metrics.count("eagain.hosts")
                if channel in self._streams.channels:
                    self._stream(channel, (shared,), prev)
                else:
                    failed[channel] = Failure(False, prev)
            except zmq.ZMQError as error:
                if error.errno != errno.EHOSTUNREACH:
                    raise
                failed[channel] = Failure(True, prev)

    def _send_fragments(self, channels: Iterable[bytes], data: bytes, prev: int | None) -> Iterator[bytes]:
        """Send fragments to the channels that accept them; yield the others."""
        fragments: list[zmq.Frame] = []
        for channel in channels:
            if channel in self._streams.channels:
                fragments = fragments or [zmq.Frame(encode_down(fragment)) for fragment in split(data)]
                self._stream(channel, fragments, prev)
            else:
                yield channel

    def _send_behind_backlogs(self, channels: Iterable[bytes], frame: zmq.Frame, prev: int | None) -> Iterator[bytes]:
        """Queue the frame for the channels that have a backlog; yield the others."""
        for channel in channels:
            if channel in self._streams.backlogs:
                self._stream(channel, (frame,), prev)
            else:
                yield channel

    def _stream(self, channel: bytes, frames: Sequence[zmq.Frame], prev: int | None) -> None:
        if not self._streams.send(channel, frames):
            self.failed[channel] = Failure(False, prev)

    def _lose(self, channel: bytes) -> None:
        self.failed[channel] = Failure(True, None)

    def deliver_live(self, channels: Sequence[bytes], data: bytes) -> None:
        """The same for a live message, which who does not take it now is not given, nor any other in this tick.

        That is no gap in a host's stream. A channel that has failed lacks what comes before, and gets none.
        """
        shared = zmq.Frame(data)
        send, failed, crowded = self._socket.send, self.failed, self._crowded
        backlogs, paused = self._streams.backlogs, self._streams.live_paused
        for channel in channels:
            if channel in failed or channel in crowded or channel in backlogs or channel in paused:
                self._metrics.count("live_untaken")
                continue
            try:
                send(channel, SNDMORE_NOBLOCK)
                send(shared, 0, False)
            except zmq.Again:
                self._metrics.count("live_untaken")
                crowded.add(channel)
            except zmq.ZMQError as error:
                if error.errno != errno.EHOSTUNREACH:
                    raise
                failed[channel] = Failure(True, None)

    def report(self, core: StationCore, now: int) -> None:
        """In an open tick: tell the core what channels did not take, and let it try again those that may by now."""
        self._streams.retry(now)
        for channel, failure in self.failed.items():
            if failure.gone:
                self._streams.close(channel)
                core.channel_lost(channel)
            else:
                core.channel_full(channel, failure.prev)
                self._full.add(channel, now)
        self.failed.clear()
        self._crowded.clear()
        self._share.next_tick()
        for channel in self._full.take(now):
            if (record := core.ledger.channels.get(channel)) is not None:
                core.downlink.window_opened(record)

    def next_report(self, now: int) -> int | None:
        """When there is something to report, or a live message to take; None: nothing is due."""
        if self.failed:
            return now
        live = self._share.admits_at() if self._live.size else None
        dues = self._full.next_deadline(), self._streams.next_retry(), live
        return min((due for due in dues if due is not None), default=None)

    def _not_failed(self, channels: Iterable[bytes], prev: int | None) -> Iterator[bytes]:
        for channel in channels:
            failure = self.failed.get(channel)
            if failure is None:
                yield channel
            elif failure.prev is None:
                failure.prev = prev

    def close(self, channel: bytes, *, answer: bool) -> None:
        """Ignore the channel from now on; what was sent still goes out. answer: its next frame gets NOSESSION."""
        owner = self._known.pop(channel, None)
        if owner is not None:
            self._live.drop(owner.number, channel)
        self._bad.pop(channel, None)
        self._busy.pop(channel, None)
        self._streams.close(channel)
        self.dropped.add(channel, answer=answer)

    def configure(self, settings: Settings) -> None:
        """New limits."""
        self._settings = settings

    def hang_up(self, number: int) -> None:
        """The host may not go on with the key that it has: its connections count as lost."""
        for channel in [channel for channel, host in self._known.items() if host.number == number]:
            self.close(channel, answer=False)
            self.failed[channel] = Failure(True, None)

    def forget(self, number: int) -> None:
        """The host was revoked: its channels are looked up again, and then not found."""
        for channel in [channel for channel, host in self._known.items() if host.number == number]:
            del self._known[channel]
            self._streams.close(channel)
        self._live.drop(number)
        self._attachments.forget(number)


def _versions(theirs: tuple[int, int]) -> str:
    ours, other = (".".join(map(str, version)) for version in (PROTOCOL_VERSION, theirs))
    return f"version {other} is spoken there, {ours} here"
