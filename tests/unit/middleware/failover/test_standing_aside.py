"""A station that ails leaves its duties to a fitter peer, and takes them back by itself."""

from __future__ import annotations

from functools import partial

import pytest

from roamcast.middleware.custody.duties import PATIENCE_MIN
from roamcast.middleware.fifo_broadcast.layout import Layout
from roamcast.middleware.mobile_host.backlog import BacklogMark
from roamcast.middleware.model.clock_state import TRUSTED, ClockState
from roamcast.middleware.model.rows import PRESENCE
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.model.station_frames import Claims, DataBatch, Snapshot
from roamcast.middleware.station.core import StationCore
from tests.unit.middleware.custody.on_topics import configure
from tests.unit.middleware.failover.group import Group, either, entries, nothing
from tests.unit.middleware.membership.conftest import Membership


class Joinable(Membership, Group):
    pass


def fill(net, slot, ails=True):
    """As on a full disk, the station discards the entries of its peers."""
    net.tick(slot, lambda core: core.set_uplinks("full" if ails else None), lambda core: core.set_can_store(not ails))
    net.lose = either(*(entries(to=each) for each, core in net.cores.items() if not core.station.fifo.has_room))


def run_low(net, slot, ails=True):
    net.tick(slot, lambda core: core.set_uplinks("low" if ails else None))


def slow_down(net, slot, ails=True, sync=1_500 * MS):
    net.tick(slot, lambda core: core.set_disk_pace(sync if ails else 0, ails))


def shift_clock(net, slot, ails=True):
    state = ClockState(is_wrong=True, lead=3_600 * SECOND) if ails else TRUSTED
    net.cores[slot].begin = partial(StationCore.begin, net.cores[slot], clock=state)
    net.tick(slot)
    net.faults[:] = [fault for fault in net.faults if getattr(fault, "event", None) != "clock-wrong"]


def deafen(net, slot, ails=True):
    net.lose = (lambda source, target, frame: target == slot) if ails else nothing


SHAREABLE = [fill, run_low, slow_down, shift_clock]
AILMENTS = [*SHAREABLE, deafen]
NOTICED = 5 * SECOND


def aside(net):
    return [slot for slot, core in sorted(net.cores.items()) if core.standing.cause]


def responsible(net, host):
    return [slot for slot, core in net.cores.items() if core.absences().is_responsible(host.number, net.now)]


def has_backlog_arrived(net, host):
    """Ask the host's station for the end of the backlog, as a drain does."""
    mark = BacklogMark(host.core.session)
    host.do(lambda core: core.session.ping())
    assert mark.update()
    return mark.is_received


@pytest.mark.parametrize("ail", AILMENTS)
def test_hosts_and_wake_ups_go_to_a_peer_and_the_station_takes_them_back(ail):
    net = Group(1, 2, 3)
    ada, bob, sleeper = net.attach(ada=2, bob=1, sleeper=1)
    sleeper.suspend()
    ail(net, 1)
    net.run(NOTICED)
    assert aside(net) == [1] and bob.station in (2, 3)
    assert [slot for slot in responsible(net, sleeper) if slot != 1 or ail is not deafen] == [2]
    ada.send("during", to="bob")
    ada.send("during", to="sleeper")
    sleeper.boot(1)
    net.wait_for(lambda: bob.got == sleeper.got == ["during"], within=SECOND)
    ail(net, 1, False)
    net.wait_for(lambda: not aside(net), within=NOTICED)
    bob.move(1)
    net.wait_for(lambda: bob.station == 1 and responsible(net, bob) == [1])
    net.drain()


@pytest.mark.parametrize("slots", [(1,), (1, 2), (1, 2, 3)])
@pytest.mark.parametrize("ail", SHAREABLE)
def test_a_group_that_ails_as_a_whole_keeps_its_hosts_and_takes_their_acknowledgements(ail, slots):
    net = Group(*slots)
    ada, bob = net.attach(ada=1, bob=slots[-1])
    bob.suspend()
    ada.send("waits", to="bob")
    for slot in slots:
        ail(net, slot)
    net.lose = nothing  # a full disk has room for acknowledgements
    net.run(20 * SECOND)
    bob.boot(slots[-1])
    net.wait_for(lambda: bob.got == ["waits"], within=SECOND)
    assert has_backlog_arrived(net, bob)
    assert not aside(net) and (ada.station, bob.station) == (1, slots[-1])
    net.drain()


