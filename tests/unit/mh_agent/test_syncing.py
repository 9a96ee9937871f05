"""Syncs that concurrent senders share, deferred syncs, and messages that wait to leave together."""

from __future__ import annotations

import asyncio
import errno
import os
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import zmq

from roamcast.mh_agent import Agent, AgentClosed, AgentSettings, AsyncAgent, OutboxFull, StateWriteError
from roamcast.mh_agent.network import pending
from roamcast.middleware.model.host_frames import Data, Hello, LiveData, Uack
from roamcast.middleware.model.settings import SECOND
from tests.support.waiting import until
from tests.unit.mh_agent.stores import Gate, GatedStore
from tests.unit.mh_agent.sync_faults import BODIES, behind_a_sync, fail_the_sync_after_the_next

pytestmark = pytest.mark.full


@pytest.fixture
def store():
    return GatedStore()


@pytest.fixture
def attach(make_agent, station):
    def make(**options):
        agent = make_agent(**options)
        station.welcome()
        assert agent.wait_for(lambda: agent.status["state"] == "open", 10)
        return agent

    return make


# ---- group commit ----


def test_threads_share_a_sync_and_each_returns_after_it(attach, store, station):
    agent = attach(state=store)

    def send(body):
        number = agent.send("bob", body).number
        return store.bodies()[number - 1]

    with behind_a_sync(agent, store, send) as calls:
        assert store.bodies() == []
    assert [call.result() for call in calls] == BODIES
    assert store.overlaps == 0 and store.gate.crossings == 2
    assert [station.expect(Data).body for _ in range(9)] == store.bodies()


def test_a_refused_call_does_not_fail_the_others_of_its_group(attach, store):
    agent = attach(state=store, settings=AgentSettings(outbox_entries=6))
    with behind_a_sync(agent, store, lambda body: agent.send("bob", body)) as calls:
        pass
    sent = [body for body, call in zip(BODIES, calls, strict=True) if not isinstance(call.exception(), OutboxFull)]
    assert len(sent) == 5 and sorted(store.bodies()[1:]) == sent


def test_a_failed_shared_sync_fails_every_call_and_sends_none(attach, store, station):
    agent = attach(state=store)
    with behind_a_sync(agent, store, lambda body: agent.send("bob", body)) as calls:
        fail_the_sync_after_the_next(store, OSError("no space"))
    errors = [call.exception() for call in calls]
    assert all(isinstance(error, StateWriteError) and isinstance(error.__cause__, OSError) for error in errors)
    assert agent.send("bob", b"after").number == 2 and store.bodies() == [b"first", b"after"]
    epoch = station.welcome(last_number=1).epoch
    while (frame := station.expect(Data)).epoch != epoch:
        pass  # the station may read the old connection after the new one
    assert frame.body == b"after"
    assert {frame.body for frame in station.received if isinstance(frame, Data)} <= {b"first", b"after"}


def test_an_interrupted_commit_leaves_no_call_waiting(attach, store):
    agent = attach(state=store)
    with behind_a_sync(agent, store, lambda body: agent.send("bob", body)) as calls:
        fail_the_sync_after_the_next(store, SystemExit())
    assert sorted(type(call.exception()).__name__ for call in calls) == ["AgentClosed"] * 7 + ["SystemExit"]


def test_an_interrupt_of_the_main_thread_leaves_the_message_of_another_thread_unsent(attach, store):
    agent = attach(state=store)
    with ThreadPoolExecutor(1) as pool, agent._driver.lock:
        other = pool.submit(agent.send, "bob", b"other")
        until(lambda: agent._runtime.sender._group_commit._waiting, "the senders are waiting")
        fail_the_sync_after_the_next(store, KeyboardInterrupt())
        with pytest.raises(KeyboardInterrupt):
            agent.send("bob", b"main")
    assert isinstance(other.exception(), AgentClosed)
    agent.close(0)
    assert b"other" not in store.bodies()


def test_calls_that_overlap_close_are_saved_exactly_if_they_return(attach, store):
    agent = attach(state=store)
    closing = threading.Thread(target=agent.close, args=(0,))
    with behind_a_sync(agent, store, lambda body: agent.send("bob", body)) as calls:
        closing.start()
    closing.join()
    returned = [body for body, call in zip(BODIES, calls, strict=True) if not isinstance(call.exception(), AgentClosed)]
    assert sorted(store.bodies()[1:]) == returned


