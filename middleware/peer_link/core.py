"""The handshake and liveness of the links between stations, and the detection of rolled-back stores.

Each station has a DEALER socket to every peer, and one ROUTER socket on which peers connect. An outgoing connection is
in one of three states:

- *unlinked*: the station sends `Link`, with exponential backoff, until the peer answers with its own `Link`. The peer
  binds the ROUTER channel to the station's slot. A DEALER reconnects silently, so the peer drops any other frame on an
  unbound channel and answers `NoLink`, which returns the sender to this state.
- *linked*: the station repeats `Link` every `PROBE` as a probe.
- *unresponsive*: too many probes are unanswered, and the driver must reconnect. ZMTP heartbeats would do the same, but
  libzmq 4.3.5 aborts when it reads one from a connection that broke while its queue was full, as happens after a pause
  of the process (libzmq issue 4364).

A store that was restored from a backup must not assign numbers that peers have already seen. Each side therefore
compares a `Link` with its own records. The sender has rolled back if it reports a lower start count, the same count
with another boot id (a copied directory), a lower number of its own log entries or station mail, or less of any
stream or of the receiver's mail than it has acknowledged. The receiver answers `WentBack`, and the sender stops.

A healthy station's `Link` can look the same if newer entries or mail overtook it through a third station. The receiver
of `WentBack` therefore compares the report with its current counters, and resends `Link` if they refute it. A boot id
that has passed this check is exempt from it, and CLAIMS reveal a process that was reverted with its memory.

After a start, the station assigns no numbers until all peers have answered, or until one has and `SETTLE` has given the
others time to object. If its store may lack commits, the driver waits until no member is `awaited`.

Stations with different major versions refuse each other. A peer of an older release may serve hosts under rules that
this station would break, so it is listed as `older` until its connection closes or its refusals cease.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from roamcast.middleware.errors import ensure
from roamcast.middleware.model.effects import Channel, Notice, Reject
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.model.station_frames import (
    LINK_VERSION,
    Link,
    NoLink,
    Refusal,
    StationFrame,
    WentBack,
)
from roamcast.middleware.peer_link.effects import (
    Answer,
    Identity,
    Linked,
    LinkEffect,
    MailCounters,
    Member,
    NoMail,
    NoStreams,
    Seen,
    SendLink,
    Stop,
    StorePeerBoot,
    StreamCounters,
)

RETRY_MIN = SECOND
"""The first wait for an answer to `Link`. It doubles up to `RETRY_MAX`."""
RETRY_MAX = 30 * SECOND
UNSENT_RETRY = 200 * MS
"""The fixed wait before retrying a `Link` that the DEALER could not queue."""

PROBE = 5 * SECOND
"""The interval between probes on a linked connection."""
PROBE_OVERDUE = PROBE + SECOND
PROBES_MAX = 3
"""The unanswered probes after which a connection counts as dead."""
PROBES_MAX_ACTIVE = 12
"""The same limit while frames arrive on the peer's own connection, which suggests that this one is only slow."""