@pytest.mark.parametrize("ail", SHAREABLE)
def test_the_last_station_takes_its_duties_back_although_it_ails(ail):
    net = Group(1, 2)
    (bob,) = net.attach(bob=1)
    ail(net, 1)
    net.wait_for(lambda: bob.station == 2)
    net.kill(2)
    assert not aside(net)
    net.wait_for(lambda: bob.station == 1)


def test_the_least_ailing_station_serves():
    net = Group(1, 2, 3)
    hosts = net.attach(a=1, b=2, c=3)
    run_low(net, 1)
    slow_down(net, 2)
    shift_clock(net, 3)
    net.run(NOTICED)
    assert aside(net) == [1, 3] and {host.station for host in hosts} == {2}


@pytest.mark.rules("slow_without_comparison")
def test_a_slow_disk_is_no_reason_while_the_peers_commits_take_about_as_long(net):
    net.attach(a=1)
    slow_down(net, 1)
    for slot in (2, 3):  # they have seen too few syncs to call their disks slow
        net.tick(slot, lambda core: core.set_disk_pace(SECOND, False))
    net.run(20 * SECOND)
    assert not aside(net)


@pytest.mark.rules("isolation_ignores_pace")
def test_stations_that_all_wait_for_their_disks_are_not_cut_off(net):
    (a,) = net.attach(a=1)
    for slot in net.slots:
        slow_down(net, slot, sync=4 * SECOND)
    net.run(2 * SECOND)
    for slot in (2, 3):
        net.freeze(slot)
    net.run(8 * SECOND)
    assert a.station == 1 and not net.cores[1].is_isolated


@pytest.mark.rules("relapse_returns_at_once")
def test_an_ailment_that_comes_and_goes_does_not_move_the_duties_each_time(net):
    net.attach(a=1)
    changes = 0
    for ails in [True, False] * 20:
        before = aside(net)
        fill(net, 1, ails)
        net.run(2 * SECOND)
        changes += aside(net) != before
    assert changes == 3
    net.wait_for(lambda: not aside(net), within=PATIENCE_MIN)


@pytest.mark.rules("returns_before_catching_up")
def test_a_station_takes_its_duties_back_only_with_the_entries_of_its_peers(net):
    ada, _ = net.attach(ada=2, bob=3)
    fill(net, 1)
    ada.send("m", to="bob")
    net.run(NOTICED)
    fill(net, 1, False)
    net.lose = entries(to=1)
    net.run(NOTICED)
    assert aside(net) == [1]
    net.lose = nothing
    net.wait_for(lambda: not aside(net))


@pytest.mark.rules("window_waits_for_aside", send_window=8)
def test_a_full_disk_does_not_close_the_send_window_of_the_others(net):
    ada, bob = net.attach(ada=2, bob=3)
    fill(net, 1)
    net.run(SECOND)
    for number in range(30):
        ada.send(str(number), to="bob")
    net.wait_for(lambda: len(bob.got) == 30, within=SECOND)


@pytest.mark.rules("drain_ends_without_entries")
@pytest.mark.parametrize("is_full", [True, False])
def test_a_backlog_has_no_end_at_a_station_that_lacks_entries_of_its_peers(net, is_full):
    ada, bob = net.attach("bob", ada=2, bob=1)  # without a token, bob stays
    assert has_backlog_arrived(net, bob)
    fill(net, 1, is_full)
    net.lose = entries(to=1)
    ada.send("m", to="bob")
    net.run(2 * SECOND)
    assert bob.station == 1 and not has_backlog_arrived(net, bob)
    fill(net, 1, False)
    net.wait_for(lambda: bob.got == ["m"])
    assert has_backlog_arrived(net, bob)


def test_a_backlog_has_an_end_at_a_station_that_always_lags_a_little():
    net = Group(1, 2, 3)
    ada, bob = net.attach(ada=2, bob=1)
    net.hold = entries(to=1)
    ada.send("first", to="ada")
    net.run(SECOND)
    assert not has_backlog_arrived(net, bob)
    net.release()
    net.hold = entries(to=1)
    ada.send("second", to="ada")
    net.run(SECOND)
    assert has_backlog_arrived(net, bob)


