"""The sockets between stations: one ROUTER that all peers speak to, one DEALER to each peer (overview section 8).

Frames go out on the DEALERs and come in on the ROUTER; the answer to a Link, WentBack, NoLink and Refusal come back on
a DEALER, and frames of the LAN update layer do so where the other side's own DEALER does not reach us: that layer is
what tells it where we are now. Every send is DONTWAIT: EAGAIN means "not sent", is counted, and the cores repeat what
matters. Connections under the one-time key of an invitation come in on the same ROUTER, and say Join alone.
"""

from __future__ import annotations

import errno
from collections.abc import Callable
from typing import Any, Final, TypeGuard, TypeVar

import zmq

from roamcast.middleware.model.config_records import LanAck, LanPacket
from roamcast.middleware.model.effects import Notice, Reject
from roamcast.middleware.model.fragments import PEER_FIRST_FRAGMENT_BYTES, Fragment, Reassembly
from roamcast.middleware.model.mail_frames import MailLinkFrame
from roamcast.middleware.model.station_frames import (
    Link,
    LinkFrame,
    LiveCast,
    LiveClock,
    Mark,
    MarkEcho,
    NoLink,
    PeerFrame,
    PublishFrame,
    Refusal,
    StationFrame,
    WentBack,
)
from roamcast.middleware.peer_link.core import Links
from roamcast.middleware.peer_link.effects import Answer, Linked, LinkEffect, Remember, SayLink, Seen, Stop
from roamcast.middleware.peer_link.in_transit import Keys
from roamcast.middleware.peer_link.publication import Audience
from roamcast.mss_station.net.auth import brought_id, kind_and_name
from roamcast.mss_station.net.join import JoinPort, Take
from roamcast.mss_station.net.live import LIVE_CAST, LivePort
from roamcast.mss_station.net.peer_sender import PeerSender, write
from roamcast.mss_station.net.pubsub import PublishPort
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.errors import DecodeError, OtherVersion
from roamcast.transport.sockets.monitor import CLOSED, UP, LinkMonitor
from roamcast.transport.wire.peer import PEER, decode_peer, encode_peer

NOBLOCK: Final = int(zmq.NOBLOCK)
SNDMORE_NOBLOCK: Final = int(zmq.SNDMORE | zmq.NOBLOCK)
UNEXPECTED: Final = (Link, WentBack, NoLink, Refusal, LiveClock, Fragment)
"""Frames that belong on a DEALER, or are never the content of fragments."""
LAN_PACKET: Final = PEER.mark(LanPacket)
RETIRED: Final = "retired"
"""Code of the Refusal that tells a station that the group has ended its membership."""

F = TypeVar("F", bound=StationFrame)
Feed = Callable[[int, PeerFrame | MailLinkFrame], None]
"""(slot of the peer, frame) from a linked channel."""


