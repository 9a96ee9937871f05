"""The packs that an agent forms from single calls, and what it has saved when one leaves."""

from __future__ import annotations

import signal

import pytest

from roamcast.mh_agent import StateWriteError
from roamcast.mh_agent.network import pending
from roamcast.middleware.model import packs
from roamcast.middleware.model.host_frames import Data, LiveData, Uack, Wait
from roamcast.middleware.model.settings import SECOND
from tests.unit.mh_agent.stores import GatedStore
from tests.unit.mh_agent.sync_faults import BODIES, behind_a_sync

pytestmark = pytest.mark.full
LIMITS = packs.MESSAGES_MAX, packs.BYTES_MAX


@pytest.fixture
def store():
    return GatedStore()


@pytest.fixture
def attach(make_agent, station, store, monkeypatch):
    monkeypatch.setattr(pending, "HOLD", 600 * SECOND)

    def make(**options):
        agent = make_agent(state=store, **options)
        station.welcome(pack_limits=LIMITS)
        assert agent.wait_for(lambda: agent.status["state"] == "open", 10)
        return agent

    return make


def bodies_of(frame):
    return packs.unpack(frame.body, frame.count) if frame.count > 1 else [frame.body]


def test_single_calls_behind_an_unconfirmed_message_leave_as_one_saved_pack(attach, station, store):
    agent = attach()
    agent.send("bob", b"first")
    first = station.expect(Data)
    assert bodies_of(first) == [b"first"], "no message waits for a pack to fill"
    for body in BODIES:
        agent.send("bob", body)
    syncs = store.gate.crossings
    assert store.image().packs == {2: 9}
    station.send(Uack(first.epoch, 1, 1, 1))
    assert bodies_of(station.expect(Data)) == BODIES and store.gate.crossings == syncs
    agent.send("bob", b"later")
    agent.flush(0)
    assert bodies_of(station.expect(Data)) == [b"later"], "a pack that has left is not extended"


def test_the_calls_of_several_threads_share_a_pack(attach, station, store):
    agent = attach()
    with behind_a_sync(agent, store, lambda body: agent.send("bob", body)):
        pass
    agent.flush(0)
    assert bodies_of(station.expect(Data)) == [b"first"]
    assert sorted(bodies_of(station.expect(Data))) == BODIES


def test_a_deferred_pack_is_durable_before_it_leaves(attach, station, store):
    agent = attach(sync="deferred")
    sent = [b"%d" % number for number in range(300)]
    for body in sent:
        agent.send("bob", body)
    agent.flush(0)
    frames = []
    while not frames or frames[-1].number < len(sent):
        frames.append(frame := station.expect(Data))
        assert frame.count == 1 or store.image().packs[frame.number - frame.count + 1] == frame.number
    assert [body for frame in frames for body in bodies_of(frame)] == sent and len(frames) < len(sent) / 4


def test_a_resend_keeps_its_order_beside_a_waiting_pack(attach, station):
    agent = attach()
    agent.send("bob", b"first")
    first = station.expect(Data)
    station.send(Wait("catching up", 1, 0))
    assert agent.wait_for(lambda: agent.status["waiting"], 10)
    agent.send_many("bob", [b"a", b"b"])
    station.send(Uack(first.epoch, 0, 0, 0))
    while station.expect(Data).number != 1:
        pass
    assert bodies_of(station.expect(Data)) == [b"a", b"b"]


def test_a_signal_handler_that_waits_does_not_release_a_frame_that_is_being_extended(attach, station, store):
    agent = attach()
    agent.send("bob", b"first")
    agent.send("bob", b"a")
    sync = store.gate.cross

    def interrupted():
        store.gate.cross = sync
        signal.raise_signal(signal.SIGUSR1)

    store.gate.cross = interrupted
    previous = signal.signal(signal.SIGUSR1, lambda *_: agent.flush(0.2))
    try:
        agent.send("bob", b"b")
    finally:
        signal.signal(signal.SIGUSR1, previous)
    agent.flush(0)
    assert [bodies_of(station.expect(Data)) for _ in range(2)] == [[b"first"], [b"a", b"b"]]


def test_no_pack_reaches_across_a_live_message(attach, station):
    agent = attach()
    for body in (b"first", b"a", b"b"):
        agent.send("bob", body)
    agent.send("bob", b"live", deadline=60)
    agent.send_many("bob", [b"c", b"d"])
    agent.flush(0)
    assert [bodies_of(station.expect(Data)) for _ in range(2)] == [[b"first"], [b"a", b"b"]]
    assert station.expect(LiveData).number == 3
    assert bodies_of(station.expect(Data)) == [b"c", b"d"]


@pytest.mark.parametrize("waiting", [[b"a"], [b"a", b"b"]])
def test_a_call_that_fails_leaves_the_pack_as_it_was(attach, station, store, waiting):
    agent = attach()
    for body in (b"first", *waiting):
        agent.send("bob", body)
    store.fails = True
    with pytest.raises(StateWriteError):
        agent.send("bob", b"withdrawn")
    store.fails = False
    agent.send("bob", b"after")
    epoch = station.welcome(last_number=1, pack_limits=LIMITS).epoch
    while (frame := station.expect(Data)).epoch != epoch:
        pass
    assert (bodies_of(frame), bodies_of(station.expect(Data))) == (waiting, [b"after"])
    assert store.image().packs == ({2: 3} if len(waiting) > 1 else {})
