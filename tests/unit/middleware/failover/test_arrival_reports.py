"""Arrival reports: each outcome, and the histories in which one could be false or missing."""

from __future__ import annotations

import pytest

from roamcast.middleware.custody import reports
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.effects import Delivered
from roamcast.middleware.mobile_host.lifetimes import Instant, Lifetime
from roamcast.middleware.mobile_host.state import AgentImage
from roamcast.middleware.model.host_frames import Ack, Msg, Ping, Uack, Welcome
from roamcast.middleware.model.reports import REPORTER, Report
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.model.topics import Senders, Topics
from roamcast.middleware.simulator.engine.items import with_request
from tests.unit.middleware.conftest import WALL
from tests.unit.middleware.failover.device import Device
from tests.unit.middleware.failover.group import COLLECTED, Group, entries, nothing
from tests.unit.middleware.failover.operations import erase, lose

HOUR = 3_600 * SECOND
MARKED = 2 * SECOND
"""The time from an application's acknowledgement to its mark, without delays on links and disks."""


def ask(sender, to, body="job", *, ttl=0, count=1, kind=Kind.MAIL):
    lifetime = [Lifetime(ttl, Instant(now=sender.net.now))] if ttl else []
    sender.do(lambda core: [core.submit(with_request(body.encode()), to, kind, *lifetime) for _ in range(count)])


def all_reports(sender):
    bodies = [one.body for one in sender.deliveries if isinstance(one, Delivered) and one.sender == REPORTER]
    return [(number, report.outcome) for report in map(Report.unpack, bodies) for number in report.numbers]


def outcomes(sender):
    """Return the first outcome of each message."""
    return dict(reversed(all_reports(sender)))


def expire(net, host, slot=1):
    net.tick(slot, lambda core: core.expire_host(host.number))
    net.deliver()


@pytest.fixture
def hosts(net):
    return net.attach(backend=1, ada=2)


# ---- delivered ----


def test_the_mark_follows_the_acknowledgement_and_the_recipient_sees_no_request(net, hosts):
    backend, ada = hosts
    ada.acknowledges = False
    backend.send("plain", to="ada")
    ask(backend, "ada")
    net.run(10 * SECOND)
    assert (ada.got, all_reports(backend)) == (["plain", "job"], [])
    ada.acknowledge()
    net.wait_for(lambda: all_reports(backend), MARKED)
    net.drain()
    assert all_reports(backend) == [(2, "delivered")]
    assert not any(core.station.unreported.newest for core in net.cores.values())


@pytest.mark.rules("sent_counts_as_delivered")
@pytest.mark.parametrize("tokenless", ["", "ada"], ids=["token", "no token"])
def test_only_the_acknowledged_messages_are_marked(net, tokenless):
    backend, ada = net.attach(tokenless, backend=1, ada=2)
    ada.acknowledges = False
    ask(backend, "ada", count=3)
    ada.do(lambda core: core.ack(ada.deliveries[1].token))
    net.run(2 * COLLECTED)
    assert outcomes(backend) == {1: "delivered", 2: "delivered"}


@pytest.mark.parametrize("down", [1, 2, 3])
def test_the_mark_comes_while_any_station_is_down(net, hosts, down):
    backend, ada = hosts
    ada.acknowledges = False
    ask(backend, "ada")
    backend.reach = ada.reach = {1, 2, 3}
    net.kill(down)
    ada.acknowledge()
    net.wait_for(lambda: outcomes(backend) == {1: "delivered"})


@pytest.mark.rules("archived_requests_forgotten")
def test_a_request_in_the_backlog_survives_a_restart_of_all_stations(net, hosts):
    backend, ada = hosts
    ada.suspend()
    ask(backend, "ada")
    net.run(2 * COLLECTED)
    assert net.rows == 0
    for slot in net.slots:
        net.kill(slot)
        net.start(slot)
    ada.move(3)
    net.wait_for(lambda: outcomes(backend) == {1: "delivered"}, 2 * COLLECTED)


