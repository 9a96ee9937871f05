"""Station mail: exactly-once, causally ordered unicast between stations (Manabe et al., section 3.3).

Accepted mail is delivered exactly once, despite loss, duplication, reordering and crashes. It is delivered as soon as
all mail to the same station in its causal past is delivered, and no earlier.

Each station keeps a vector V, which counts the mail that each station has sent in its causal past, and a set R of
*s-records*. The s-record (sender, receiver, number) names mail that may not have been delivered yet. Every mail carries
V and R as its header, and passes through these states, all of them durable:

1. *outgoing*: `send` stores it and adds its s-record to R. It is retransmitted until acknowledged (`sending`).
2. *held*: the receiver has stored and acknowledged it, but V does not yet cover an s-record in the header that is
   addressed to this receiver (`holding`). Mail that need not wait skips this state.
3. *delivered*: it is in the inbox, and its header is merged into V and R (`rules`).
4. *consumed*: the application has called `taken`, and the mail is deleted.

The core performs no I/O. The driver works in ticks: `begin`, any inputs, then `flush`. Timers need only an empty tick.
Every `MailPersist` must be durable before a later effect leaves the process. See docs/internals/causal-unicast.md.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from roamcast.middleware.causal_unicast.checks import fault_of
from roamcast.middleware.causal_unicast.effects import Arrived, MailEffect, MailLost, MailPersist, SendMail
from roamcast.middleware.causal_unicast.errors import MailRefused
from roamcast.middleware.causal_unicast.holding import HeldMailIndex
from roamcast.middleware.causal_unicast.rules import Rules, superseded
from roamcast.middleware.causal_unicast.sending import SendWindow
from roamcast.middleware.causal_unicast.settings import MailSettings
from roamcast.middleware.errors import LocalProtocolError, ensure
from roamcast.middleware.model.effects import Notice, Reject
from roamcast.middleware.model.mail_records import (
    COUNT_MAX,
    DropHeldMail,
    DropInbox,
    DropOutgoing,
    DropSRecord,
    InboxItem,
    Mail,
    MailAcks,
    MailFrame,
    MailImage,
    MailWrite,
    PutCount,
    PutHeldMail,
    PutInbox,
    PutOutgoing,
    PutRetired,
    PutSRecord,
)


class MailStation:
    """The station mail core of one process. Call every method but the queries between `begin` and `flush`.

    Args:
        own: this station's slot.
        peers: the slots of all other current members.
        image: the stored state. The core takes it over and modifies it.
        settings: the limits and timers.
        rules: alternative s-record rules, for the simulator.
    """

    def __init__(
        self,
        own: int,
        peers: Iterable[int],
        image: MailImage,
        settings: MailSettings,
        rules: Rules | None = None,
    ) -> None:
        self._own = own
        self._peers = set(peers) - image.retired
        ensure(own not in self._peers and own not in image.retired, "the own slot is a peer or has been removed")
        self._image = image
        self._settings = settings
        self._rules = rules or Rules()
        self._held_index = HeldMailIndex(image, self._rules, self._awaits)
        self._windows = {peer: SendWindow(image.outgoing.get(peer, {}), settings) for peer in sorted(self._peers)}
        self._inbox_bytes = sum(item.size for item in image.inbox.values())
        self._advanced_senders: dict[int, None] = {}
        """The senders whose count in V has risen since held mail was last examined."""
        self._postponed = 0
        """The number of times since the start that mail was not accepted for lack of room."""
        self._now = 0
        self._writes: list[MailWrite] = []
        self._arrived: list[Arrived] = []
        self._acks: dict[int, dict[int, None]] = {}
        """The numbers of the mail to acknowledge at the end of this tick, by sender."""
        self._out: list[MailEffect] = []

    # ---- ticks ----

    def begin(self, now: int) -> None:
        """Start a tick at the monotonic time `now`, in microseconds."""
        self._now = now

    def flush(self) -> list[MailEffect]:
        """End the tick, and return its effects in order, including any retransmissions that are due."""
        acks = [SendMail(peer, MailAcks(tuple(numbers))) for peer, numbers in self._acks.items()]
        self._acks = {}
        out = [*self._out, *acks]
        self._out = []
        for peer, window in self._windows.items():
            outgoing = self._image.outgoing.get(peer)
            if outgoing:
                out += [SendMail(peer, mail) for mail in window.take(outgoing, self._now)]
        return out

    # ---- the application ----

    def send(self, to: int, body: bytes) -> int:
        """Accept mail for the station `to`. It is durable with the next `MailPersist`.

        Mail to this station itself also gets a number, so that every mail has an id. It needs no s-record, because all
        mail delivered here is already ahead of it in the inbox.

        Returns:
            The mail's send number.

        Raises:
            MailRefused: the receiver is unknown or removed, or a limit is reached. Nothing has changed.
        """
        image = self._image
        own = self._own
        number = image.counts.get(own, 0) + 1
        counts = {**image.counts, own: number}
        records = tuple((sender, receiver, count) for (sender, receiver), count in sorted(image.records.items()))
        mail = Mail(own, to, tuple(sorted(counts.items())), records, body)
        self._check_send(mail)
        self._write(PutCount(own, number))
        if to == own:
            self._to_inbox(own, number, body)
        else:
            self._write(PutSRecord(own, to, number))
            self._write(PutOutgoing(mail))
            self._windows[to].add(mail)
        self._emit_persist()
        return number

    def _check_send(self, mail: Mail) -> None:
        to = mail.dst
        settings = self._settings
        if to in self._image.retired:
            raise MailRefused("retired", f"station {to} has been removed from the group")
        if to != self._own and to not in self._peers:
            raise MailRefused("unknown-station", f"there is no station {to}")
        if len(mail.body) > settings.body_bytes_max:
            raise MailRefused(
                "too-large", f"mail body is {len(mail.body)} bytes; the limit is {settings.body_bytes_max}"
            )
        if len(mail.records) > settings.records_max:
            raise MailRefused(
                "too-many-records", f"the header has {len(mail.records)} s-records; the limit is {settings.records_max}"
            )
        if mail.number > COUNT_MAX:
            raise MailRefused("numbers-used-up", "this station has no numbers left")
        if to == self._own:
            if self.is_inbox_full:
                raise MailRefused("inbox-full", "this station's inbox is full; read and acknowledge its mail first")
        elif self._windows[to].bytes + mail.size > settings.outbox_bytes_max:
            # Despite the reason code, this is the sender's outbox for `to`, not the receiver's inbox.
            raise MailRefused(
                "mailbox-full",
                f"station {to} has not acknowledged {len(self._image.outgoing[to])} mails yet; no more than "
                f"{settings.outbox_bytes_max} bytes are kept for it",
            )

    def taken(self, upto: int, alone: bool = False) -> None:
        """Mark the inbox as consumed ("taken" by the application) up to position `upto`, and delete that mail.

        With `alone`, only the mail at that position is consumed.

        Raises:
            LocalProtocolError: no mail has been delivered at that position.
        """
        image = self._image
        if upto > image.inbox_last:
            raise LocalProtocolError(f"inbox position {upto} does not exist; the last one is {image.inbox_last}")
        first = max(upto if alone else 0, image.inbox_taken + 1)
        if consumed := [image.inbox[position] for position in range(first, upto + 1) if position in image.inbox]:
            self._inbox_bytes -= sum(item.size for item in consumed)
            self._write(DropInbox(upto, alone and next(iter(image.inbox)) < upto))
            self._emit_persist()

    # ---- peers ----

    def receive(self, sender: int, frame: MailFrame) -> None:
        """Process a frame from the station `sender`, which the driver has authenticated."""
        if sender in self._image.retired:
            self._reject(sender, "mail-retired", f"station {sender} has been removed from the group")
        elif sender not in self._peers:
            self._reject(sender, "mail-unknown-slot", f"slot {sender} is not known here")
        elif isinstance(frame, MailAcks):
            self._acknowledged(sender, frame)
        else:
            self._receive_mail(sender, frame)

    def _receive_mail(self, sender: int, mail: Mail) -> None:
        """Store or deliver mail and then acknowledge it. The sender retransmits whatever is not acknowledged."""
        image = self._image
        settings = self._settings
        known = self._peers | image.retired | {self._own}
        fault = fault_of(mail, sender, self._own, image.counts, known, settings)
        if fault is not None:
            self._reject(sender, *fault)
            return
        number = mail.number
        # A duplicate is acknowledged again. If the first acknowledgement was lost, the sender would otherwise repeat
        # the mail for ever, and never free its place in the window.
        if image.counts.get(sender, 0) >= number or mail.id in image.held:
            self._acks.setdefault(sender, {})[number] = None
            return
        blocked = self._held_index.blocked_by(mail)
        if self.is_inbox_full or self._exceeds_held_limit(mail, blocked is not None):
            self._postponed += 1
            return
        if blocked is not None:
            self._write(PutHeldMail(mail))
            self._held_index.add(mail)
        else:
            self._deliver(mail)
            self._deliver_held()
        self._emit_persist()
        self._acks.setdefault(sender, {})[number] = None

    def _exceeds_held_limit(self, mail: Mail, is_blocked: bool) -> bool:
        """Return whether blocked mail exceeds the limit for held mail.

        Deliverable mail is exempt, so held mail can never keep out the mail that it waits for.
        """
        if not is_blocked:
            return False
        return self._held_index.bytes + mail.size > self._settings.held_bytes_max

    def _acknowledged(self, sender: int, acks: MailAcks) -> None:
        """Delete acknowledged mail from the outbox, and the s-records that it supersedes from R.

        Superseding must wait for the acknowledgement. If this station were lost with the only copy of the mail, no
        station would know those s-records.
        """
        sent = self.sent_number
        outgoing = self._image.outgoing.get(sender, {})
        if any(not 0 < number <= sent for number in acks.numbers):
            self._reject(sender, "mail-ahead", f"it acknowledges mail beyond {sent}, the last that was sent")
            return
        mails = [outgoing[number] for number in dict.fromkeys(acks.numbers) if number in outgoing]
        if not mails:
            return
        self._write(DropOutgoing(sender, tuple(mail.number for mail in mails)))
        for mail in mails:
            # Suppose that stations dropped superseded s-records when sending, not on acknowledgement. A sends x to L
            # and then writes to Q. Q sends z to L and drops the s-record of x. Q then writes to B, and is lost with z.
            # B's next mail to L has an s-record of neither x nor z. It overtakes x, and because its vector covers x, L
            # drops x as a duplicate.
            self._supersede(mail)
            self._windows[sender].acknowledged(mail, self._now)
        self._emit_persist()

    def _supersede(self, mail: Mail) -> None:
        for key in superseded(self._image.records, mail.records, mail.dst):
            self._write(DropSRecord(*key))

    def link_up(self, peer: int) -> None:
        """Retransmit at once the mail in flight to `peer`, which has a new connection."""
        if peer in self._windows:
            self._windows[peer].link_up(self._now)

    # ---- delivery ----

    def _awaits(self, sender: int) -> bool:
        """Return whether missing mail from `sender` can still arrive, so that later mail must wait for it."""
        return sender not in self._image.retired

    def _deliver(self, mail: Mail) -> None:
        """Move mail to the inbox. Merge R using the old V, then V; ignore the s-records of removed stations."""
        image = self._image
        # Suppose that this station has removed Q, and that A, which does not know that yet, sends it mail with an
        # s-record of Q's lost mail. Adopting it would restore a record of mail that can never be delivered.
        attached = {
            (sender, receiver): number
            for sender, receiver, number in mail.records
            if not {sender, receiver} & image.retired
        }
        changes = self._rules.merge(image.counts, image.records, mail, attached)
        for (sender, receiver), number in changes.items():
            self._write(PutSRecord(sender, receiver, number) if number else DropSRecord(sender, receiver))
        for slot, count in mail.vector:
            if count > image.counts.get(slot, 0):
                self._write(PutCount(slot, count))
                self._advanced_senders[slot] = None
        if mail.id in image.held:
            self._held_index.remove(mail)
            self._write(DropHeldMail(*mail.id))
        self._to_inbox(mail.src, mail.number, mail.body)
        if self._rules.rechecks_held(mail):
            self._held_index.wake(self._advanced_senders)
            self._advanced_senders = {}

    def _deliver_held(self) -> None:
        """Deliver held mail until none is deliverable, in the same atomic write as the input that released it."""
        while (mail := self._held_index.next_ready()) is not None:
            self._deliver(mail)

    def _to_inbox(self, src: int, number: int, body: bytes) -> None:
        item = InboxItem(self._image.inbox_last + 1, src, number, body)
        self._write(PutInbox(item))
        self._inbox_bytes += item.size
        self._arrived.append(Arrived(item))

    # ---- the group ----

    def add(self, slot: int) -> None:
        """Add a station that has joined under a new slot. Repeated calls are harmless."""
        ensure(slot != self._own and slot not in self._image.retired, f"slot {slot} cannot be reused")
        if slot not in self._peers:
            self._peers.add(slot)
            self._windows[slot] = SendWindow(self._image.outgoing.get(slot, {}), self._settings)

    def retire(self, slot: int) -> None:
        """Remove a retired or lost station, once no station accepts its frames. Repeated calls are harmless.

        Its held mail is still delivered in order, but its mail that has not arrived is not awaited. Unacknowledged mail
        to it is reported with `MailLost`.
        """
        ensure(slot != self._own, "a station does not retire itself")
        if slot in self._image.retired:
            return
        lost = tuple(self._image.outgoing.get(slot, ()))
        if lost:
            self._out.append(MailLost(slot, lost))
            self._out.append(Notice("warning", "mail-lost", {"to": slot, "mails": len(lost)}))
        self._write(PutRetired(slot))
        self._peers.discard(slot)
        self._windows.pop(slot, None)
        self._acks.pop(slot, None)
        self._held_index.wake([slot])
        self._deliver_held()
        self._emit_persist()

    def configure(self, settings: MailSettings) -> None:
        """Apply new settings."""
        self._settings = settings
        for window in self._windows.values():
            window.configure(settings)

    # ---- time ----

    def next_deadline(self) -> int | None:
        """Return when a tick is needed for a retransmission; None if nothing is in flight."""
        return min((window.due for window in self._windows.values() if window.due is not None), default=None)

    # ---- queries ----

    @property
    def sent_number(self) -> int:
        """The number of this station's newest mail."""
        return self._image.counts.get(self._own, 0)

    def known_of(self, peer: int) -> int:
        """Return the highest number of mail from `peer` that V or the header of held mail covers."""
        held = (dict(mail.vector).get(peer, 0) for mail in self._image.held.values())
        return max(self._image.counts.get(peer, 0), *held, 0)

    def is_older(self, peer: int, sent: int, known: int) -> bool:
        """Return whether the counters that `peer` reports show that its store has rolled back.

        The peer's store is then older than a state of it that this station has already seen.

        Call this during the link handshake. Later, mail in transit on another connection can be ahead of the report.

        Args:
            peer: the peer's slot.
            sent: the peer's `sent_number`.
            known: the peer's `known_of` this station.
        """
        return sent < self.known_of(peer) or known < self.acknowledged_by(peer)

    def acknowledged_by(self, peer: int) -> int:
        """Return the highest number of this station's mail that `peer` has ever acknowledged."""
        return self._image.acknowledged.get(peer, 0)

    @property
    def is_inbox_full(self) -> bool:
        """Whether no mail is accepted until the application consumes some."""
        return self._inbox_bytes >= self._settings.inbox_bytes_max

    def unread(self) -> tuple[InboxItem, ...]:
        """Return the inbox items that the application has not consumed, in order."""
        return tuple(self._image.inbox.values())

    def unacknowledged(self, peer: int) -> int:
        """Return the number of mails that `peer` has not acknowledged. A retirement waits until there are none."""
        return len(self._image.outgoing.get(peer, ()))

    def status(self) -> dict[str, Any]:
        """Return the counters for `mss-station status`.

        `unacknowledged` has mails and bytes by peer. `held` and `unread` count mails, and `records` the s-records in R.
        `postponed` counts the times since the start that mail was not accepted for lack of room.
        """
        image = self._image
        return {
            "sent": self.sent_number,
            "unacknowledged": {
                peer: {"mails": len(image.outgoing[peer]), "bytes": window.bytes}
                for peer, window in self._windows.items()
                if image.outgoing.get(peer)
            },
            "held": len(image.held),
            "held_bytes": self._held_index.bytes,
            "unread": len(image.inbox),
            "unread_bytes": self._inbox_bytes,
            "postponed": self._postponed,
            "records": len(image.records),
        }

    # ---- writes and effects ----

    def _write(self, write: MailWrite) -> None:
        self._image.apply(write)
        self._writes.append(write)

    def _emit_persist(self) -> None:
        """Emit one input's writes as one `MailPersist` for the driver to commit, then the dependent arrivals."""
        self._out.append(MailPersist(tuple(self._writes)))
        self._out += self._arrived
        self._writes = []
        self._arrived = []

    def _reject(self, sender: int, code: str, text: str) -> None:
        self._out.append(Reject(sender, code, text))
