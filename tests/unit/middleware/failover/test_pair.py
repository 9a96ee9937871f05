"""A pair keeps two copies while the peer makes progress, and otherwise goes on with one and reports that."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import Welcome
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.model.station_frames import DataBatch
from tests.unit.middleware.failover.group import entries, nothing
from tests.unit.middleware.failover.pairs import PAIR, copies, reports


@pytest.mark.rules("pair_always_waives", slots=PAIR)
def test_a_slow_peer_is_awaited_however_long_it_takes(net):
    a, b = net.attach(a=1, b=1)
    a.reach = {1}
    net.hold = entries(of=1)
    a.send("slow", to="b")
    net.run(120 * SECOND)
    assert a.receipts.get(1) != "stored" and b.got == []
    assert copies(net) == (2, False)
    net.drain()
    assert a.receipts[1] == "stored" and b.got == ["slow"]
    assert reports(net) == []


@pytest.mark.rules("pair_ignores_closing", slots=PAIR)
def test_the_survivor_goes_on_with_one_copy_until_the_peer_has_caught_up(net):
    a, b = net.attach(a=1, b=2)
    net.kill(2)
    a.send("alone", to="b")
    net.wait_for(lambda: b.got == ["alone"], within=2 * SECOND)
    assert a.receipts[1] == "stored" and copies(net) == (1, True)

    net.hold = entries(of=1)
    net.start(2)
    net.run(20 * SECOND)
    a.send("while it catches up", to="b")
    assert a.receipts[2] == "stored" and copies(net) == (1, True)

    net.release()
    net.wait_for(lambda: copies(net) == (2, False))
    net.hold = entries(of=1)
    a.send("copied", to="b")
    net.run(2 * SECOND)
    assert a.receipts.get(3) != "stored"
    net.drain()
    assert b.got == ["alone", "while it catches up", "copied"]
    assert reports(net) == ["one-copy", "one-copy-ended"]


@pytest.mark.rules(slots=PAIR)
def test_a_connection_that_is_reopened_at_once_costs_no_copy(net):
    net.attach(a=1)
    net.tick(1, lambda core: core.peer_lost(2))
    net.run(500 * MS)
    net.tick(2, lambda core: core.station.fifo.owe_full())
    net.run(20 * SECOND)
    assert reports(net) == []


@pytest.mark.rules("pair_ignores_silence", "pair_impatient", slots=PAIR)
def test_a_silent_peer_is_given_up_only_after_a_slow_sync_would_have_ended(net):
    (a,) = net.attach(a=1)
    a.reach = {1}
    net.freeze(2)
    a.send("waits")
    net.run(7_500 * MS)
    assert a.receipts.get(1) != "stored"
    net.wait_for(lambda: a.receipts.get(1) == "stored", within=3 * SECOND)
    net.thaw(2)
    net.drain()
    assert copies(net, 1) == copies(net, 2) == (2, False)


@pytest.mark.rules("pair_counts_stalls", slots=PAIR)
def test_a_station_that_was_frozen_does_not_blame_its_peer(net):
    net.attach(a=1)
    net.lose = lambda source, target, frame: target == 1
    net.freeze(1)
    net.run(60 * SECOND)
    net.thaw(1)
    net.run(SECOND)
    assert copies(net) == (2, False)
    assert [fault.fields for fault in net.faults if fault.event == "one-copy"] == [{"slot": 1, "cause": "silent"}]


@pytest.mark.parametrize(("failure", "ticks_max"), [("kill", 3), ("freeze", 19)])
@pytest.mark.rules(slots=PAIR)
def test_a_survivor_with_a_slow_disk_gives_up_its_peer_too(net, failure, ticks_max):
    net.attach(a=1)
    getattr(net, failure)(2)
    for _ in range(ticks_max):
        net.now += 2 * SECOND
        net.tick(1)
    assert copies(net) == (1, True)


@pytest.mark.rules("pair_blames_peer_for_syncs", slots=PAIR)
def test_slow_syncs_here_are_no_sign_that_the_peer_hears_nothing(net):
    net.attach(a=1)
    for _ in range(30):
        net.freeze(1)
        net.run(5 * SECOND)
        net.tick(2, lambda core: core.station.fifo.owe_full())
        net.deliver()
        net.tick(1, *net.frozen.pop(1))
    assert copies(net) == (2, False) and reports(net) == []


@pytest.mark.rules("pair_trusts_old_report", slots=PAIR)
def test_a_report_of_silence_does_not_count_while_its_correction_waits_behind_a_large_frame(net):
    (a,) = net.attach(a=1)
    a.reach = {1}
    net.freeze(1)
    net.run(4_500 * MS)
    net.hold = lambda source, target, frame: source == 2 or entries(of=1)(source, target, frame)
    net.thaw(1)
    a.send("large")
    for _ in range(30):
        net.tick(1, lambda core: core.peer_transferring(2))
        net.tick(2, lambda core: core.peer_transferring(1))
        net.run(SECOND)
    assert a.receipts.get(1) != "stored"
    net.drain()
    assert a.receipts[1] == "stored" and reports(net) == []


@pytest.mark.rules("failed_commit_forgotten", slots=PAIR)
def test_a_peer_whose_commit_has_failed_is_not_awaited_until_it_has_stored_again(net):
    (a,) = net.attach(a=1)
    net.lose = entries(to=2)
    a.send("too large there")
    net.tick(2, lambda core: core.commit_has_failed(core.standing))
    net.wait_for(lambda: a.receipts.get(1) == "stored", within=2 * SECOND)
    net.lose = nothing
    net.wait_for(lambda: copies(net) == (2, False))
    net.tick(2, lambda core: core.commit_has_failed(core.standing))  # an idle pair recovers too
    net.run(5 * SECOND)
    assert copies(net) == (2, False)


@pytest.mark.rules("pair_ignores_deafness", slots=PAIR)
def test_a_peer_that_is_heard_but_hears_nothing_is_given_up(net):
    (a,) = net.attach(a=1)
    a.reach = {1}
    net.lose = lambda source, target, frame: source == 1
    a.send("one way")
    net.wait_for(lambda: a.receipts.get(1) == "stored", within=12 * SECOND)
    assert copies(net) == (1, True)
    net.drain()
    assert copies(net, 1) == copies(net, 2) == (2, False)


@pytest.mark.rules("pair_ignores_full_disk", slots=PAIR)
def test_a_peer_that_cannot_store_is_given_up_until_it_can(net):
    (a,) = net.attach(a=1)
    net.lose = entries(to=2)
    net.tick(2, lambda core: core.set_can_store(False))
    a.send("no room there")
    net.wait_for(lambda: a.receipts.get(1) == "stored", within=SECOND)
    net.run(60 * SECOND)
    assert copies(net) == (1, True)
    net.lose = nothing
    net.tick(2, lambda core: core.set_can_store(True))
    net.wait_for(lambda: copies(net) == (2, False))
    assert reports(net) == ["one-copy", "one-copy-ended"]


@pytest.mark.rules("pair_awaits_idleness", slots=PAIR)
def test_two_copies_return_under_a_steady_load(net):
    (a,) = net.attach(a=1)
    net.kill(2)
    net.wait_for(lambda: copies(net) == (1, True))
    net.hold = lambda source, target, frame: isinstance(frame, DataBatch)
    a.send("first")
    net.start(2)
    for number in range(30):  # the peer always lacks the latest message
        in_transit, net.held = net.held, []
        a.send(str(number))
        net.wire += in_transit
        net.run(100 * MS)
    assert copies(net) == (2, False)


@pytest.mark.rules("pair_waives_unlinked", slots=PAIR)
def test_a_survivor_that_restarts_alone_waits(net):
    a, b = net.attach(a=1, b=1)
    net.hold = entries(of=1)
    a.send("uncopied", to="b")
    net.kill(2)
    net.kill(1)
    net.held.clear()
    net.start(1, linked=False)
    net.run(60 * SECOND)
    assert a.receipts.get(1) != "stored" and b.got == []
    net.tick(1, lambda core: core.set_linked())  # as with `run --alone`
    net.wait_for(lambda: b.got == ["uncopied"])


@pytest.mark.rules(slots=PAIR)
def test_missing_copies_are_reported_after_a_restart_too(net):
    (a,) = net.attach(a=1)
    net.kill(2)
    a.send("alone")
    net.wait_for(lambda: a.receipts.get(1) == "stored")
    net.kill(1)
    net.hold = entries(of=1)
    net.start(1)
    net.start(2)
    net.run(2 * SECOND)
    assert copies(net) == (2, True)
    net.drain()
    assert copies(net) == (2, False)


@pytest.mark.rules(slots=PAIR, copies=2)
def test_a_pair_that_insists_on_two_copies_waits(net):
    (a,) = net.attach(a=1)
    net.kill(2)
    a.send("waits")
    net.run(60 * SECOND)
    assert a.receipts.get(1) != "stored"
    assert net.cores[1].is_isolated and reports(net) == []


@pytest.mark.rules("pair_waits_for_newcomer", slots=(1,))
def test_a_lone_station_goes_on_while_its_first_peer_joins(net):
    (a,) = net.attach(a=1)
    assert copies(net) == (1, False)
    net.tick(1, lambda core: core.add_station(2))
    a.send("during the join")
    assert a.receipts.get(1) == "stored" and copies(net) == (1, True)


@pytest.mark.rules("lone_sessions_kept", slots=(1,))
def test_a_join_ends_the_sessions_whose_agents_do_not_sync_their_tokens(net):
    (a,) = net.attach(a=1)
    welcomes = []
    receive = a.receive
    a.receive = lambda channel, frame: (welcomes.append(frame), receive(channel, frame))
    a.boot(1)
    net.tick(1, lambda core: core.add_station(2))
    net.run(SECOND)
    assert [frame.is_alone for frame in welcomes if isinstance(frame, Welcome)] == [True, False]
    assert a.station == 1


@pytest.mark.rules("pair_loss_unreported", slots=PAIR)
def test_hosts_are_told_if_the_lost_peer_may_have_gone_on_with_one_copy(net):
    a, b = net.attach(a=1, b=2)
    b.reach = {2}
    net.lose = lambda source, target, frame: True
    b.send("only there", to="a")
    net.wait_for(lambda: b.receipts.get(1) == "stored", within=12 * SECOND)
    net.kill(2)
    net.tick(1, lambda core: core.close_station(2, 0))
    net.wait_for(lambda: a.got)
    assert a.got == ["Discontinuity"]
    assert copies(net) == (1, False) and "one-copy-ended" not in reports(net)


@pytest.mark.rules(slots=PAIR)
def test_a_loss_is_reported_if_the_peer_had_not_learned_of_a_third_station(net):
    (b,) = net.attach(b=2)
    b.reach = {2}
    net.lose = lambda source, target, frame: source == 1
    net.tick(1, lambda core: core.add_station(3))
    net.run(2 * SECOND)
    net.lose = lambda source, target, frame: True
    b.send("only there")
    net.wait_for(lambda: b.receipts.get(1) == "stored", within=12 * SECOND)
    net.kill(2)
    net.tick(1, lambda core: core.close_station(2, 0))
    assert net.cores[1].view.lossy == (2,)


def test_the_last_of_three_stations_confirms_nothing(net):
    (a,) = net.attach(a=1)
    net.kill(2)
    net.kill(3)
    a.send("waits")
    net.run(60 * SECOND)
    assert a.receipts.get(1) != "stored" and copies(net) == (2, False)