@pytest.mark.parametrize("slots", [(1,), (1, 2, 3)], ids=["alone", "in a group"])
def test_a_planned_stop_reports_the_last_acknowledgements(slots):
    net = Group(*slots)
    backend, ada = net.attach(backend=1, ada=slots[-1])
    ask(backend, "ada")
    ada.do(AgentCore.detach)
    net.stop(slots[-1])
    net.start(slots[-1])
    net.wait_for(lambda: outcomes(backend) == {1: "delivered"})


def test_a_report_that_is_lost_with_its_station_is_written_again(net, hosts):
    backend, ada = hosts
    ada.acknowledges = False
    ask(backend, "ada")
    net.lose = entries(of=2)
    ada.acknowledge()
    net.run(MARKED)
    assert any(row.kind is Kind.REPORT for row in net.disks[2].rows.values())
    ada.suspend()
    lose(net, 2)
    assert not all_reports(backend)
    ada.move(3)
    net.wait_for(lambda: outcomes(backend) == {1: "delivered"})


@pytest.mark.rules("floor_overtakes_report")
def test_a_collection_does_not_publish_a_floor_ahead_of_its_reports(net, hosts):
    backend, ada = hosts
    ada.acknowledges = False
    ask(backend, "ada")
    ada.acknowledge()
    ada.do(AgentCore.detach)
    net.collect(2)
    net.deliver()
    net.kill(2)
    net.run(COLLECTED)
    ada.move(3)
    net.wait_for(lambda: outcomes(backend) == {1: "delivered"})


def test_a_new_device_inherits_the_message_and_marks_it(net, hosts):
    backend, ada = hosts
    ada.acknowledges = False
    ask(backend, "ada")
    ada.disk, ada.acknowledges = AgentImage(), True
    ada.boot(2)
    net.wait_for(lambda: outcomes(backend) == {1: "delivered"})
    assert ada.got == ["job", "StateLost", "job"]


def test_reports_wait_for_an_absent_sender_without_waking_it(net, hosts):
    backend, ada = hosts
    ada.acknowledges = False
    ask(backend, "ada")
    backend.suspend()
    ada.acknowledge()
    for is_archived in (False, True):
        net.run(2 * COLLECTED if is_archived else 3 * SECOND)
        assert [one.row.kind for one in net.backlog(1)] == [Kind.REPORT] * is_archived
        assert net.cores[1].absences().of(backend.number, net.now).has_messages() is False
    backend.move(3)
    net.wait_for(lambda: outcomes(backend) == {1: "delivered"})


def test_the_search_for_a_reason_to_wake_a_sender_passes_each_report_once(monkeypatch):
    net = Group(1)
    backend, ada = net.attach(backend=1, ada=1)
    ada.acknowledges = False
    ask(backend, "ada", count=30)
    backend.suspend()
    for delivery in list(ada.deliveries):
        ada.do(lambda core, token=delivery.token: core.ack(token))
        net.run(MARKED)
    net.run(2 * COLLECTED)
    assert len(net.backlog(1)) == 30
    absence = net.cores[1].absences().of(backend.number, net.now)
    assert not (absence.has_messages() or absence.has_direct())
    for query in ("messages", "of_audience"):
        monkeypatch.setattr(net.cores[1].station.queues.backlog, query, lambda *_: pytest.fail("read again"))
    assert not (absence.has_messages() or absence.has_direct())


def test_unread_reports_count_against_the_quota_of_their_sender():
    net = Group(1, sender_backlog_max=1 << 20)
    backend, ada = net.attach(backend=1, ada=1)
    backend.acknowledges = False
    ask(backend, "ada")
    net.run(MARKED)
    station = net.cores[1].station
    size = station.table.sums.refusals[backend.number]
    net.run(2 * COLLECTED)
    assert station.queues.refusal_bytes_of(backend.number) == size > 0 == station.queues.refusal_bytes_of(ada.number)


# ---- two ids ----


