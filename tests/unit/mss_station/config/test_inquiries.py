"""Inquiries between two replicators, whose frames are carried in a random order of the two directions."""

from __future__ import annotations

import random
from dataclasses import replace
from types import SimpleNamespace

import pytest

from roamcast.mss_station.config import schema
from roamcast.mss_station.config.inquiries import REPEAT_AFTER, STALLED_AFTER, Inquiries, Inquiry
from tests.unit.mss_station.config.replicating_stations import ANN, Pair, Station

KEY = schema.host_key("ann")
RIVAL = replace(ANN, number=2 << 32 | 1, slot=2)


def inquire(station: Station) -> Inquiry:
    inquiry = station.port.inquiries.begin([KEY], {"s2": True})
    station.tick()
    return inquiry


def carry_until_answered(both: Pair, inquiry: Inquiry, rng: random.Random) -> None:
    while inquiry.questions:
        source, target = rng.choice([way for way in ((both.one, both.other), (both.other, both.one)) if way[0].sent])
        target.receive(source.slot, source.sent.pop(0))


@pytest.mark.parametrize("queued", [0, 1, 320])
@pytest.mark.parametrize("writer", ["one", "other"])
def test_after_the_answer_both_have_the_entry_whatever_was_queued_before_it(pair, seed, writer, queued):
    station = getattr(pair, writer)
    station.tick(lambda port: [port.put(f"other/{number}", b"") for number in range(queued)])
    station.tick(lambda port: port.put(KEY, schema.host_value(ANN)))
    carry_until_answered(pair, inquire(pair.one), random.Random(seed))
    assert pair.one.directory.named("ann") == pair.other.directory.named("ann") == ANN


def test_an_acknowledgement_that_overtakes_the_winner_is_no_answer(pair, seed):
    pair.other.now += REPEAT_AFTER
    pair.other.tick(lambda port: port.put("other/in-flight", b""))
    pair.other.tick(lambda port: port.put(KEY, schema.host_value(RIVAL)))
    pair.one.tick(lambda port: port.put(KEY, schema.host_value(ANN)))
    carry_until_answered(pair, inquire(pair.one), random.Random(seed))
    assert pair.one.directory.named("ann") == RIVAL


def test_a_peer_without_the_key_answers_in_one_round_trip(pair):
    inquiry = inquire(pair.one)
    (question,) = pair.one.taken()
    assert pair.other.receive(1, question) == ([], [])
    for frame in pair.other.taken():
        pair.one.receive(2, frame)
    assert not inquiry.questions


def test_a_peer_is_awaited_until_it_is_down():
    inquiries, reachable = Inquiries(), {"silent": True, "down": False}
    first = inquiries.begin([KEY], reachable)
    assert list(first.questions) == ["silent"] and not inquiries.is_in_minority(tuple(reachable))
    inquiries.end(first)
    second = inquiries.begin([KEY], reachable)
    assert list(second.questions) == ["silent"], "a missing answer does not excuse it from the next inquiry"
    inquiries.set_reachable(dict.fromkeys(reachable, False))
    assert not second.questions and inquiries.is_in_minority(tuple(reachable))
    assert not inquiries.is_in_minority(("down",)), "the survivor of two stations must outrank the one that crashed"


@pytest.mark.parametrize("writer", ["one", "other"])
def test_an_inquiry_goes_ahead_of_a_transfer_in_either_direction(pair, seed, writer):
    station = getattr(pair, writer)
    station.tick(lambda port: [port.put(f"other/{number}", b"") for number in range(1_000)])
    station.tick(lambda port: port.put(KEY, schema.host_value(ANN)))
    carry_until_answered(pair, inquire(pair.one), random.Random(seed))
    assert pair.one.directory.named("ann") == pair.other.directory.named("ann") == ANN
    assert min(len(pair.one.disk.entries), len(pair.other.disk.entries)) < 500


def test_a_running_peer_that_acknowledges_nothing_is_left_out_and_its_hosts_win(pair):
    one, inquiry = pair.one, inquire(pair.one)
    one.now += STALLED_AFTER
    one.tick()
    one.port.inquiries.set_reachable({"s2": True})
    one.tick(lambda port: port.put(KEY, schema.host_value(ANN)))
    assert not inquiry.questions and one.disk.entries[KEY].version.time == 0
    pair.settle()
    assert inquire(one).questions


def test_a_new_key_does_not_make_a_yielding_enrolment_win(pair):
    pair.other.tick(lambda port: port.put(KEY, schema.host_value(RIVAL)))
    pair.one.now += REPEAT_AFTER
    pair.one.tick(lambda port: port._node.put(KEY, schema.host_value(ANN), yields=True))
    pair.one.tick(lambda port: port.put(KEY, schema.host_value(replace(ANN, rekeys=1))))
    assert pair.one.port.entries[KEY].version.written_at > pair.other.port.entries[KEY].version.written_at
    pair.settle()
    assert pair.one.directory.named("ann") == pair.other.directory.named("ann") == RIVAL


@pytest.mark.parametrize("is_relinked", [False, True])
def test_a_packet_that_was_made_before_the_question_is_no_answer(is_relinked):
    inquiries = Inquiries()
    if is_relinked:
        inquiries.received("peer", has_own_record=True, is_full=False)
        inquiries.start_over("peer")
    inquiry = inquiries.begin(["hosts/ada"], {"peer": True})
    inquiries.sent("peer", SimpleNamespace(number=1, want=("hosts/ada",)), is_full=False)
    inquiries.acknowledged("peer", 1)
    for has_own_record, is_open in ((True, True), (False, True), (True, False)):
        inquiries.received("peer", has_own_record=has_own_record, is_full=False)
        inquiries.commit()
        assert bool(inquiry.questions) == is_open


def test_the_first_inquiry_on_a_new_link_is_answered_by_its_repetition(pair):
    pair.one.tick(lambda port: port.peer_linked(2, 0))
    inquiry = inquire(pair.one)
    pair.settle()
    pair.one.now += REPEAT_AFTER
    pair.one.tick()
    pair.settle()
    assert not inquiry.questions
