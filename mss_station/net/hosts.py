"""The ROUTER socket for hosts: attributing frames to hosts, strict decoding, and fan-out of shared frames.

A channel is the routing id of one connection. Its host is named by the connection's User-Id, which ZAP derives from
the CURVE key, and never by the contents of a frame; the name in HELLO must match it. The User-Id is checked on every
frame, because a client can choose its routing id, including that of another host's earlier connection.

The second part of each message is received as a `zmq.Frame`, which carries the User-Id and shows whether more parts
follow. Otherwise a host could send three parts, with another host's channel as the second. This costs about 1 us per
message, against 0.2 us for plain bytes and 2 us for decoding.

Times are monotonic microseconds.
"""

from __future__ import annotations

import errno
import logging
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from heapq import heappop, heappush
from typing import Final, NamedTuple

import zmq

from roamcast.middleware.model.fragments import FRAGMENT_BYTES, Fragment, split
from roamcast.middleware.model.host_frames import (
    PROTOCOL_VERSION,
    Ack,
    Data,
    DataRun,
    Detach,
    DownFrame,
    Heard,
    Hello,
    LiveData,
    LiveFlow,
    LiveRefused,
    NoSession,
    Ping,
    Pong,
    Progress,
    Refused,
    RetainedAck,
    TopicData,
    TopicRun,
    Uack,
    UpFrame,
)
from roamcast.middleware.model.settings import SECOND, Settings, earliest
from roamcast.middleware.station.core import StationCore
from roamcast.mss_station.net.auth import Owner, has_chosen_id, user_id, user_of
from roamcast.mss_station.net.guard import PortGuard
from roamcast.mss_station.net.host_streams import SNDMORE_NOBLOCK, HostStreams
from roamcast.mss_station.net.live_budget import LiveBudget
from roamcast.mss_station.net.live_queues import FairQueues, LiveOutput
from roamcast.mss_station.net.rate_limit import DropList, TokenBuckets
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.errors import DecodeError, OtherVersion, UnknownKind
from roamcast.transport.sockets.accepted import wire_bytes
from roamcast.transport.wire.host import DOWN, UP, encode_down
from roamcast.transport.wire.host_fast import decode_up

RETRY_FIRST_US: Final = 2_000
RETRY_MAX_US: Final = 500_000
RETRY_RESET_US: Final = 2_000_000
"""After this long without a full queue, a channel's backoff starts from the beginning."""
RETRY_CHANNELS_MAX: Final = 4_096

BAD_FRAMES_MAX: Final = 16
"""The number of invalid frames after which a channel is closed and its host is banned for `BAN_US`."""
BAN_US: Final = 60 * SECOND
PARTS_MAX: Final = 1_024
"""The surplus parts of a message that one `drain` skips. libzmq yields no other host's frame until all are read, so the
sender of more is banned at once."""

LIVE_DATA: Final = UP.mark(LiveData)
DETACH: Final = UP.mark(Detach)
OVERTAKING_UP: Final = tuple(UP.mark(frame) for frame in (Ack, Ping, Heard, LiveFlow, RetainedAck))
"""Frames that may overtake their host's queued live messages. Those then only depend on more than they need to."""
OVERTAKING_DOWN: Final = tuple(DOWN.mark(frame) for frame in (Uack, Pong, Progress, LiveRefused))
"""Frames that may overtake a channel's live backlog, because they change neither its stream nor its session."""
LINK_FRAMES: Final = frozenset((Hello, Fragment, LiveFlow, Detach))
"""Frames that change the state of their connection."""

QUEUED_SHARE_MAX: Final = 0.75
"""The share of its lifetime that a live message may spend in its host's queue. The rest is for the way to its
recipients; without that reserve, all messages of a lasting flood would expire on the way."""
LIVE_BEFORE_DURABLE_MAX: Final = 32
"""The longest live queue that may delay its host's durable frame by a slice. A longer one is dropped whole."""
FLOOD_RATIO: Final = 8
"""A `drain` stops once it has read this many live messages for each other frame, so that those are not delayed."""
FEW_CHANNELS: Final = 8

HELLO_COST: Final = 4
"""The frames that a HELLO counts as in `drain`, because opening a session takes several times as long as a message."""

BUSY: Final = LiveRefused("busy", "the station has no time for more live messages; send fewer")
CHANNELS_KNOWN_MAX: Final = 65_536
NOBLOCK: Final = int(zmq.NOBLOCK)

