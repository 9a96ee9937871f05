"""Broadcast between stations over PUB/SUB, with a fallback to direct connections.

A PUB socket cannot know who receives its frames, so reception is confirmed explicitly:

1. The publisher offers each peer its port, token and audiences (`Publish`).
2. The peer subscribes. Once a frame or heartbeat has arrived that way, it confirms the audiences (`Hearing`). It
   repeats the confirmation periodically, and withdraws it at once when the subscription falls silent.
3. A confirmation is a lease. A peer without a current one gets every frame on its direct connection.

Frames lost during a transition are repaired like any others, by CLAIMS and NACK.

An *audience* is a numbered set of slots; number 0 is all peers. The *token* is random and identifies one PUB socket.
Confirmations with another token, from before a restart or key change, are ignored, and frames with it match no current
subscription. Times are monotonic microseconds. The driver polls both sides about once a second.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import Hearing, Publish
from roamcast.middleware.model.station_frames import PublishFrame as PublishFrame  # released name

Audience = tuple[int, ...] | None
"""A tuple of slots; None for all peers."""

EVERYBODY: Final = 0
"""The number of the audience of all peers."""
AUDIENCES_MAX: Final = 16
"""The most audiences of one publisher besides `EVERYBODY`: its clusters, and those of earlier views."""

SILENCE: Final = 4 * SECOND
"""The silence after which a subscription counts as broken. Publishers send a frame or heartbeat every second."""
CONFIRM_INTERVAL: Final = 5 * SECOND
"""The interval between confirmations."""
LEASE: Final = 15 * SECOND
"""The validity of a confirmation. It exceeds twice `CONFIRM_INTERVAL`, so one confirmation can be lost."""
OFFER_RETRY: Final = 2 * SECOND
"""The first wait before an unconfirmed offer is repeated."""
OFFER_RETRY_MAX: Final = 60 * SECOND
"""The upper limit of that wait. It doubles, because a blocked port usually stays blocked."""
RESUBSCRIBE_AFTER: Final = 10 * SECOND
"""The age at which a silent subscription is reopened when the next offer arrives."""
GIVE_UP: Final = 180 * SECOND
"""The time without frames or offers after which a subscription is closed."""


@dataclass(slots=True)
class _Offer:
    audiences: tuple[int, ...]
    due: int
    pause: int = OFFER_RETRY


class Publication:
    """The publisher's side: the audiences of one PUB socket and their confirmed receivers. It performs no I/O.

    Args:
        token: 64 random bits.
        port: the port that the socket is bound to.
    """

    def __init__(self, token: int, port: int) -> None:
        self.token = token
        self.port = port
        self._numbers: dict[Audience, int] = {None: EVERYBODY}
        self._last_number = EVERYBODY
        self._leases: dict[int, dict[int, int]] = {EVERYBODY: {}}
        """The end of each lease, by audience and slot."""
        self._offers: dict[int, _Offer] = {}

    def number(self, to: Audience) -> int:
        """Return the number of the audience `to`. Beyond `AUDIENCES_MAX`, a new audience replaces the oldest."""
        if to not in self._numbers:
            if len(self._numbers) > AUDIENCES_MAX:
                oldest = next(audience for audience in self._numbers if audience is not None)
                del self._leases[self._numbers.pop(oldest)]
            self._last_number += 1
            self._numbers[to] = self._last_number
            self._leases[self._last_number] = {}
        return self._numbers[to]

    def numbers(self) -> list[int]:
        """Return the numbers of all audiences. The driver sends each idle one a heartbeat about once a second."""
        return list(self._numbers.values())

    def receivers(self, number: int) -> Mapping[int, int]:
        """Return the confirmed receivers of an audience: the end of each lease, by slot."""
        return self._leases[number]

    def offers(self, linked: Iterable[int], now: int) -> list[tuple[int, Publish]]:
        """Expire old leases, and return the (slot, offer) pairs that are due for the `linked` peers."""
        for receivers in self._leases.values():
            for slot in [slot for slot, until in receivers.items() if until <= now]:
                del receivers[slot]
        due = []
        for slot in linked:
            audiences = tuple(number for to, number in self._numbers.items() if to is None or slot in to)
            offer = self._offers.get(slot)
            if offer is None or offer.audiences != audiences:
                offer = self._offers[slot] = _Offer(audiences, now)
            if all(slot in self._leases[number] for number in audiences):
                offer.due = now
                offer.pause = OFFER_RETRY
            elif now >= offer.due:
                offer.due = now + offer.pause
                offer.pause = min(2 * offer.pause, OFFER_RETRY_MAX)
                due.append((slot, Publish(self.token, self.port, audiences)))
        return due

    def take(self, slot: int, frame: Hearing, now: int) -> bool:
        """Record a peer's confirmation. Return whether it withdrew an audience, and so may have missed frames."""
        if frame.token != self.token:
            return False
        withdrawn = False
        for number, receivers in self._leases.items():
            if number in frame.audiences:
                receivers[slot] = now + LEASE
            else:
                withdrawn = receivers.pop(slot, None) is not None or withdrawn
        return withdrawn

    def forget(self, slot: int) -> None:
        """Cancel the leases of a peer that has restarted or was removed. It is offered everything again."""
        self._offers.pop(slot, None)
        for receivers in self._leases.values():
            receivers.pop(slot, None)


@dataclass(slots=True)
class Reception:
    """The subscriber's side: one subscription to one peer. It performs no I/O."""

    offer: Publish
    opened_at: int
    offered_at: int
    _received_at: dict[int, int] = field(default_factory=dict)
    _confirmed: tuple[int, ...] = ()
    _confirmed_at: int = 0

    def frame_received(self, number: int, now: int) -> bool:
        """Record a frame or heartbeat for the audience `number`. Return whether that audience was offered."""
        if number not in self.offer.audiences:
            return False
        self._received_at[number] = now
        return True

    def hearing(self, now: int) -> tuple[int, ...]:
        """Return the audiences on which frames have arrived within `SILENCE`."""
        return tuple(number for number, at in sorted(self._received_at.items()) if now - at < SILENCE)

    def due_confirmation(self, now: int) -> Hearing | None:
        """Return the confirmation that is due, if any. Call `confirmation_sent` once it is sent."""
        hearing = self.hearing(now)
        due = hearing != self._confirmed or (hearing and now - self._confirmed_at >= CONFIRM_INTERVAL)
        return Hearing(self.offer.token, hearing) if due else None

    def confirmation_sent(self, frame: Hearing, now: int) -> None:
        """Record that the confirmation `frame` was sent."""
        self._confirmed = frame.audiences
        self._confirmed_at = now

    def renew_offer(self, offer: Publish, now: int) -> bool:
        """Record a repeated offer. Return False if the driver must open a new subscription for it."""
        if (offer.token, offer.port) != (self.offer.token, self.offer.port):
            return False
        if not self.hearing(now) and now - self.opened_at >= RESUBSCRIBE_AFTER:
            return False  # a connection that was refused does not recover by itself
        self.offered_at = now
        return True

    def is_expired(self, now: int) -> bool:
        """Return whether neither frames nor offers have arrived for `GIVE_UP`."""
        return now - max([self.offered_at, *self._received_at.values()]) >= GIVE_UP


def unconfirmed(targets: Sequence[int], receivers: Mapping[int, int]) -> list[int]:
    """Return the `targets` without a confirmed subscription, which need the frame on their direct connection."""
    return [slot for slot in targets if slot not in receivers]
