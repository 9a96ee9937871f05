"""A station admits a host once it has the host's causal past, and asks the former station first."""

from __future__ import annotations

import pytest

from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.model.host_frames import Data, Left, Refused, Uack
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.model.station_frames import HandoffReq, LiveCast, State
from tests.unit.middleware.delivery.stored import whole
from tests.unit.middleware.failover.group import entries, nothing
from tests.unit.middleware.failover.operations import events


@pytest.mark.rules("own_not_awaited", "no_third_party")
def test_a_host_attaches_at_the_survivor_that_lacks_its_message(net):
    a, w = net.attach(a=1, w=2)
    net.lose = entries(of=1, to=2)
    a.send("first", to="w")
    assert (a.receipts, w.got) == ({1: "stored"}, [])
    a.reach = {2}
    net.kill(1)
    a.send("second", to="w")
    assert a.station is None
    net.lose = nothing
    net.wait_for(lambda: len(w.got) == 2)
    net.start(1)
    net.drain()
    assert (a.got, w.got) == ([], ["first", "second"])


@pytest.mark.rules("wait_pins_agent")
def test_a_host_leaves_a_station_that_cannot_catch_up(net):
    a, w = net.attach(a=1, w=3)
    net.lose = entries(of=1, to=2)
    a.send("first")
    a.reach = {2}
    net.kill(1)
    a.reach = {2, 3}
    a.send("second")
    net.wait_for(lambda: len(w.got) == 2)
    assert a.hellos[1:] == [2, 3]
    net.start(1)
    net.drain()
    assert a.got == w.got == ["first", "second"]


@pytest.mark.rules("past_not_saved", "token_past_ignored", "taken_is_acked")
def test_a_reply_follows_its_question_after_the_agent_has_died(net):
    a, observer, w = net.attach(a=1, observer=2, w=3)
    net.hold = entries(of=3, to=2)
    a.acknowledges = False
    w.send("question")
    w.send("remark")
    a.misses = (Data,)
    a.send("reply", to="observer")
    a.suspend()
    a.misses = ()
    net.kill(1)
    a.reach = {2}
    a.boot(2)
    net.run(SECOND)
    net.start(1)
    net.drain()
    assert observer.got == ["question", "remark", "reply"]
    assert a.got == ["question", "remark"] * 2  # the first process had not acknowledged them


@pytest.mark.rules("live_past_ignored")
def test_a_causal_chain_through_a_live_message_survives_a_failover(net):
    a, observer, w = net.attach(a=1, observer=2, w=3)
    net.hold = entries(of=3, to=2)
    w.send("cause", to="observer")
    w.send_live("link", to="a")
    net.wait_for(lambda: a.got == ["link"], within=SECOND)
    a.reach = {2}
    net.kill(1)
    a.send("effect", to="observer")
    net.run(SECOND)
    net.start(1)
    net.drain()
    assert observer.got == ["cause", "effect"]


@pytest.mark.rules("live_not_paused")
def test_a_live_message_does_not_overtake_one_from_before_the_failover(net):
    a, observer = net.attach(a=1, observer=3)
    net.hold = lambda source, target, frame: source == 1 and isinstance(frame, LiveCast)
    a.send_live("first", to="observer")
    a.reach = {2}
    net.kill(1)
    a.send_live("second", to="observer")
    net.run(10 * MS)
    net.release()
    net.run(2 * SECOND)
    a.send_live("third", to="observer")
    net.run(SECOND)
    assert observer.got in (["first", "third"], ["first", "second", "third"])


@pytest.mark.rules("own_live_outlasts_successor")
def test_a_live_message_that_waits_at_its_station_does_not_follow_what_its_sender_sends_elsewhere(net):
    a, observer = net.attach(a=1, observer=1)
    net.hold = lambda source, target, frame: source == 1
    a.send("first", to="observer")
    a.send_live("live", to="observer")
    net.tick(2, lambda core: core.peer_lost(1))
    a.move(2)
    a.send("last", to="observer")
    net.run(100 * MS)
    assert observer.got == ["first", "last"]
    net.drain()
    assert observer.got == ["first", "last"]


@pytest.mark.rules("handoff_skipped", "no_sent")
def test_an_ordinary_move_makes_no_duplicate(net):
    a, near, far = net.attach(a=1, near=1, far=2)
    net.hold = entries(of=1)
    a.send("m")
    a.move(2)
    net.run(100 * MS)
    net.release()
    assert net.duplicates == 0
    net.drain()
    assert a.got == near.got == far.got == ["m"]
    assert a.deliveries[0].id == near.deliveries[0].id == far.deliveries[0].id


@pytest.mark.parametrize("slots", [(1, 2), (1, 2, 3)], ids=["a pair", "three stations"])
def test_an_ordinary_move_is_the_handoff_of_ohori_and_no_failover(make_net, slots):
    """The host has a token, and moves before its message is confirmed. The former station's answer is still awaited."""
    net = make_net(*slots)
    a, w = net.attach(a=1, w=2)
    assert a.disk.token.acked
    a.misses = (Uack,)
    a.send("m", to="w")
    a.misses = ()
    net.sent.clear()
    net.hold = lambda source, target, frame: isinstance(frame, State)
    a.move(2)
    net.run(100 * MS)
    assert a.station is None
    net.release()
    assert (a.station, a.receipts, w.got) == (2, {1: "stored"}, ["m"])
    custody = [(source, target, type(frame)) for source, target, frame in net.sent if hasattr(frame, "host_id")]
    assert custody == [(2, 1, HandoffReq), (1, 2, State)]
    assert events(net) == ["handoff-begun", "handoff-done"]
    assert [len(whole(net, slot)) for slot in slots] == [1] * len(slots) and net.duplicates == 0
    net.drain()


@pytest.mark.rules("late_answer_kept")
def test_a_host_does_not_wait_for_entries_that_only_the_answer_of_a_dead_station_names(net):
    a, w = net.attach(a=1, w=3)
    net.lose = entries(of=1)
    a.send("m", to="w")
    a.move(2)
    net.freeze(1)
    net.wait_for(lambda: w.got, within=2 * SECOND)
    net.thaw(1)
    net.drain()
    assert w.got == ["m"]


@pytest.mark.rules("wait_omits_deadline", failover_timeout=2_500 * MS)
def test_a_host_stays_until_the_former_station_is_given_up(net):
    (a,) = net.attach(a=1)
    net.freeze(1)
    a.move(2)
    net.wait_for(lambda: a.station)
    assert a.hellos == [1, 2]


def test_a_host_whose_leave_awaits_its_second_copy_is_no_evidence_of_a_rollback(net):
    (a,) = net.attach(a=1)
    net.lose = entries(of=1)
    a.move(2)
    net.run(SECOND)
    a.move(1)
    net.run(SECOND)
    a.misses = (Left,)
    a.do(AgentCore.leave)
    net.restart(1)
    a.reach = {1}
    a.misses = (Refused,)
    a.boot(1)
    assert a.hellos == [1, 2, 1, 1] and not {"store-went-back", "host-state-went-back"} & set(events(net))
