"""Station mail in the station's ticks: the driver of causal unicast (Manabe et al.), beside the main core.

Outgoing mail leaves after the commit, batched per peer. Delivered mail is offered to the reader (`api.py`,
`requests.py`) once it is durable. Membership follows the main core's view: frames from a closed station are ignored,
and a station counts as retired once its end is final. See docs/internals/causal-unicast.md.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final, get_args

from roamcast.middleware.causal_unicast.effects import Arrived, MailLost, MailPersist, SendMail
from roamcast.middleware.causal_unicast.errors import MailRefused
from roamcast.middleware.causal_unicast.settings import MailSettings
from roamcast.middleware.causal_unicast.station import MailStation
from roamcast.middleware.model.delivery_log import ARRIVED, POSTED, Logged
from roamcast.middleware.model.effects import Notice, Reject
from roamcast.middleware.model.mail_frames import MailBatch, MailLinkFrame, MailNone, MailQuery
from roamcast.middleware.model.mail_records import (
    DropOutgoing,
    InboxItem,
    Mail,
    MailAcks,
    MailFrame,
    MailImage,
    MailWrite,
    PutInbox,
    PutOutgoing,
    PutRetired,
)
from roamcast.middleware.model.settings import MIB, SECOND
from roamcast.middleware.model.view import View
from roamcast.middleware.model.writes import DurableState
from roamcast.middleware.peer_link.core import REMEDY
from roamcast.middleware.peer_link.in_transit import payload_keys
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.schema import ENDED, RETIRING
from roamcast.mss_station.errors import StoreWentBack
from roamcast.mss_station.mail.api import AckRequest, Mailbox, Offer
from roamcast.mss_station.net.peers import PeerPort
from roamcast.mss_station.runtime.bootstrap import CurrentCore, group_setting
from roamcast.mss_station.store import DropMailLost, PutMailLost, Store, StoreWrite
from roamcast.mss_station.system.files import StationInfo
from roamcast.mss_station.system.loop import EventLoop
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.limits import MAIL_ACKS_MAX, MAILS_MAX
from roamcast.transport.wire.peer import encode_peer

FRAME_BYTES: Final = MIB
"""The most mail bytes in one frame. A larger mail travels alone."""
QUERY_INTERVAL: Final = SECOND
"""The time between a retiring station's queries for mail that peers still hold for it."""
READ_HINT: Final = "read it with `mss-station mail read DIR`"


class MailLog:
    """The source of delivery log events about station mail, derived from the mail core's writes.

    It also tracks how long each unacknowledged mail has been waiting.

    Args:
        own: This station's slot.
        image: The stored mail state.
        wall: The UTC clock, in microseconds.
    """

    def __init__(self, own: int, image: MailImage, wall: Callable[[], int]) -> None:
        self._own = own
        self._wall = wall
        self.last = image.inbox_last
        """The inbox position of the newest mail delivered here."""
        self._vector: dict[int, int] = {}
        """The vector timestamp as last logged. It starts empty, so the first mail after a start logs it in full."""
        start = wall()
        self._since = {to: dict.fromkeys(mails, start) for to, mails in image.outgoing.items()}
        """By destination and number: the time of sending, or of the start if the mail is older."""

    def events(self, writes: Iterable[MailWrite]) -> Iterator[Logged]:
        """Yield the events for `writes`, in order."""
        for write in writes:
            match write:
                case PutOutgoing(mail):
                    self._since.setdefault(mail.dst, {})[mail.number] = self._wall()
                    yield Logged(POSTED, (mail.number, mail.dst, self.last, len(mail.body), self._changed(mail)))
                case PutInbox(item):
                    yield from self._arrived(item)
                case DropOutgoing(peer, numbers):
                    for number in numbers:
                        self._since.get(peer, {}).pop(number, None)
                case PutRetired(slot):
                    self._since.pop(slot, None)

    def restate(self) -> None:
        """Make the next mail log its vector in full, so that it can be read without older segments."""
        self._vector = {}

    def _arrived(self, item: InboxItem) -> Iterator[Logged]:
        if item.src == self._own:
            yield Logged(POSTED, (item.number, self._own, self.last, len(item.body), ()))
        self.last = item.position
        yield Logged(ARRIVED, (item.position, item.src, item.number))

    def _changed(self, mail: Mail) -> list[int]:
        """Return the other stations' vector entries that changed since the previous mail: slot, count, slot, ..."""
        changed = {slot: count for slot, count in mail.vector if slot != self._own and self._vector.get(slot) != count}
        self._vector |= changed
        return [number for pair in changed.items() for number in pair]

    def since(self, to: int) -> dict[str, Any]:
        """Return the oldest mail that `to` has not acknowledged, and its UTC time of sending."""
        number, wall = next(iter(self._since.get(to, {}).items()), (0, 0))
        return {"oldest": number, "since": wall}


