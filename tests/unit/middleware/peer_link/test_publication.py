"""PUB/SUB between stations: offers, confirmations, leases, audiences and silent subscriptions."""

from __future__ import annotations

from itertools import pairwise

from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import Hearing, Publish
from roamcast.middleware.peer_link.publication import (
    AUDIENCES_MAX,
    CONFIRM_INTERVAL,
    EVERYBODY,
    GIVE_UP,
    LEASE,
    OFFER_RETRY,
    OFFER_RETRY_MAX,
    RESUBSCRIBE_AFTER,
    SILENCE,
    Publication,
    Reception,
    unconfirmed,
)

TOKEN = 77
ALL = (EVERYBODY,)


def confirmed_by(*slots: int, now: int = 0) -> Publication:
    """Return a publication whose reception these peers have confirmed."""
    publication = Publication(TOKEN, 7_000)
    for slot in slots:
        assert not publication.take(slot, Hearing(TOKEN, ALL), now)
    return publication


def direct(publication: Publication, *slots: int, to: tuple[int, ...] | None = None) -> list[int]:
    return unconfirmed(slots, publication.receivers(publication.number(to)))


def test_a_confirmation_is_valid_for_the_lease() -> None:
    publication = confirmed_by(2)
    assert direct(publication, 2, 3) == [3]
    publication.offers([2, 3], LEASE - 1)
    assert direct(publication, 2, 3) == [3]
    publication.offers([2, 3], LEASE)
    assert direct(publication, 2, 3) == [2, 3]


def test_the_lease_is_renewed() -> None:
    publication = confirmed_by(2)
    publication.take(2, Hearing(TOKEN, ALL), LEASE - 1)
    publication.offers([2], LEASE)
    assert direct(publication, 2) == []


def test_a_confirmation_with_another_token_is_ignored() -> None:
    publication = confirmed_by(2)
    assert not publication.take(3, Hearing(TOKEN + 1, ALL), 0) and direct(publication, 2, 3) == [3]
    assert not publication.take(2, Hearing(TOKEN + 1, ()), 0) and direct(publication, 2, 3) == [3]


def test_only_a_withdrawn_confirmation_is_reported() -> None:
    publication = confirmed_by(2)
    assert publication.take(2, Hearing(TOKEN, ()), 1) and direct(publication, 2) == [2]
    assert not publication.take(2, Hearing(TOKEN, ()), 2)


def test_offers_are_repeated_with_backoff_until_confirmed() -> None:
    publication = Publication(TOKEN, 7_000)
    offered_at = [now for now in range(0, 400 * SECOND, SECOND) if publication.offers([2], now)]
    pauses = [after - before for before, after in pairwise(offered_at)]
    assert pauses[:4] == [OFFER_RETRY, 2 * OFFER_RETRY, 4 * OFFER_RETRY, 8 * OFFER_RETRY]
    assert pauses[-1] == OFFER_RETRY_MAX
    now = 400 * SECOND
    publication.take(2, Hearing(TOKEN, ALL), now)
    assert publication.offers([2], now) == [] == publication.offers([2], now + LEASE - 1)
    assert publication.offers([2], now + LEASE) == [(2, Publish(TOKEN, 7_000, ALL))], "offered at once"


def test_a_restarted_peer_loses_its_lease_and_gets_a_new_offer() -> None:
    publication = confirmed_by(2, 3)
    publication.offers([2, 3], 0)
    publication.forget(2)
    assert direct(publication, 2, 3) == [2]
    assert publication.offers([2, 3], 1) == [(2, Publish(TOKEN, 7_000, ALL))]


def test_an_audience_is_offered_only_to_its_slots_and_confirmed_separately() -> None:
    publication = confirmed_by(2, 3, 4)
    number = publication.number((2, 3))
    assert direct(publication, 2, 3, to=(2, 3)) == [2, 3] and direct(publication, 2, 3, 4) == []
    offers = dict(publication.offers([2, 3, 4], 1))
    assert {slot: offer.audiences for slot, offer in offers.items()} == {2: (0, number), 3: (0, number)}
    publication.take(2, Hearing(TOKEN, (0, number)), 1)
    assert direct(publication, 2, 3, to=(2, 3)) == [3] and publication.numbers() == [0, number]


def test_the_oldest_audience_is_evicted_and_its_number_not_reused() -> None:
    publication = confirmed_by(2)
    numbers = [publication.number((2, other)) for other in range(3, 4 + AUDIENCES_MAX)]
    assert len(set(numbers)) == len(numbers) and len(publication.numbers()) == 1 + AUDIENCES_MAX
    assert publication.number((2, 3)) not in numbers and EVERYBODY in publication.numbers()


def test_reception_is_confirmed_at_once_and_periodically_and_withdrawn_on_silence() -> None:
    state = Reception(Publish(TOKEN, 7_000, ALL), 0, 0)
    assert state.due_confirmation(0) is None
    assert state.frame_received(EVERYBODY, 1)
    frame = state.due_confirmation(1)
    assert frame == Hearing(TOKEN, ALL) and state.due_confirmation(2) == frame, "until it was sent"
    state.confirmation_sent(frame, 2)
    assert state.due_confirmation(3) is None
    state.frame_received(EVERYBODY, 2 + CONFIRM_INTERVAL)
    assert state.due_confirmation(2 + CONFIRM_INTERVAL) == frame
    state.confirmation_sent(frame, 2 + CONFIRM_INTERVAL)
    assert state.due_confirmation(2 + CONFIRM_INTERVAL + SILENCE) == Hearing(TOKEN, ())
    state.confirmation_sent(Hearing(TOKEN, ()), 2 + CONFIRM_INTERVAL + SILENCE)
    assert state.due_confirmation(100 * SECOND) is None


def test_an_audience_that_was_not_offered_is_not_confirmed() -> None:
    state = Reception(Publish(TOKEN, 7_000, ALL), 0, 0)
    assert not state.frame_received(1, 1) and state.hearing(1) == ()


def test_a_subscription_is_reopened_for_another_socket_or_after_silence() -> None:
    offer = Publish(TOKEN, 7_000, ALL)
    state = Reception(offer, 0, 0)
    assert state.renew_offer(offer, RESUBSCRIBE_AFTER - 1) and not state.renew_offer(offer, RESUBSCRIBE_AFTER)
    state.frame_received(EVERYBODY, RESUBSCRIBE_AFTER)
    assert state.renew_offer(Publish(TOKEN, 7_000, (0, 1)), RESUBSCRIBE_AFTER)
    assert not state.renew_offer(Publish(TOKEN + 1, 7_000, ALL), RESUBSCRIBE_AFTER)
    assert not state.renew_offer(Publish(TOKEN, 7_001, ALL), RESUBSCRIBE_AFTER)


def test_a_subscription_without_frames_or_offers_expires() -> None:
    state = Reception(Publish(TOKEN, 7_000, ALL), 0, 0)
    state.frame_received(EVERYBODY, SECOND)
    assert not state.is_expired(GIVE_UP) and state.is_expired(GIVE_UP + SECOND)


def test_leases_and_pauses_fit_together() -> None:
    """One lost confirmation, or a stall of a second, must not end a lease."""
    assert 2 * CONFIRM_INTERVAL < LEASE and SILENCE > 2 * SECOND