Feed = Callable[[bytes, int, UpFrame], None]
"""A consumer of (channel, host number, frame) from authenticated hosts."""


class QueuedFrame(NamedTuple):
    """A queued live message, or a DETACH behind one, still encoded."""

    channel: bytes
    owner: Owner
    data: bytes
    since: int
    """The time of arrival."""


class SendBackoff:
    """Exponential backoff for resuming delivery to channels whose send queue was full.

    A burst of live messages can fill the queue of a host that reads continuously. That queue drains within
    milliseconds, and the host may send nothing that would resume delivery. A sleeping host is retried less and less
    often, and finally not at all.
    """

    def __init__(self) -> None:
        self._due: list[tuple[int, bytes]] = []
        self._waits: dict[bytes, tuple[int, int]] = {}
        """By channel: the last delay, and when it began."""

    def add(self, channel: bytes, now: int) -> None:
        """Schedule a retry for a channel whose queue was full."""
        wait, since = self._waits.pop(channel, (0, 0))
        wait = 2 * wait if wait and now < since + wait + RETRY_RESET_US else RETRY_FIRST_US
        if wait <= RETRY_MAX_US:
            if len(self._waits) >= RETRY_CHANNELS_MAX:
                self._waits.clear()
            self._waits[channel] = wait, now
            heappush(self._due, (now + wait, channel))

    def pop_due(self, now: int) -> list[bytes]:
        """Remove and return the channels whose retry is due."""
        found = []
        while self._due and self._due[0][0] <= now:
            found.append(heappop(self._due)[1])
        return found

    def next_deadline(self) -> int | None:
        """Return the time of the next retry, or None."""
        return self._due[0][0] if self._due else None


@dataclass(slots=True)
class Failure:
    """A failed send to a channel."""

    gone: bool
    """True if the connection has ended, False if its queue is full."""
    prev: int | None
    """The `prev` field of the first MSG frame that was not sent."""