def test_a_dead_station_keeps_no_backlog_from_ending():
    net = Group(1, 2, 3)
    ada, bob = net.attach(ada=2, bob=1)
    net.lose = entries(of=2)
    ada.send("only at station 2", to="bob")
    ada.suspend()
    net.run(2 * SECOND)
    net.kill(2)
    assert has_backlog_arrived(net, bob)


@pytest.mark.rules("aside_gateway_leads", slots=(1, 2, 3, 4))
@pytest.mark.parametrize("standbys", [(4,), ()])
def test_entries_pass_a_gateway_that_stands_aside(net, standbys):
    layout = Layout(((1, 3, *standbys), (2, 3, 4)), frozenset(standbys))
    for slot in net.slots:
        net.tick(slot, lambda core: core.set_layout(layout))
    ada, bob = net.attach(ada=1, bob=2)
    slow_down(net, 3)
    net.run(NOTICED)
    net.hold = lambda source, target, frame: source == 3 and isinstance(frame, DataBatch)
    ada.send("question", to="bob")
    bob.send("answer", to="ada")
    assert (bob.got, ada.got) == (["question"], ["answer"])


def test_a_station_in_another_cluster_learns_who_stands_aside():
    net = Group(1, 2, 3)
    for slot in net.slots:
        net.tick(slot, lambda core: core.set_layout(Layout(((1, 2), (2, 3)))))
    (sleeper,) = net.attach(sleeper=3)
    sleeper.suspend()
    run_low(net, 3)
    net.run(20 * SECOND)
    assert responsible(net, sleeper) == [1]
    run_low(net, 3, False)
    net.run(SECOND)
    assert responsible(net, sleeper) == [3]


@pytest.mark.rules("aside_keeps_presence")
def test_a_peer_publishes_the_hosts_of_a_station_that_stands_aside_as_offline(net):
    configure(net, presence=True)
    (bob,) = net.attach(bob=1)
    bob.reach = set()
    net.lose = entries(of=1)
    net.tick(1, lambda core: core.set_can_store(False))
    net.wait_for(lambda: net.disks[2].last[PRESENCE | bob.number].is_offline, within=15 * SECOND)


def test_a_gateway_that_only_fetches_its_snapshot_leads_nowhere():
    net = Group(1, 2)
    net.tick(1, lambda core: core.set_layout(Layout(((1, 3), (1, 2, 3)), frozenset({1}))))
    net.tick(1, lambda core: core.add_station(3))
    fifo = net.cores[1].station.fifo
    fifo.hear(3, net.now)  # its sponsor gets its requests
    assert fifo.leader((3, 1), net.now) == 1


@pytest.mark.parametrize(("slots", "options"), [((1, 2), {}), ((1, 2, 3), {"copies": 1})])
@pytest.mark.parametrize("ail", [slow_down, run_low, shift_clock])
def test_hosts_are_not_sent_to_a_peer_that_does_not_hear_this_station(slots, options, ail):
    net = Group(*slots, **options)
    ada, bob = net.attach(ada=1, bob=1)
    if 3 in slots:
        net.kill(3)
    deafen(net, 2)
    net.run(20 * SECOND)
    ada.send("m", to="bob")
    net.wait_for(lambda: bob.got == ["m"])
    ail(net, 1)
    net.run(300 * SECOND, lambda: bob.station != 1)
    assert bob.station == 1, aside(net)


def test_hosts_are_not_sent_to_a_peer_that_is_still_catching_up():
    net = Group(1, 2)
    ada, bob = net.attach(ada=1, bob=1)
    fill(net, 2)
    ada.send("m", to="bob")
    net.wait_for(lambda: bob.got == ["m"])
    fill(net, 2, False)
    net.lose = entries(to=2)  # a long backlog on a thin link
    net.run(5 * SECOND)
    assert aside(net) == [2]
    slow_down(net, 1)
    net.run(60 * SECOND)
    assert bob.station is not None, aside(net)


