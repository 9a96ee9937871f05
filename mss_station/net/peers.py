"""The sockets between stations: one ROUTER that all peers connect to, and one DEALER to each peer.

Frames leave on the DEALERs and arrive on the ROUTER. Only replies travel the other way: Link, WentBack, NoLink and
Refusal. Configuration frames and mark echoes do so too if the local DEALER cannot reach the peer, because the
configuration is how a station that has moved announces its new address.

Sends never block. A frame that is not accepted is counted, and the cores retransmit whatever matters. Joining stations
connect to the same ROUTER with an invitation's one-time key and may send only Join. Times are in microseconds.
"""

from __future__ import annotations

import errno
import logging
from collections.abc import Callable, Sequence
from typing import Any, Final, TypeGuard

import zmq

from roamcast.middleware.model.config_records import LanAck, LanPacket
from roamcast.middleware.model.effects import Notice, Reject
from roamcast.middleware.model.fragments import PEER_FIRST_FRAGMENT_BYTES, Fragment, Reassembly
from roamcast.middleware.model.health_frames import HealthReport
from roamcast.middleware.model.mail_frames import MailLinkFrame
from roamcast.middleware.model.station_frames import (
    DataBatch,
    Link,
    LinkFrame,
    LiveCast,
    LiveClock,
    Mark,
    MarkEcho,
    NoLink,
    PeerFrame,
    Refusal,
    StationFrame,
    WentBack,
)
from roamcast.middleware.peer_link.core import Links
from roamcast.middleware.peer_link.effects import Answer, Linked, LinkEffect, Seen, SendLink, Stop, StorePeerBoot
from roamcast.middleware.peer_link.in_transit import Keys
from roamcast.mss_station.net.auth import has_chosen_id, kind_and_name
from roamcast.mss_station.net.guard import PortGuard
from roamcast.mss_station.net.join import JoinPort
from roamcast.mss_station.net.live import LIVE_CAST, CastAfterGap, ClockOffset, LivePort
from roamcast.mss_station.net.peer_sender import PeerSender, write
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.errors import DecodeError, OtherVersion
from roamcast.transport.sockets.monitor import CLOSED, UNREACHABLE, UP, LinkMonitor
from roamcast.transport.wire.peer import PEER, decode_peer, encode_peer

NOBLOCK: Final = int(zmq.NOBLOCK)
SNDMORE_NOBLOCK: Final = int(zmq.SNDMORE | zmq.NOBLOCK)
UNEXPECTED: Final = (Link, WentBack, NoLink, Refusal, LiveClock, HealthReport, Fragment)
"""Frames that belong on a DEALER, or are never the content of fragments."""
LAN_PACKET: Final = PEER.mark(LanPacket)
RETIRED: Final = "retired"
"""The code of the Refusal that informs a station that the group has ended its membership."""

PeerInput = PeerFrame | MailLinkFrame | ClockOffset | CastAfterGap
Feed = Callable[[int, PeerInput], None]
"""A consumer of (slot, input) from linked peers."""