def test_a_broken_socket_stops_the_agent_but_not_the_call_that_saved_its_message(attach, store, monkeypatch):
    def fail(dealer):
        raise OSError("broken")

    agent = attach(state=store)
    monkeypatch.setattr(agent._driver._link.queue, "push", fail)
    assert agent.send("bob", b"saved").number == 1 and store.bodies() == [b"saved"]
    with pytest.raises(AgentClosed, match="broken"):
        agent.send("bob", b"next")


@pytest.mark.parametrize("waits", [False, True])
@pytest.mark.parametrize(("deadline", "kind"), [(None, Data), (60, LiveData)])
def test_a_signal_handler_may_send_while_the_caller_uses_the_socket(
    attach, station, monkeypatch, deadline, kind, waits
):
    def send_and_signal(socket, *arguments):
        monkeypatch.setattr(zmq.Socket, "send", send)
        send(socket, *arguments)
        signal.raise_signal(signal.SIGUSR1)

    def handler(*_):
        agent.send("bob", b"second", deadline)
        assert not waits or agent.wait_for(lambda: not agent._driver._pending, 10)

    agent = attach()
    send = zmq.Socket.send
    monkeypatch.setattr(zmq.Socket, "send", send_and_signal)
    previous = signal.signal(signal.SIGUSR1, handler)
    try:
        agent.send("bob", b"first", deadline)
    finally:
        signal.signal(signal.SIGUSR1, previous)
    agent.send("bob", b"third", deadline)
    assert [station.expect(kind).body for _ in range(3)] == [b"first", b"second", b"third"]


def test_sends_go_on_after_another_event_loop_has_ended_during_a_commit(credential, store):
    async def abandon(agent):
        sending = asyncio.create_task(agent.send("bob", b"abandoned"))
        await asyncio.to_thread(store.gate.await_caller)
        assert sending.cancel()

    async def main():
        async with AsyncAgent(credential, state=store) as agent:
            store.gate.shut()
            try:
                await asyncio.to_thread(asyncio.run, abandon(agent))
            finally:
                store.gate.open()
            await asyncio.wait_for(agent.send("bob", b"next"), 10)
            await agent.close(0)

    asyncio.run(main())
    assert store.bodies() == [b"abandoned", b"next"]


def test_tasks_share_a_sync_and_keep_their_order_with_other_calls(credential, store):
    async def send_all():
        async with AsyncAgent(credential, state=store) as agent:
            await agent.suspend()
            store.gate.crossings = 0
            await asyncio.gather(*(agent.send("bob", body) for body in BODIES))
            assert (store.gate.crossings, store.bodies()) == (1, BODIES)
            calls = [agent.send("bob", b"a"), agent.send("", b"b"), agent.leave(0), agent.send("bob", b"c")]
            results = await asyncio.gather(*calls, return_exceptions=True)
            assert [type(one).__name__ for one in results] == ["Receipt", "BadAddressee", "TimeoutError", "AgentEnded"]
            await agent.close(0)

    asyncio.run(send_all())


def test_tasks_that_start_during_a_sync_share_the_next_even_if_one_is_cancelled(credential, store):
    async def send_all():
        async with AsyncAgent(credential, state=store) as agent:
            await agent.suspend()
            store.gate.shut()
            calls = []
            for body in BODIES:
                calls.append(asyncio.create_task(agent.send("bob", body)))
                await asyncio.to_thread(store.gate.await_caller)
            calls.pop(3).cancel()
            store.gate.open()
            await asyncio.gather(*calls)
            assert (store.gate.crossings, store.bodies()) == (2, BODIES)

    asyncio.run(send_all())


# ---- deferred syncs ----


@pytest.fixture
def fsync_gate(monkeypatch):
    gate, fsync = Gate(), os.fsync
    monkeypatch.setattr(os, "fsync", lambda descriptor: (gate.cross(), fsync(descriptor)))
    yield gate
    gate.open()


@pytest.mark.parametrize("make", [Agent, AsyncAgent])
def test_an_unknown_sync_mode(credential, make):
    with pytest.raises(ValueError, match='sync must be "always" or "deferred"'):
        make(credential, sync="never")


