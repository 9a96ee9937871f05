"""Handoffs that involved a lost station, and the agreement on who has custody (CLAIMED, GROUP_QUERY)."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import Ask, Msg, Wait, Welcome
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import (
    Accept,
    Cancel,
    Claimed,
    Claims,
    DataBatch,
    GroupQuery,
    Noted,
    Released,
    State,
)
from tests.mutation.harness import use_mutants


def states(net, host) -> dict[int, list[tuple[int, str, bool]]]:
    """Return (arrival epoch, state, link) of the host's records at each running station."""
    return {
        slot: [(record.arrival_epoch, record.state, record.link) for record in net.records(slot, host)]
        for slot in net.cores
    }


@pytest.mark.parametrize(("mutants", "linked"), [((), False), (("no_claimed",), True)])
def test_all_note_where_the_host_of_a_lost_station_is_now(three, mutants, linked):
    net, a, _ = three
    a.cut()
    use_mutants(mutants)
    for slot in (2, 3):
        net.restart(slot)
    net.lose_station(1)
    net.admit(a, 2, stands=((2, 0),))
    a.ack()
    net.run(10 * SECOND)
    assert states(net, a) == {2: [(a.epoch, "open", linked)], 3: []}
    noted = [(source, target) for source, target, frame in net.sent if isinstance(frame, Noted)]
    assert noted == ([] if mutants else [(3, 2)]), "a station asks itself without a frame"


def test_what_was_promised_to_a_lost_station_is_open_again(three):
    """The lost station's WELCOME never arrived, so the host names the station before it."""
    net, a, w = three
    a.arrive(2)
    a.misses = (Welcome, Msg)
    a.hello(1)
    net.deliver()
    a.misses = ()
    w.write(b"x")
    assert states(net, a)[2][0][1] == "moved"
    net.lose_station(1)
    a.arrive(3)
    net.run(10 * SECOND)
    assert a.got == [b"x"]
    assert states(net, a) == {2: [], 3: [(a.epoch, "open", False)]}


def test_an_older_record_at_the_admitting_station_is_deleted_too(three):
    net, a, w = three
    a.arrive(2)
    w.write(b"x")
    net.lose = lambda source, target, frame: isinstance(frame, Accept)
    a.attach(1)
    a.ack()
    net.run(5 * SECOND)
    net.lose_station(1)
    assert [state for _, state, _ in states(net, a)[2]] == ["open"]
    net.admit(a, 2, stands=((2, 0),))
    a.ack()
    net.run(10 * SECOND)
    assert states(net, a) == {2: [(a.epoch, "open", False)], 3: []}


def promised_on(make_net):
    """Four stations. Host a has moved from 1 over 2 to 3, and 1 does not know that 2 no longer depends on it."""
    net = make_net(1, 2, 3, 4)
    a = net.enrol("a")
    a.arrive(1)
    net.lose = lambda source, target, frame: isinstance(frame, Accept) and target == 1
    for slot in (2, 3):
        a.attach(slot)
        a.ack()
        net.run(2 * SECOND)
    return net, a


def test_a_claim_meets_a_later_record_that_is_promised_on(make_net):
    """Unless the later record is reported, the orphaned record stays beside it forever."""
    net, a = promised_on(make_net)
    a.misses = (Welcome, Msg)
    a.hello(4)
    net.deliver()
    net.tick(4, lambda core: core.channel_lost(a.channel))
    a.misses = ()
    assert [state for _, state, _ in states(net, a)[3]] == ["moved"]
    net.lose_station(2)
    net.run(5 * SECOND)
    assert not states(net, a)[1]
    a.arrive(4)
    net.run(10 * SECOND)
    assert states(net, a) == {1: [], 3: [], 4: [(a.epoch, "open", False)]}


@pytest.mark.parametrize("lost", [((1, 3),), ((1, 3), (4, 1))])
def test_a_claim_that_was_noted_meets_a_custody_that_was_on_its_way(make_net, lost):
    """Station 4 had no record when it noted the claim, and station 3 has none left. The correction may be lost too."""
    net, a = promised_on(make_net)
    net.lose = lambda source, target, frame: isinstance(frame, Claimed) and (source, target) in lost
    net.lose_station(2)
    net.run(2 * SECOND)
    a.arrive(4)
    net.run(2 * SECOND)
    net.lose = lambda source, target, frame: False
    net.run(30 * SECOND)
    assert states(net, a) == {1: [], 3: [], 4: [(a.epoch, "open", False)]}