class PeerPort:
    """All traffic between this station and its peers.

    Args:
        socket: A bound ROUTER with ROUTER_MANDATORY.
        slot_of: Returns the slot of an active peer by its id, or None.
        dismissal_of: Returns the refusal text for a station whose membership has ended, or None.
        remember: Stores the newest boot seen of a peer.
        live: The connections for live messages.
        guard: The guard of the socket's TCP connections, if it has any.
    """

    def __init__(
        self,
        *,
        socket: zmq.Socket[bytes],
        links: Links,
        metrics: Metrics,
        slot_of: Callable[[str], int | None],
        dismissal_of: Callable[[str], str | None],
        remember: Callable[[int, Seen], None],
        live: LivePort,
        guard: PortGuard | None = None,
    ) -> None:
        self.socket = socket
        self.links = links
        self.live = live
        self.joins = JoinPort(metrics, self._send_on)
        self.endpoints: dict[int, str] = {}
        """By slot: the address that the dialer tries, before any name lookup."""
        self.reasons: dict[int, str] = {}
        """By slot: why the DEALER is not connected. Connected peers are absent."""
        self.failures: dict[int, str] = {}
        """By slot: why the latest attempt to connect failed, until the dialer acts on it or an attempt succeeds."""
        self.round_trips: dict[int, int] = {}
        """By slot: the measured round trip, for the peers in `_senders`."""
        self.transferring: set[int] = set()
        """The peers from which bulk data has arrived. The engine empties this set."""
        self.lost: set[int] = set()
        """The peers whose connection has closed or was refused. The engine empties this set."""
        self.returned: set[int] = set()
        """The peers that have opened a new connection to this station. The dialer empties this set."""
        self.rollback_reason: str | None = None
        """The reason to stop, once a peer has shown that this station's store was rolled back."""
        self.dismissal: str | None = None
        """The reason to stop, once a peer has reported that this station's membership has ended."""

        self._metrics = metrics
        self._guard = guard
        self._slot_of = slot_of
        self._dismissal_of = dismissal_of
        self._remember = remember
        self._dealers: dict[int, zmq.Socket[bytes]] = {}
        self._monitors: dict[int, LinkMonitor] = {}
        self._channels: dict[int, bytes] = {}
        """By slot: the ROUTER channel of the peer's latest Link."""
        self._senders: dict[int, PeerSender] = {}
        """By slot, for the linked peers."""
        self._flush_at: dict[int, int] = {}
        """By slot: when the sender has work to do. Idle senders are absent."""
        self._arriving: dict[int, tuple[bytes, Reassembly]] = {}
        """By slot: the channel on which the newest fragmented frame began, and that frame."""
        self._marks: dict[int, Mark] = {}
        self._echoes: dict[int, MarkEcho] = {}
        self._newly_linked: list[int] = []

    def add(self, slot: int, dealer: zmq.Socket[bytes], monitor: LinkMonitor) -> None:
        """Send to the peer `slot` on `dealer`, which has IMMEDIATE set. `links` must know the slot too."""
        self._dealers[slot] = dealer
        self._monitors[slot] = monitor

    def remove(self, slot: int) -> None:
        """Stop using the DEALER to `slot`."""
        del self._dealers[slot], self._monitors[slot]
        self.failures.pop(slot, None)
        self._drop_sender(slot)

    def pop_newly_linked(self) -> list[int]:
        """Return the slots of the peers that were linked since the last call."""
        linked, self._newly_linked = self._newly_linked, []
        return linked

    def have_running_peers_answered(self, slots: Sequence[int]) -> bool:
        """Return whether one of the peers `slots` is linked, and all unlinked ones refuse connections."""
        unlinked = [slot for slot in slots if not self.links.is_linked(slot)]
        return len(unlinked) < len(slots) and all(self.reasons.get(slot) == UNREACHABLE for slot in unlinked)

    def _drop_sender(self, slot: int) -> None:
        """Forget the frames in transit on a connection that has ended, so that they can be retransmitted."""
        for by_slot in (self._senders, self._flush_at, self._echoes, self.round_trips):
            by_slot.pop(slot, None)

    def _linked(self, slot: int) -> None:
        self._newly_linked.append(slot)
        self._drop_sender(slot)
        sender = self._senders[slot] = PeerSender(self._dealers[slot], self.links.first_round_trip(slot))
        self._flush_at[slot] = 0
        self.round_trips[slot] = sender.in_transit.round_trip

    def dismiss(self, slot: int, station: str) -> None:
        """Inform a station that its membership has ended, on its own connection, without waiting for its next Link."""
        self._arriving.pop(slot, None)
        text = self._dismissal_of(station)
        if text is not None and slot in self._channels:
            self._answer(self._channels.pop(slot), Refusal(RETIRED, text))

    # ---- receiving ----

    def drain(self, limit: int, now: int, wall: int, feed: Feed) -> int:
        """Read up to `limit` messages from the ROUTER and feed those of linked peers. Return how many were read.

        Live messages are queued for `feed_live`.
        """
        recv = self.socket.recv
        for count in range(limit):
            try:
                channel = recv(NOBLOCK)
            except zmq.Again:
                return count
            part = self._next_part(channel)
            surplus = part.more
            # A valid message has one part. Further ones are read, or the next would be taken for a routing id.
            while surplus and self._next_part(channel).more:
                pass
            kind, name = kind_and_name(part)
            if kind == "join":
                self.joins.receive(channel, name, part, surplus, now)
                continue
            if surplus:
                self._metrics.count("reject.peer-parts")
                continue
            station = name if kind == "station" else None
            # `slot` is the peer whose Link has arrived on this connection, and `user` is the peer that owns its key. A
            # connection for live messages never sends a Link, so it has only a `user`.
            slot = self.links.slot_of(channel)
            user = None if station is None else self._slot_of(station)
            # The key decides who is sending. The routing id proves nothing, because a client can choose it.
            if has_chosen_id(channel, part) if slot is None else user != slot:
                self._metrics.reject(Reject(channel, "routing-id", "the routing id was not assigned to this sender"))
                continue
            data = part.bytes
            # A live message is queued undecoded, so that a flood takes little of the time that log entries need.
            if data.startswith(LIVE_CAST, 1):
                if self._may_send_live(user):
                    self.live.receive_cast(user, data)
                continue
            # A station that asks to be replaced has no invitation, and sends its Join under its own link key. That is
            # no frame of the station link, so `_decode` would reject it.
            if slot is None and station is not None and self.joins.receive_replacement(channel, station, data, now):
                continue
            frame = self._decode(data, slot, channel)
            if frame is None:
                continue
            if isinstance(frame, LiveClock):
                if self._may_send_live(user) and (offset := self.live.receive_clock(user, frame)) is not None:
                    feed(user, offset)
            elif type(frame) is HealthReport:
                if user is not None:
                    self.live.reports[user] = (now, frame)
            elif type(frame) is Link:
                self._receive_link(channel, station, user, frame, now, wall)
            elif slot is None:
                # The peer's socket has reconnected, and the peer may still consider itself linked. Its frames are
                # dropped until it repeats its Link, so NoLink asks for that.
                self._metrics.count("frames_without_link")
                self._perform(self.links.stray(channel, now), now)
            else:
                self._receive_linked(slot, channel, frame, len(data), now, wall, feed)
        return limit

    def _receive_linked(
        self, slot: int, channel: bytes, frame: StationFrame, size: int, now: int, wall: int, feed: Feed
    ) -> None:
        """Handle a frame of `size` bytes on the connection on which the Link of `slot` has arrived."""
        self._perform(self.links.received(channel, now, wall), now)
        # On a slow link, a peer's heartbeats wait behind its large frames. Unless those count as signs of life,
        # the peer looks dead for as long as it sends them.
        if size >= PEER_FIRST_FRAGMENT_BYTES:
            self.transferring.add(slot)
        whole = self._reassemble(slot, channel, frame) if isinstance(frame, Fragment) else frame
        # A log entry does not wait for the live messages that precede it. Those that were still queued here
        # when it was delivered would be dropped as overtaken.
        if self.live.input.size and type(whole) is DataBatch:
            self._feed_earlier_live(now, feed)
        if whole is not None:
            self._dispatch(slot, whole, feed)

    def _next_part(self, channel: bytes) -> zmq.Frame:
        part = self.socket.recv(0, False)
        if self._guard is not None:
            self._guard.received(channel, part)
        return part

    def _reassemble(self, slot: int, channel: bytes, fragment: Fragment) -> StationFrame | None:
        """Return the frame that `fragment` completes. A frame with a gap is dropped; its protocol retransmits it."""
        if fragment.offset == 0:
            self._arriving[slot] = (channel, Reassembly())
        began_on, reassembly = self._arriving.get(slot, (None, None))
        if reassembly is None or began_on != channel:
            return None
        try:
            data = reassembly.add(fragment)
        except ValueError:
            return None
        return None if data is None else self._decode(data, slot, None)

    def _dispatch(self, slot: int, frame: StationFrame, feed: Feed) -> None:
        if isinstance(frame, UNEXPECTED):
            self._metrics.reject(Reject(slot, "unexpected", f"{type(frame).__name__} on the ROUTER"))
        elif isinstance(frame, Mark):
            self._marks[slot] = frame
        elif isinstance(frame, MarkEcho):
            self._echoes[slot] = frame
        else:
            feed(slot, frame)

    def feed_live(self, feed: Feed) -> None:
        """Feed the oldest live message of the peer whose turn it is."""
        live = self.live
        slot = live.input.next_turn()
        if slot is None or (data := live.input.pop_of(slot)) is None:
            return
        cast = self._decode(data, slot, None)
        if isinstance(cast, LiveCast) and self._may_send_live(slot):
            feed(slot, CastAfterGap(cast) if slot in live.gaps else cast)
            live.gaps.discard(slot)
        live.budget.charge_message(len(data))

    def _feed_earlier_live(self, now: int, feed: Feed) -> None:
        """Feed the peers' live messages, as far as the budget allows, before log entries that would overtake them."""
        queued = sum(map(self.live.input.count_of, self.live.input.senders))
        self.live.budget.grant_before_durable(now, queued)
        while self.live.budget.left > 0 and self.live.input.size:
            self.feed_live(feed)

    def _may_send_live(self, user: int | None) -> TypeGuard[int]:
        """Return whether the peer's main connection is linked. Its live connection has no Link of its own."""
        if user is None or not self.links.is_linked(user):
            self._metrics.count("live_without_link")
            return False
        return True

    def _receive_link(
        self, channel: bytes, station: str | None, user: int | None, frame: Link, now: int, wall: int
    ) -> None:
        text = None if station is None or user is not None else self._dismissal_of(station)
        if text is not None:
            self._metrics.count("links_of_retired_stations")
            self._answer(channel, Refusal(RETIRED, text))
            return
        is_new = self.links.slot_of(channel) is None
        self._perform(self.links.introduced(channel, user, frame, now, wall), now)
        if is_new and (slot := self.links.slot_of(channel)) is not None:
            self._channels[slot] = channel
            self.returned.add(slot)
        elif user is not None and station in self.links.older:
            self.returned.add(user)  # only the own connection shows at once when that peer stops

    def _decode(self, data: bytes, slot: int | None, channel: bytes | None) -> StationFrame | None:
        """Return the decoded frame, or None. A handshake of another major version is refused on `channel`."""
        try:
            return decode_peer(data)
        except DecodeError as error:
            if isinstance(error, OtherVersion) and channel is not None:
                self._answer(channel, Refusal(error.code, error.text))
            self._metrics.count(f"reject.peer.{error.code}")
            self._metrics.line(logging.WARNING, "bad_peer_frame", f"from slot {slot}: {error.text}", slot)
            return None

    def drain_dealer(self, slot: int, now: int, wall: int, feed: Feed) -> None:
        """Read all replies from the DEALER to `slot`. Only configuration frames are passed to `feed`."""
        dealer = self._dealers[slot]
        while True:
            try:
                part = dealer.recv(NOBLOCK, False)
            except zmq.Again:
                return
            if part.more:
                while dealer.recv(0, False).more:
                    pass
                self._metrics.count("reject.peer-parts")
                continue
            frame = self._decode(part.bytes, slot, None)
            if isinstance(frame, LanPacket | LanAck):
                if self.links.is_linked(slot):
                    feed(slot, frame)
            elif isinstance(frame, MarkEcho):
                self._echoes[slot] = frame
            elif isinstance(frame, Refusal) and frame.code == RETIRED:
                self.dismissal = frame.text
            elif frame is not None:
                self._perform(self.links.answered(slot, frame, now, wall), now)

    def watch_dealer(self, slot: int, now: int) -> None:
        """Handle the connection events of the DEALER to `slot`."""
        for change in self._monitors[slot].changes():
            self._drop_sender(slot)
            if change == UP:
                self.reasons.pop(slot, None)
                self.failures.pop(slot, None)
                self.lost.discard(slot)
                self.links.connected(slot, now)
                continue
            self.lost.add(slot)
            self.links.disconnected(slot)
            if change == CLOSED:
                self.links.closed_by_peer(slot)
            else:
                self.failures[slot] = change
            self.report(slot, change)

    def report(self, slot: int, reason: str) -> None:
        """Record why there is no connection to `slot`, and log it if the reason is new."""
        if self.reasons.get(slot) != reason:
            self.reasons[slot] = reason
            self._metrics.notice(Notice("warning", "no_connection", {"slot": slot, "reason": reason}))

    def run_timers(self, now: int, wall: int) -> None:
        """Send the Link frames that are due."""
        if effects := self.links.run_timers(now, wall):
            self._perform(effects, now)

    # ---- sending ----

    def flush(self, now: int) -> None:
        """Echo marks, apply echoes and send queued frames.

        Call it between ticks only: an echo must follow the acknowledgements of the frames before its mark, and must
        take effect after the requests before it have been answered.
        """
        while self._marks:
            slot, mark = self._marks.popitem()
            self.send_lan(slot, encode_peer(MarkEcho(mark.time)))
        while self._echoes:
            slot, echo = self._echoes.popitem()
            if (sender := self._senders.get(slot)) is not None:
                sender.in_transit.confirm(echo, now)
                self.round_trips[slot] = sender.in_transit.round_trip
        for slot in [slot for slot, due in self._flush_at.items() if due <= now]:
            if (due := self._senders[slot].flush(now)) is None:
                del self._flush_at[slot]
            else:
                self._flush_at[slot] = due

    def next_deadline(self) -> int | None:
        """Return when `run_timers` or `flush` has something to do next."""
        due = self.links.next_deadline()
        return due if due is None or not self._flush_at else min(due, *self._flush_at.values())

    def without_copies[F: StationFrame](self, slot: int, frame: F) -> F | None:
        """Return `frame` without the payloads that are in transit to `slot`, or None if nothing is left."""
        sender = self._senders.get(slot)
        new = frame if sender is None else sender.in_transit.without_copies(frame)
        if new is not frame:
            self._metrics.count("retransmissions_suppressed")
            self._flush_at[slot] = 0
        return new

    def is_lan_in_transit(self, slot: int) -> bool:
        """Return whether a configuration packet is in transit to `slot`."""
        return slot in self._senders and LAN_PACKET in self._senders[slot].in_transit

    def broadcast(self, data: bytes, to: Sequence[int] | None = None, keys: Keys = ()) -> None:
        """Send an encoded frame to the linked peers among the slots `to`, or to all of them."""
        for slot in self._dealers if to is None else [slot for slot in to if slot in self._dealers]:
            self.send(slot, data, keys)

    def send(self, slot: int, data: bytes, keys: Keys = ()) -> bool:
        """Send to one peer. Return False if it is unlinked or its queue is full. `keys` identify the payloads."""
        if not self.links.is_linked(slot):
            self._metrics.count("unsent.unlinked")
            return False
        if (sender := self._senders.get(slot)) is None:
            sent = write(self._dealers[slot], data)
        else:
            sent = sender.send(data, keys)
            if sender.is_blocked or (keys and slot not in self._flush_at):
                self._flush_at[slot] = 0
        if not sent:
            self._metrics.count("eagain.stations")
        return sent

    def send_lan(self, slot: int, data: bytes) -> bool | None:
        """Send a configuration frame like `send`; if the peer is unlinked, use its connection to this station.

        Return None if that fallback is unavailable.
        """
        if self.links.is_linked(slot):
            return self.send(slot, data, (LAN_PACKET,) if data.startswith(LAN_PACKET, 1) else ())
        channel = self._channels.get(slot)
        if channel is None or self.links.slot_of(channel) != slot:
            return None
        return self._send_on(channel, data) or None

    def _perform(self, effects: list[LinkEffect], now: int) -> None:
        for effect in effects:
            match effect:
                case SendLink(slot, frame):
                    if slot not in self._dealers or not write(self._dealers[slot], encode_peer(frame)):
                        self.links.unsent(slot, now)
                case Answer(channel, answer):
                    self._answer(channel, answer)
                case StorePeerBoot(slot, seen):
                    self._remember(slot, seen)
                case Linked(slot):
                    self._linked(slot)
                case Stop(text):
                    self.rollback_reason = text
                    self._metrics.notice(Notice("alarm", "store-went-back", {"evidence": "handshake"}))
                case Notice():
                    self._metrics.notice(effect)
                case Reject():
                    self._metrics.reject(effect)

    def _answer(self, channel: Any, frame: LinkFrame) -> None:
        self._send_on(channel, encode_peer(frame))

    def _send_on(self, channel: Any, data: bytes) -> bool:
        try:
            self.socket.send(channel, SNDMORE_NOBLOCK)
            self.socket.send(data, 0)
        except zmq.ZMQError as error:
            if error.errno not in (errno.EHOSTUNREACH, errno.EAGAIN):
                raise
            self._metrics.count("eagain.answers")
            return False
        return True