def test_deferred_calls_return_during_a_sync_and_their_frames_wait(attach, station, fsync_gate, saved_state):
    agent = attach(sync="deferred")
    fsync_gate.shut()
    agent.send("bob", b"first")
    fsync_gate.await_caller()
    agent.broadcast(b"live", deadline=60)
    for body in BODIES:
        agent.send("bob", body)
    assert (len(saved_state().outbox), len(agent._driver._pending)) == (9, 10)
    fsync_gate.open()
    assert [station.expect(Data | LiveData).body for _ in range(10)] == [b"first", b"live", *BODIES]
    assert fsync_gate.crossings == 2


def test_a_deferred_sync_happens_without_a_connection(make_agent, fsync_gate):
    agent = make_agent(sync="deferred")
    agent.suspend()
    fsync_gate.shut()
    agent.send("bob", b"x")
    fsync_gate.await_caller()
    fsync_gate.open()


@pytest.mark.parametrize("action", ["compact", "close"])
def test_the_file_stays_open_during_a_deferred_sync(attach, fsync_gate, saved_state, action, caplog):
    agent = attach(sync="deferred")
    fsync_gate.shut()
    agent.send("bob", b"first")
    fsync_gate.await_caller()
    with ThreadPoolExecutor(1) as pool:
        call = (
            pool.submit(agent.close, 0)
            if action == "close"
            else pool.submit(agent.broadcast_many, [bytes(250_000)] * 5)
        )
        until(lambda: agent._driver._ticking, "the call has begun")
        with pytest.raises(TimeoutError):
            call.result(0.1)
        assert fsync_gate.crossings == 1
        fsync_gate.open()
    assert call.exception() is None and len(saved_state().outbox) == (1 if action == "close" else 6)
    assert "cannot be written" not in caplog.text


def test_a_failed_deferred_sync_keeps_the_message_and_sends_it_after_the_repair(attach, station, saved_state):
    def fail(descriptor):
        raise OSError(errno.EIO, "Input/output error")

    agent = attach(sync="deferred")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "fsync", fail)
        agent.send("bob", b"kept")
        assert agent.wait_for(lambda: "cannot be written" in (agent.status["problem"] or ""), 10)
        assert list(saved_state().outbox) == [1]
        with pytest.raises(StateWriteError):
            agent.send("bob", b"refused")
    agent.send("bob", b"after")
    station.welcome()
    assert [station.expect(Data).body for _ in range(2)] == [b"kept", b"after"]
    assert [type(frame) for frame in station.received if isinstance(frame, Hello | Data)] == [Hello, Hello, Data, Data]


def test_a_custom_store_gets_no_call_during_a_deferred_sync(attach, store, station):
    agent = attach(state=store, sync="deferred")
    store.gate.shut()
    agent.send("bob", b"first")
    store.gate.await_caller()
    with ThreadPoolExecutor(1) as pool:
        call = pool.submit(agent.send, "bob", b"second")
        with pytest.raises(TimeoutError):
            call.result(0.1)
        store.gate.open()
    for body in (b"first", b"second"):
        assert station.expect(Data).body == body and body in store.bodies()
    assert store.overlaps == 0


# ---- waiting for further messages ----


@pytest.mark.parametrize("cause", ["confirmation", "flush", "live message", "full", "time"])
def test_messages_behind_an_unconfirmed_one_leave_together(attach, station, monkeypatch, cause):
    monkeypatch.setattr(pending, "HOLD", 600 * SECOND)
    agent = attach()
    agent.send("bob", b"first")
    first = station.expect(Data)
    if cause == "time":
        monkeypatch.setattr(pending, "HOLD", SECOND // 5)
    for body in BODIES:
        agent.send("bob", body)
    assert cause == "time" or len(agent._driver._pending) == len(BODIES)
    if cause == "confirmation":
        station.send(Uack(first.epoch, 1, 1, 1))
    elif cause == "flush":
        agent.flush(0)
    elif cause == "live message":
        agent.broadcast(b"live", deadline=60)
    elif cause == "full":
        agent.send_many("bob", [b"x"] * pending.HELD_MESSAGES_MAX)
    assert [station.expect(Data).body for _ in BODIES] == BODIES