class MailService:
    """The `Participant` that runs station mail. It also reports mail numbers to the peer link handshake.

    Args:
        current: The main core, whose view defines the membership.
        mailbox: The receiver of delivered mail, for the program that embeds the station.
    """

    frame_types: tuple[type, ...] = get_args(MailLinkFrame)

    def __init__(
        self,
        *,
        own: StationInfo,
        registry: ConfigRegistry,
        store: Store,
        current: CurrentCore,
        loop: EventLoop,
        mailbox: Mailbox,
        metrics: Metrics,
    ) -> None:
        self._own = own
        self._registry = registry
        self._store = store
        self._current = current
        self._loop = loop
        self._mailbox = mailbox
        self._metrics = metrics
        self._subscribers: list[Callable[[], None]] = []
        self._offered = 0
        """The inbox position up to which mail has been offered since the start."""
        self._offered_losses: set[int] = set()
        self._drained_peers: set[int] = set()
        """The peers that have confirmed that they hold no mail for this retiring station."""
        self._query_at = 0

        # `reload` replaces everything below.
        self.core, self.log = self._load()
        self.losses = store.load_mail_lost()
        """By destination slot: the numbers of lost mails, until the reader acknowledges the report."""
        self._arrived = list(self.core.unread())
        """Delivered mail that is offered after the next commit."""
        self._view: View | None = None
        self._writes: list[StoreWrite] = []
        self._outgoing: dict[int, list[MailFrame]] = {}
        self._drain_frames: list[tuple[int, MailQuery | MailNone]] = []

    def _load(self) -> tuple[MailStation, MailLog]:
        image = self._store.load_mail(self._own.slot)
        log = MailLog(self._own.slot, image, self._loop.clock.wall)
        return MailStation(self._own.slot, (), image, self._settings()), log

    def _settings(self) -> MailSettings:
        return MailSettings(
            outbox_bytes_max=int(group_setting(self._registry, "mail-bytes")),
            inbox_bytes_max=int(group_setting(self._registry, "mail-inbox-bytes")),
        )

    def configure(self) -> None:
        """Apply the group's current mail settings."""
        self.core.configure(self._settings())

    def subscribe(self, subscriber: Callable[[], None]) -> None:
        """Call `subscriber` whenever new mail or a new loss report is durable."""
        self._subscribers.append(subscriber)

    def name_of(self, slot: int) -> str:
        """Return the id of the station in `slot`."""
        if slot == self._own.slot:
            return self._own.id
        return next((record.id for record in self._registry.members() if record.slot == slot), f"slot {slot}")

    # ---- for the link handshake, which detects a rolled-back store ----

    @property
    def sent_number(self) -> int:
        """The number of this station's newest mail."""
        return self.core.sent_number

    def known_of(self, peer: int) -> int:
        """Return the highest mail number of `peer` that this station knows of."""
        return self.core.known_of(peer)

    def acknowledged_by(self, peer: int) -> int:
        """Return the highest number of this station that `peer` has acknowledged."""
        return self.core.acknowledged_by(peer)

    # ---- Participant ----

    def begin(self, now: int, wall: int) -> None:
        """Open a tick. A retiring station queries the peers that may still hold mail for it."""
        self.core.begin(now)
        self._update_members()
        if self._is_draining() and now >= self._query_at:
            self._query_at = now + QUERY_INTERVAL
            peers = self._current.core.peer_slots
            self._drain_frames += [(slot, MailQuery()) for slot in peers if slot not in self._drained_peers]

    def receive(self, slot: int, frame: MailLinkFrame) -> None:
        """Handle a frame from the linked peer `slot`. A station that is still joining ignores all frames."""
        main = self._current.core
        if slot in main.view.closed or main.is_joining:
            return
        match frame:
            case MailBatch(mails=mails):
                for mail in mails:
                    self.core.receive(slot, mail)
            case MailAcks():
                self.core.receive(slot, frame)
            case MailQuery():
                self._drain_frames.append((slot, MailNone()))
            case MailNone():
                self._drained_peers.add(slot)

    def peer_linked(self, slot: int, clock_offset: int) -> None:
        """Retransmit to a newly linked peer, and repeat the retirement handshake that it may have missed."""
        self.core.link_up(slot)
        if self._is_draining():
            self._drain_frames.append((slot, MailQuery()))
        if self._has_no_more_for(slot):
            self._drain_frames.append((slot, MailNone()))

    def before_timers(self) -> None:
        """Keep a retiring station from handing over while any mail would be lost."""
        main = self._current.core
        if main.view.retiring:
            main.set_external_obstacles(tuple(self._obstacles(main.peer_slots)))

    def after_timers(self, peers: PeerPort) -> None:
        """Do nothing: station mail has no further input for the main core."""

    def flush(self) -> tuple[list[StoreWrite], list[Logged]]:
        """Return the tick's writes and delivery log events."""
        self._update_members()
        writes, self._writes = self._writes, []
        logged: list[Logged] = []
        for effect in self.core.flush():
            match effect:
                case MailPersist(batch):
                    writes += batch
                    logged += self.log.events(batch)
                case SendMail(peer, frame):
                    self._outgoing.setdefault(peer, []).append(frame)
                case Arrived(item):
                    self._arrived.append(item)
                case MailLost(to, numbers):
                    writes.append(PutMailLost(to, numbers))
                    self.losses[to] = numbers
                case Notice():
                    self._metrics.notice(effect)
                case Reject():
                    self._rejected(effect)
        return writes, logged

    def committed(self, peers: PeerPort) -> None:
        """Send the tick's frames, and offer new mail and loss reports to the reader."""
        if self._outgoing or self._drain_frames:
            self._send_frames(peers)
        if self.core.is_inbox_full and self._mailbox.is_read:
            self.warn_of_missing_acks("the inbox is full")
        losses = [slot for slot in self.losses if slot not in self._offered_losses]
        if not self._arrived and not losses:
            return
        arrived, self._arrived = self._arrived, []
        offers = [self._offer(item) for item in arrived if item.position > self._offered]
        self._offered = max(self._offered, arrived[-1].position if arrived else 0)
        for slot in losses:
            self._offered_losses.add(slot)
            offers.append(Offer(self.name_of(slot), 0, lost=slot, numbers=self.losses[slot]))
        self._mailbox.offer(offers)
        for subscriber in self._subscribers:
            subscriber()

    def warn_of_missing_acks(self, consequence: str) -> None:
        """Log the mail that the program has received and not acknowledged."""
        if (missing := self._mailbox.missing_acks()) is not None:
            self._metrics.line(logging.WARNING, "mail_unacknowledged", f"{consequence}; {missing}", consequence)

    def reload(self, image: DurableState, *, rolled_back: bool) -> None:
        """Rebuild the mail core from the store, and discard all unsent output."""
        self.core, self.log = self._load()
        self.losses = self._store.load_mail_lost()
        self._arrived = list(self.core.unread())
        self._view = None
        self._writes.clear()
        self._outgoing.clear()
        self._drain_frames.clear()

    def next_deadline(self) -> int | None:
        """Return the time of the next retransmission or query, or None."""
        due = self.core.next_deadline()
        if self._is_draining():
            return self._query_at if due is None else min(due, self._query_at)
        return due

    def _update_members(self) -> None:
        view = self._current.core.view
        if view is self._view:
            return
        self._view = view
        for slot in view.members:
            if slot == self._own.slot:
                continue
            if slot in view.final:
                self.core.retire(slot)
            else:
                self.core.add(slot)

    def _rejected(self, effect: Reject) -> None:
        self._metrics.reject(effect)
        if effect.code == "mail-ahead":  # the peer knows of mail that only a newer copy of this store can have sent
            fields = {"peer": effect.source, "text": effect.text}
            self._metrics.notice(Notice("alarm", "store-went-back", fields))
            self._loop.fail(StoreWentBack(REMEDY))

    def _offer(self, item: InboxItem) -> Offer:
        return Offer(self.name_of(item.src), item.position, item.number, item.body)

    def _send_frames(self, peers: PeerPort) -> None:
        outgoing, self._outgoing = self._outgoing, {}
        drain_frames, self._drain_frames = self._drain_frames, []
        for slot, frames in outgoing.items():
            if peers.links.is_linked(slot):  # otherwise `peer_linked` retransmits later
                for frame in _batches(self._own.slot, slot, frames):
                    if (new := peers.without_copies(slot, frame)) is not None:
                        peers.send(slot, encode_peer(new), payload_keys(new))
        for slot, frame in drain_frames:
            if isinstance(frame, MailQuery) or self._has_no_more_for(slot):
                peers.send(slot, encode_peer(frame))

    # ---- local senders and readers ----

    def send(self, to: str, body: bytes) -> int:
        """Accept a mail for the station `to` in the open tick, and return its number.

        Raises:
            MailRefused: The destination is invalid, or a limit is reached.
        """
        slot = self._destination(to)
        try:
            return self.core.send(slot, body)
        except MailRefused as refused:
            raise MailRefused(refused.code, self._explain(refused, to, slot)) from None

    def _explain(self, refused: MailRefused, to: str, slot: int) -> str:
        """Return the text of a refusal by the core, with station and setting names."""
        match refused.code:
            case "mailbox-full":
                return (
                    f"the mailbox for {to} is full: {to} has not acknowledged {self.core.unacknowledged(slot)} mails, "
                    f"and the limit is {self._settings().outbox_bytes_max} bytes (setting mail-bytes)"
                )
            case "inbox-full":
                return f"the inbox of this station is full (setting mail-inbox-bytes); {READ_HINT}"
        return str(refused)

    def _destination(self, to: str) -> int:
        if to == self._own.id:
            return self._own.slot
        record, view = self._registry.record(to), self._current.core.view
        if record is None:
            raise MailRefused("unknown-station", f"there is no station {to!r}; `mss-station stations list` shows all")
        if record.state in ENDED or record.slot in view.closed:
            state = record.state if record.state in ENDED else "about to end"
            raise MailRefused("retired", f"station {to} is no longer a member: it is {state}")
        if record.state == RETIRING:
            raise MailRefused("retired", f"station {to} is being retired and accepts no more mail")
        if self._registry.peer(to) is None or record.slot not in view.members:
            raise MailRefused("not-now", f"station {to} is not counted as a member here yet; try again")
        return record.slot

    def acknowledge(self, request: AckRequest) -> None:
        """Remove consumed mail or a consumed loss report, in the open tick.

        Raises:
            LocalProtocolError: The position has not been delivered.
        """
        if not request.lost:
            self.core.taken(request.upto, request.alone)
        elif self.losses.pop(request.lost, None) is not None:
            self._writes.append(DropMailLost(request.lost))
        if not request.alone:  # the program has taken its own offers
            self._mailbox.withdraw(request.upto, request.lost)

    def unread(self, after: int) -> Iterator[Offer]:
        """Yield the durable, unacknowledged mail beyond the inbox position `after`, in order."""
        return (self._offer(item) for item in self.core.unread() if after < item.position <= self._offered)

    # ---- retirement ----

    def _is_draining(self) -> bool:
        """Return whether this station is retiring and has not begun its handover."""
        view = self._current.core.view
        return bool(view.retiring) and not view.handing_over

    def _has_no_more_for(self, slot: int) -> bool:
        """Return whether the station in `slot` is retiring or has ended, and has acknowledged all mail from here."""
        record = next((record for record in self._registry.members() if record.slot == slot), None)
        ending = record is not None and record.state in (RETIRING, *ENDED)
        return ending and not self.core.unacknowledged(slot)

    def _obstacles(self, peers: Iterable[int]) -> Iterator[str]:
        status = self.core.status()
        for slot, waiting in status["unacknowledged"].items():
            yield f"{waiting['mails']} station mails to {self.name_of(slot)} are not acknowledged"
        if status["held"]:
            yield f"{status['held']} station mails are waiting for their causal predecessors"
        if status["unread"]:
            yield f"{status['unread']} station mails are unread; read them with `mss-station mail read DIR`"
        for slot in peers:
            if slot not in self._drained_peers:
                yield f"{self.name_of(slot)} has not confirmed that it holds no station mail for this station"

    def status(self) -> dict[str, Any]:
        """Return the `mail` section of the station status."""
        status, limits = self.core.status(), self._settings()
        waiting = [
            {"station": self.name_of(slot), "slot": slot, **each, **self.log.since(slot)}
            for slot, each in sorted(status["unacknowledged"].items())
        ]
        return {
            "sent": status["sent"],
            "records": status["records"],
            "waiting": waiting,
            "inbox": {"mails": status["unread"], "bytes": status["unread_bytes"], "delivered": self.log.last},
            "held": {"mails": status["held"], "bytes": status["held_bytes"]},
            "postponed": status["postponed"],
            "lost": {self.name_of(slot): len(numbers) for slot, numbers in self.losses.items()},
            "reader": self._mailbox.reader,
            "limits": {
                "mail_bytes": limits.outbox_bytes_max,
                "inbox_bytes": limits.inbox_bytes_max,
                "held_bytes": limits.held_bytes_max,
                "body_bytes": limits.body_bytes_max,
            },
        }


def _batches(own: int, peer: int, frames: list[MailFrame]) -> Iterator[MailLinkFrame]:
    """Pack one tick's output for a peer into link frames: acknowledgements first, then the mails in order."""
    numbers = [number for frame in frames if isinstance(frame, MailAcks) for number in frame.numbers]
    for first in range(0, len(numbers), MAIL_ACKS_MAX):
        yield MailAcks(tuple(numbers[first : first + MAIL_ACKS_MAX]))
    batch: list[Mail] = []
    size = 0
    for mail in [frame for frame in frames if isinstance(frame, Mail)]:
        if batch and (size + mail.size > FRAME_BYTES or len(batch) >= MAILS_MAX):
            yield MailBatch(own, peer, tuple(batch))
            batch = []
            size = 0
        batch.append(mail)
        size += mail.size
    if batch:
        yield MailBatch(own, peer, tuple(batch))