@pytest.mark.parametrize("has_pinged", [False, True])
def test_an_old_ping_does_not_let_a_later_drain_end_without_its_message(has_pinged):
    net = Group(1, 2, 3)
    ada, bob = net.attach(ada=2, bob=1)
    net.run(100 * SECOND)
    net.hold = entries(to=1)
    ada.send("first", to="ada")
    net.run(SECOND)
    if has_pinged:
        bob.do(lambda core: core.session.ping())  # a keep-alive at a moment of lag
    net.release()
    net.run(60 * SECOND)
    net.hold = entries(to=1)
    ada.send("for bob", to="bob")
    net.run(2 * SECOND)
    assert ada.receipts[2] == "stored" and not bob.got
    assert not has_backlog_arrived(net, bob)


@pytest.mark.parametrize("sync_s", [0, 60])
def test_the_last_report_of_a_dead_station_does_not_delay_isolation(sync_s):
    net = Group(1, 2, 3, 4)
    (bob,) = net.attach(bob=1)
    net.tick(4, lambda core: core.set_disk_pace(sync_s * SECOND, False))  # one commit has hung, then it dies
    net.run(2 * SECOND)
    net.kill(4)
    net.run(600 * SECOND)
    net.lose = lambda source, target, frame: 1 in (source, target)
    begin = net.now
    net.run(400 * SECOND, lambda: bob.station in (2, 3))
    assert (net.now - begin) // SECOND < 10


def test_a_host_without_a_token_stays_online_at_a_station_that_stands_aside():
    net = Group(1, 2, 3)
    configure(net, presence=True)
    (bob,) = net.attach("bob", bob=1)
    bob.hellos.clear()
    slow_down(net, 1)
    net.run(30 * SECOND)
    assert not bob.hellos


def test_an_outdated_report_of_standing_aside_does_not_make_a_live_host_offline():
    net = Group(1, 2, 3)
    configure(net, presence=True)
    (bob,) = net.attach(bob=2)
    run_low(net, 1)
    net.run(20 * SECOND)
    net.lose = lambda source, target, frame: {source, target} == {1, 2}
    run_low(net, 1, False)
    net.run(20 * SECOND)
    assert not aside(net)
    bob.move(1)
    net.wait_for(lambda: bob.station == 1)
    bob.hellos.clear()
    net.run(30 * SECOND)
    assert not bob.hellos


def test_the_healthy_survivor_wakes_sleepers_although_its_peer_is_full():
    net = Group(1, 2, 3)
    ada, bob = net.attach(ada=2, bob=2)
    bob.suspend()
    fill(net, 1)
    net.run(5 * SECOND)
    ada.send("m", to="bob")
    net.kill(3)
    ada.send("n", to="bob")
    net.run(30 * SECOND)
    assert responsible(net, bob) == [2]


def test_a_full_log_beside_a_dead_station_sends_nobody_away():
    net = Group(1, 2, 3, retain_rows=40)
    (a,) = net.attach(a=1)
    net.kill(3)
    for _ in range(100):
        a.send("m")
        net.run(200 * MS)
    assert not aside(net)


def test_a_drain_ends_at_a_lone_station_while_a_second_one_copies_its_store():
    net = Joinable(1)
    (bob,) = net.attach(bob=1)
    assert has_backlog_arrived(net, bob)
    net.lose = lambda source, target, frame: isinstance(frame, Snapshot)  # a large backlog takes this long
    net.join(1, 2)
    net.run(60 * SECOND)
    assert bob.station == 1 and has_backlog_arrived(net, bob)


def test_no_drain_ends_at_a_restarted_sponsor_before_it_hears_whether_the_new_station_serves():
    net = Joinable(1)
    ada, bob = net.attach(ada=1, bob=1)
    net.lose = lambda source, target, frame: source == 2 and isinstance(frame, Claims) and net.view(2).serving
    net.join(1, 2)
    net.wait_for(lambda: net.view(2).serving)
    bob.suspend()
    net.kill(1)
    assert 2 in net.view(1).joining
    ada.reach = {2}
    ada.boot(2)
    ada.send("m", to="bob")
    net.wait_for(lambda: ada.receipts.get(1) == "stored", within=120 * SECOND)
    net.lose, net.hold = nothing, lambda source, target, frame: True
    net.start(1, linked=False)
    bob.boot(1)
    net.run(200 * MS)
    assert bob.station == 1 and not bob.got and not has_backlog_arrived(net, bob)