@pytest.mark.rules("report_ignores_alias", copies=1)
def test_either_id_of_a_resent_message_counts(net):
    backend, ada = net.attach(backend=1, ada=1)
    ada.acknowledges = False
    net.hold = lambda source, target, frame: 1 in (source, target)
    backend.misses = (Uack,)
    ask(backend, "ada")
    backend.misses = ()
    backend.move(2)
    net.wait_for(lambda: backend.receipts == {1: "stored"})
    assert (ada.got, ada.deliveries[0].id[0]) == (["job"], 1)
    ada.suspend()
    ada.acknowledge()
    net.release()
    ada.misses = (Msg,)  # its token stays as it is, and covers only the entry of station 1
    ada.move(2)
    net.wait_for(lambda: all_reports(backend) == [(1, "delivered")], MARKED)


@pytest.mark.rules("refused_counts_as_delivered", copies=1)
def test_a_message_that_one_station_has_refused_is_not_marked(net):
    backend, ada = net.attach(backend=1, ada=2)
    net.hold = lambda source, target, frame: 1 in (source, target)
    backend.misses = (Uack,)
    ask(backend, "ada")
    backend.misses = ()
    net.tick(2, lambda core: core.set_topics(Topics(senders=Senders(direct=frozenset()))))
    backend.move(2)
    net.wait_for(lambda: backend.receipts == {1: "refused"})
    ada.misses = (Ack, Ping)
    net.release()
    net.tick(2, lambda core: core.set_topics(Topics()))
    backend.send("next", to="ada")
    ada.suspend()
    ada.misses = ()
    ada.move(1)
    net.run(COLLECTED)
    assert (ada.got, outcomes(backend)) == (["next"], {1: "unknown"})


# ---- lifetimes ----


@pytest.mark.rules("expired_counts_as_delivered")
@pytest.mark.parametrize("waited", [6 * SECOND, 2 * COLLECTED], ids=["in the log", "in the backlog"])
def test_a_message_that_has_expired_gets_no_report(net, hosts, waited):
    backend, ada = hosts
    ada.suspend()
    ask(backend, "ada", "stale", ttl=5 * SECOND)
    ask(backend, "ada", "fresh", ttl=100 * SECOND)
    net.run(waited)
    ada.move(2)
    net.drain()
    assert (ada.got, outcomes(backend)) == (["fresh"], {2: "delivered"})


def skip_by_a_jump(net, backend, ada):
    """Let ada skip a message at station 2, whose clock jumps past its expiry. No station hears the acknowledgement."""
    net.skews[2] = 5 * HOUR
    ada.do(lambda core: core.session.ping())
    ada.misses = (Ack,)
    ask(backend, "ada", "skipped", ttl=4 * HOUR)
    backend.send("next", to="ada")
    assert ada.got == ["next"]


@pytest.mark.rules("other_clocks_trusted")
@pytest.mark.parametrize("then", ["fails", "restarts", "hands over"])
def test_a_jump_that_no_peer_has_measured_causes_no_mark(net, hosts, then):
    backend, ada = hosts
    skip_by_a_jump(net, backend, ada)
    ada.suspend()
    ada.misses = ()
    if then != "hands over":
        net.kill(2)
    if then == "restarts":
        net.skews[2] = 0
        net.start(2)
    ada.move(2 if then == "restarts" else 3)
    ask(backend, "ada", "fresh", ttl=HOUR)
    net.wait_for(lambda: 3 in outcomes(backend))
    assert (ada.got, outcomes(backend)) == (["next", "fresh"], {3: "delivered"})


@pytest.mark.rules("set_back_forgotten")
@pytest.mark.parametrize("reconnects", [False, True])
def test_a_clock_that_is_set_back_causes_no_mark(net, hosts, reconnects):
    backend, ada = hosts
    skip_by_a_jump(net, backend, ada)
    net.skews[2] = 0
    if reconnects:
        ada.suspend()
        ada.misses = ()
        net.run(SECOND)
        ada.move(2)
    ada.misses = ()
    ask(backend, "ada", "lasting")
    net.wait_for(lambda: 3 in outcomes(backend))
    assert outcomes(backend) == {3: "delivered"}


