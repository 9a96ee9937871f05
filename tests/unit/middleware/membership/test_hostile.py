"""Membership frames with any values that the wire can carry cause neither a crash nor unbounded growth."""

from __future__ import annotations

from dataclasses import replace
from itertools import product

import pytest

from roamcast.middleware.membership.drain import RECORDS_AT_ONCE
from roamcast.middleware.model.host_frames import Refused, Seen, Welcome
from roamcast.middleware.model.rows import HostId, SpoolItem
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import (
    Adopt,
    Adopted,
    AdoptPart,
    Claims,
    HandoffReq,
    Reserve,
    Reserved,
    Snapshot,
    SnapshotReq,
    State,
)
from roamcast.middleware.model.view import Closing, GroupView, View
from roamcast.middleware.model.writes import HostEntry
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.station import HLC_LIMIT
from roamcast.middleware.state.stream_state import StreamState
from tests.unit.middleware.custody.fixtures import without_token

SLOT = 1_023
COUNTER = (1 << 40) - 1
PLACE = (1 << 62) - 1
NATURAL = (1 << 63) - 1
WIDE = (COUNTER,) * (SLOT + 1)
"""The longest vector that the wire allows, with the highest numbers."""

UNKNOWN_HOST = HostId(3 << 32 | 77, 5)
ITEM = SpoolItem(1, COUNTER, b"item", 4)
IMAGE = Record(UNKNOWN_HOST, NATURAL, StreamState(WIDE, WIDE), last_epoch=NATURAL, moved_to=(SLOT, NATURAL)).image()
GROUP = GroupView((1, 2, 3))
PART = Snapshot(SnapshotReq(0), SnapshotReq(9), (), (), (), (), (), False, (), (), 0, 0, View((1, 2, 3)))


def claims(view: GroupView | None = GROUP, **fields: object) -> Claims:
    return replace(Claims(True, (), (), (), 0, 0, (), view), **fields)


FRAMES = {
    "adopt an unknown host": Adopt(IMAGE, 0, PLACE, NATURAL),
    "adopt, parts never come": Adopt(IMAGE, 65_536, -PLACE, NATURAL),
    "part of nothing": AdoptPart((*UNKNOWN_HOST, 1), 0, 1, ((PLACE, ITEM),)),
    "adopted nothing": Adopted((*UNKNOWN_HOST, NATURAL)),
    "reserve nothing": Reserve(0, NATURAL),
    "reserve a member": Reserve(1, NATURAL),
    "reserved nothing": Reserved(SLOT, NATURAL, True, SLOT),
    "request behind the end": SnapshotReq(PLACE, (PLACE, NATURAL), PLACE),
    "request before the beginning": SnapshotReq(-PLACE, (-PLACE, 0), -PLACE),
    "snapshot": replace(PART, complete=True, delivered=WIDE, settled=WIDE, last_position=PLACE, view=View((SLOT,))),
    "handoff of an unknown host": HandoffReq(UNKNOWN_HOST, 2, 1, PLACE, True, (65_535,)),
    "state for no attempt": State(UNKNOWN_HOST, NATURAL, True, WIDE, WIDE, True, NATURAL, NATURAL, 65_536, {}),
    "closings of an unknown slot": claims(replace(GROUP, closings=(Closing(SLOT, SLOT, COUNTER, COUNTER),))),
    "closing of the receiver": claims(replace(GROUP, closings=(Closing(2, 3, COUNTER, COUNTER),))),
    "released and final": claims(replace(GROUP, released=(SLOT, 1), final=(SLOT, 1))),
    "no members": claims(GroupView(())),
    "without a view": claims(None),
    "streams of an unknown slot": claims(stored=((SLOT, COUNTER),)),
    "more of the own stream than there is": claims(stored=((2, COUNTER),)),
}


@pytest.mark.parametrize("name", FRAMES)
def test_a_nonsensical_frame_does_not_affect_service(three, name):
    net, a, w = three
    view, records = net.cores[2].station.view, dict(net.disks[2].records)
    for _ in range(3):
        net.hand(3, 2, FRAMES[name])
    net.run(5 * SECOND)
    assert net.cores[2].station.view == view
    assert net.disks[2].records == records
    assert len(net.disks[2].held) <= 1
    w.write(b"m")
    assert a.got == w.got == [b"m"]
    net.restart(2)
    w.attach(2)
    w.write(b"n")
    assert w.got == [b"m", b"n"]


def test_repeated_nonsensical_frames_leave_no_state(three):
    net, *_ = three
    drain = net.cores[2].drain
    for _, frame in product(range(200), FRAMES.values()):
        net.hand(3, 2, frame)
    assert len(drain._arriving) <= 1
    assert len(net.cores[2].reservation._open) == 0
    assert net.disks[2].reserved == {}
    assert len(net.cores[2].station.fifo.view_exchange.views) <= 2


