"""The checker of delta-causal ordering between stations (docs/internals/delta-causal.md).

Happened-before is rebuilt from sends and deliveries alone; the causal past of a message is a bit set. Clock readings
come from the driver, not from the core. A message may wait only for an *open* predecessor: one that is addressed to the
same station, has a timestamp at most delta older, and is neither delivered there nor expired.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Iterable
from dataclasses import dataclass, field

from roamcast.middleware.simulator.engine.result import Violation

LiveId = tuple[int, int]
"""The id of a message: (timestamp, sender)."""


@dataclass(slots=True)
class Sent:
    """One sent message."""

    name: LiveId
    bit: int
    to: frozenset[int]
    is_broadcast: bool
    delta: int
    past: int
    """Bit set of the messages that happened before it."""
    time: int
    """True time of the send."""
    reach: dict[int, int] = field(default_factory=dict)
    """By station: once this message is delivered or expired there, so is every predecessor up to this timestamp."""

    @property
    def expiry(self) -> int:
        """The first clock reading at which the message has expired."""
        return self.name[0] + self.delta + 1

    def is_in_list(self, slot: int) -> bool:
        """Return whether the message may be in a tag's list for `slot`. A broadcast is also in its sender's list."""
        return slot in self.to or (self.is_broadcast and slot == self.name[1])


@dataclass(slots=True)
class Waiting:
    """A message that a station has accepted but not delivered."""

    sent: Sent
    awaited: list[Sent]
    """The predecessors that were open when it arrived."""
    is_prompt: bool
    """Whether its list was complete, so that it must be delivered as soon as no predecessor is open."""


@dataclass(slots=True)
class StationRecord:
    """The state of one station."""

    reading: int = 0
    """The highest clock reading in this boot."""
    delta: int = 0
    quiet: int = 0
    """End of the pause after a start or a change of delta. Up to this reading the station may drop messages."""
    seen: int = 0
    """Bit set of the messages in the station's causal past, over all boots."""
    newest: int = 0
    """The highest timestamp among them."""
    delivered: set[LiveId] = field(default_factory=set)
    """Delivered messages, over all boots."""
    passed: int = 0
    """Bit set of the predecessors of all delivered messages."""
    accepted: set[LiveId] = field(default_factory=set)
    waiting: dict[LiveId, Waiting] = field(default_factory=dict)


