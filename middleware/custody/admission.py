"""Admission: from a host's HELLO to its session (docs/internals/custody.md, docs/internals/failover.md).

This is the new station's side of a handoff. `custody.handoff` follows a whole handoff through the code.

A HELLO starts an *attempt*, identified by an epoch that the host increments. It also names the host's last session:
station, epoch and cursor. An attempt takes three steps:

1. Find the host's position. The former station is asked first (`custody.handoff`), and may be this one. A host's
   resume token suffices once that station is known to be down or has not answered in time, and a first HELLO needs
   no position. If the station is lost, see `custody.recovery`.
2. Wait until this station has delivered everything that the host may have received or sent.
3. Open the session (`custody.arrival`).

A timeout only decides when the token suffices. Admitting a host early costs duplicates, which are suppressed.
"""

from __future__ import annotations

from collections import deque
from dataclasses import replace
from itertools import islice

from roamcast.middleware.custody.arrival import Arrival, Outcome, refuse_replaced
from roamcast.middleware.custody.attempt import LOST, Attempt, may_fail_over
from roamcast.middleware.custody.handoff import EPOCH_LEAP_MAX, Handoff
from roamcast.middleware.custody.recovery import CLAIMED_NUMBER_MAX, past_of_lost_stations, seen_fault, seen_vector
from roamcast.middleware.custody.sessions import Sessions
from roamcast.middleware.custody.takeovers import Takeovers
from roamcast.middleware.live.service import check_extensions
from roamcast.middleware.model.clock_state import COMPARING_CLOCKS
from roamcast.middleware.model.effects import Channel, Reject
from roamcast.middleware.model.host_frames import Ask, Hello, Move, NoSession, Reset, Seen, Stale, Wait
from roamcast.middleware.model.rows import HostId, Kind, Vector, enrolling_slot, entry, merged
from roamcast.middleware.model.settings import RELEASES, SECOND
from roamcast.middleware.model.station_frames import HandoffNack, HandoffReq, SpoolPart, State
from roamcast.middleware.state.backpressure import Backpressure
from roamcast.middleware.state.station import StationState

STEPS_PER_TICK = 64
"""The most attempts that a tick resumes, and the most whose timers it runs. Thousands wait when a station fails."""
TIMER_CHECKS_PER_TICK = 1_024
"""The most attempts whose timers a tick looks at."""