class PeerPort:
    """Everything that goes between this station and its peers.

    Args:
        router: bound ROUTER with ROUTER_MANDATORY.
        slot_of: slot of an active peer by its id; None if there is none.
        retired: by the id of a station whose membership has ended: what to tell it; else None.
        remember: keeps the newest life seen of a peer.
        join: takes what newcomers say.
        live: what goes over the connections for live messages.
        published: what goes by PUB/SUB.
    """

    def __init__(
        self,
        router: zmq.Socket[bytes],
        links: Links,
        metrics: Metrics,
        slot_of: Callable[[str], int | None],
        retired: Callable[[str], str | None],
        remember: Callable[[int, Seen], None],
        join: Take,
        live: LivePort,
        published: PublishPort,
    ) -> None:
        self._router = router
        self._dealers: dict[int, zmq.Socket[bytes]] = {}
        self._monitors: dict[int, LinkMonitor] = {}
        self._channels: dict[int, bytes] = {}
        """By slot: the channel on which the peer has last said Link."""
        self.reasons: dict[int, str] = {}
        """By slot: why the DEALER's connection ended or does not come about; absent while it stands."""
        self.failures: dict[int, str] = {}
        """By slot: why the latest attempt to connect failed, until that is acted on or an attempt succeeds."""
        self._senders: dict[int, PeerSender] = {}
        """By slot, for linked peers that understand fragments and marks."""
        self._flush_at: dict[int, int] = {}
        """By slot: when its sender has work to do; absent while it is idle."""
        self._arriving: dict[int, tuple[bytes, Reassembly]] = {}
        """By slot: the channel on which the newest fragmented frame began, and that frame."""
        self._marks: dict[int, Mark] = {}
        self._echoes: dict[int, MarkEcho] = {}
        self.round_trips: dict[int, int] = {}
        """By slot, for the peers in `_senders`; microseconds."""
        self.transferring: set[int] = set()
        """Peers from which bulk data has arrived; the server empties the set."""
        self.links = links
        self.live = live
        self.published = published
        self.joins = JoinPort(metrics, join, self._send_on)
        self._metrics = metrics
        self._slot_of = slot_of
        self._retired = retired
        self._remember = remember
        self.newly_linked: list[int] = []
        """Peers that have come to be linked since the server last looked."""
        published.send = self.send
        published.round_trips = self.round_trips
        self.stop_text: str | None = None
        """Why this process must end, once a peer has shown that the store went back."""
        self.retired_text: str | None = None
        """Why this process must end, once a peer has said that the group does not know this station any more."""

    def add(self, slot: int, dealer: zmq.Socket[bytes], monitor: LinkMonitor) -> None:
        """Speak to the peer `slot` on this DEALER (IMMEDIATE = 1). `links` must know the slot too."""
        self._dealers[slot], self._monitors[slot] = dealer, monitor

    def remove(self, slot: int) -> None:
        """Do not use the DEALER to `slot` any more."""
        del self._dealers[slot], self._monitors[slot]
        self.failures.pop(slot, None)
        self._drop_sender(slot)

    def _drop_sender(self, slot: int) -> None:
        """Forget what was in transit on a connection that has ended, so that it can be retransmitted."""
        for by_slot in (self._senders, self._flush_at, self._echoes, self.round_trips):
            by_slot.pop(slot, None)

    def _linked(self, slot: int) -> None:
        self.newly_linked.append(slot)
        self._drop_sender(slot)
        if self.links.takes_fragments(slot):
            sender = PeerSender(self._dealers[slot], self.links.first_round_trip(slot))
            self._senders[slot] = sender
            self._flush_at[slot] = 0
            self.round_trips[slot] = sender.in_transit.round_trip

    def dismiss(self, slot: int, station: str) -> None:
        """Tell a station whose membership has ended so on its own connection: it need not ask."""
        self._arriving.pop(slot, None)
        over = self._retired(station)
        if over is not None and slot in self._channels:
            self._answer(self._channels.pop(slot), Refusal(RETIRED, over))

    # ---- in ----

    def drain(self, limit: int, now: int, wall: int, feed: Feed) -> int:
        """Take at most `limit` messages off the ROUTER and feed those of linked peers; returns how many were taken."""
        recv = self._router.recv
        for taken in range(limit):
            try:
                channel = recv(NOBLOCK)
            except zmq.Again:
                return taken
            part = recv(0, False)
            surplus = part.more
            while surplus and recv(0, False).more:
                pass
            kind, name = kind_and_name(part)
            if kind == "join":
                self.joins.receive(channel, name, part, surplus, now)
                continue
            if surplus:
                self._metrics.count("reject.peer-parts")
                continue
            station = name if kind == "station" else None
            slot, user = self.links.slot_of(channel), None if station is None else self._slot_of(station)
            if brought_id(channel, part) if slot is None else user != slot:  # see host_port
                self._metrics.reject(Reject(channel, "routing-id", "a routing id that is not this connection's own"))
                continue
            data = part.bytes
            if data.startswith(LIVE_CAST, 1):
                self._take_cast(user, data, feed)
                continue
            frame = self._decode(data, slot, channel)
            if frame is None:
                continue
            if isinstance(frame, LiveClock):
                if self._may_be_live(user):
                    self.live.hear(user, frame)
            elif type(frame) is Link:
                self._introduce(channel, station, user, frame, now, wall)
            elif slot is None:
                self._metrics.count("frames_without_link")
                self._perform(self.links.stray(channel, now), now)
            else:
                self._perform(self.links.received(channel, now, wall), now)
                if len(data) >= PEER_FIRST_FRAGMENT_BYTES:
                    self.transferring.add(slot)
                whole = self._reassemble(slot, channel, frame) if isinstance(frame, Fragment) else frame
                if whole is not None:
                    self._dispatch(slot, whole, feed)
        return limit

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
        elif isinstance(frame, PublishFrame):
            self.published.take(slot, frame)
        else:
            feed(slot, frame)

    def _take_cast(self, user: int | None, data: bytes, feed: Feed) -> None:
        if self.live.share.admits_peer():
            with self.live.share.used():
                frame = self._decode(data, user, None)
                if isinstance(frame, LiveCast) and self._may_be_live(user):
                    feed(user, frame)

    def _may_be_live(self, user: int | None) -> TypeGuard[int]:
        """On a connection of its own, which says no Link: the one beside it counts."""
        if user is None or not self.links.is_linked(user):
            self._metrics.count("live_without_link")
            return False
        return True

    def _introduce(
        self, channel: bytes, station: str | None, user: int | None, frame: Link, now: int, wall: int
    ) -> None:
        over = None if station is None or user is not None else self._retired(station)
        if over is not None:
            self._metrics.count("links_of_retired_stations")
            self._answer(channel, Refusal(RETIRED, over))
            return
        is_new = self.links.slot_of(channel) is None
        self._perform(self.links.introduced(channel, user, frame, now, wall), now)
        if is_new and (slot := self.links.slot_of(channel)) is not None:
            self._channels[slot] = channel
            self.published.begins_anew(slot)

    def _decode(self, data: bytes, slot: int | None, channel: bytes | None) -> StationFrame | None:
        """The frame, or None. A handshake that only another major version can read is told so on its `channel`."""
        try:
            return decode_peer(data)
        except DecodeError as error:
            if isinstance(error, OtherVersion) and channel is not None:
                self._answer(channel, Refusal(error.code, error.text))
            self._metrics.count(f"reject.peer.{error.code}")
            self._metrics.line(30, "bad_peer_frame", f"from slot {slot}: {error.text}", slot)
            return None

    def drain_dealer(self, slot: int, now: int, wall: int, feed: Feed) -> None:
        """Take all answers off the DEALER to `slot`; frames of the LAN update layer are fed."""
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
                self.retired_text = frame.text
            elif frame is not None:
                self._perform(self.links.answered(slot, frame, now, wall), now)

    def watch_dealer(self, slot: int, now: int) -> None:
        """See what became of the connection of the DEALER to `slot`; a reason that is new is told."""
        for change in self._monitors[slot].changes():
            self._drop_sender(slot)
            if change == UP:
                self.reasons.pop(slot, None)
                self.failures.pop(slot, None)
                self.links.connected(slot, now)
                continue
            self.links.disconnected(slot)
            if change != CLOSED:
                self.failures[slot] = change
            self.report(slot, change)

    def report(self, slot: int, reason: str) -> None:
        """Record why there is no connection to `slot`, and log it if the reason is new."""
        if self.reasons.get(slot) != reason:
            self.reasons[slot] = reason
            self._metrics.notice(Notice("warning", "no_connection", {"slot": slot, "reason": reason}))

    def expire(self, now: int, wall: int) -> None:
        """Say the Links that are due."""
        self._perform(self.links.expire(now, wall), now)

    # ---- out ----

    def flush(self, now: int) -> None:
        """Echo marks, apply echoes and send what is queued.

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
        """Return when `expire` or `flush` has something to do next."""
        due = self.links.next_deadline()
        return due if due is None or not self._flush_at else min(due, *self._flush_at.values())

    def without_copies(self, slot: int, frame: F) -> F | None:
        """Return `frame` without the payloads that are in transit to `slot`, or None if nothing is left."""
        sender = self._senders.get(slot)
        new = frame if sender is None else sender.in_transit.without_copies(frame)
        if new is not frame:
            self._metrics.count("retransmissions_suppressed")
            self._flush_at[slot] = 0
        return new

    def is_lan_in_transit(self, slot: int) -> bool:
        """Return whether a packet of the LAN update layer is in transit to `slot`."""
        return slot in self._senders and LAN_PACKET in self._senders[slot].in_transit

    def broadcast(self, data: bytes, to: Audience = None, keys: Keys = ()) -> None:
        """Send the same bytes to every linked peer of the audience that takes them now, by PUB/SUB to who hears it."""
        targets = tuple(self._dealers) if to is None else [slot for slot in to if slot in self._dealers]
        for slot in self.published.broadcast(data, to, targets):
            self.send(slot, data, keys)

    def send(self, slot: int, data: bytes, keys: Keys = ()) -> bool:
        """Send to one peer, if it is linked and takes it now; returns whether it did. `keys` name the payloads."""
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
        """The same for a frame of the LAN update layer; a peer that is not linked gets it on its own connection.

        None: there is no such connection.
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
                case SayLink(slot, frame):
                    if slot not in self._dealers or not write(self._dealers[slot], encode_peer(frame)):
                        self.links.unsent(slot, now)
                case Answer(channel, answer):
                    self._answer(channel, answer)
                case Remember(slot, seen):
                    self._remember(slot, seen)
                    self.published.lives_anew(slot)
                case Linked(slot):
                    self._linked(slot)
                case Stop(text):
                    self.stop_text = text
                case Notice():
                    self._metrics.notice(effect)
                case Reject():
                    self._metrics.reject(effect)

    def _answer(self, channel: Any, frame: LinkFrame) -> None:
        self._send_on(channel, encode_peer(frame))

    def _send_on(self, channel: Any, data: bytes) -> bool:
        try:
            self._router.send(channel, SNDMORE_NOBLOCK)
            self._router.send(data, 0)
        except zmq.ZMQError as error:
            if error.errno not in (errno.EHOSTUNREACH, errno.EAGAIN):
                raise
            self._metrics.count("eagain.answers")
            return False
        return True