class LiveChecker:
    """Receives all events of a run and raises Violation at the first incorrect one.

    Args:
        spread: Maximum offset of a clock from the true time.
        allowance: The part of the setting `skew` that exceeds `spread`.
        sane: Whether clocks always stay within `spread`. Only then are true ages checked.
        entries_max: Maximum length of a list in a tag, or None for no limit.
        rule: The rule by which stations shorten lists: "horizon" or "paper".
    """

    def __init__(
        self, *, spread: int, allowance: int, clocks_bounded: bool, entries_max: int | None, rule: str
    ) -> None:
        self.skew = spread + allowance
        self.clocks_bounded = clocks_bounded
        self.invariants = True
        """Whether timestamps and tags are checked too. Tests turn this off to see what an application would notice."""
        self._spread = spread
        self._allowance = allowance
        self._entries_max = entries_max
        self._rule = rule
        self.stations: dict[int, StationRecord] = {}
        self.messages: dict[LiveId, Sent] = {}
        self.deliveries = 0
        self.waits = 0
        self.prompt = 0
        self.drops: dict[str, int] = {}
        self._by_stamp: list[tuple[LiveId, Sent]] = []
        self._delta_max = 0

    # ---- station events ----

    def started(self, slot: int, reading: int, delta: int, pause_from: int | None = None) -> None:
        """Record a start or a change of delta. For a change, `pause_from` is the old delta and the clock continues."""
        station = self.stations.setdefault(slot, StationRecord())
        before = pause_from or delta
        if pause_from is not None and station.waiting:
            raise Violation(
                "held past deadline", [f"station {slot} forgets {sorted(station.waiting)} when delta changes"]
            )
        station.reading = reading if pause_from is None else max(station.reading, reading)
        station.quiet = station.reading + max(before, delta) + (2 if pause_from is None else 3) * self.skew + 1
        station.delta = delta
        station.waiting.clear()
        station.accepted.clear()

    def sent(self, slot: int, reading: int, time: int, name: LiveId, to: frozenset[int], is_broadcast: bool) -> None:
        """Check the timestamp of a sent message, and record the message."""
        station = self._at(slot, reading)
        is_wrong = name[0] <= station.newest or name[0] < station.reading
        if name in self.messages or (is_wrong and self.invariants):
            raise Violation("timestamp", [f"station {slot} stamps {name} at {station.reading} after {station.newest}"])
        bit = 1 << len(self.messages)
        sent = Sent(name, bit, to, is_broadcast, station.delta, station.seen, time)
        self.messages[name] = sent
        self._delta_max = max(self._delta_max, station.delta)
        insort(self._by_stamp, (name, sent), key=lambda entry: entry[0])
        station.seen |= bit
        station.newest = name[0]

    def arrived(self, slot: int, reading: int, time: int, name: LiveId, dropped: str) -> None:
        """Check that an arriving copy may be accepted (`dropped` is empty) or dropped for the reason `dropped`."""
        station = self._at(slot, reading)
        sent = self.messages[name]
        is_late = station.reading >= sent.expiry
        if dropped:
            self._check_drop(slot, station, sent, dropped, time)
            self.drops[dropped] = self.drops.get(dropped, 0) + 1
            return
        if is_late:
            raise Violation(
                "accepted after deadline",
                [f"station {slot} accepts {name} at {station.reading}, but it expires at {sent.expiry}"],
            )
        if name in station.accepted or name in station.delivered:
            raise Violation("delivered twice", [f"station {slot} accepts {name} again"])
        if name[0] > station.reading + self.skew:
            raise Violation("ahead", [f"station {slot} accepts {name} at {station.reading}"])
        ahead = max(0, name[0] - sent.time - self._spread)
        if self.clocks_bounded and time - sent.time > sent.delta + self._spread + ahead:
            raise Violation("age", [f"station {slot} accepts {name} at the true age of {time - sent.time}"])
        related = self._related(sent, slot)
        awaited = [message for message in related if slot in message.to and self._is_open(station, message)]
        station.accepted.add(name)
        station.waiting[name] = Waiting(sent, awaited, self._is_prompt(related))
        self.waits += bool(awaited)

    def delivered(self, slot: int, reading: int, name: LiveId, is_flush: bool) -> None:
        """Check a delivery. `is_flush` means that waiting messages are being flushed because delta changes."""
        station = self._at(slot, reading)
        waiting = station.waiting.pop(name, None)
        if waiting is None or name in station.delivered:
            raise Violation("delivered twice", [f"station {slot} delivers {name}, which is not waiting there"])
        sent = waiting.sent
        if station.passed & sent.bit:
            for other in station.delivered:
                after = self.messages[other]
                if after.past & sent.bit and sent.expiry > other[0]:
                    raise Violation("causal order", [f"station {slot} delivers {name} after {other}"])
        if not is_flush and (early := [message.name for message in waiting.awaited if self._is_open(station, message)]):
            raise Violation("causal order", [f"station {slot} delivers {name} at {station.reading}, before {early}"])
        station.delivered.add(name)
        station.passed |= sent.past
        station.seen |= sent.past | sent.bit
        station.newest = max(station.newest, name[0])
        self.deliveries += 1
        self.prompt += waiting.is_prompt

    def step_ended(self, slot: int, reading: int, due: int | None) -> None:
        """Check at the end of a step that no message waits too long, and that the timer `due` is early enough."""
        station = self._at(slot, reading)
        for name, waiting in station.waiting.items():
            deadline = waiting.sent.expiry - 1
            if station.reading >= deadline:
                raise Violation("held past deadline", [f"station {slot} still holds {name} at {station.reading}"])
            opened = [message for message in waiting.awaited if self._is_open(station, message)]
            if waiting.is_prompt:
                if not opened:
                    raise Violation(
                        "held needlessly",
                        [f"station {slot} holds {name} at {station.reading} without an open predecessor"],
                    )
                deadline = max(message.expiry for message in opened)
            if due is None or due > deadline:
                raise Violation("timer", [f"station {slot} sets its timer to {due}, but {name} is due at {deadline}"])

    def check_tag(self, slot: int, name: LiveId, entries: Iterable[LiveId], horizon: int, bound: int | None) -> None:
        """Check that the list for `slot` in the tag of the message `name` is well-formed and complete."""
        if not self.invariants:
            return
        sent = self.messages[name]
        entries = list(entries)
        known = [self.messages.get(entry) for entry in entries]
        oldest = sent.name[0] - sent.delta
        stamp = sent.name[0]
        if bound is not None and len(entries) > bound:
            raise Violation("malformed tag", [f"{len(entries)} entries for {slot} in {sent.name}"])
        if any(not message or not message.bit & sent.past or not message.is_in_list(slot) for message in known):
            raise Violation("malformed tag", [f"{entries} for {slot} in {sent.name}: an entry is not in its past"])
        if any(not max(oldest, horizon + 1) <= entry[0] < stamp for entry in entries) or (
            horizon and not oldest <= horizon < stamp
        ):
            raise Violation("malformed tag", [f"{entries} and {horizon} for {slot} in {sent.name}, delta {sent.delta}"])
        keyed = self._rule == "horizon"
        if keyed and len({sender for _, sender in entries}) < len(entries):
            raise Violation("malformed tag", [f"{entries} for {slot} in {sent.name}: a sender is listed twice"])
        covered = 0
        reach = horizon
        for message in filter(None, known):
            covered |= message.bit | message.past
            reach = max(reach, message.reach[slot])
        if not keyed and bound is not None and len(entries) == bound:
            reach = max(reach, entries[0][0])
        sent.reach[slot] = reach
        for message in self._related(sent, slot):
            is_settled = message.name in self.stations[slot].delivered or slot == sent.name[1]
            if slot in message.to and not is_settled and not covered & message.bit and message.name[0] > reach:
                raise Violation("tag", [f"{sent.name} does not cover its predecessor {message.name} at station {slot}"])

    # ---- helpers ----

    def _at(self, slot: int, reading: int) -> StationRecord:
        station = self.stations[slot]
        station.reading = max(station.reading, reading)
        return station

    def _related(self, sent: Sent, slot: int) -> list[Sent]:
        """Return the predecessors that the list for `slot` must cover. Pauses separate messages of different deltas."""
        start = bisect_left(self._by_stamp, (sent.name[0] - self._delta_max, 0), key=lambda entry: entry[0])
        return [
            message
            for _, message in self._by_stamp[start:]
            if message.bit & sent.past
            and message.delta == sent.delta
            and message.expiry > sent.name[0]
            and message.is_in_list(slot)
        ]

    def _is_open(self, station: StationRecord, message: Sent) -> bool:
        return station.reading < message.expiry and message.name not in station.delivered

    def _is_prompt(self, related: list[Sent]) -> bool:
        """Return whether the list has room for all of the `related` predecessors."""
        bound = self._entries_max
        if bound is None:
            return True
        if self._rule == "paper":
            return len(related) < bound
        return len({message.name[1] for message in related}) <= bound

    def _check_drop(self, slot: int, station: StationRecord, sent: Sent, why: str, time: int) -> None:
        reading = station.reading
        stamp = sent.name[0]
        is_true = {
            "late": reading >= sent.expiry,
            "duplicate": sent.name in station.accepted,
            "quiet": reading <= station.quiet,
            "ahead": stamp > reading + self.skew and not (self.clocks_bounded and self._allowance > 10_000),
            "delta": sent.delta != station.delta,
        }
        if not is_true.get(why, False):
            raise Violation("dropped", [f"station {slot} drops {sent.name} at {reading}: {why}"])
        if why == "late" and self.clocks_bounded and time - sent.time <= sent.delta - self._spread:
            raise Violation("age", [f"station {slot} drops {sent.name} at the true age of {time - sent.time}"])