class Admission:
    """The attempts at one station."""

    def __init__(
        self,
        station: StationState,
        sessions: Sessions,
        handoff: Handoff,
        backpressure: Backpressure,
        takeovers: Takeovers,
    ) -> None:
        self.station = station
        self.sessions = sessions
        self._handoff = handoff
        self._backpressure = backpressure
        self._takeovers = takeovers
        self._arrival = Arrival(station, sessions)
        self.attempts: dict[HostId, Attempt] = {}
        """The open attempts, at most one per incarnation."""
        self._by_channel: dict[Channel, Attempt] = {}
        self._awaiting_entries: dict[Attempt, None] = {}
        """The attempts that wait for log entries."""
        self._checked_state: tuple[object, ...] = ()
        """The state of the log and the view when those were last checked."""
        self._unresumed = 0
        """The number of attempts at the start of `_awaiting_entries` that have not been checked against that state."""
        self._resumes_left = STEPS_PER_TICK
        """The number of attempts that this tick may still resume."""
        self._unchecked: deque[Attempt] = deque()
        """The attempts that the current pass over the timers has yet to check. A pass begins at `_due`."""
        self._due = 0
        """A lower bound of the timers of all other attempts."""

    def begin_tick(self) -> None:
        """Renew the budget of `resume`, which a tick calls after each HELLO."""
        self._resumes_left = STEPS_PER_TICK

    # ---- frames from hosts ----

    def hello(self, channel: Channel, host: int, frame: Hello) -> None:
        """Handle a HELLO: start an attempt, or refuse it."""
        station = self.station
        host_id = HostId(host, frame.incarnation)
        if not frame.last_epoch:  # the credential may name another station, if two have enrolled the host at once
            frame = replace(frame, last=enrolling_slot(host))
        self.channel_lost(channel)
        if self._refuse(channel, host_id, frame):
            return
        if (older := self.attempts.get(host_id)) is not None:
            self.cancel(older)
            station.close_channel(older.channel, "a newer attempt of the host")
        now = station.now
        delay = station.settings.handoff_retry
        former = self._former(host, frame)
        attempt = Attempt(
            host_id=host_id,
            hello=frame,
            channel=channel,
            former=former,
            since=station.wall,
            retry_at=now + delay,
            retry_delay=delay,
            wait_at=now + delay,
        )
        if former not in (station.own, LOST):
            station.notice("info", "handoff-begun", host=station.names[host], epoch=frame.epoch, former=former)
            is_down = not station.fifo.is_on_duty(former, now)
            if may_fail_over(frame):
                # A former station that is up is awaited even if the token would suffice. Suppose that host H sends m at
                # A, and moves here before A has confirmed it. Admitted at once, H would resend m, which would then have
                # two log entries after an ordinary move. A's answer makes this station wait for the first entry
                # instead.
                timeout = station.settings.failover_timeout + 2 * station.fifo.timing.allowance(former)
                attempt.failover_at = now if is_down else now + timeout
            elif is_down:
                attempt.wait_at = now
        elif former == station.own and not station.may_write:
            attempt.wait_at = now
        self.attempts[host_id] = self._by_channel[channel] = attempt
        self._due = min(self._due, self._next_timer(attempt))
        self._request(attempt)

    def _refuse(self, channel: Channel, host_id: HostId, frame: Hello) -> bool:
        """If the HELLO cannot start an attempt, answer it and return True."""
        station = self.station
        host = host_id.number
        older = self.attempts.get(host_id)
        highest = max(station.highest_epoch(host_id), older.hello.epoch if older else 0)
        own_stored = station.table.origins[station.own].stored
        if host in station.revoked or host not in station.names:
            station.refuse(channel, "revoked", "this host is not enrolled here or was revoked")
        elif station.has_left(host) or self._is_leaving(host_id):
            station.refuse(channel, "gone", "this host has left; enrol it again under a new name")
        elif self.sessions.evidence.reveals_rollback(host, frame.proof):
            pass  # the station stops
        elif not station.view.serving or station.view.retiring:
            station.send_to_host(channel, Move(station.stations))
        elif self._takeovers.suspended(host):
            self._takeovers.refuse(channel)
        elif frame.last not in station.view.members:
            station.refuse(channel, "bad-last", f"slot {frame.last} is not a station")
        elif station.is_replaced(host_id):
            refuse_replaced(station, channel, host, frame)
        elif frame.epoch <= highest:
            station.send_to_host(channel, Stale(highest))
        elif frame.version < station.settings.lowest_version:  # after STALE, which answers the bridge's probe
            station.refuse(channel, "version", self._too_old(host, frame))
        elif frame.epoch > highest + EPOCH_LEAP_MAX or frame.incarnation == 0:
            station.refuse(channel, "bad-hello", "epoch or incarnation out of range")
        elif frame.first_unacked > CLAIMED_NUMBER_MAX:
            station.refuse(channel, "bad-hello", "sequence number out of range")
        elif frame.token is not None and not frame.last_epoch:
            station.refuse(channel, "bad-claim", "a first HELLO cannot have a resume token")
        elif frame.token is not None and (claim := entry(_token_past(frame), station.own)) > own_stored:
            if self.sessions.doubt_history(host, claim):
                station.send_to_host(channel, Reset(frame.epoch, station.registry.delivered.get(host_id, 0)))
            else:
                station.refuse(channel, "bad-claim", "the resume token covers messages that this station never sent")
        else:
            return False
        return True

    def _is_leaving(self, host_id: HostId) -> bool:
        """Return whether the host has left at this station, and the entry still waits for its second copy."""
        station = self.station
        own = station.table.origins[station.own]
        waiting = () if station.records.get(host_id) else own.rows[own.delivered - own.floor :]
        return any(row.kind is Kind.LEAVE and row.host == host_id.number for row in waiting)

    def _former(self, host: int, frame: Hello) -> int:
        """Return the slot to ask for the host's position: its last session's station, its successor, or `LOST`."""
        station = self.station
        successor = station.view.successor_of(frame.last)
        if successor == LOST and frame.last_epoch == 0 and station.bound_order(HostId(host, frame.incarnation)) is None:
            return min(station.view.living)  # it assigns the join orders in place of a lost enrolling station
        if successor == LOST and frame.last_epoch:
            # An agent cannot tell a lost station from the one that has taken its address and key, so ask that first.
            replacement = station.view.successor_of(station.replacements.get(frame.last, LOST))
            is_known_here = station.find(HostId(host, frame.incarnation), frame.last_epoch) is not None
            if replacement in station.view.members and (replacement != station.own or is_known_here):
                return replacement
        return successor

    def seen(self, channel: Channel, frame: Seen) -> None:
        """Handle SEEN, the answer to ASK."""
        attempt = self._by_channel.get(channel)
        if attempt is None or not attempt.asked_at or attempt.hello.epoch != frame.epoch or attempt.seen is not None:
            return
        if (fault := seen_fault(self.station, frame)) is not None:
            self.cancel(attempt)
            self.station.refuse(channel, "bad-seen", fault)
            return
        attempt.seen = frame
        self._proceed(attempt)

    def channel_lost(self, channel: Channel) -> None:
        """End the session or attempt on `channel`, which is lost or carries a new HELLO."""
        if (session := self.station.channels.get(channel)) is not None:
            self.sessions.detach(session.record)
        if (attempt := self._by_channel.get(channel)) is not None:
            self.cancel(attempt)

    def cancel(self, attempt: Attempt) -> None:
        """Forget an attempt."""
        del self.attempts[attempt.host_id], self._by_channel[attempt.channel]
        self._awaiting_entries.pop(attempt, None)

    def require_lowest_version(self) -> None:
        """Apply a rise of `Settings.lowest_version` to the open attempts and sessions.

        All hosts attach again. The older agents are then refused, and only a new WELCOME lets the others send packs.
        """
        station = self.station
        lowest = station.settings.lowest_version
        for attempt in [attempt for attempt in self.attempts.values() if attempt.hello.version < lowest]:
            self.cancel(attempt)
            station.refuse(attempt.channel, "version", self._too_old(attempt.host_id.number, attempt.hello))
        for session in list(station.channels.values()):
            self.sessions.end(session.record, NoSession(), "the lowest admitted version has risen")

    def overtake(self, host_id: HostId, epoch: int) -> None:
        """Cancel the host's attempt here if it is older than its attempt `epoch` at another station."""
        attempt = self.attempts.get(host_id)
        if attempt is not None and attempt.hello.epoch < epoch:
            self._stale(attempt, epoch)

    def _stale(self, attempt: Attempt, highest: int) -> None:
        """Cancel an attempt, because the host has made one with the epoch `highest`, and tell the host."""
        station = self.station
        self.cancel(attempt)
        name = station.name_of(attempt.host_id.number)
        station.notice("info", "handoff-overtaken", host=name, epoch=attempt.hello.epoch, former=attempt.former)
        if highest <= attempt.hello.epoch + EPOCH_LEAP_MAX:
            station.send_to_host(attempt.channel, Stale(max(highest, attempt.hello.epoch)))

    # ---- the host's position ----

    def _request(self, attempt: Attempt) -> None:
        """Ask the former station, with the spool parts that have arrived, or the host if that station is lost."""
        station = self.station
        hello = attempt.hello
        if attempt.former == LOST:
            self._ask_host(attempt)
            return
        has_token, proof = hello.token is not None, hello.proof
        parts = tuple(sorted(attempt.parts))
        request = HandoffReq(attempt.host_id, hello.epoch, hello.last_epoch, hello.cursor, has_token, parts, proof)
        if attempt.former != station.own:
            station.send_to_peer(attempt.former, request)
        elif (answer := self._handoff.answer(station.own, request)) is not None:
            self.receive(station.own, answer)

    def _ask_host(self, attempt: Attempt) -> None:
        """Send ASK once the lost station's past is delivered here, if the host must answer one. Drop a silent host."""
        station = self.station
        timeout = 2 * attempt.hello.ping_s * SECOND + station.settings.silence_slack
        if attempt.is_answered:
            self._proceed(attempt)
        elif attempt.asked_at and station.now - attempt.asked_at > timeout:
            self.cancel(attempt)
            station.close_channel(attempt.channel, "silent")
        elif station.has_delivered(past_of_lost_stations(station)):
            attempt.asked_at = attempt.asked_at or station.now or 1
            station.send_to_host(attempt.channel, Ask(attempt.hello.epoch))

    def receive(self, peer: int, frame: State | SpoolPart | HandoffNack) -> None:
        """Handle a part of the former station's answer."""
        attempt = self.attempts.get(frame.host_id)
        if attempt is None or attempt.hello.epoch != frame.epoch or attempt.former != peer or attempt.is_answered:
            return
        match frame:
            case State():
                self._state(attempt, frame)
            case SpoolPart():
                self._part(attempt, frame)
            case HandoffNack(code="stale"):
                self._stale(attempt, frame.highest)
            case HandoffNack(code="reset"):
                self.cancel(attempt)
                self._arrival.reset(attempt)
            case HandoffNack():
                self.cancel(attempt)
                text = f"position {attempt.hello.cursor} was never sent by the former station"
                self.station.refuse(attempt.channel, "bad-claim", text)

    def _state(self, attempt: Attempt, frame: State) -> None:
        """Check the former station's STATE, store it in the attempt, and try to admit the host."""
        station = self.station
        stored = station.table.origins[station.own].stored
        if (known := entry(merged(frame.base, frame.past), station.own)) > stored:
            station.notice("alarm", "store-went-back", peer=attempt.former, peer_knows=known, stored=stored)
            return
        try:
            if max(len(frame.base), len(frame.past)) > station.table.width:
                raise ValueError("STATE has more slots than the configuration")
            check_extensions(frame.extensions)
        except ValueError as error:
            station.out.append(Reject(attempt.former, "bad-state", str(error)))
            return
        if not frame.found and attempt.hello.last_epoch and station.view.successor_of(attempt.hello.last) == LOST:
            attempt.former, attempt.failover_at = LOST, None  # the session was not at the lost station's replacement
            attempt.extra_past = merged(attempt.extra_past, frame.past)
            self._ask_host(attempt)
            return
        if attempt.state is None or attempt.state.parts != frame.parts:
            attempt.state, attempt.parts = frame, {}
            if frame.parts:  # the transfer may take several rounds; keep the host from trying elsewhere
                self._send_wait(attempt)
        self._proceed(attempt)

    def _part(self, attempt: Attempt, frame: SpoolPart) -> None:
        if attempt.state is None or frame.count != attempt.state.parts or frame.index in attempt.parts:
            return  # early, mismatched or duplicate; a part that is still needed is requested again
        if 0 <= frame.index < frame.count:
            attempt.parts[frame.index] = frame.entries
            if attempt.is_answered:
                self._proceed(attempt)
            elif len(attempt.parts) % self.station.settings.spool_parts_per_answer == 0:
                attempt.retry_at = self.station.now + attempt.retry_delay
                self._request(attempt)

    # ---- waiting for log entries ----

    def _proceed(self, attempt: Attempt) -> None:
        """Admit the host if its position is known and its past is delivered; otherwise wait for `resume`."""
        if not attempt.is_answered:
            return
        if self.station.clock.is_in_doubt:  # the agent would expire messages by the time in its WELCOME
            self._awaiting_entries[attempt] = None
        elif self.station.has_delivered(self._past(attempt)) and self._arrival.admit(attempt) is Outcome.ANSWERED:
            self.cancel(attempt)
        else:
            self._awaiting_entries[attempt] = None

    def _past(self, attempt: Attempt) -> Vector:
        """Return the entries that must be delivered before the host is admitted."""
        station = self.station
        # Suppose that host H receives a question at A and queues a reply. Then A fails, and H attaches here, where the
        # question has not arrived. No STATE names the question, so only the token does. Without this wait, a host here
        # would receive the reply before the question.
        past = merged(attempt.extra_past, _token_past(attempt.hello))
        if attempt.state is not None:
            past = merged(past, merged(attempt.state.past, attempt.state.base))
        if attempt.former == LOST:
            past = merged(past, past_of_lost_stations(station))
        return past if attempt.seen is None else merged(past, seen_vector(station, attempt.seen))

    def resume(self) -> None:
        """Retry each attempt that waits for log entries once after the log or the view has changed, oldest first."""
        station = self.station
        state = (
            (station.table.last_position, station.view, station.linked, station.clock) if self._awaiting_entries else ()
        )
        if state != self._checked_state:
            self._checked_state = state
            self._unresumed = len(self._awaiting_entries)
        if count := min(self._unresumed, self._resumes_left):
            self._unresumed -= count
            self._resumes_left -= count
            for attempt in list(islice(self._awaiting_entries, count)):
                del self._awaiting_entries[attempt]  # if it must wait further, it returns at the end
                self._proceed(attempt)

    # ---- stations ----

    def redirect(self, slot: int) -> None:
        """Restart the attempts that wait for the removed station `slot`, with its successor or with the host."""
        for attempt in [attempt for attempt in self.attempts.values() if attempt.former == slot]:
            self.hello(attempt.channel, attempt.host_id.number, attempt.hello)

    def ask_again(self, slot: int) -> None:
        """Repeat at once the requests to station `slot`, which has become reachable or able to answer."""
        for attempt in self.attempts.values():
            if attempt.former == slot:
                attempt.retry_at = self._due = self.station.now
                attempt.retry_delay = self.station.settings.handoff_retry

    def peer_is_down(self, slot: int) -> None:
        """Stop waiting for station `slot` on behalf of the hosts whose token suffices."""
        for attempt in self.attempts.values():
            if attempt.former == slot and attempt.failover_at is not None:
                attempt.failover_at = self._due = self.station.now

    # ---- timers ----

    def _next_timer(self, attempt: Attempt) -> int:
        due = attempt.wait_at if attempt.is_answered else min(attempt.wait_at, attempt.retry_at)
        return due if attempt.is_failover or attempt.failover_at is None else min(due, attempt.failover_at)

    def next_deadline(self) -> int | None:
        """Return the monotonic time at which `run_timers` or `resume` must run, or None."""
        if self._unresumed or self._unchecked:
            return self.station.now
        return self._due if self.attempts else None

    def run_timers(self) -> None:
        """Give up on former stations, and repeat the requests and WAITs, where that is due."""
        station = self.station
        unchecked = self._unchecked
        if not unchecked:
            if station.now < self._due:
                return
            unchecked.extend(self.attempts.values())
            self._due = station.now + SECOND
        steps = 0
        for _ in range(min(len(unchecked), TIMER_CHECKS_PER_TICK)):
            attempt = unchecked.popleft()
            if self._is_open(attempt) and self._next_timer(attempt) <= station.now:
                self._run_timer(attempt)
                steps += 1
            if self._is_open(attempt):
                self._due = min(self._due, self._next_timer(attempt))
            if steps == STEPS_PER_TICK:
                return

    def _is_open(self, attempt: Attempt) -> bool:
        return self.attempts.get(attempt.host_id) is attempt

    def _run_timer(self, attempt: Attempt) -> None:
        """Fail over or repeat the request if that is due, and keep the waiting host informed."""
        station = self.station
        if station.has_left(attempt.host_id.number):
            self.cancel(attempt)
            station.refuse(attempt.channel, "gone", "this host has left")
            return
        if not attempt.is_failover and attempt.failover_at is not None and attempt.failover_at <= station.now:
            attempt.is_failover = True
            # Suppose that the former station has answered with a `past` that covers an entry which no peer has yet, and
            # has then frozen. If that answer still counted, this attempt would time out, although the host's token
            # suffices.
            attempt.state = None
            self._proceed(attempt)
        elif not attempt.is_answered and attempt.retry_at <= station.now:
            attempt.retry_delay = min(2 * attempt.retry_delay, station.settings.handoff_retry_max)
            attempt.retry_at = station.now + attempt.retry_delay
            self._request(attempt)
        if attempt.wait_at <= station.now and self._is_open(attempt):
            self._send_wait(attempt)

    def _send_wait(self, attempt: Attempt) -> None:
        station = self.station
        attempt.wait_at = station.now + station.settings.wait_interval
        if station.clock.is_in_doubt:
            reason = COMPARING_CLOCKS
        elif attempt.former == LOST:
            reason = "the former station is lost; its last messages are being collected"
        elif attempt.is_answered and station.may_write:
            reason = "messages that this host has received or sent have not reached this station yet"
        elif attempt.former == station.own or attempt.is_answered:
            reason = self._backpressure.blocked_reason() or "the host's record is being prepared"
        else:
            reason = "fetching the backlog from the former station" if attempt.state else "former station"
        remaining = 0
        if may_fail_over(attempt.hello):
            # Suppose that the host's former station has failed, and that its last entry has reached a third station but
            # not this one. A WAIT without a limit would keep the host here, although the third station could admit it.
            # With too short a limit, the host would leave before this station has given up on the former one.
            remaining = max(0, (attempt.failover_at or 0) - station.now) + station.settings.failover_timeout
        blocker = 0 if attempt.former == station.own else attempt.former
        station.send_to_host(attempt.channel, Wait(reason, blocker, attempt.since, remaining))

    def _too_old(self, host: int, hello: Hello) -> str:
        """Return the text of the refusal `version`. It names the host, because the station logs it too."""
        lowest = self.station.settings.lowest_version
        theirs, ours = (".".join(map(str, each)) for each in (hello.version, lowest))
        return (
            f"the agent of {self.station.name_of(host)} offers host link {theirs}, and this station requires {ours}; "
            f"upgrade the agent to Roamcast {RELEASES[lowest]} or later, which keeps its state and its messages"
        )


def _token_past(hello: Hello) -> Vector:
    token = hello.token
    return () if token is None else merged(token.past, merged(token.given, token.acked))
