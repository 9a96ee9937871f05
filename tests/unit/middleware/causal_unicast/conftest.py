"""An in-memory network of `MailStation` objects, in which a test decides when each frame arrives."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from roamcast.middleware.causal_unicast.effects import Arrived, MailEffect, MailPersist, SendMail
from roamcast.middleware.causal_unicast.rules import Rules
from roamcast.middleware.causal_unicast.settings import MailSettings
from roamcast.middleware.causal_unicast.station import MailStation
from roamcast.middleware.model.mail_records import Mail, MailAcks, MailFrame, MailImage
from tests.mutation.harness import use_mutants

Flight = tuple[int, int, MailFrame]
"""(sender, receiver, frame)."""


class MailNetwork:
    """Stations 0, 1, 2, ... Sent mail waits in `mails`, keyed by its body; acknowledgements wait in `acks`."""

    def __init__(
        self, stations: int, rules: Rules | None = None, mutants: frozenset[str] = frozenset(), **settings: int
    ) -> None:
        self.rules = rules
        use_mutants(mutants)
        self.settings = MailSettings(**settings)
        self.now = 1_000
        self.slots = list(range(stations))
        self.images = {slot: MailImage() for slot in self.slots}
        """The durable state of each station."""
        self.up: dict[int, MailStation] = {}
        self.sent: list[Flight] = []
        """Every frame, in the order in which it was sent."""
        self.mails: dict[bytes, Mail] = {}
        self.acks: list[Flight] = []
        """The acknowledgements in transit."""
        self.reported: dict[int, list[MailEffect]] = {slot: [] for slot in self.slots}
        """Each station's effects other than writes and frames."""
        self.effects: list[MailEffect] = []
        """The effects of the last tick."""
        self.crash_after: dict[int, int] = {}
        """The number of effects that each station performs before it crashes."""
        for slot in self.slots:
            self.start(slot)

    # ---- starts and ticks ----

    def start(self, slot: int, image: MailImage | None = None) -> None:
        """Start the station on its stored state, or on `image`."""
        if image is not None:
            self.images[slot] = image
        peers = [other for other in self.slots if other != slot]
        self.up[slot] = MailStation(slot, peers, self.images[slot].copy(), self.settings, self.rules)
        self.tick(slot)

    def crash(self, slot: int) -> None:
        del self.up[slot]

    def tick(self, slot: int, method: Callable[..., Any] | None = None, *arguments: Any) -> Any:
        """Run one tick with at most one input."""
        station = self.up[slot]
        station.begin(self.now)
        result = method(station, *arguments) if method is not None else None
        self.effects = station.flush()
        for effect in self.effects:
            if slot in self.crash_after:
                self.crash_after[slot] -= 1
                if self.crash_after[slot] < 0:
                    del self.crash_after[slot]
                    self.crash(slot)
                    break
            self._perform(slot, effect)
        return result

    def _perform(self, slot: int, effect: MailEffect) -> None:
        match effect:
            case MailPersist(writes):
                for write in writes:
                    self.images[slot].apply(write)
            case SendMail(peer, frame):
                self.sent.append((slot, peer, frame))
                if isinstance(frame, Mail):
                    self.mails[frame.body] = frame
                else:
                    self.acks.append((slot, peer, frame))
            case _:
                self.reported[slot].append(effect)

    # ---- actions ----

    def send(self, source: int, target: int, body: bytes) -> Mail:
        """Send mail and return it."""
        self.tick(source, MailStation.send, target, body)
        return self.mails.get(body) or Mail(source, target, (), (), body)

    def arrive(self, *bodies: bytes) -> None:
        """Deliver the mail with these bodies, in this order."""
        for body in bodies:
            mail = self.mails[body]
            self.tick(mail.dst, MailStation.receive, mail.src, mail)

    def deliver_frame(self, source: int, target: int, frame: MailFrame) -> None:
        self.tick(target, MailStation.receive, source, frame)

    def acknowledge(self) -> None:
        """Deliver the waiting acknowledgements to the stations that are up."""
        waiting, self.acks = self.acks, []
        for source, target, frame in waiting:
            if target in self.up:
                self.deliver_frame(source, target, frame)

    def settle(self, slot: int, other: int) -> None:
        """Deliver and acknowledge all mail from `slot` to `other`."""
        for mail in list(self.images[slot].outgoing.get(other, {}).values()):
            self.deliver_frame(slot, other, mail)
        self.acknowledge()

    def run(self, duration: int) -> None:
        """Advance the time and run the timers, without delivering frames."""
        end = self.now + duration
        while True:
            dues = {slot: due for slot, station in self.up.items() if (due := station.next_deadline()) is not None}
            if not dues or min(dues.values()) > end:
                break
            self.now = max(self.now, min(dues.values()))
            for slot, due in dues.items():
                if due <= self.now:
                    self.tick(slot)
        self.now = end

    # ---- observations ----

    def delivered(self, slot: int) -> list[bytes]:
        """Return the bodies offered to the application, in order."""
        return [effect.item.body for effect in self.reported[slot] if isinstance(effect, Arrived)]

    def inbox(self, slot: int) -> list[bytes]:
        """Return the bodies in the stored inbox."""
        return [item.body for item in self.images[slot].inbox.values()]

    def held(self, slot: int) -> list[bytes]:
        return [mail.body for mail in self.images[slot].held.values()]

    def records(self, slot: int) -> dict[tuple[int, int], int]:
        return self.images[slot].records

    def rejected(self, slot: int) -> list[str]:
        return [effect.code for effect in self.reported[slot] if hasattr(effect, "code")]

    def acked(self, source: int, target: int) -> list[int]:
        """Return the numbers that `source` has acknowledged to `target`."""
        return [
            number
            for sender, receiver, frame in self.sent
            if isinstance(frame, MailAcks) and (sender, receiver) == (source, target)
            for number in frame.numbers
        ]


@pytest.fixture
def make_network() -> type[MailNetwork]:
    return MailNetwork