def test_of_two_claims_the_later_attempt_wins(three):
    net, a, _ = three
    a.cut()
    net.lose_station(1)
    net.admit(a, 3, stands=((2, 0),))
    a.ack()
    before = states(net, a)
    net.sent.clear()
    net.hand(2, 3, Claimed(a.host_id, a.epoch - 1))
    assert Claimed(a.host_id, a.epoch) in net.frames(Claimed)
    assert net.frames(Noted) == []
    assert states(net, a) == before


def test_an_attempt_that_waits_here_is_over_when_the_host_is_elsewhere(three):
    net, *_ = three
    b = net.enrol("b", home=3)
    b.arrive(3)
    net.hold = lambda source, target, frame: isinstance(frame, State)
    b.hello(2)
    waits = b.channel
    net.hand(3, 2, Claimed(b.host_id, b.epoch + 1))
    assert net.closed[waits] == "the host is at another station"


def test_a_record_that_refers_to_a_removal_that_is_not_final_is_kept(three):
    """The removal may still show which station had the host last."""
    net, a, _ = three
    a.arrive(2)
    net.lose = lambda source, target, frame: isinstance(frame, Accept)
    a.attach(1)
    net.lose = lambda source, target, frame: isinstance(frame, Claims)
    net.crash(1)
    net.tick(2, lambda core: core.close_station(1, 0))
    before = states(net, a)
    net.hand(3, 2, Claimed(a.host_id, a.epoch + 1))
    assert states(net, a) == before
    assert net.frames(Noted) == []


@pytest.mark.parametrize(("mutants", "left"), [((), 0), (("no_group_query",), 1)])
def test_an_unconfirmed_record_asks_all_stations_whether_the_host_has_moved_on(three, mutants, left):
    """Only the lost station knew, and its CANCEL was lost with it."""
    net, a, _ = three
    use_mutants(mutants)
    for slot in net.slots:
        net.restart(slot)
    a.attach(1)
    a.ack()
    a.misses = (Welcome, Msg)
    a.hello(2)
    net.deliver()
    a.misses = ()
    net.lose = lambda source, target, frame: isinstance(frame, Cancel) and source == 1
    a.arrive(3)
    net.run(10 * SECOND)
    assert states(net, a)[3] == [(a.epoch, "open", False)], "released by the station that is lost next"
    assert len(states(net, a)[2]) == 1
    net.lose_station(1)
    net.run(20 * SECOND)
    assert len(states(net, a)[2]) == left
    assert bool(net.frames(GroupQuery)) is not bool(mutants)


def test_a_record_that_awaited_released_from_a_lost_station_is_deleted(three):
    net, a, _ = three
    net.lose = lambda source, target, frame: isinstance(frame, Released)
    a.arrive(2)
    a.arrive(3)
    net.run(5 * SECOND)
    assert [state for _, state, _ in states(net, a)[2]] == ["done"]
    net.lose = lambda *flight: False
    net.lose_station(1)
    net.run(10 * SECOND)
    assert states(net, a) == {2: [], 3: [(a.epoch, "open", False)]}


# ---- the causal past of a recovered host ----


def test_no_host_is_asked_before_the_loss_is_final(three):
    net, a, _ = three
    net.crash(3)
    net.lose_station(1)
    a.hello(2)
    net.run(5 * SECOND)
    assert (a.frames(Ask), bool(a.frames(Wait))) == ([], True)
    net.start(3)
    net.run(5 * SECOND)
    assert a.frames(Ask)


@pytest.mark.parametrize(("mutants", "asked"), [((), False), (("f_not_awaited",), True)])
def test_a_host_is_asked_when_all_that_it_may_have_seen_is_here(three, mutants, asked):
    net, a, _ = three
    c = net.enrol("c", home=3)
    c.arrive(3)
    net.lose = lambda source, target, frame: isinstance(frame, DataBatch) and (source, target) == (3, 2)
    c.send(b"x")
    use_mutants(mutants)
    net.restart(2)
    net.deliver()
    assert a.got == [b"x"]
    a.ack()
    net.lose_station(1)
    a.hello(2)
    net.deliver()
    assert bool(a.frames(Ask)) is asked
    assert a.frames(Wait)
    net.lose = lambda *flight: False
    net.run(5 * SECOND)
    assert a.frames(Ask)