@dataclass(slots=True)
class LinkPeer:
    """The state of the link to one peer. Times are monotonic microseconds."""

    member: Member
    seen: Seen
    """The start count and boot id of the peer's newest known process."""
    answered: bool = False
    """True while the outgoing connection is linked."""
    ever_answered: bool = False
    due: int = 0
    """The time at which the next `Link` is sent."""
    retry: int = RETRY_MIN
    """The wait for an answer to the next `Link` of the handshake."""
    sent_at: int | None = None
    """The time of the last `Link` sent on the outgoing connection."""
    received_at: int | None = None
    """The time of the last frame from the peer."""
    replied_at: int = 0
    """The time of the last `Link` sent to the peer on its own connection."""
    waiting_since: int | None = None
    """The time of the first unanswered `Link` on this connection."""
    first_round_trip: int = 0
    """The time that the peer took to answer the first `Link` on this connection."""
    refusal: str = ""
    """The code and text of the last refusal by either side; empty once the peer has answered."""
    unanswered: int = 0
    """The number of probes since the last answer."""
    unresponsive: bool = False
    skew: int = 0
    """The peer's UTC clock minus this station's."""
    channels: list[Channel] = field(default_factory=list)
    """The ROUTER channels that are bound to the peer, oldest first."""

    def take_due_link(self, now: int) -> bool:
        """Return whether a `Link` must be sent now, and if so schedule the next one."""
        if now < self.due:
            return False
        if not self.answered:
            if self.waiting_since is None:
                self.waiting_since = now
            self.due = now + self.retry
            self.retry = min(2 * self.retry, RETRY_MAX)
            return True
        self.due = now + PROBE
        is_active = self.received_at is not None and now - self.received_at < PROBES_MAX * PROBE
        self.unresponsive = self.unanswered >= (PROBES_MAX_ACTIVE if is_active else PROBES_MAX)
        self.unanswered += 1
        return not self.unresponsive

    def begin(self, now: int) -> None:
        """Restart the handshake, because the connection is new or has become unlinked."""
        self.answered = False
        self.unresponsive = False
        self.unanswered = 0
        self.due = now
        self.retry = RETRY_MIN
        self.waiting_since = None

    def end(self) -> None:
        """Record that the connection is lost."""
        self.answered = self.unresponsive = False

    def unsent(self, now: int) -> None:
        """Record that a `Link` could not be sent. On a linked connection it counts as an unanswered probe."""
        if not self.answered:
            self.due = now + UNSENT_RETRY
            self.retry = RETRY_MIN
            self.waiting_since = None

    def record_answer(self, now: int) -> None:
        """Record that the peer has answered a `Link`."""
        if not self.answered:
            self.due = now + PROBE
        if self.waiting_since is not None:
            self.first_round_trip = now - self.waiting_since
            self.waiting_since = None
        self.answered = self.ever_answered = True
        self.refusal = ""
        self.unanswered = 0
        self.unresponsive = False


NOLINK_INTERVAL = 200 * MS
"""The shortest interval between two `NoLink` frames on a channel, and between the `Link` frames they cause."""
SETTLE = SECOND
"""The time after the first `Link` during which peers can report a rollback before numbers are assigned."""
CHANNELS_MAX = 2
"""The channels bound to one slot: the current one, and the previous one, which may still hold frames."""
OLDER_FOR = RETRY_MAX + PROBE
"""The time for which a peer counts as running an older release. Both sides repeat a refused `Link` before it ends."""
SKEW_MAX = 300 * SECOND
"""The clock difference above which the operator is warned."""

REMEDY = (
    "this station's store is older than what its peers have seen, so it would reuse message numbers. The directory is "
    "an old copy, or a newer copy is running elsewhere. Stop all copies but the newest, or restore the newer directory "
    "and start again. If the newer directory is lost or is refused too, replace this station: mss-station recover DIR"
)
UPGRADE_REMEDY = (
    "stations link only if the major versions match. Stop all stations of the group, upgrade them, and start them "
    "again. Agents queue their messages meanwhile, and none is lost"
)


def is_from_older_release(answer: StationFrame, own_id: str) -> bool:
    """Return whether the answer to a `Link` shows an older release. A version's refusal names the older side first."""
    return isinstance(answer, Refusal) and answer.code == "version" and not answer.text.startswith(f"{own_id!r} uses ")


