"""Header-only entries while the group changes: bodies are pulled from any station, handed over, or declared lost."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.effects import HandedOver, Notice
from roamcast.middleware.model.host_frames import Msg, NoSession, Welcome
from roamcast.middleware.model.settings import AUTO_COPIES, SECOND
from roamcast.middleware.model.station_frames import Adopt, Body, DataBatch, Keep, Kept, Pull
from tests.unit.middleware.delivery.stored import backlog, entries, header_only, kept
from tests.unit.middleware.fake_host import GAP

LARGE = b"x" * 400


def alarms(net) -> list[str]:
    """Return the events of all alarms so far."""
    return [fault.event for fault in net.faults if isinstance(fault, Notice) and fault.level == "alarm"]


def follow(net, host) -> None:
    """Attach again if the station has ended the session to report a loss, as an agent does."""
    if host.frames(NoSession):
        host.arrive(host.last)


def read_all(net, host) -> None:
    """Attach at station 4, and stay attached."""
    host.arrive(4)
    net.run(5 * SECOND)
    follow(net, host)


@pytest.fixture
def world(make_net):
    """A factory of four stations: w sends at 1, b is at 2, which gets the bodies, and c is at 3."""

    def build(*mutants: str, slots: tuple[int, ...] = (1, 2, 3, 4), **settings: int):
        net = make_net(*slots, bodies_to={2}, mutants=mutants, **settings)
        w, b = net.enrol("w"), net.enrol("b", home=2)
        w.arrive(1)
        b.arrive(2)
        b.write(b"here")
        if 3 in slots:
            net.enrol("c", home=3).arrive(3)
        net.run(12 * SECOND)
        return net, w, b

    return build


# ---- the origin is lost ----


@pytest.mark.parametrize(("mutants", "got"), [((), [LARGE, b"after"]), (("one_lacks",), [GAP, b"after"])])
def test_another_station_has_the_body_of_a_lost_one(world, mutants, got):
    """The stations are asked in turn: the fourth lacks the body, and the second has it."""
    net, w, b = world(*mutants)
    b.misses = (Msg,)
    w.write(LARGE, to="b")
    net.run(SECOND)
    b.misses = ()
    net.lose = lambda source, target, frame: isinstance(frame, Pull | Body) and target != 4 and source != 4
    b.attach(3)
    net.run(SECOND)
    net.lose_station(1)
    net.run(3 * SECOND)
    net.lose = lambda *flight: False
    net.run(20 * SECOND)
    for host in (b, net.hosts["c"]):
        follow(net, host)
    net.hosts["c"].send(b"after", "b")
    net.run(SECOND)
    assert b.got == [b"here", *got]
    assert alarms(net) == (["body-lost"] if mutants else [])


@pytest.fixture
def gone(world):
    """As `world`, with the first two stations lost. b is at the third, which has only the header."""

    def build(*mutants: str):
        net, w, b = world(*mutants)
        b.misses = (Msg,)
        w.send(LARGE, "b")
        net.run(SECOND)
        b.misses = ()
        net.hold = lambda source, target, frame: isinstance(frame, Body)
        b.attach(3)
        b.ack()
        net.run(SECOND)
        net.lose_station(1)
        net.lose_station(2)
        return net, b

    return build


def test_a_body_that_no_remaining_station_has_is_declared_lost_with_an_alarm(gone):
    net, b = gone()
    net.crash(4)
    net.run(30 * SECOND)
    assert alarms(net) == [], "the fourth may have it"
    net.hosts["c"].send(b"after", "b")
    assert b.entries() == [], "the stream waits, to keep its order"
    net.held.clear()
    net.start(4)
    net.release()
    net.run(30 * SECOND)
    assert alarms(net) == ["body-lost"]
    for host in (b, net.hosts["c"]):
        follow(net, host)
    net.hosts["c"].resend()
    net.run(SECOND)
    assert b.got[1:] == [GAP, b"after"]
    fault = next(fault for fault in net.faults if isinstance(fault, Notice) and fault.event == "body-lost")
    assert (fault.fields["sender"], fault.fields["host"]) == ("w", "b")
    b.ack()
    net.hosts["c"].ack()
    for slot in (3, 4):
        net.tick(slot, lambda core: [core.release_station(ended) for ended in (1, 2)])
    net.run(60 * SECOND)
    assert kept(net) == 0
    assert net.cores[3].station.lost_bodies == set()


def test_an_answer_from_before_a_membership_change_does_not_count(gone):
    """A station that lacked the body may have received it since, from a station that is now lost."""
    net, _ = gone()
    net.hold = lambda *flight: False
    net.lose = lambda source, target, frame: source == 4 and isinstance(frame, Body)
    net.run(10 * SECOND)
    (row,) = [row for row in entries(net, 3) if row.lean]
    old = net.frames(Pull)[0]
    net.hand(4, 3, Body(row.slot, old.since - 1, (), (row.n,)))
    net.run(SECOND)
    assert alarms(net) == []
    net.lose = lambda *flight: False
    net.run(10 * SECOND)
    assert alarms(net) == ["body-lost"]


def test_the_last_station_declares_a_body_lost_by_itself(world):
    net, w, b = world(slots=(1, 2, 3), tokenless="b")
    b.misses = (Msg,)
    w.send(LARGE, "b")
    net.run(12 * SECOND)
    net.lose_station(1)
    net.lose_station(2)
    b.hello(3)
    net.deliver()
    for _ in range(2):
        b.transmit(net.seen(b, stands=((2, 1),)))
        net.run(SECOND)
    assert b.last_frame(Welcome)
    assert alarms(net) == ["body-lost"]


def test_the_recipient_of_a_lost_body_gets_a_gap_but_its_receipt_stays_stored(world):
    """Both hosts use the first station, so no other has the body. All stations have the header."""
    net, w, b = world()
    net.bodies_to = ()
    b.arrive(1)
    b.cut()
    w.send(LARGE, "b")
    net.run(SECOND)
    net.lose_station(1)
    net.admit(w, 2, stands=((2, 1),), stored=(1,))
    w.send(b"after", "b")
    net.admit(b, 3, stands=((2, 1),))
    net.run(10 * SECOND)
    for host in (b, w):
        follow(net, host)
    assert alarms(net) == ["body-lost"]
    assert b.got == [b"here", b"<gap>", b"after"]
    to_sender = w.last_frame(Welcome)
    assert (to_sender.gap, to_sender.absent, to_sender.absent_from) == (True, (), 0)


# ---- custody without a former station ----


@pytest.mark.parametrize("seconds", [1, 30], ids=["log", "backlog"])
def test_a_host_of_a_lost_station_gets_a_body_from_its_origin(world, seconds):
    net, w, b = world()
    b.misses = (Msg,)
    w.write(LARGE, b"after", to="b")
    net.run(seconds * SECOND)
    net.hold = lambda source, target, frame: isinstance(frame, Body)
    net.lose_station(2)
    b.misses = ()
    assert not net.admit(b, 3, stands=((2, 1),)).gap
    b.ack()
    net.run(30 * SECOND)
    assert b.entries() == []
    net.release()
    net.run(SECOND)
    assert (b.entries(), alarms(net)) == ([LARGE, b"after"], [])


@pytest.mark.parametrize("is_adopted", [False, True], ids=["before the adoption", "after the adoption"])
def test_a_body_sent_during_a_handover_is_kept_for_the_absent_host(world, is_adopted):
    """b is absent from station 2, which hands over to 3. Only stations 1 and 2 receive the body."""
    net, w, b = world(slots=(1, 2, 3))
    b.cut()
    net.hold = lambda source, target, frame: isinstance(frame, Adopt) and not is_adopted
    net.tick(2, lambda core: core.retire(3))
    net.run(5 * SECOND)
    w.write(LARGE, to="b")
    net.run(20 * SECOND)
    net.release()
    net.run(2 * SECOND)
    net.end(2, 3)
    net.run(30 * SECOND)
    assert (backlog(net, 1)[-1], backlog(net, 3)[-1]) == (LARGE, None)
    b.attach(3)
    net.run(SECOND)
    assert b.entries() == [LARGE]
    for host in net.hosts.values():
        host.ack()
    net.run(30 * SECOND)
    assert kept(net) == 0


# ---- retiring and joining ----


@pytest.mark.parametrize("seconds", [2, 30], ids=["log", "backlog"])
@pytest.mark.parametrize("mutants", [(), ("no_keep",)])
def test_a_retiring_station_hands_over_its_bodies(world, mutants, seconds):
    """Station 1 retires with a message for b, whose station has only the header and cannot fetch the body."""
    net, w, b = world(*mutants, slots=(1, 2, 3))
    net.bodies_to = ()
    net.lose = lambda source, target, frame: isinstance(frame, Pull | Body) and 2 in (source, target)
    w.send(LARGE, "b")
    w.arrive(3)
    net.run(seconds * SECOND)
    net.tick(1, lambda core: core.retire(3))
    net.run(30 * SECOND)
    assert [slot for slot, _ in net.group_effects(HandedOver)] == [1]
    net.end(1, 3)
    net.crash(1)
    net.lose = lambda *flight: False
    net.run(20 * SECOND)
    assert (LARGE in b.entries()) is not bool(mutants)
    assert alarms(net) == (["body-lost"] if mutants else [])


def test_outstanding_bodies_are_reported_and_offered_again_to_another_successor(world):
    net, w, b = world()
    b.misses = (Msg,)
    net.bodies_to = ()
    net.lose = lambda source, target, frame: isinstance(frame, Pull | Kept)
    w.send(LARGE, "b")
    w.arrive(3)
    net.run(2 * SECOND)
    net.tick(1, lambda core: core.retire(3))
    net.run(30 * SECOND)
    assert net.group_effects(HandedOver) == []
    assert net.cores[1].drain.obstacles() == ["message bodies not handed over yet: at least 1"]
    net.lose = lambda *flight: False
    net.sent.clear()
    net.tick(1, lambda core: core.retire(4))
    net.run(30 * SECOND)
    assert {target for _, target, frame in net.sent if isinstance(frame, Keep)} == {4}
    assert [effect.successor for _, effect in net.group_effects(HandedOver)] == [4]
    assert header_only(net, 4) == []


def test_a_joining_station_gets_header_only_entries_unchanged(world):
    net, w, b = world(slots=(1, 2))
    net.bodies_to = ()
    net.lose = lambda source, target, frame: isinstance(frame, Pull)
    w.send(LARGE, "b")
    net.run(SECOND)
    net.join(2, 3)
    net.run(5 * SECOND)
    net.renewed(3)
    assert header_only(net, 3) == header_only(net, 2) != []
    net.lose = lambda *flight: False
    b.attach(3)
    net.run(5 * SECOND)
    assert b.entries()[-1] == LARGE


def test_entries_of_a_lost_station_are_fetched_with_or_without_their_body(world):
    """The fourth station missed the entry. The third supplies the header, and the second the complete entry."""
    net, w, b = world()
    b.misses = (Msg,)
    net.lose = lambda source, target, frame: isinstance(frame, DataBatch) and target == 4
    w.send(LARGE, "b")
    net.run(0)
    net.lose = lambda source, target, frame: isinstance(frame, DataBatch) and (source, target) in ((1, 4), (2, 4))
    net.lose_station(1)
    net.run(10 * SECOND)
    assert len(header_only(net, 4)) == len(header_only(net, 3)) == 1


# ---- bodies without a second copy ----


@pytest.fixture
def raised(world):
    """As `world`, with a body for the absent b at stations 1 and `holder`."""

    def build(holder: int, copies: int = AUTO_COPIES):
        net, w, b = world(copies=copies)
        b.arrive(4)
        b.cut()
        net.bodies_to = {holder}
        w.write(LARGE, b"after", to="b")
        w.arrive(3)
        net.run(30 * SECOND)
        return net, b

    return build


@pytest.mark.parametrize("copies", [2, AUTO_COPIES], ids=["two", "auto"])
def test_a_gap_takes_the_place_of_a_body_that_never_got_its_second_copy(raised, copies):
    net, b = raised(holder=1, copies=copies)
    net.lose_station(1)
    read_all(net, b)
    assert (b.got, alarms(net)) == ([b"here", b"<gap>", b"after"], ["body-lost"])
    assert not b.attach(4).gap


def test_the_gap_reaches_a_recipient_whose_own_station_was_lost_with_the_body(raised):
    net, b = raised(holder=1)
    b.misses = (Msg,)
    b.arrive(1)
    b.cut()
    b.misses = ()
    net.lose_station(1)
    net.admit(b, 4, stands=((2, 1),))
    net.run(5 * SECOND)
    read_all(net, b)
    assert b.got == [b"here", b"<gap>", b"after"]


def test_no_gap_is_reported_if_another_station_has_the_body(raised):
    net, b = raised(holder=2)
    net.lose_station(1)
    read_all(net, b)
    assert (b.got, alarms(net)) == ([b"here", LARGE, b"after"], [])
    assert [net.view(slot).lossy for slot in net.cores] == [(), (), ()]


@pytest.mark.parametrize("has_retired", [False, True], ids=["origin lost", "origin retired"])
def test_a_gap_is_reported_if_the_last_holder_of_a_body_is_lost_long_after_its_origin(raised, has_retired):
    net, b = raised(holder=1 if has_retired else 2)
    if has_retired:
        net.tick(1, lambda core: core.retire(2))
        net.run(30 * SECOND)
        net.end(1, 2)
    else:
        net.lose_station(1)
    net.run(30 * SECOND)
    net.lose_station(2)
    read_all(net, b)
    assert b.got == [b"here", b"<gap>", b"after"]
    assert 2 in net.view(3).lossy, "a host may have been told of the first loss while the body still existed"


@pytest.mark.parametrize("slot", [3, 4], ids=["at another station", "at the same station"])
def test_the_gap_for_a_lost_body_survives_a_restart(raised, slot):
    net, b = raised(holder=1)
    net.lose_station(1)
    b.arrive(4)
    net.run(5 * SECOND)
    net.crash(4)
    net.start(4)
    b.arrive(slot)
    net.run(5 * SECOND)
    assert b.got == [b"here", b"<gap>", b"after"]
