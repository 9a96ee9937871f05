"""A host's proof as evidence that the station has gone back, and the gap after a store in doubt."""

from __future__ import annotations

from hashlib import blake2b

import pytest

from roamcast.middleware.membership.restore import NUMBERS_SINCE, numbers_skipped
from roamcast.middleware.model import effects as fx
from roamcast.middleware.model.host_frames import Welcome
from roamcast.middleware.model.settings import DAY, SECOND
from roamcast.middleware.simulator.engine.disk import copy_state
from roamcast.middleware.station.core import StationCore


@pytest.fixture
def net(make_net, mutant):
    net = make_net(1, mutants=[mutant] if mutant else [])
    for name in "abc":
        net.enrol(name).arrive(1)
    return net


def roll_back(net, copy):
    net.disks[1] = copy
    net.restart(1)


def refill(net):
    """Let c make the log longer than it ever was."""
    net.hosts["c"].arrive(1)
    net.hosts["c"].write(*[b"other"] * 20)


def evidence(net):
    notices = [fault for fault in net.faults if isinstance(fault, fx.Notice) and fault.event == "store-went-back"]
    return [(notice.fields["host"], notice.fields["knows"]) for notice in notices]


def proof_of_0_6_0(host, position):
    key = blake2b(b"1", digest_size=32, person=b"roamcast proof").digest()
    content = position.to_bytes(6)
    return content + blake2b(content + host.number.to_bytes(8), digest_size=10, key=key).digest()


@pytest.mark.rules("run_has_no_end")
def test_a_proof_counts_after_the_log_was_refilled_and_the_station_restarted(net):
    a, b, _ = net.hosts.values()
    copy = copy_state(net.disks[1])
    a.write(b"lost", to="b")
    b.arrive(1)
    roll_back(net, copy)
    refill(net)
    net.restart(1)
    assert b.hello(1) == []
    assert evidence(net) == [("b", "proof of log entries")]


@pytest.mark.rules("unknown_run_accepted")
def test_a_run_that_the_store_has_never_had(net):
    b = net.hosts["b"]
    copy = copy_state(net.disks[1])
    net.restart(1)
    refill(net)
    b.arrive(1)
    roll_back(net, copy)
    assert b.hello(1) == []
    assert evidence(net) == [("b", "proof of a run")]


@pytest.mark.rules("receipts_unproven")
def test_a_sender_reveals_a_rollback_within_one_run(net, monkeypatch):
    """A snapshot with memory is resumed, and the clocks show nothing."""
    a = net.hosts["a"]
    copy = copy_state(net.disks[1])
    a.write(b"lost", to="b")
    monkeypatch.setattr(StationCore, "begin_run", lambda core, id: None)
    roll_back(net, copy)
    refill(net)
    assert a.hello(1) == []
    assert evidence(net) == [("a", "proof of receipts")]


@pytest.mark.parametrize(("beyond", "found"), [(0, []), (1, [("a", "proof of log entries")])])
def test_a_proof_of_0_6_0_is_judged_against_the_end_of_the_log_at_the_upgrade(net, beyond, found):
    a = net.hosts["a"]
    net.disks[1].runs.clear()
    end = net.disks[1].last_position
    net.hosts["c"].proof = proof_of_0_6_0(net.hosts["c"], end)
    net.restart(1)
    refill(net)
    net.restart(1)
    a.hello(1, proof=proof_of_0_6_0(a, end + beyond))
    assert evidence(net) == found


def test_restarts_and_pauses_are_no_evidence(net):
    a, b, _ = net.hosts.values()
    a.write(b"m", to="b")
    for _ in range(3):
        net.restart(1)
        refill(net)
        net.cores[1].begin_run(next(net.run_ids))
        b.arrive(1)
    a.arrive(1)
    assert evidence(net) == []


def test_an_old_copy_that_has_written_nothing_proves_nothing_against_the_newer_one(net):
    a, b, _ = net.hosts.values()
    copy = copy_state(net.disks[1])
    a.write(b"m", to="c")
    newer = net.disks[1]
    net.disks[1] = copy
    net.crash(1)
    net.start(1, linked=False)
    (welcome,) = (frame for frame in b.hello(1) if isinstance(frame, Welcome))
    roll_back(net, newer)
    b.hello(1, proof=welcome.proof)
    assert welcome.proof and evidence(net) == []


def test_no_claim_and_no_altered_proof_stops_the_station(net):
    a, b, _ = net.hosts.values()
    copy = copy_state(net.disks[1])
    a.write(b"lost", to="b")
    proof = a.proof
    roll_back(net, copy)
    altered = [proof[:i] + bytes([proof[i] ^ 1]) + proof[i + 1 :] for i in range(len(proof))]
    for false in (b"", proof[:6] + proof[-10:], proof + b"\0", bytes(64), *altered):
        a.hello(1, proof=false)
    b.hello(1, proof=proof)
    b.hello(1, cursor=1 << 40, first_unacked=99)
    assert evidence(net) == []


@pytest.mark.rules("binding_unproven")
def test_the_proof_of_an_earlier_device_is_no_evidence(net):
    a = net.hosts["a"]
    a.write(b"m", to="b")
    proof = a.proof
    newer = net.hosts["a"] = type(a)(net, "a", a.number, a.incarnation + 1)
    newer.arrive(1)
    newer.ack()
    newer.hello(1, proof=proof)
    assert evidence(net) == []


@pytest.mark.rules("doubt_untold")
def test_a_lone_station_in_doubt_tells_each_earlier_host_once(net):
    def has_gap(host):
        (welcome,) = (frame for frame in host.hello(1) if isinstance(frame, Welcome))
        host.ack()
        return welcome.gap

    a, b, _ = net.hosts.values()
    net.crash(1)
    net.start(1, linked=False)
    net.tick(1, StationCore.doubt_store, StationCore.set_linked)
    later = net.enrol("later")
    assert [has_gap(host) for host in (a, a, later)] == [True, False, False]
    net.restart(1)
    assert [has_gap(host) for host in (a, b, b)] == [False, True, False]


def test_a_later_restore_skips_more_numbers_whatever_the_clock_shows():
    assert numbers_skipped(NUMBERS_SINCE + DAY + SECOND) - numbers_skipped(NUMBERS_SINCE + DAY) == 256
    assert numbers_skipped(0) == 0
    assert numbers_skipped(1 << 62) == 1 << 39
