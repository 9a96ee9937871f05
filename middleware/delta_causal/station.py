"""Delta-causal delivery: live messages between stations arrive within delta or not at all (Yoshimoto et al., section
3).

If m1 causally precedes m2, both go to the same station, and their timestamps are at most delta apart, then m1 is never
delivered after m2. Loss, delay, restarts and wrong clocks do not affect this.

Each message carries a timestamp and a *tag* that lists its recent predecessors (`model.live_past`). It *expires* when
the receiver's clock passes its timestamp plus delta. At the receiver, a message is in one of these states:

- *dropped*, if on arrival it has expired or is a duplicate, or for another `DropReason`;
- *waiting*, until each predecessor in the tag is delivered or has expired (`window`). Predecessors have lower
  timestamps, so the wait ends before the message itself expires. Only a truncated tag causes unnecessary waiting;
- *delivered*, exactly once. Its tag is merged into the station's own lists, and its id is kept until it expires.

Nothing is durable. After a start or a change of delta, the station sends and accepts nothing for a *quiet period*,
until everything that it may have forgotten has expired.

The core performs no I/O. Every input takes `now`, the station's clock in microseconds; the core uses the largest value
that it has seen. `middleware.live` merges this order with the log. See docs/internals/delta-causal.md.
"""

from __future__ import annotations

from collections.abc import Iterable

from roamcast.middleware.delta_causal.checks import Fault, fault_of
from roamcast.middleware.delta_causal.errors import LiveRefused
from roamcast.middleware.delta_causal.messages import Deliver, Drop, DropReason, LiveEffect, LiveMessage
from roamcast.middleware.delta_causal.settings import LiveSettings, Rule
from roamcast.middleware.delta_causal.window import Window
from roamcast.middleware.errors import ensure
from roamcast.middleware.model.effects import Reject
from roamcast.middleware.model.live_past import NOTHING, HorizonRule, Lists, PaperRule, Past, lists_of