def test_a_joining_station_accepts_only_requested_parts_from_its_sponsor(make_net):
    net = make_net(1, 2)
    net.lose = lambda source, target, frame: isinstance(frame, SnapshotReq)
    net.join(1, 3)
    part = replace(PART, hosts=(HostEntry(*UNKNOWN_HOST, (0, 0, 0), False),))
    for source, frame in (
        (2, part),
        (1, replace(part, request=SnapshotReq(9))),
        (1, replace(part, request=SnapshotReq(0, value=9))),
        (1, replace(part, request=SnapshotReq(0, (0, 9)))),
        (1, replace(part, view=View((1, 2)))),
        *((1, frame) for frame in FRAMES.values() if not isinstance(frame, Claims)),
    ):
        net.hand(source, 3, frame)
    assert (net.disks[3].rows, net.disks[3].hosts, net.view(3).sponsor) == ({}, {}, 1)
    net.lose = lambda *flight: False
    net.run(3 * SECOND)
    net.renewed(3)
    assert net.view(3).serving


def test_a_successor_keeps_serving_after_adopting_impossible_vectors(three):
    """The record's vectors name entries that do not exist, and the succession activates it."""
    net, a, w = three
    net.hand(1, 2, Adopt(IMAGE, 0, PLACE, NATURAL))
    net.crash(1)
    net.end(1, 2)
    net.run(60 * SECOND)
    net.restart(2)
    net.run(60 * SECOND)
    w.attach(2)
    w.write(b"m")
    assert a.got == []
    assert net.cores[3].station.table.origins[2].stored == net.disks[2].streams[2].stored


@without_token
@pytest.mark.parametrize(
    "frame",
    [
        Seen(1, ((2, COUNTER),), 0, 0, ()),
        Seen(1, tuple((slot, COUNTER) for slot in range(SLOT + 1)), 0, 0, ()),
        Seen(1, ((2, 0),), 0, NATURAL, ()),
        Seen(1, ((2, 0),), 5, 5, (9,)),
        Seen(1, ((2, 0),), 5, 5, (0,)),
    ],
    ids=["a number that no station has", "a vector of them", "more sent than can be", "stored beyond ack", "no number"],
)
def test_seen_with_entries_that_do_not_exist_is_refused(three, frame):
    net, a, _ = three
    a.cut()
    net.lose_station(1)
    a.hello(2)
    net.deliver()
    a.transmit(replace(frame, epoch=a.epoch))
    assert a.last_frame(Refused).code == "bad-seen"
    assert net.records(2, a) == []


@without_token
def test_unknown_slots_in_seen_are_ignored(three):
    net, a, _ = three
    a.cut()
    net.lose_station(1)
    a.hello(2)
    net.deliver()
    a.transmit(Seen(a.epoch, ((2, 0), (SLOT, COUNTER)), 0, 0, ()))
    assert a.frames(Welcome)
    assert len(net.records(2, a)[0].base) == net.cores[2].station.table.width


@without_token
def test_an_unexpected_seen_is_ignored(three):
    net, a, w = three
    before = len(a.received)
    a.transmit(Seen(a.last_epoch + 1, ((2, COUNTER),), 0, 0, ()))
    net.tick(2, lambda core: core.receive_host(w.channel, a.number, Seen(w.last_epoch, (), 0, 0, ())))
    net.tick(2, lambda core: core.receive_host(999, a.number, Seen(1, (), 0, 0, ())))
    assert len(a.received) == before


@pytest.mark.parametrize("vector", ["base", "past"])
def test_an_adopted_record_has_no_more_slots_than_there_are(three, vector):
    net, *_ = three
    image = replace(IMAGE, base=(0,), past=(0,))
    net.hand(1, 2, Adopt(replace(image, **{vector: WIDE}), 0, 0, 0))
    assert (net.rejected(), net.disks[2].held) == (["bad-adopt"], {})
    net.hand(1, 2, Adopt(image, 0, 0, 0))
    assert net.disks[2].held.keys() == {image.key}


def test_the_arriving_records_are_bounded(three):
    """The oldest is discarded, and offered again later."""
    net, *_ = three
    images = [Record(HostId(3 << 32 | 77 + i, 5), 1).image() for i in range(RECORDS_AT_ONCE + 1)]
    for image in images:
        net.hand(1, 2, Adopt(image, 1, 0, 0))
    for image in images:
        net.hand(1, 2, AdoptPart(image.key, 0, 1, ((1, ITEM),)))
    assert list(net.disks[2].held) == [image.key for image in images[1:]]


def test_a_join_order_out_of_range_does_not_move_the_clock(three):
    net, *_ = three
    net.hand(1, 2, Adopt(Record(UNKNOWN_HOST, 1).image(), 0, 0, NATURAL))
    assert len(net.disks[2].held) == 1
    assert net.cores[2].station.next_join_order() < HLC_LIMIT
