"""Either side of a handshake detects rolled-back station mail, and an overtaken `Link` causes no false alarm."""

from __future__ import annotations

from collections.abc import Callable

from roamcast.middleware.causal_unicast.settings import MailSettings
from roamcast.middleware.causal_unicast.station import MailStation
from roamcast.middleware.model.effects import Notice
from roamcast.middleware.model.mail_records import Mail, MailAcks, MailImage, PutCount, PutOutgoing
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import Link, WentBack
from roamcast.middleware.peer_link.core import Links
from roamcast.middleware.peer_link.effects import (
    Answer,
    Identity,
    Linked,
    LinkEffect,
    Member,
    Seen,
    SendLink,
    Stop,
    StorePeerBoot,
)

WALL = 1_700_000_000 * SECOND


class Station:
    """Station 1 or 2, with its mail state and links across restarts."""

    def __init__(self, slot: int, image: MailImage | None = None) -> None:
        self.slot, self.other = slot, 3 - slot
        self.seen: dict[int, Seen] = {}
        self.starts = 0
        self.start(image or MailImage())

    def start(self, image: MailImage) -> None:
        """Start on `image`. The start count always rises, as if only the mail had rolled back."""
        self.starts += 1
        self.image = image
        self.mail = MailStation(self.slot, {self.other}, image, MailSettings())
        me = Identity("g", f"s{self.slot}", self.slot, self.slot, self.starts, self.starts)
        members = [Member(self.other, f"s{self.other}", self.other)]
        self.links = Links(me, members, self.seen, lambda slot: 0, False, self.mail)

    def keep(self, effects: list[LinkEffect]) -> list[LinkEffect]:
        self.seen.update({effect.slot: effect.seen for effect in effects if isinstance(effect, StorePeerBoot)})
        return effects

    def next_link(self, now: int = 0) -> Link:
        return next(effect.frame for effect in self.links.run_timers(now, WALL) if isinstance(effect, SendLink))

    def send(self, count: int) -> list[Mail]:
        """Send `count` mails to the other station, without delivering them."""
        self.mail.begin(0)
        for _ in range(count):
            self.mail.send(self.other, b"x")
        self.mail.flush()
        return list(self.image.outgoing[self.other].values())

    def receive_frames(self, *frames: Mail | MailAcks) -> None:
        self.mail.begin(0)
        for frame in frames:
            self.mail.receive(self.other, frame)
        self.mail.flush()


def handshake(caller: Station, called: Station, now: int = 0) -> tuple[list[LinkEffect], list[LinkEffect]]:
    """Run a handshake. Return the effects of the `Link` at `called`, and those of the answer at `caller`."""
    at_called = called.keep(called.links.introduced("c", caller.slot, caller.next_link(now), now, WALL))
    answer = next(effect.frame for effect in at_called if isinstance(effect, Answer))
    return at_called, caller.keep(caller.links.answered(called.slot, answer, now, WALL))


def stops(effects: list[LinkEffect]) -> list[str]:
    return [effect.text for effect in effects if isinstance(effect, Stop)]


def events(effects: list[LinkEffect]) -> list[str]:
    return [effect.event for effect in effects if isinstance(effect, Notice)]


def test_both_report_their_mail_counters_and_link() -> None:
    a, b = Station(1), Station(2)
    b.receive_frames(*a.send(3))
    a.receive_frames(MailAcks((1, 2, 3)))
    link = a.next_link()
    assert (link.mail_own, link.mail_yours) == (3, 0)
    at_called, at_caller = handshake(b, a)
    assert Linked(1) in at_caller and not stops(at_called) + stops(at_caller)
    assert b.mail.known_of(1) == 3 and a.mail.acknowledged_by(2) == 3


def restarted_after(change: Callable[[MailImage], object]) -> tuple[Station, Station]:
    """Let station 2 acknowledge three mails from station 1, then restart station 1 on a store altered by `change`."""
    a, b = Station(1), Station(2)
    b.receive_frames(*a.send(3))
    a.receive_frames(MailAcks((1, 2, 3)))
    handshake(a, b)
    image = a.image.copy()
    change(image)
    a.start(image)
    return a, b


def test_a_rolled_back_sender_is_notified_and_stops() -> None:
    a, b = restarted_after(lambda image: image.counts.update({1: 2}))
    at_called, at_caller = handshake(a, b)
    assert "peer_store_went_back" in events(at_called)
    assert [effect.frame for effect in at_called if isinstance(effect, Answer)] == [WentBack(1, 0, 3, 0)]
    (text,) = stops(at_caller)
    assert "mss-station recover DIR" in text and "own number 0, mail 2" in text and "number 0, mail 3" in text


def test_a_rolled_back_sender_also_stops_on_an_incoming_link() -> None:
    a, b = restarted_after(lambda image: image.counts.update({1: 2}))
    assert stops(a.links.introduced("c", 2, b.next_link(), 0, WALL))


def test_a_rolled_back_receiver_is_notified_and_stops() -> None:
    """The acknowledged mail exists nowhere, and only its sender can detect that."""
    a, b = Station(1), Station(2)
    b.receive_frames(*a.send(2))
    old = b.image.copy()
    b.receive_frames(*a.send(1))
    a.receive_frames(MailAcks((1, 2, 3)))
    handshake(b, a)
    b.start(old)
    at_called, at_caller = handshake(b, a)
    assert [effect.frame for effect in at_called if isinstance(effect, Answer)] == [WentBack(1, 0, 0, 3)]
    (text,) = stops(at_caller)
    assert "its mail 3 was acknowledged, but this store has 2" in text


def test_a_link_overtaken_by_mail_is_repeated_and_stops_no_station() -> None:
    a, b = Station(1), Station(2)
    handshake(a, b)
    a.start(a.image)
    link = a.next_link()
    b.receive_frames(*a.send(1))
    at_called = b.links.introduced("c", 1, link, 0, WALL)
    answer = next(effect.frame for effect in at_called if isinstance(effect, Answer))
    assert isinstance(answer, WentBack) and not stops(a.links.answered(2, answer, SECOND, WALL))
    again = a.links.next_deadline() or 0
    at_called = b.links.introduced("c", 1, a.next_link(again), again, WALL)
    assert isinstance(next(effect.frame for effect in at_called if isinstance(effect, Answer)), Link)


def test_a_boot_that_has_passed_the_check_is_not_checked_again() -> None:
    """Mail overtakes the answer to a `Link` of the same process."""
    a, b = Station(1), Station(2)
    answer = next(
        effect.frame for effect in b.links.introduced("c", 1, a.next_link(), 0, WALL) if isinstance(effect, Answer)
    )
    assert isinstance(answer, Link)
    handshake(b, a)
    a.receive_frames(*b.send(2))
    assert a.mail.known_of(2) > answer.mail_own
    at_caller = a.links.answered(2, answer, 0, WALL)
    assert Linked(2) in at_caller and "peer_store_went_back" not in events(at_caller)


def test_held_mail_counts_as_known() -> None:
    held = Mail(1, 2, ((1, 2),), ((1, 2, 1),), b"x")
    b, a = Station(2), Station(1)
    b.receive_frames(held)
    assert b.image.held and not b.image.counts
    a.image.apply(PutCount(1, 1))
    a.image.apply(PutOutgoing(held))
    assert b.next_link().mail_yours == 2 and stops(a.links.introduced("c", 2, b.next_link(SECOND), 0, WALL))
