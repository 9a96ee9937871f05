"""A program that drives `StationCore` may give it plain tuples as host ids, in frames and in the stored state."""

from __future__ import annotations

from dataclasses import replace

import pytest

from roamcast.middleware.model.host_frames import Msg
from roamcast.middleware.model.rows import HostId
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import Adopt, HandoffNack, HandoffReq, SpoolPart, State


def plain(value):
    """Return a frame or a stored record with a plain tuple as its host id."""
    if isinstance(value, Adopt):
        return replace(value, image=plain(value.image))
    return replace(value, host_id=tuple(value.host_id)) if hasattr(value, "host_id") else value


@pytest.fixture
def net(make_net, monkeypatch):
    """Three stations, which receive only plain tuples from each other."""
    net = make_net(1, 2, 3, tokenless="a")
    hand = net.hand
    monkeypatch.setattr(net, "hand", lambda source, target, frame: hand(source, target, plain(frame)))
    return net


@pytest.fixture
def absent(net):
    """A host without a token that has left the first station while a message was on its way to it."""
    host, sender = net.enrol("a"), net.enrol("w", home=3)
    host.arrive(1)
    sender.arrive(3)
    host.misses = (Msg,)
    sender.write(b"one")
    host.misses = ()
    host.cut()
    net.run(20 * SECOND)
    return host


def test_a_host_id_equals_and_prints_as_a_plain_tuple():
    host_id = HostId(number=5, incarnation=7)
    assert {(5, 7): "found"}[host_id] == "found"
    assert repr(host_id) == "(5, 7)"


def test_a_handoff_accepts_plain_tuples(net, absent):
    absent.arrive(2)
    assert {type(frame) for frame in net.frames(HandoffReq, State, SpoolPart)} == {HandoffReq, State, SpoolPart}
    assert absent.got == [b"one"]


def test_a_refused_handoff_accepts_plain_tuples(net, absent):
    absent.cursor += 1_000
    absent.hello(2)
    net.deliver()
    assert [frame.host_id for frame in net.frames(HandoffNack)] == [absent.host_id]
    assert not net.cores[2].admission.attempts


@pytest.mark.parametrize("restarts", [False, True])
def test_a_successor_accepts_plain_tuples(net, absent, restarts):
    net.hand_over(1, 2)
    if restarts:
        disk = net.disks[2]
        assert disk.held
        disk.held = {key: (origin, plain(image)) for key, (origin, image) in disk.held.items()}
        net.restart(2)
    net.end(1, 2)
    absent.attach(2)
    net.deliver()
    assert absent.got == [b"one"]


def test_a_core_starts_from_records_with_plain_tuples(net, absent):
    disk = net.disks[1]
    assert disk.records
    disk.records = {key: plain(image) for key, image in disk.records.items()}
    net.restart(1)
    absent.arrive(1)
    assert absent.got == [b"one"]
