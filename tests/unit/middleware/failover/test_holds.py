"""Holds on senders, and the limit on a recipient's backlog, with real agent cores."""

from __future__ import annotations

import pytest

from roamcast.middleware.custody import slowed
from roamcast.middleware.model.settings import SECOND
from tests.unit.middleware.failover.device import Device
from tests.unit.middleware.failover.group import COLLECTED, Group
from tests.unit.middleware.failover.senders import (
    KILOBYTE,
    configure,
    flood,
    numbered,
    outcomes,
    permit,
    warnings,
)


def hold(net: Group, *hosts: Device, seconds: int = 300) -> None:
    ends = {host.number: net.now + seconds * SECOND for host in hosts}
    for slot in net.cores:
        net.tick(slot, lambda core: core.set_holds(ends))


@pytest.mark.parametrize("room", [slowed.SESSION_BYTES_MAX, 0])
def test_a_held_sender_receives_and_loses_nothing_until_the_hold_expires(monkeypatch, room):
    monkeypatch.setattr(slowed, "SESSION_BYTES_MAX", room)
    net = Group(1)
    w, backend = net.attach(w=1, backend=1)
    hold(net, w, seconds=50)
    flood(w, numbered(20), "backend")
    net.run(49 * SECOND)
    backend.send("reply", "w")
    assert (backend.got, w.got, outcomes(w)["stored"]) == ([], ["reply"], 0)
    net.run(2 * SECOND)
    assert backend.got == numbered(20) and w.hellos == [1]
    assert warnings(net) == {("sender-slowed", "w", "hold")}


def test_a_hold_stops_live_messages_and_spares_exempt_hosts():
    net = Group(1)
    w, backend = net.attach(w=1, backend=1)
    permit(net, exempt=[backend])
    hold(net, w, backend)
    w.send_live("live", "backend")
    w.send("durable", "backend")
    backend.send("reply", "w")
    net.run(SECOND)
    assert (backend.got, w.got, outcomes(w)["dropped"]) == ([], ["reply"], 1)
    hold(net)
    net.run(SECOND)
    assert backend.got == ["durable"]


@pytest.mark.parametrize("is_absent", [True, False], ids=["absent", "never-acknowledges"])
def test_a_full_recipient_is_refused_at_every_station_until_it_reads(is_absent):
    net = Group(1, 2, recipient_backlog_max=4_500)
    w, near, eve = net.attach(w=1, near=2, eve=2)
    permit(net, exempt=[w])
    eve.acknowledges = False
    if is_absent:
        eve.suspend()
    flood(w, numbered(8, KILOBYTE), "eve")
    assert list(w.receipts.values()) == ["stored"] * 5 + ["refused"] * 3
    net.run(COLLECTED)
    near.send("from the backlog on disk", "eve")
    w.send("to another host", "near")
    assert (near.receipts, near.got) == ({1: "refused"}, ["to another host"])
    assert ("recipient-full", "eve", "") in warnings(net)
    if is_absent:
        eve.boot(2)
    eve.acknowledge()
    net.run(6 * SECOND)
    w.send("again", "eve")
    assert eve.got == [*numbered(5, KILOBYTE), "again"]


def test_messages_count_that_are_older_than_the_setting_or_the_process():
    net = Group(1)
    w, eve = net.attach(w=1, eve=1)
    eve.suspend()
    flood(w, numbered(3, KILOBYTE), "eve")
    net.run(COLLECTED)
    flood(w, numbered(2, KILOBYTE), "eve")
    configure(net, recipient_backlog_max=4_500)
    w.send("before", "eve")
    net.kill(1)
    net.start(1)
    w.send("after", "eve")
    net.run(10 * SECOND)
    assert outcomes(w) == {"stored": 5, "refused": 2}


@pytest.mark.parametrize("tokenless", ["", "ada"], ids=["token", "no token"])
def test_messages_that_are_kept_only_for_a_station_do_not_count(tokenless):
    net = Group(1, 2, 3, recipient_backlog_max=4_500)
    w, ada, other = net.attach(tokenless, w=1, ada=2, other=2)
    net.kill(3)
    for _ in range(5):
        other.send("in another stream", "w")
        flood(w, numbered(4, KILOBYTE), "ada")
        net.run(7 * SECOND)
    assert outcomes(w) == {"stored": 20} and len(ada.got) == 20
    assert net.cores[1].station.queues.size_after(-ada.number, 0)[1] > 4_500
    ada.acknowledges = False
    flood(w, numbered(8, KILOBYTE), "ada")
    assert outcomes(w) == {"stored": 25, "refused": 3}


@pytest.mark.parametrize("right", ["exempt", "open_recipients"])
def test_a_phone_cannot_make_a_backend_refuse_others(right):
    net = Group(1, recipient_backlog_max=1_000)
    eve, ada, backend = net.attach(eve=1, ada=1, backend=1)
    permit(net, **{right: [backend]})
    backend.suspend()
    flood(eve, numbered(5, KILOBYTE), "backend")
    ada.send("hello", "backend")
    assert ada.receipts == {1: "stored"}