def test_a_message_with_a_lifetime_is_marked_after_a_reconnect_to_the_same_station(net, hosts):
    backend, ada = hosts
    ada.acknowledges = False
    ask(backend, "ada", ttl=HOUR)
    ada.suspend()
    ada.acknowledge()
    ada.move(2)
    net.wait_for(lambda: outcomes(backend) == {1: "delivered"}, MARKED)


def test_a_message_with_a_lifetime_is_marked_after_waiting_for_a_host_that_moves(net, hosts):
    backend, ada = hosts
    ada.suspend()
    ask(backend, "ada", ttl=HOUR)
    net.kill(2)
    ada.move(3)
    net.wait_for(lambda: outcomes(backend) == {1: "delivered"})


@pytest.mark.parametrize("restarts", [False, True])
def test_a_message_with_a_lifetime_is_marked_after_waiting_for_a_host_that_sleeps(net, hosts, restarts):
    backend, ada = hosts
    ada.suspend()
    ask(backend, "ada", ttl=HOUR)
    net.run(2 * COLLECTED)
    if restarts:
        net.kill(2)
        net.start(2)
    ada.move(2)
    net.wait_for(lambda: outcomes(backend) == {1: "delivered"})


@pytest.mark.rules("doubt_ignores_alias", copies=1)
def test_a_message_that_was_skipped_under_its_other_id_gets_no_mark(net):
    backend, ada = net.attach(backend=1, ada=1)
    net.hold = lambda source, target, frame: 1 in (source, target)
    ada.suspend()
    backend.misses = (Uack,)
    ask(backend, "ada", ttl=4 * HOUR)
    net.skews[1], ada.misses = 5 * HOUR, (Ack,)
    ada.move(1)
    ada.suspend()
    backend.misses = ()
    backend.move(2)
    net.wait_for(lambda: backend.receipts == {1: "stored"})
    net.release()
    ada.misses = (Msg,)  # its token stays as it is, and covers only the entry of station 1
    ada.move(2)
    net.run(MARKED)
    assert (ada.got, all_reports(backend)) == ([], [])


@pytest.mark.parametrize("restarts", [False, True])
def test_a_resent_message_whose_other_entry_has_expired_gets_no_report(net, restarts):
    backend, ada = net.attach(backend=1, ada=3)
    ada.suspend()
    net.skews[1] = -4 * SECOND
    net.run(SECOND)
    net.hold = lambda *flight: set(flight[:2]) == {1, 2} or entries(of=1, to=2)(*flight)
    backend.misses = (Uack,)
    ask(backend, "ada", ttl=20 * SECOND)
    backend.misses = ()
    backend.move(2)
    net.wait_for(lambda: backend.receipts == {1: "stored"})
    net.release()
    backend.send("next", to="ada")
    earlier, later = sorted(row.expires for row in net.disks[2].rows.values() if row.asks)
    assert later - earlier > 3 * SECOND
    if restarts:
        net.kill(2)
        net.start(2)
    net.run(earlier - WALL - net.now + 500 * MS)
    ada.move(3)
    net.wait_for(lambda: "next" in ada.got)
    ada.suspend()
    ada.move(2)
    net.run(COLLECTED)
    assert (ada.got, outcomes(backend)) == (["next"], {})


# ---- discarded and gone ----


@pytest.mark.rules("unreported_deleted")
def test_the_messages_of_an_expired_host_are_discarded_once(net, hosts):
    backend, ada = hosts
    ada.suspend()
    ask(backend, "ada", count=2)
    net.run(2 * COLLECTED)
    expire(net, ada, 3)
    for slot in net.slots * 3:
        net.collect(slot)
        net.run(100 * MS)
    net.wait_for(lambda: all_reports(backend))
    net.drain()
    assert all_reports(backend) == [(1, "discarded"), (2, "discarded")]


def test_another_station_reports_while_the_lowest_is_down(net):
    backend, ada = net.attach(backend=3, ada=2)
    ada.suspend()
    ask(backend, "ada")
    net.freeze(1)
    expire(net, ada, 2)
    net.wait_for(lambda: outcomes(backend) == {1: "discarded"})


