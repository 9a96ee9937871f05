"""A host's HELLO as evidence that the station's store is an old copy."""

from __future__ import annotations

import pytest

from roamcast.middleware.custody.rollback import CLAIM_TIMEOUT
from roamcast.middleware.membership.restore import NUMBERS_SINCE, numbers_skipped
from roamcast.middleware.model import effects as fx
from roamcast.middleware.model.host_frames import Refused, Reset
from roamcast.middleware.model.settings import DAY, SECOND
from roamcast.middleware.simulator.engine.disk import copy_state


@pytest.fixture
def lone(make_net):
    net = make_net(1)
    a, b = net.enrol("a"), net.enrol("b")
    a.arrive(1)
    b.arrive(1)
    return net, a, b


def roll_back(net, copy, *, is_copied=True):
    net.disks[1] = copy
    net.restart(1)
    if is_copied:
        net.tick(1, lambda core: core.store_was_copied())


def evidence(net):
    notices = [fault for fault in net.faults if isinstance(fault, fx.Notice) and fault.event == "store-went-back"]
    return [(notice.fields["host"], notice.fields["knows"]) for notice in notices]


def claim(host):
    """Send a HELLO without a proof, and return the answers."""
    return host.hello(1, proof=b"")


def test_a_proof_stops_a_store_that_stayed_in_place(lone):
    net, a, _ = lone
    copy = copy_state(net.disks[1])
    a.write(b"m", to="b")
    roll_back(net, copy, is_copied=False)
    assert a.hello(1) == []
    assert [host for host, _ in evidence(net)] == ["a"]


def test_a_later_session(lone):
    net, a, _ = lone
    copy = copy_state(net.disks[1])
    a.arrive(1)
    roll_back(net, copy)
    assert claim(a) == []
    assert evidence(net) == [("a", "had a session")]


def test_a_receipt_from_the_same_session(lone):
    net, a, _ = lone
    copy = copy_state(net.disks[1])
    a.send(b"m", to="b")
    roll_back(net, copy)
    assert claim(a) == []
    assert evidence(net) == [("a", "receipts for messages")]


def test_a_position_that_other_messages_have_filled_since(lone):
    net, a, b = lone
    c = net.enrol("c")
    copy = copy_state(net.disks[1])
    a.send(b"lost", to="b")
    b.ack()
    roll_back(net, copy)
    c.arrive(1)
    c.write(b"1", b"2", b"3")
    assert claim(b) == []
    assert evidence(net) == [("b", "received messages")]


@pytest.mark.parametrize(
    ("was_copied", "tokenless", "answers"),
    [(True, "", []), (True, "a", []), (False, "", [Refused]), (False, "a", [Reset])],
)
def test_an_unknown_first_session_counts_only_in_a_copied_store(make_net, was_copied, tokenless, answers):
    """Otherwise the state may be that of another group. Its token then covers entries that do not exist here."""
    net = make_net(1, tokenless=tokenless)
    a = net.enrol("a")
    copy = copy_state(net.disks[1])
    a.arrive(1)
    roll_back(net, copy, is_copied=was_copied)
    assert [type(answer) for answer in claim(a)] == answers
    assert evidence(net) == ([("a", "had a session")] if was_copied else [])


def test_claims_without_a_proof_stop_no_store_that_stayed_in_place(lone):
    net, a, b = lone
    copy = copy_state(net.disks[1])
    a.arrive(1)
    b.arrive(1)
    roll_back(net, copy, is_copied=False)
    for host in (a, b, a, b):
        (answer,) = claim(host)
        assert (answer.code, evidence(net)) == ("bad-claim", [])


def test_a_claim_that_nothing_confirms_ends_in_a_reset(lone):
    net, a, _ = lone
    copy = copy_state(net.disks[1])
    a.arrive(1)
    roll_back(net, copy, is_copied=False)
    claim(a)
    net.run(CLAIM_TIMEOUT)
    (answer,) = claim(a)
    assert isinstance(answer, Reset) and evidence(net) == []


def test_a_restart_is_no_evidence(lone):
    net, a, b = lone
    a.send(b"m", to="b")
    b.ack()
    net.restart(1)
    net.tick(1, lambda core: core.store_was_copied())
    a.arrive(1)
    b.arrive(1)
    assert evidence(net) == []


def test_a_host_that_has_been_served_cannot_stop_the_station(lone):
    net, a, _ = lone
    net.restart(1)
    a.arrive(1)
    (answer,) = a.hello(1, cursor=1 << 40)
    assert isinstance(answer, Refused)
    a.epoch = 99
    a.hello(1, last_epoch=99)
    assert evidence(net) == []


def test_a_later_restore_skips_more_numbers_whatever_the_clock_shows():
    assert numbers_skipped(NUMBERS_SINCE + DAY + SECOND) - numbers_skipped(NUMBERS_SINCE + DAY) == 256
    assert numbers_skipped(0) == 0
    assert numbers_skipped(1 << 62) == 1 << 39