class Links:
    """The links from one station process to all its peers. It performs no I/O; times are in microseconds.

    A driver that cannot observe its DEALERs' connections may omit `connected` and `disconnected`. `NoLink` and the
    timers then detect the change later.

    Args:
        me: this process's identity.
        members: the configured peers.
        seen: the newest boot of each peer that earlier processes have seen, by slot.
        highest: returns the highest number known in a slot's stream.
        alone: assign numbers without waiting for any peer (`mss-station run --alone`).
        mail: the counters of station mail.
        streams: the counters of the stored entries.
    """

    def __init__(
        self,
        me: Identity,
        members: Sequence[Member],
        seen: Mapping[int, Seen],
        highest: Callable[[int], int],
        alone: bool,
        mail: MailCounters | None = None,
        streams: Callable[[], StreamCounters] = NoStreams,
    ) -> None:
        self._me = me
        self._highest = highest
        self._streams = streams
        self._alone = alone
        self._mail = mail or NoMail()
        self._peers: dict[int, LinkPeer] = {}
        self._slots: dict[Channel, int] = {}
        self._nolink_at: dict[Channel, int] = {}
        self._first_sent_at: int | None = None
        self._effects: list[LinkEffect] = []
        self.older: dict[str, int] = {}
        """By id, the peers that run an older release, and the time at which that knowledge expires."""
        self.set_members(members, seen)

    def set_members(self, members: Sequence[Member], seen: Mapping[int, Seen]) -> None:
        """Apply a new list of peers: link the new ones, and unbind the channels of those removed or changed."""
        wanted = {member.slot: member for member in sorted(members, key=lambda member: member.slot)}
        ensure(self._me.slot not in wanted, "a station is not its own peer")
        for slot in [slot for slot in self._peers if self._peers[slot].member != wanted.get(slot)]:
            self.older.pop(self._peers[slot].member.id, None)
            for channel in self._peers.pop(slot).channels:
                self._slots.pop(channel, None)
        for slot, member in wanted.items():
            if slot not in self._peers:
                self._peers[slot] = LinkPeer(member, seen.get(slot, Seen(0, 0)))

    # ---- queries ----

    def slot_of(self, channel: Channel) -> int | None:
        """Return the slot that a ROUTER channel is bound to; None before its handshake."""
        return self._slots.get(channel)

    def is_linked(self, slot: int) -> bool:
        """Return whether the outgoing connection to `slot` has completed its handshake."""
        return slot in self._peers and self._peers[slot].answered

    def was_heard_since(self, slot: int, time: int) -> bool:
        """Return whether a frame from the peer has arrived after `time`, on either connection."""
        received_at = self._peers[slot].received_at
        return received_at is not None and received_at > time

    def may_number(self, now: int) -> bool:
        """Return whether the rollback check allows this station to number new log entries and station mail."""
        if self._alone or not self._peers:
            return True
        # Suppose that this store is a backup whose stream ends at entry 10, while the peers have entry 12. If the
        # station accepted a message before any peer had checked its `Link`, the number 11 would stand for two different
        # entries.
        answered = sum(peer.ever_answered for peer in self._peers.values())
        settled = self._first_sent_at is not None and now >= self._first_sent_at + SETTLE
        return answered == len(self._peers) or (answered > 0 and settled)

    def awaited(self, slots: Sequence[int]) -> list[int]:
        """Return the peers among `slots` that have not checked this store since the start; none with `alone`."""
        checked = {self._me.slot, *(slot for slot, peer in self._peers.items() if peer.ever_answered)}
        return [] if self._alone else [slot for slot in slots if slot not in checked]

    def next_deadline(self) -> int | None:
        """Return when `run_timers` must be called next; None without peers."""
        return min([peer.due for peer in self._peers.values()]) if self._peers else None

    def is_unresponsive(self, slot: int) -> bool:
        """Return whether the linked connection to `slot` has stopped answering, so that the driver must reconnect."""
        return self._peers[slot].unresponsive

    def first_round_trip(self, slot: int) -> int:
        """Return how long a linked peer took to answer the first Link on this connection."""
        return self._peers[slot].first_round_trip

    def ahead(self, slot: int) -> int:
        """Return how far the peer's UTC clock was ahead of this station's at its last `Link`, in microseconds."""
        return self._peers[slot].skew

    def status(self, now: int) -> list[dict[str, object]]:
        """Return the link state of each peer for `mss-station status`. Durations are in seconds."""
        return [
            {
                "id": peer.member.id,
                "slot": slot,
                "linked": peer.answered,
                "heard_s": None if peer.received_at is None else (now - peer.received_at) / SECOND,
                "refusal": peer.refusal,
                "skew_s": peer.skew / SECOND,
                "starts": peer.seen.starts,
            }
            for slot, peer in self._peers.items()
        ]

    # ---- inputs ----

    def run_timers(self, now: int, wall: int) -> list[LinkEffect]:
        """Send the `Link` frames that are due."""
        if self.older:
            self.older = {id: until for id, until in self.older.items() if until > now}
        for slot, peer in self._peers.items():
            if peer.take_due_link(now):
                self._send_link(slot, peer, now, wall)
        return self._take_effects()

    def connected(self, slot: int, now: int) -> None:
        """Start the handshake, because the DEALER to `slot` has a new connection."""
        self._peers[slot].begin(now)

    def disconnected(self, slot: int) -> None:
        """Record that the DEALER to `slot` has lost its connection."""
        self._peers[slot].end()

    def closed_by_peer(self, slot: int) -> None:
        """Record that an established connection to `slot` has ended, as it does when that peer stops."""
        self.older.pop(self._peers[slot].member.id, None)

    def unsent(self, slot: int, now: int) -> None:
        """Schedule a retry, because the DEALER to `slot` has no connection or a full queue."""
        self._peers[slot].unsent(now)

    def received(self, channel: Channel, now: int, wall: int) -> list[LinkEffect]:
        """Record a frame on a bound channel, and send an unsolicited answer if the peer's probe is overdue.

        The probe is then queued behind data. The answer shows the peer that its connection makes progress.
        """
        peer = self._peers[self._slots[channel]]
        peer.received_at = now
        if now - peer.replied_at >= PROBE_OVERDUE:
            self._reply(channel, peer, now, wall)
        return self._take_effects()

    def stray(self, channel: Channel, now: int) -> list[LinkEffect]:
        """Handle a frame other than `Link` on an unbound channel: answer `NoLink`, at a limited rate."""
        if now - self._nolink_at.get(channel, -NOLINK_INTERVAL) >= NOLINK_INTERVAL:
            if len(self._nolink_at) >= 4 * CHANNELS_MAX * (1 + len(self._peers)):
                self._nolink_at.clear()
            self._nolink_at[channel] = now
            self._effects.append(Answer(channel, NoLink()))
        return self._take_effects()

    def introduced(self, channel: Channel, user: int | None, frame: Link, now: int, wall: int) -> list[LinkEffect]:
        """Handle a `Link` on the ROUTER. `user` is the slot that the connection's key belongs to, or None."""
        peer = self._peers.get(frame.slot)
        if user is None or peer is None or frame.slot != user:
            self._refuse(
                channel, frame, Refusal("slot", f"the key of this connection does not belong to slot {frame.slot}")
            )
            return self._take_effects()
        self._note_release(peer, frame.version[0] < LINK_VERSION[0], now)
        refusal = self._mismatch(peer.member, frame)
        if refusal is not None:
            peer.refusal = f"{refusal.code}: {refusal.text}"
            self._refuse(channel, frame, refusal)
            return self._take_effects()
        if not frame.starts:  # the peer has not opened its store, and asks only whether the versions match
            self._effects.append(Answer(channel, NoLink()))
            return self._take_effects()
        if self._stop_if_rolled_back(peer, frame):
            return self._take_effects()
        if self._has_rolled_back(peer, frame):
            self._notice("alarm", "peer_store_went_back", peer, frame)
            self._effects.append(Answer(channel, self._report(peer, frame)))
            return self._take_effects()
        self._accept(peer, frame, now, wall)
        self._bind(channel, peer)
        self._reply(channel, peer, now, wall)
        return self._take_effects()

    def answered(self, slot: int, frame: StationFrame, now: int, wall: int) -> list[LinkEffect]:
        """Handle a frame on the DEALER to `slot`: `Link`, `WentBack`, `NoLink` or `Refusal`."""
        peer = self._peers[slot]
        match frame:
            case Link():
                self._note_release(peer, frame.version[0] < LINK_VERSION[0], now)
                self._on_answer(peer, frame, now, wall)
            case NoLink():
                self._relink(peer, now)
            case Refusal(code, text):
                self._note_release(peer, is_from_older_release(frame, self._me.id), now)
                self._on_refusal(peer, code, text, now)
            case WentBack():
                self._on_went_back(peer, frame, now)
            case _:
                self._effects.append(Reject(slot, "unexpected", f"{type(frame).__name__} on a DEALER"))
        return self._take_effects()

    # ---- handshake rules ----

    def _note_release(self, peer: LinkPeer, is_older: bool, now: int) -> None:
        if is_older:
            self.older[peer.member.id] = now + OLDER_FOR
        else:
            self.older.pop(peer.member.id, None)

    def _reply(self, channel: Channel, peer: LinkPeer, now: int, wall: int) -> None:
        peer.replied_at = now
        self._effects.append(Answer(channel, self._link(peer, wall)))

    def _on_answer(self, peer: LinkPeer, frame: Link, now: int, wall: int) -> None:
        refusal = self._mismatch(peer.member, frame)
        if refusal is not None:
            self._on_refusal(peer, refusal.code, refusal.text, now)
        elif self._stop_if_rolled_back(peer, frame):
            pass
        elif self._has_rolled_back(peer, frame):  # the peer gets WentBack in answer to its own Link
            self._notice("alarm", "peer_store_went_back", peer, frame)
        else:
            self._accept(peer, frame, now, wall)
            if not peer.answered:
                self._notice("info", "linked", peer, frame)
                self._effects.append(Linked(peer.member.slot))
            peer.record_answer(now)

    def _accept(self, peer: LinkPeer, frame: Link, now: int, wall: int) -> None:
        """Record a valid `Link` from the peer's newest boot."""
        seen = Seen(frame.starts, frame.boot)
        if seen != peer.seen:
            peer.seen = seen
            self._effects.append(StorePeerBoot(frame.slot, seen))
            self._relink(peer, now)  # the peer has restarted, so the previous handshake is void
        if peer.refusal.startswith("version:"):  # the peer has been upgraded, so the long wait after a refusal ends
            peer.due = min(peer.due, now + NOLINK_INTERVAL)
            peer.retry = RETRY_MIN
        peer.received_at = now
        was_within_limit = abs(peer.skew) <= SKEW_MAX
        peer.skew = frame.wall - wall
        if was_within_limit and abs(peer.skew) > SKEW_MAX:
            self._notice("warning", "clock_skew", peer, frame)

    def _relink(self, peer: LinkPeer, now: int) -> None:
        """Repeat the handshake on the outgoing connection, at most once per `NOLINK_INTERVAL`."""
        if peer.answered:
            peer.begin(now)
        elif peer.sent_at is None or now - peer.sent_at >= NOLINK_INTERVAL:
            peer.due = now
            peer.retry = RETRY_MIN

    def _mismatch(self, member: Member, frame: Link) -> Refusal | None:
        """Return a refusal if the `Link` does not match the configuration of `member`, or None."""
        if frame.version[0] != LINK_VERSION[0]:
            return Refusal("version", self._explain_versions(member, frame.version))
        if frame.group != self._me.group:
            groups = f"{member.id!r} is in group {frame.group!r} and {self._me.id!r} in {self._me.group!r}"
            return Refusal("group", f"{groups}; check `group` in each station.toml")
        if (frame.slot, frame.id) != (member.slot, member.id):
            return Refusal("slot", f"slot {member.slot} is {member.id!r} here, not {frame.id!r} of slot {frame.slot}")
        if frame.generation != member.generation:
            return Refusal("generation", f"slot {member.slot} belongs to another generation of {member.id!r}")
        return None

    def _explain_versions(self, member: Member, version: tuple[int, int]) -> str:
        """Return the cause and remedy of a version refusal, in words that are true at both stations.

        `is_from_older_release` relies on how the text begins.
        """
        (old, old_id), (new, new_id) = sorted([(version, member.id), (LINK_VERSION, self._me.id)])
        return f"{old_id!r} uses station link {_dotted(old)} and {new_id!r} uses {_dotted(new)}; {UPGRADE_REMEDY}"

    def _stop_if_rolled_back(self, peer: LinkPeer, frame: Link) -> bool:
        """Emit `Stop` and return True if the peer's `Link` shows that this station has rolled back."""
        report = WentBack(frame.your_starts, frame.highest_yours, frame.mail_yours)
        if frame.your_starts <= self._me.starts and not self._report_is_ahead(peer, report):
            return False
        self._stop(peer, report)
        return True

    def _report(self, peer: LinkPeer, frame: Link) -> WentBack:
        """Return what this station has seen of the peer that has sent `frame`."""
        slot, mail = peer.member.slot, self._mail
        acked = self._streams().acknowledged_by(slot)
        missing = tuple((stream, acked[stream]) for stream, n in frame.stored if n < acked.get(stream, 0))
        return WentBack(peer.seen.starts, self._highest(slot), mail.known_of(slot), mail.acknowledged_by(slot), missing)

    def _missing(self, report: WentBack) -> list[tuple[int, int, int]]:
        """Return (slot, acknowledged, stored) of the streams in which this store has less than the report."""
        stored = dict(self._streams().stored_of_open_streams())
        return [(slot, n, stored[slot]) for slot, n in report.entries_acked if n > stored.get(slot, n)]

    def _report_is_ahead(self, peer: LinkPeer, report: WentBack) -> bool:
        """Return whether the peer's report exceeds this station's current counters."""
        mail, slot = self._mail, peer.member.slot
        ahead = report.highest > self._highest(self._me.slot) or report.mail_sent > mail.sent_number
        return ahead or report.mail_acked > mail.known_of(slot) or bool(self._missing(report))

    def _has_rolled_back(self, peer: LinkPeer, frame: Link) -> bool:
        """Return whether the peer's `Link` shows that the peer has rolled back."""
        # Suppose that a healthy peer sends a `Link`, and then mail that overtakes it on another connection. The
        # counters in the `Link` are then lower than those seen here. A process that has passed this check once is not
        # suspected again.
        if frame.boot == peer.seen.boot and frame.starts == peer.seen.starts:
            return False
        seen = self._report(peer, frame)
        has_sent_less = frame.highest_own < seen.highest or frame.mail_own < seen.mail_sent
        # Suppose that the peer acknowledges this station's mail, which is then deleted here, and is restored from an
        # earlier backup. Its own numbers may be intact, but the mail exists nowhere, and only its sender can tell.
        has_received_less = bool(seen.entries_acked) or frame.mail_yours < seen.mail_acked
        return frame.starts <= seen.starts or has_sent_less or has_received_less

    def _on_went_back(self, peer: LinkPeer, report: WentBack, now: int) -> None:
        if report.starts >= self._me.starts or self._report_is_ahead(peer, report):
            self._stop(peer, report)
        else:
            self._relink(peer, now)  # newer entries or mail had overtaken the Link

    def _on_refusal(self, peer: LinkPeer, code: str, text: str, now: int) -> None:
        peer.answered = False
        peer.due = now + RETRY_MAX
        peer.retry = RETRY_MAX
        refusal = f"{code}: {text}"
        if refusal != peer.refusal:
            peer.refusal = refusal
            fields = {"peer": peer.member.id, "slot": peer.member.slot, "code": code, "text": text}
            self._effects.append(Notice("alarm", "link_refused", fields))
        self._effects.append(Reject(peer.member.slot, code, text))

    def _refuse(self, channel: Channel, frame: Link, refusal: Refusal) -> None:
        fields = {"peer": frame.id, "slot": frame.slot, "code": refusal.code, "text": refusal.text}
        self._effects.append(Notice("warning", "link_refused", fields))
        self._effects.append(Reject(channel, refusal.code, refusal.text))
        self._effects.append(Answer(channel, refusal))

    def _bind(self, channel: Channel, peer: LinkPeer) -> None:
        if channel not in peer.channels:
            peer.channels.append(channel)
            self._slots[channel] = peer.member.slot
        if len(peer.channels) > CHANNELS_MAX:
            del self._slots[peer.channels.pop(0)]

    def _send_link(self, slot: int, peer: LinkPeer, now: int, wall: int) -> None:
        peer.sent_at = now
        if self._first_sent_at is None:
            self._first_sent_at = now
        self._effects.append(SendLink(slot, self._link(peer, wall)))

    def _link(self, peer: LinkPeer, wall: int) -> Link:
        return Link(
            version=LINK_VERSION,
            group=self._me.group,
            id=self._me.id,
            slot=self._me.slot,
            generation=self._me.generation,
            boot=self._me.boot,
            starts=self._me.starts,
            highest_own=self._highest(self._me.slot),
            highest_yours=self._highest(peer.member.slot),
            your_starts=peer.seen.starts,
            wall=wall,
            mail_own=self._mail.sent_number,
            mail_yours=self._mail.known_of(peer.member.slot),
            stored=self._streams().stored_of_open_streams(),
        )

    def _stop(self, peer: LinkPeer, report: WentBack) -> None:
        mail = self._mail
        slot = peer.member.slot
        mine = f"own start {self._me.starts}, own number {self._highest(self._me.slot)}, mail {mail.sent_number}"
        theirs = f"{peer.member.id} has seen start {report.starts}, number {report.highest}, mail {report.mail_sent}"
        if report.mail_acked > mail.known_of(slot):
            theirs += f"; its mail {report.mail_acked} was acknowledged, but this store has {mail.known_of(slot)}"
        for stream, acked, stored in self._missing(report):
            theirs += f"; entry {stream}:{acked} was acknowledged, but this store has {stored} of that stream"
        self._effects.append(Stop(f"{REMEDY} ({mine}; {theirs})"))

    def _notice(self, level: str, event: str, peer: LinkPeer, frame: Link) -> None:
        fields = {
            "peer": peer.member.id,
            "slot": peer.member.slot,
            "starts": frame.starts,
            "highest": frame.highest_own,
            "seen_starts": peer.seen.starts,
            "skew_s": round(peer.skew / SECOND),
        }
        self._effects.append(Notice(level, event, fields))

    def _take_effects(self) -> list[LinkEffect]:
        effects, self._effects = self._effects, []
        return effects


def _dotted(version: tuple[int, int]) -> str:
    return ".".join(map(str, version))