class HostPort:
    """All traffic between this station and its hosts.

    Args:
        socket: A bound ROUTER with ROUTER_MANDATORY. Sends never block.
        number_of: Returns the number of the host with this User-Id, or None if its key is no longer valid.
        ban: Makes authentication refuse the named host until the given time.
        budget: The budget for work on live messages.
        guard: The guard of the socket's TCP connections, if it has any.
    """

    def __init__(
        self,
        socket: zmq.Socket[bytes],
        settings: Settings,
        metrics: Metrics,
        number_of: Callable[[str], int | None],
        ban: Callable[[str, int], None],
        budget: LiveBudget,
        guard: PortGuard | None = None,
    ) -> None:
        self.socket = socket
        self.dropped = DropList()
        self.failed: dict[bytes, Failure] = {}
        """The channels with a failed send since the last `report`."""
        self.is_flooded = False
        """Whether the last `drain` stopped amid live messages. Other frames may be among the unread ones."""
        self.has_few_senders = False
        """Whether the last `drain` read only whole durable or control frames, of at most `FEW_CHANNELS` connections.
        Connections take turns, so no other one had a frame waiting."""
        self.live_input: FairQueues[int, QueuedFrame] = FairQueues()
        """The live messages that wait for `feed_live`, by host number."""
        self.live_output: LiveOutput[bytes, zmq.Frame] = LiveOutput(
            self._write_live, partial(metrics.count, "live_untaken")
        )
        self.check_login: Callable[[Owner, bytes], str | None] = lambda owner, login: None
        """Notes the pass that a host shows, and returns why the host may not attach with it, or None."""
        self._settings = settings
        self._metrics = metrics
        self._number_of = number_of
        self._ban = ban
        self._budget = budget
        self._guard = guard
        if guard is not None:
            guard.on_lost = self._connection_ended
        self._known: dict[bytes, Owner] = {}
        self._bad_frames: dict[bytes, int] = {}
        self._attachments = TokenBuckets()
        self._is_behind = False
        """Whether a `drain` has stopped early since the socket was last empty. Another early stop would keep the
        station behind, with one durable frame per commit."""
        self._busy: dict[bytes, int] = {}
        """By channel: the earliest time for the next "busy" refusal."""
        self._full = SendBackoff()
        self._skipping: bytes | None = None
        """The channel whose message has further parts to skip."""
        memory = None if guard is None else guard.budget
        self._written: defaultdict[bytes, int] = defaultdict(int) if memory is None else memory.written
        self._streams = HostStreams(socket, self._mark_lost, self._written)
        if memory is not None:
            memory.backlog_bytes = self._streams.backlog_bytes

    # ---- receiving ----

    def drain(self, limit: int, now: int, feed: Feed) -> int:
        """Read frames until they count as `limit`, and return their count. A run counts once for each message.

        A HELLO counts as `HELLO_COST`. Live messages are queued for `feed_live`.
        """
        # If the last call has stopped within a message, the next part is not a routing id, and must not be read as one.
        # A result of `limit` tells the caller that input remains.
        if self._skipping is not None and not self._skip_parts(self._skipping):
            return limit
        recv, guard = self.socket.recv, self._guard
        known = self._known
        backlogs = self._streams.backlogs
        live = self.live_input
        queued = count = 0
        has_fragments = False
        channels: dict[bytes, None] = {}
        while count < limit:
            try:
                channel = recv(NOBLOCK)
            except zmq.Again:
                self._is_behind = False
                break
            count += 1
            channels[channel] = None
            part = recv(0, False)
            # The guard must see even the parts that are discarded below. It would otherwise count them as held by
            # libzmq, and close the connection in the end. It declines a frame if an ended connection has left too long
            # a queue.
            is_served = guard is None or guard.received(channel, part)
            surplus = part.more
            if surplus and not self._skip_parts(channel):
                self._ban_multipart_sender(channel, part, now)
                return limit
            if not is_served:
                continue
            owner = known.get(channel)
            if owner is None or user_id(part) != owner.user:
                owner = self._identify(channel, part, now)
                if owner is None:
                    continue
            if surplus:
                self._metrics.count("reject.parts")
                self._count_bad_frame(channel, owner, now, "a message of more than one part")
                continue
            data = part.bytes
            # A live message is queued undecoded, so that a flood takes little of the time that durable messages need. A
            # DETACH waits behind its host's live messages. Otherwise a host that sends a burst and closes would lose
            # all of it that the budget does not cover at once.
            if data.startswith(LIVE_DATA, 1) or (live.size and data.startswith(DETACH, 1) and owner.number in live):
                if dropped := live.put(owner.number, QueuedFrame(channel, owner, data, now), len(data)):
                    self._report_dropped("live_shed", dropped, channel, now)
                queued += 1
                # Another frame has been found amid a flood of live messages, and its commit would wait while the flood
                # is read. But if reading stopped at every such frame, each would get a commit of its own, and the
                # station would never catch up. So it stops once, and then not again until the socket has been empty.
                if count > queued >= FLOOD_RATIO * (count - queued) and not self._is_behind:
                    self.is_flooded = self._is_behind = True
                    return count
                continue
            # A host has sent a live message and then a durable one. If the durable one reached the core first,
            # recipients would get the two in the wrong order.
            if live.size and owner.number in live and not data.startswith(OVERTAKING_UP, 1):
                self._feed_earlier_live(channel, owner.number, now, feed)
            frame = self._decode(channel, owner, data, now)
            if frame is not None and type(frame) in LINK_FRAMES:
                has_fragments = has_fragments or type(frame) is Fragment
                frame = self._link_frame(channel, owner, frame, now)
            if frame is not None:
                feed(channel, owner.number, frame)
            if type(frame) is DataRun or type(frame) is TopicRun:
                count += len(frame.messages[1:])
            elif type(frame) is Hello:
                count += HELLO_COST - 1
            elif type(frame) is Ping and frame.login and self._take_attachment(owner, now):
                self.check_login(owner, frame.login)  # a pass that is refused leaves the session's end as it is
            if channel in backlogs:
                self._streams.flush(channel)
        self.is_flooded = queued == limit
        # The engine stops reading if a few senders have stored nothing, because a flood of pings would lengthen the
        # tick for all other hosts. Live messages have their own rule above, and a fragment stores nothing until its
        # message is whole, so neither is a sign of such a flood.
        self.has_few_senders = count >= limit and not (queued or has_fragments) and len(channels) <= FEW_CHANNELS
        return count

    def _link_frame(self, channel: bytes, owner: Owner, frame: UpFrame, now: int) -> UpFrame | None:
        """Apply a frame to its connection. Return the frame for the core, if any."""
        streams = self._streams
        match frame:
            case Hello():
                if not self._may_attach(channel, owner, frame, now):
                    return None
                if frame.epoch:  # a probe opens no session, and must not displace a connection that has one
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
            self._reject_undecodable(channel, owner, now, DecodeError(0, str(error)))
            return None
        if whole is None:
            return fragment if self._streams.progress_due(channel, now) else None
        frame = self._decode(channel, owner, whole, now)
        if frame is None or isinstance(frame, Data | TopicData):
            return frame
        self._reject_undecodable(channel, owner, now, DecodeError(0, f"{type(frame).__name__} must not be fragmented"))
        return None

    def feed_live(self, now: int, feed: Feed) -> None:
        """Feed the oldest live message of the host whose turn it is, after dropping those that have waited too long."""
        number = self.live_input.next_turn()
        while number is not None and self._budget.left > 0 and (waiting := self.live_input.pop_of(number)):
            if self._feed_waiting(waiting, now, feed):
                return

    def _feed_earlier_live(self, channel: bytes, number: int, now: int, feed: Feed) -> None:
        """Feed a host's live messages as the budget allows, and drop the rest. None may follow its durable frame."""
        queued = self.live_input.count_of(number)
        if self._budget.grant_before_durable(now, queued) or queued <= LIVE_BEFORE_DURABLE_MAX:
            while self._budget.left > 0 and (waiting := self.live_input.pop_of(number)):
                self._feed_waiting(waiting, now, feed)
        if dropped := self.live_input.drop(number):
            self._report_dropped("live_shed", dropped, channel, now)

    def _feed_waiting(self, waiting: QueuedFrame, now: int, feed: Feed) -> bool:
        """Feed a queued frame, a live message with its remaining lifetime. Return False if it is too old or invalid."""
        channel, owner, data, since = waiting
        waited = max(0, now - since)
        delta = self._settings.live_delta
        if waited > QUEUED_SHARE_MAX * delta and data.startswith(LIVE_DATA, 1):
            self._budget.charge_frame()
            self._report_dropped("live_over", 1, channel, now)
            return False
        frame = self._decode(channel, owner, data, now)
        if isinstance(frame, Detach):
            frame = self._link_frame(channel, owner, frame, now)
        elif isinstance(frame, LiveData) and waited:
            if waited > QUEUED_SHARE_MAX * frame.deadline:
                self._report_dropped("live_over", 1, channel, now)
                frame = None
            else:
                left = (frame.deadline if frame.arrival else min(frame.deadline, delta)) - waited
                frame = replace(frame, deadline=left, arrival=frame.arrival and frame.arrival + waited)
        if frame is not None:
            feed(channel, owner.number, frame)
        self._budget.charge_message(len(data))
        return frame is not None

    def _decode(self, channel: bytes, owner: Owner, data: bytes, now: int) -> UpFrame | None:
        try:
            return decode_up(data)
        except DecodeError as error:
            self._reject_undecodable(channel, owner, now, error)
            return None

    def _report_dropped(self, name: str, count: int, channel: bytes, now: int) -> None:
        """Count dropped live messages under `name`, and notify their host at most once a second."""
        self._metrics.count(name, count)
        if self._busy.get(channel, 0) <= now:
            if len(self._busy) >= CHANNELS_KNOWN_MAX:
                self._busy.clear()
            self._busy[channel] = now + SECOND
            self.send(channel, BUSY)

    def _skip_parts(self, channel: bytes) -> bool:
        """Discard up to `PARTS_MAX` parts of the current message. Return whether it has ended."""
        self._skipping = None
        for _ in range(PARTS_MAX):
            part = self.socket.recv(0, False)
            if self._guard is not None:
                self._guard.received(channel, part)
            if not part.more:
                return True
        self._skipping = channel
        return False

    def _ban_multipart_sender(self, channel: bytes, part: zmq.Frame, now: int) -> None:
        """Ban the sender of a message with more than `PARTS_MAX` parts, and end its connections."""
        name = (user_of(part, "host") or "").partition("/")[0]
        self._metrics.count("reject.parts")
        self._metrics.line(logging.WARNING, "bad_frame", f"host {name!r}: a message of over {PARTS_MAX} parts", name)
        self._close_and_ban(channel, name, now)
        self._mark_lost(channel)
        if self._guard is not None:
            self._guard.close_user(user_id(part) or "")

    def _identify(self, channel: bytes, part: zmq.Frame, now: int) -> Owner | None:
        """Identify the host of a channel that is new or has changed its User-Id. Return None to ignore the frame."""
        if channel in self.dropped:
            self._metrics.count("frames_dropped")
            if self.dropped.take_answer(channel):  # spare a host that slept through its disconnection a timeout
                self.send(channel, NoSession())
            return None
        reused = channel in self._known
        if reused:  # the earlier connection with this id has ended
            self.failed[channel] = Failure(True, None)
        user = user_of(part, "host")
        number = None if user is None else self._number_of(user)
        if user is None or number is None:  # revoked, or given another key, since its handshake
            self._metrics.count("frames_of_unknown_hosts")
            self.close(channel, answer=False)
            return None
        name = user.partition("/")[0]
        if reused or has_chosen_id(channel, part):  # the station never assigns an id twice
            self._metrics.count("reject.routing-id")
            self._metrics.line(logging.WARNING, "routing_id_refused", f"host {name!r} chose its own routing id", name)
            self._close_and_ban(channel, name, now)
            return None
        if len(self._known) >= CHANNELS_KNOWN_MAX:  # safe to evict: this only caches the result of authentication
            for old in list(self._known)[: CHANNELS_KNOWN_MAX // 2]:
                del self._known[old]
        owner = self._known[channel] = Owner(number, name, f"host:{user}")
        return owner

    def _may_attach(self, channel: bytes, owner: Owner, hello: Hello, now: int) -> bool:
        name = owner.name
        if hello.version[0] != PROTOCOL_VERSION[0]:
            self._metrics.count("reject.version")
            self.send(channel, Refused("version", _versions(hello.version)))
            return False
        if hello.name != name:
            self._metrics.count("reject.name")
            self._metrics.line(logging.WARNING, "name_refused", f"host {name!r} claimed to be {hello.name!r}", name)
            self.send(channel, Refused("name", "the name in HELLO does not belong to this key"))
            self._count_bad_frame(channel, owner, now, "another host's name")
            return False
        if not self._take_attachment(owner, now):
            self._metrics.count("reject.rate")
            self.send(channel, Refused("rate", "too many attachments; wait a second"))
            return False
        if (refusal := self.check_login(owner, hello.login)) is not None:
            self._metrics.count("reject.lapsed")
            self.send(channel, Refused("lapsed", refusal))
            return False
        return True

    def _take_attachment(self, owner: Owner, now: int) -> bool:
        """Return whether the host is within its rate of attachments, which also bounds the checks of its passes."""
        return self._attachments.take(owner.number, now, self._settings.attach_burst, self._settings.attach_interval)

    def _reject_undecodable(self, channel: bytes, owner: Owner, now: int, error: DecodeError) -> None:
        if isinstance(error, OtherVersion):
            self._metrics.count("reject.version")
            self.send(channel, Refused("version", error.text))
        elif isinstance(error, UnknownKind):
            self._metrics.count("reject.unknown-kind")
            self.send(channel, Refused(error.code, error.text))
        else:
            self._metrics.count("reject.bad-frame")
        self._count_bad_frame(channel, owner, now, error.text)

    def _count_bad_frame(self, channel: bytes, owner: Owner, now: int, why: str) -> None:
        if len(self._bad_frames) >= CHANNELS_KNOWN_MAX:
            self._bad_frames.clear()
        self._bad_frames[channel] = self._bad_frames.get(channel, 0) + 1
        self._metrics.line(logging.WARNING, "bad_frame", f"host {owner.name!r}: {why}", owner.name)
        if self._bad_frames[channel] >= BAD_FRAMES_MAX:
            self._metrics.count("channels_closed_for_bad_frames")
            self._close_and_ban(channel, owner.name, now)

    def _close_and_ban(self, channel: bytes, name: str, now: int) -> None:
        self._ban(name, now + BAN_US)
        if self._guard is not None:
            self._guard.ban(channel)
        self.close(channel, answer=False)

    # ---- sending ----

    def send(self, channel: bytes, frame: DownFrame) -> None:
        """Send `frame` to one host. A failure is recorded in `failed`."""
        self.deliver((channel,), encode_down(frame))

    def deliver(self, channels: Sequence[bytes], data: bytes, prev: int | None = None) -> None:
        """Send one encoded frame to each channel, sharing its bytes. `prev` is that of a MSG frame, else None.

        After a failed send, a channel gets no more frames until `report` has run. Its host would otherwise see a gap.
        The frame waits only for live frames of its own tick. An older live backlog is dropped unless it may follow.
        """
        if self.live_output.retries and not data.startswith(OVERTAKING_DOWN, 1):
            for channel in channels:
                if channel in self._streams.channels and (burst := self.live_output.take_untried(channel)):
                    self._stream(channel, burst, None)
                self.live_output.drop(channel)
        shared = zmq.Frame(data)
        send, failed, written, size = self.socket.send, self.failed, self._written, wire_bytes(len(data))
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
                    written[channel] += size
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
            self._metrics.count("eagain.hosts")
            self.failed[channel] = Failure(False, prev)

    def _mark_lost(self, channel: bytes) -> None:
        self.failed[channel] = Failure(True, None)

    def _connection_ended(self, channel: bytes) -> None:
        if self._known.pop(channel, None) is not None:
            self._mark_lost(channel)

    def deliver_live(self, channels: Sequence[bytes], data: bytes, now: int, expires_at: int) -> None:
        """Send an encoded live message to each channel. Where the queue is full, it may wait until `expires_at`."""
        shared = zmq.Frame(data)
        send = self.live_output.send
        for channel in channels:
            send(channel, shared, now, expires_at)

    def _write_live(self, channel: bytes, frame: zmq.Frame) -> bool:
        """Send or skip a live frame. Return False if the channel's queue is full.

        A skipped live message is not a gap in the host's stream. A channel in `failed` or with a backlog of other
        frames is skipped, because it lacks messages that precede the frame.
        """
        if channel in self.failed or channel in self._streams.backlogs or channel in self._streams.live_paused:
            self._metrics.count("live_untaken")
            return True
        try:
            self.socket.send(channel, SNDMORE_NOBLOCK)
            self.socket.send(frame, 0, False)
            self._written[channel] += wire_bytes(len(frame))
        except zmq.Again:
            return False
        except zmq.ZMQError as error:
            if error.errno != errno.EHOSTUNREACH:
                raise
            self.failed[channel] = Failure(True, None)
        return True

    def report(self, core: StationCore, now: int) -> None:
        """Report failed sends to the core, and resume the channels whose retry is due. Call this when a tick opens."""
        self._streams.retry(now)
        for channel, failure in self.failed.items():
            if failure.gone:
                self._streams.close(channel)
                core.channel_lost(channel)
            else:
                core.channel_full(channel, failure.prev)
                self._full.add(channel, now)
        self.failed.clear()
        for channel in self._full.pop_due(now):
            core.channel_writable(channel)

    def next_report(self, now: int) -> int | None:
        """Return when `report` has work, or None."""
        if self.failed:
            return now
        return earliest(self._full.next_deadline(), self._streams.next_retry())

    def _not_failed(self, channels: Iterable[bytes], prev: int | None) -> Iterator[bytes]:
        for channel in channels:
            failure = self.failed.get(channel)
            if failure is None:
                yield channel
            elif failure.prev is None:
                failure.prev = prev

    def close(self, channel: bytes, *, answer: bool) -> None:
        """Ignore the channel; queued output is still sent. With `answer`, its next frame gets NO_SESSION."""
        owner = self._known.pop(channel, None)
        if owner is not None:
            self.live_input.drop(owner.number, keep=lambda waiting: waiting.channel != channel)
        self.live_output.drop(channel)
        self._bad_frames.pop(channel, None)
        self._busy.pop(channel, None)
        self._streams.close(channel)
        self.dropped.add(channel, answer=answer)

    def configure(self, settings: Settings) -> None:
        """Apply new limits."""
        self._settings = settings

    def disconnect(self, number: int) -> None:
        """End all connections of a host whose key has changed, and report them to the core as lost."""
        if self._guard is not None:
            self._guard.keys_changed()
        for channel in [channel for channel, host in self._known.items() if host.number == number]:
            self.end_session(channel)

    def end_session(self, channel: bytes) -> None:
        """End a connection, and report it to the core as lost. The agent reconnects at once, and learns the reason."""
        self.send(channel, NoSession())
        self.close(channel, answer=False)
        self._mark_lost(channel)

    def forget(self, number: int) -> None:
        """Drop all state of a revoked host. Its next frame then fails the lookup of its name."""
        if self._guard is not None:
            self._guard.keys_changed()
        for channel in [channel for channel, host in self._known.items() if host.number == number]:
            del self._known[channel]
            self._streams.close(channel)
            self.live_output.drop(channel)
        self.live_input.drop(number)
        self._attachments.forget(number)


def _versions(theirs: tuple[int, int]) -> str:
    ours, other = (".".join(map(str, version)) for version in (PROTOCOL_VERSION, theirs))
    return f"the agent uses protocol version {other}; this station uses {ours}"