@pytest.mark.rules("welcome_before_reports")
def test_a_host_that_returns_at_once_does_not_mark_its_discarded_messages(net, hosts):
    backend, ada = hosts
    ada.suspend()
    ask(backend, "ada")
    expire(net, ada)
    ada.move(3)
    net.wait_for(lambda: "Discontinuity" in ada.got, SECOND // 2)
    ada.suspend()
    ask(backend, "ada", "next")
    ada.move(2)
    net.drain()
    assert all_reports(backend) == [(1, "discarded"), (2, "delivered")]


@pytest.mark.rules("gap_follows_the_log")
def test_a_flood_does_not_keep_a_returning_host_out(net, hosts):
    backend, ada = hosts
    ada.suspend()
    ask(backend, "ada", "discarded")
    expire(net, ada)
    net.hold = entries(of=3)
    ada.move(3)
    for _ in range(8):  # each entry of the host's station waits for its second copy until another message has come
        net.run(10 * MS)
        ask(backend, "ada", "flood")
        held, net.held = net.held, []
        for flight in held:
            net.hand(*flight)
    assert ada.station == 3
    net.drain()
    marked = [number for number, outcome in outcomes(backend).items() if outcome == "delivered"]
    accepted = [number for number, state in backend.receipts.items() if state == "stored"]
    assert (len(marked), sorted(outcomes(backend))) == (ada.got.count("flood"), accepted)


@pytest.mark.rules("only_expired_hosts_reported")
def test_a_return_without_a_session_leaves_no_message_open(net, hosts):
    backend, ada = hosts
    ada.suspend()
    ask(backend, "ada")
    expire(net, ada)
    net.hold = entries(of=3)
    ada.move(3)
    ada.suspend()
    net.release()
    assert not net.disks[1].host_states[ada.number].has_expired and not ada.got
    net.wait_for(lambda: outcomes(backend) == {1: "discarded"})


def test_an_acknowledgement_just_before_a_host_leaves_still_counts(net, hosts):
    backend, ada = hosts
    ask(backend, "ada")
    ada.acknowledges, ada.may_end = False, True
    ask(backend, "ada")
    net.run(1_100 * MS)
    assert not outcomes(backend)
    ada.do(lambda core: core.leave())
    net.run(COLLECTED)
    assert all_reports(backend) == [(1, "delivered"), (2, "gone")]


@pytest.mark.rules("report_revives_forgotten_host")
@pytest.mark.parametrize("is_late", [False, True], ids=["before the report", "while it is on its way"])
def test_an_erased_and_forgotten_host_is_gone_and_stays_forgotten(net, hosts, is_late):
    backend, ada = hosts
    ada.suspend()
    ask(backend, "ada")
    net.run(2 * COLLECTED)
    erase(net, ada, *net.slots)
    if is_late:
        net.hold = entries(of=1)
        net.run(2 * SECOND)
    for slot in net.slots:
        net.tick(slot, lambda core: core.forget([ada.number]))
    del net.hosts["ada"]
    net.drain()
    assert outcomes(backend) == {1: "gone"}
    assert not any(ada.number in disk.host_states for disk in net.disks.values())


@pytest.mark.rules("late_enrolment_counts_as_expiry")
def test_a_message_that_overtakes_its_recipients_enrolment_waits(net):
    [backend] = net.attach(backend=1)
    net.hold = entries(of=3)
    ada = net.hosts["ada"] = Device(net, "ada", 3 << 32 | 2)
    for slot in net.slots:
        net.tick(slot, lambda core: core.learn_host(ada.number, "ada"))
    net.tick(3, lambda core: core.enrol(ada.number, "ada"))
    ada.boot(3)
    ada.suspend()
    ask(backend, "ada")
    net.run(COLLECTED)
    net.release()
    ada.move(3)
    net.wait_for(lambda: outcomes(backend), COLLECTED)
    assert (ada.got, outcomes(backend)) == (["job"], {1: "delivered"})


def test_a_message_to_a_host_whose_enrolment_is_lost_is_discarded(net):
    [backend] = net.attach(backend=1)
    net.lose = entries(of=3)
    for slot in net.slots:
        net.tick(slot, lambda core: core.learn_host(3 << 32 | 2, "ada"))
    net.tick(3, lambda core: core.enrol(3 << 32 | 2, "ada"))
    ask(backend, "ada")
    lose(net, 3)
    net.wait_for(lambda: outcomes(backend) == {1: "discarded"}, COLLECTED)


# ---- unknown ----


@pytest.mark.rules("lost_gap_counts_as_delivered", copies=1)
def test_a_gap_whose_reports_are_lost_is_no_delivery(net, hosts):
    backend, ada = hosts
    ada.suspend()
    ask(backend, "ada")
    net.lose = entries(of=2)
    expire(net, ada, 2)
    ada.move(2)
    net.wait_for(lambda: "Discontinuity" in ada.got)
    ada.suspend()
    lose(net, 2)
    net.lose = nothing
    ada.move(3)
    net.run(COLLECTED)
    assert "job" not in ada.got and outcomes(backend) == {1: "unknown"}


# ---- who may ask ----


def test_a_host_that_may_not_see_presence_is_refused(net, hosts):
    backend, ada = hosts
    net.tick(1, lambda core: core.set_topics(Topics(watchers={ada.number})))
    ask(backend, "ada")
    backend.send("plain", to="ada")
    net.drain()
    assert (backend.receipts, ada.got, all_reports(backend)) == ({1: "refused", 2: "stored"}, ["plain"], [])


@pytest.mark.parametrize(("to", "kind"), [(None, Kind.BROADCAST), ("t", Kind.TOPIC), ("t", Kind.RETAINED)])
def test_only_a_direct_message_may_ask(net, hosts, to, kind):
    backend, ada = hosts
    ada.subscribe()
    ask(backend, to, kind=kind)
    net.drain()
    assert (backend.receipts, ada.got) == ({1: "refused"}, ["+t"])


# ---- large numbers ----


@pytest.mark.parametrize("returns", [False, True], ids=["stays away", "returns at once"])
def test_a_large_discard_takes_many_ticks_and_lets_other_marks_pass(monkeypatch, returns):
    monkeypatch.setattr(reports, "TICK_BUDGET", 40)
    monkeypatch.setattr(reports, "TURN", 10)
    net = Group(1)
    backend, ada, bob = net.attach(backend=1, ada=1, bob=1)
    ada.suspend()
    ask(backend, "ada", count=200)
    net.run(2 * COLLECTED)
    ask(backend, "ada", count=100)
    bob.acknowledges = False
    ask(backend, "bob")
    expire(net, ada)
    if returns:
        ada.misses = (Welcome,)
        ada.move(1)
    net.wait_for(lambda: all_reports(backend))
    bob.acknowledge()
    bob.do(AgentCore.detach)
    net.wait_for(lambda: 301 in outcomes(backend), MARKED)
    assert len(all_reports(backend)) < 100
    ada.misses = ()
    net.drain()
    assert sorted(all_reports(backend)) == [*((number, "discarded") for number in range(1, 301)), (301, "delivered")]


def test_each_acknowledgement_of_a_long_backlog_reads_only_its_own_part(monkeypatch):
    net = Group(1)
    backend, ada = net.attach(backend=1, ada=1)
    ada.suspend()
    ask(backend, "ada", count=400)
    net.run(2 * COLLECTED)
    ada.acknowledges = False
    ada.move(1)
    counts, read = [], reports.Reports._read
    monkeypatch.setattr(reports.Reports, "_read", lambda *arguments: counts.append(read(*arguments)) or counts[-1])
    for delivery in ada.deliveries[19::20]:
        ada.do(lambda core, token=delivery.token: core.ack(token))
        net.run(MARKED)
    assert all_reports(backend) == [(number, "delivered") for number in range(1, 401)]
    assert sum(counts) <= 400 + len(counts)