class LiveStation:
    """The delta-causal core of one process. It starts in a quiet period.

    Args:
        own: this station's slot.
        peers: the slots of all other current members.
        settings: the limits and timing.
        now: the clock, in microseconds.

    Attributes:
        quiet_until: the clock value up to which nothing is sent or accepted.
    """

    def __init__(
        self,
        own: int,
        peers: Iterable[int],
        settings: LiveSettings,
        now: int,
    ) -> None:
        self._own = own
        self._peers = set(peers)
        self._known = {*self._peers, own}
        """The slots of all current and removed stations."""
        ensure(own not in self._peers, "a station is not its own peer")
        self._clock = now
        self._last = 0
        """The largest timestamp in this station's causal past."""
        # Suppose that this station delivers m1, restarts, and sends m2 at once. It has forgotten m1, so the tag of m2
        # would omit it, and a station at which m1 is delayed would deliver m2 first. In the quiet period, m1 expires.
        self._begin(settings, settings.quiet)

    def _begin(self, settings: LiveSettings, pause: int) -> None:
        """Forget the causal past, and start a quiet period of length `pause` in which all of it expires."""
        self._use(settings)
        self._window = Window(self._own, settings.delta)
        self._lists = Lists()
        self.quiet_until = max(self._clock, self._last) + pause

    def _use(self, settings: LiveSettings) -> None:
        self._settings = settings
        rule = HorizonRule if settings.rule is Rule.HORIZON else PaperRule
        self._rule: HorizonRule | PaperRule = rule(settings.entries_max)

    # ---- inputs ----

    def send(self, destinations: Iterable[int] | None, body: bytes, now: int) -> LiveMessage:
        """Create a message for the caller to transmit. It counts as delivered here, and no copy is kept.

        Args:
            destinations: the receivers' slots; None for all peers.
            body: the payload.
            now: the clock, in microseconds.

        Raises:
            LiveRefused: with the code `quiet`, `ahead`, `too-large` or `unknown-station`. Nothing has changed.
        """
        self._advance(now)
        to = None if destinations is None else tuple(sorted(set(destinations)))
        stamp = max(self._clock, self._last + 1)
        self._check_send(to, body, stamp)
        self._last = stamp
        past = self._lists.without(stamp - self._settings.delta)
        message = LiveMessage(self._own, stamp, self._settings.delta, to, past, body)
        rest = self._rule.sent(past.rest, message.id) if to is None else past.rest
        slots = past.each if to is None else to
        each = {slot: self._rule.sent(past.of(slot), message.id) for slot in slots}
        self._lists = lists_of(rest, {**past.each, **each})
        return message

    def receive(self, sender: int, message: LiveMessage, now: int) -> list[LiveEffect]:
        """Process a message from `sender`. Return a `Reject` or `Drop` if it is not accepted, and all deliveries."""
        self._advance(now)
        if fault := self._fault_of(sender, message):
            return [Reject(sender, *fault), *self._poll()]
        if why := self._dropped_for(message):
            return [Drop(message.src, message.stamp, why), *self._poll()]
        self._window.take(message, self._awaited(message), self._clock)
        if self._window.blocked > self._settings.waiting_max:
            self._window.settle(self._window.newest_blocked(), self._clock)
        return self._poll()

    def refusal(self, message: LiveMessage, now: int) -> DropReason | None:
        """Return the reason for which `receive` would drop `message`, or None. The message is not recorded."""
        self._advance(now)
        return self._dropped_for(message)

    def expire(self, now: int) -> list[LiveEffect]:
        """Deliver the messages whose wait is over. A late call drops nothing."""
        self._advance(now)
        return self._poll()

    def next_deadline(self) -> int | None:
        """Return the clock value at which `expire` must be called next; None if no message waits."""
        return self._window.next_deadline()

    def configure(self, settings: LiveSettings, now: int) -> list[LiveEffect]:
        """Apply new settings, and return any deliveries.

        If delta or the rule changes, all waiting messages are delivered and a quiet period for the longer delta begins.
        Their missing predecessors expire during that period, so they cannot be delivered out of order.
        """
        self._advance(now)
        before = self._settings
        if (settings.delta, settings.rule) == (before.delta, before.rule):
            self._use(settings)
            return self._poll()
        effects = [*self._poll(), *map(Deliver, self._window.waiting())]
        self._begin(settings, max(before.quiet, settings.quiet))
        return effects

    # ---- ordering against log entries and handoffs ----

    def tail(self, now: int) -> Past:
        """Return this station's live past, as a tag for a log entry or a handoff.

        The horizon covers everything older than the entries. The result is `NOTHING` if all of the past has expired at
        every station.
        """
        self._advance(now)
        delta = self._settings.delta
        quiet = self.quiet_until - delta
        if self.is_past(max(self._last, quiet)):
            return NOTHING
        rest = self._lists.rest
        horizon = max(rest.horizon, self._clock - delta - 1, quiet)
        return Past(tuple(entry for entry in rest.entries if entry[0] > horizon), horizon)

    def settle(self, past: Past, now: int) -> list[LiveEffect]:
        """Prepare for something that follows `past`, another station's `tail`, and that cannot wait.

        Waiting messages that may be in that past are delivered at once, in timestamp order, and any that arrive later
        are dropped. If all its entries are already delivered, this affects only messages up to its horizon.
        """
        self._advance(now)
        self._settle(past)
        return self._poll()

    def inherit(self, past: Past, now: int) -> list[LiveEffect]:
        """Do what `settle` does, and also order this station's future messages after `past`."""
        self._advance(now)
        self._settle(past)
        effects = self._poll()
        stamp_bound = self._stamp_bound
        entries = tuple(entry for entry in past.entries if entry[0] <= stamp_bound and entry[1] in self._known)
        past = Past(entries, min(past.horizon, stamp_bound))
        self._last = max(self._last, past.horizon, *(stamp for stamp, _ in entries))
        joined = self._rule.joined
        lists = self._lists
        each = {slot: joined(mine, past) for slot, mine in lists.each.items()}
        expired_before = max(self._clock, self._last) - self._settings.delta
        self._lists = lists_of(joined(lists.rest, past), each).without(expired_before)
        return effects

    def pause(self, now: int) -> list[LiveEffect]:
        """Deliver all waiting messages and start a quiet period, after inheriting a removed station's unknown past."""
        self._advance(now)
        effects = [*self._poll(), *map(Deliver, self._window.waiting())]
        self._begin(self._settings, self._settings.quiet)
        return effects

    def is_past(self, stamp: int) -> bool:
        """Return whether a message with the timestamp `stamp` has expired at every station."""
        return stamp < self._clock - self._settings.delta - self._settings.skew

    def bound(self, reading: int) -> int:
        """Return an upper bound of all timestamps that had been accepted anywhere when some clock showed `reading`."""
        return reading + 2 * self._settings.skew

    def follow(self, peers: Iterable[int]) -> None:
        """Replace the set of peers."""
        self._peers = set(peers)
        self._known |= self._peers

    @property
    def _stamp_bound(self) -> int:
        """An upper bound of all current timestamps and horizons in the group."""
        return self.bound(self._clock)

    def _settle(self, past: Past) -> None:
        window = self._window
        clock = self._clock
        missing = (entry[0] for entry in past.entries if window.lacks(entry, clock))
        window.settle(min(max(past.horizon, *missing, 0), self._stamp_bound), clock)

    def add(self, slot: int) -> None:
        """Add a station that has joined under a new slot."""
        ensure(slot not in self._known, f"slot {slot} cannot be reused")
        self._peers.add(slot)
        self._known.add(slot)

    def remove(self, slot: int) -> None:
        """Remove a peer. Tags may still list its messages until they expire."""
        self._peers.discard(slot)

    # ---- queries ----

    @property
    def waiting(self) -> int:
        """The number of messages that are accepted but not delivered."""
        return len(self._window.waiting())

    @property
    def kept(self) -> int:
        """The number of unexpired messages in memory. Of the delivered ones, only the ids are kept."""
        return len(self._window)

    def read(self, now: int) -> int:
        """Advance the core's clock to `now` unless it is already later, and return it."""
        self._advance(now)
        return self._clock

    @property
    def clock(self) -> int:
        """The largest clock value seen so far."""
        return self._clock

    @property
    def newest(self) -> int:
        """The largest timestamp in this station's causal past."""
        return self._last

    @property
    def lists(self) -> Lists:
        """The lists for the tag of the next message. They may still contain expired entries."""
        return self._lists

    # ---- rules ----

    def _advance(self, now: int) -> None:
        # Suppose that m2 was delivered because its predecessor m1 had expired, and that the clock is then set back. If
        # the core followed the clock, a late copy of m1 would look fresh, and would be delivered after m2.
        self._clock = max(self._clock, now)

    def _check_send(self, to: tuple[int, ...] | None, body: bytes, stamp: int) -> None:
        settings = self._settings
        if self._clock <= self.quiet_until:
            raise LiveRefused("quiet", f"live service pauses until the clock reads {self.quiet_until}")
        if stamp > self._clock + settings.skew:
            raise LiveRefused("ahead", f"its stamp would be {stamp} while the clock reads {self._clock}")
        if len(body) > settings.body_bytes_max:
            raise LiveRefused("too-large", f"message body is {len(body)} bytes; the limit is {settings.body_bytes_max}")
        if to is not None and (unknown := [slot for slot in to if slot not in self._peers]):
            raise LiveRefused("unknown-station", f"there is no other station {unknown[0]}")

    def _fault_of(self, sender: int, message: LiveMessage) -> Fault | None:
        if sender not in self._peers:
            return "live-stranger", f"station {sender} is not a member of the group"
        return fault_of(message, sender, self._own, self._known, self._settings)

    def _dropped_for(self, message: LiveMessage) -> DropReason | None:
        clock = self._clock
        settings = self._settings
        if clock <= self.quiet_until:
            return DropReason.QUIET
        # Suppose that this station has a longer delta than station B. B delivers m1, and sends m2 once m1 has expired
        # there, so the tag of m2 omits it. This station would deliver m2, and then still accept a late copy of m1.
        if message.delta != settings.delta:
            return DropReason.DELTA
        # Suppose that the sender's clock is a day ahead. This station's timestamps must exceed those of the messages
        # that it has delivered, so after accepting that message it could send nothing for a day.
        if message.stamp > clock + settings.skew:
            return DropReason.AHEAD
        if clock > message.stamp + settings.delta:
            return DropReason.LATE
        if message.id in self._window:
            return DropReason.DUPLICATE
        if message.stamp <= self._window.settled:
            return DropReason.OVERTAKEN
        return DropReason.FULL if self._is_full_for(message) else None

    def _is_full_for(self, message: LiveMessage) -> bool:
        window = self._window
        settings = self._settings
        if window.held[message.src] >= settings.kept_max:
            return True
        exceeds_limit = window.bytes_waiting + message.size > settings.waiting_bytes_max
        return exceeds_limit and window.has_to_wait(self._awaited(message), self._clock)

    def _awaited(self, message: LiveMessage) -> Past:
        past = message.past.of(self._own)
        return self._rule.awaited(past)

    def _poll(self) -> list[LiveEffect]:
        """Deliver the messages that are ready, then forget the expired ones."""
        effects: list[LiveEffect] = []
        while message := self._window.next_ready(self._clock):
            self._merge(message)
            effects.append(Deliver(message))
        self._window.forget(self._clock)
        return effects

    def _merge(self, message: LiveMessage) -> None:
        """Add a delivered message and its tag to this station's causal past.

        The tag's list for this station is skipped, because everything in it is delivered or has expired.
        """
        # Suppose that m1 has expired at a station with a fast clock, which then sends m2 here without naming m1. If
        # this station's next message took its timestamp from the slower clock here, that could be within delta of m1's.
        # The message would follow m1 without naming it, and another station could deliver it before m1.
        self._last = max(self._last, message.stamp)
        mine = self._lists
        carried = message.past
        delivered = self._rule.delivered
        to = message.destinations
        rest = delivered(mine.rest, carried.rest, message.id, to is None)
        each: dict[int, Past] = {}
        if to or mine.each or carried.each:
            for slot in sorted({*mine.each, *carried.each, *(to or ())} - {self._own}):
                each[slot] = delivered(mine.of(slot), carried.of(slot), message.id, to is None or slot in to)
        self._lists = lists_of(rest, each).without(max(self._clock, self._last) - self._settings.delta)