@pytest.mark.parametrize(("mutants", "order"), [((), [b"m", b"x", b"y"]), (("f_not_followed",), [b"m", b"y", b"x"])])
def test_what_the_host_sends_next_follows_what_it_had_sent_at_the_lost_station(make_net, mutants, order):
    """That message waits everywhere for m, whose second copy was lost with the station."""
    net = make_net(1, 2, 3, copies=2, mutants=mutants)
    a, w, reader = net.enrol("a"), net.enrol("w", home=2), net.enrol("reader", home=3)
    for host, slot in ((a, 1), (w, 2), (reader, 3)):
        host.attach(slot)
        net.run(2 * SECOND)
        host.ack()
    net.run(2 * SECOND)
    net.hold = lambda source, target, frame: isinstance(frame, DataBatch) and (source, target) == (2, 3)
    net.lose = lambda source, target, frame: isinstance(frame, Claims) and (source, target) == (1, 2)
    w.send(b"m")
    net.deliver()
    assert (a.got, w.got) == ([b"m"], [])
    a.ack()
    a.send(b"x")
    net.deliver()
    net.lose_station(1)
    net.admit(a, 2, stands=((2, 0),))
    a.send(b"y")
    net.deliver()
    net.held.clear()  # retransmitted, m and y arrive in one frame
    net.release()
    net.run(10 * SECOND)
    assert reader.got == order


@pytest.mark.parametrize("mutant", ["unmutated", "no_void"])
def test_entries_beyond_the_cut_block_nothing(three, mutant):
    net, a, w = three
    use_mutants({mutant} - {"unmutated"})
    for slot in net.slots:
        net.restart(slot)
    a.arrive(1)
    w.arrive(2)
    net.hold = lambda source, target, frame: isinstance(frame, DataBatch) and frame.origin == 1
    a.send(b"alone")
    a.ack()
    a.arrive(2)
    a.write(b"after")
    net.held.clear()
    net.lose_station(1)
    assert w.got == ([b"after"] if mutant == "unmutated" else [])


def test_vectors_of_records_are_limited_to_the_cut(three):
    net, a, _ = three
    net.lose = lambda source, target, frame: isinstance(frame, DataBatch) and source == 1
    a.send(b"alone")
    a.ack()
    a.arrive(2)
    assert net.records(2, a)[0].send_floor[1] == net.disks[1].streams[1].stored
    net.lose_station(1)
    cut = net.view(2).final[1].cut
    assert cut < net.disks[1].streams[1].stored
    (record,) = net.records(2, a)
    assert (record.send_floor[1], record.base[1]) == (cut, cut)


def test_older_records_are_deleted_when_another_station_claims_one(three):
    """The newest record is already released and claims nothing, and its counterpart at station 3 is gone."""
    net, a, _ = three
    a.arrive(2)
    net.lose = lambda source, target, frame: isinstance(frame, Accept) and (source, target) in ((3, 2), (1, 3))
    for slot in (3, 1, 2):
        a.arrive(slot)
    net.run(SECOND)
    assert [(state, link) for _, state, link in states(net, a)[2]] == [("moved", False), ("open", False)]
    net.lose_station(1)
    net.run(60 * SECOND)
    assert states(net, a) == {2: [(a.epoch, "open", False)], 3: []}


@pytest.mark.parametrize(("mutants", "left"), [((), []), (("held_not_claimed",), [(0, "open", False)])])
def test_a_claim_that_the_retiring_station_ignored_ends_the_held_record(make_net, mutants, left):
    """The later claimant is lost too, so no station would otherwise report that the host has moved on."""
    net = make_net(1, 2, 3, 4, 5, mutants=mutants)
    a = net.enrol("a")
    a.arrive(1)
    net.lose = lambda source, target, frame: isinstance(frame, Accept)
    a.attach(4)
    net.lose = lambda source, target, frame: False
    net.lose_station(4)
    net.run(10 * SECOND)
    assert states(net, a)[1] == [(0, "open", False)]
    net.hand_over(1, 3)
    net.admit(a, 2)
    a.ack()
    net.run(2 * SECOND)
    a.attach(5)
    a.ack()
    net.run(2 * SECOND)
    net.lose_station(2)
    net.end(1, 3)
    net.run(30 * SECOND)
    assert states(net, a) == {3: left, 5: [(a.epoch, "open", False)]}
