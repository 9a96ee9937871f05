"""`send_many`, `broadcast_many` and `receive_many`."""

from __future__ import annotations

import asyncio
import os
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from roamcast.mh_agent import (
    AgentEnded,
    AgentSettings,
    AsyncAgent,
    BadAddressee,
    MessageTooLarge,
    OutboxFull,
    StateWriteError,
)
from roamcast.middleware.model.delivery_log import LOST, SENT
from roamcast.middleware.model.host_frames import Data, LiveMsg, Refused, TopicData, Uack
from roamcast.middleware.model.rows import Kind
from tests.unit.mh_agent.journals import delivery_at, recorded
from tests.unit.mh_agent.stores import GatedStore


def bodies(events):
    return [event.body for event in events]


def load(agent, station, count):
    """Make the messages 1 to `count` wait in the agent."""
    station.welcome()
    station.deliver(0, *(b"%d" % n for n in range(1, count + 1)))
    assert agent.wait_for(lambda: agent.status["in_hand"] == count, 10)


def raising():
    yield b"first"
    raise KeyError("no more")


# ---- sending ----


def test_a_batch_is_one_record_and_one_sync(make_agent, station):
    store = GatedStore()
    agent = make_agent(state=store)
    hello = station.welcome()
    assert agent.wait_for(lambda: agent.status["state"] == "open", 10)
    store.appends = store.gate.crossings = 0
    receipts = agent.send_many("bob", iter([b"a", "b", bytearray(b"c")]))
    assert (store.appends, store.gate.crossings, store.bodies()) == (1, 1, [b"a", b"b", b"c"])
    frames = [station.expect(Data) for _ in receipts]
    assert [(frame.number, frame.to, frame.body) for frame in frames] == [
        (1, "bob", b"a"),
        (2, "bob", b"b"),
        (3, "bob", b"c"),
    ]
    station.send(Uack(hello.epoch, 2, 1, 2))
    assert [receipts[0].wait(10), receipts[1].wait(10), receipts[2].state] == ["stored", "stored", "pending"]
    assert [receipt.key[2] for receipt in receipts] == [1, 2, 3] and not agent.flush(0)


def test_a_batch_for_everyone_and_for_a_topic(make_agent, station):
    agent = make_agent()
    agent.broadcast_many([b"a", b"b"])
    agent.broadcast_many([b"c"], "t")
    station.welcome()
    assert [station.expect(Data).to for _ in range(2)] == [None, None]
    frame = station.expect(TopicData)
    assert (frame.number, frame.kind, frame.topic, frame.body) == (3, Kind.TOPIC, "t", b"c")


@pytest.mark.parametrize(
    ("batch", "error", "text"),
    [
        (lambda: [b"a", 5, b"c"], TypeError, r"bodies\[1\]: .* bytes or str, not int"),
        (lambda: [b"a", bytes(300_000), b"c"], MessageTooLarge, r"bodies\[1\] is 300000 bytes"),
        (raising, KeyError, "no more"),
        (lambda: [b"a"] * 4, OutboxFull, "wait with flush"),
        (lambda: [bytes(50)] * 2, OutboxFull, "wait with flush"),
        (lambda: [b"a"] * 5, OutboxFull, "can never fit"),
        (lambda: [bytes(51)] * 2, OutboxFull, "can never fit"),
        (lambda: b"abc", TypeError, "not one bytes"),
        (lambda: "abc", TypeError, "not one str"),
        (lambda: None, TypeError, "not iterable"),
    ],
)
def test_a_bad_batch_queues_nothing(make_agent, saved_state, batch, error, text):
    agent = make_agent(settings=AgentSettings(outbox_entries=4, outbox_bytes=100))
    agent.send("bob", b"before")
    with pytest.raises(error, match=text):
        agent.send_many("bob", batch())
    assert list(saved_state().outbox) == [1]
    assert [receipt.number for receipt in agent.broadcast_many([b"x"] * 3)] == [2, 3, 4]


def test_an_empty_batch_needs_no_room_but_a_valid_name(make_agent):
    agent = make_agent(settings=AgentSettings(outbox_entries=1))
    agent.send("bob", b"x")
    assert agent.send_many("bob", []) == agent.broadcast_many(()) == []
    with pytest.raises(BadAddressee):
        agent.send_many("", [])


def test_a_batch_whose_sync_fails_is_withdrawn_also_from_the_journal(make_agent, tmp_path):
    store = GatedStore()
    agent = make_agent(state=store, journal=tmp_path / "journal")
    agent.send("bob", b"before")
    store.fails = True
    with pytest.raises(StateWriteError):
        agent.send_many("eve", [b"a", b"b", b"c"])
    store.fails = False
    agent.send_many("bob", [b"d", b"e"])
    agent.close(0)
    assert store.bodies() == [b"before", b"d", b"e"]
    assert recorded(tmp_path / "journal") == [(LOST,), *[(SENT, number, 0, 0, "bob") for number in (1, 2, 3)]]


def test_a_crash_during_the_write_leaves_no_part_of_a_batch(make_agent, credential, saved_state):
    file = credential.with_suffix(".state")
    agent = make_agent()
    agent.suspend()
    agent.send("bob", b"before")
    start = file.stat().st_size
    agent.send_many("bob", [b"a", b"b", b"c"])
    for size in reversed(range(start, file.stat().st_size)):
        os.truncate(file, size)
        assert list(saved_state().outbox) == [1]


# ---- receiving ----


def test_a_block_acknowledges_a_batch_at_the_next_call_or_close(make_agent, station, saved_state, tmp_path):
    agent = make_agent(journal=tmp_path / "journal")
    assert agent.receive_many(5, 0) == []
    load(agent, station, 5)
    with agent.reader():
        assert bodies(agent.receive_many(3)) == [b"1", b"2", b"3"] and saved_state().cursor < 1
        assert (bodies(agent.receive_many(3)), saved_state().cursor) == ([b"4", b"5"], 3)
        agent.close()
    assert saved_state().cursor == 5
    assert recorded(tmp_path / "journal")[1:] == [delivery_at(position) for position in range(1, 6)]


def test_an_exception_leaves_the_whole_batch_unacknowledged(make_agent, station, saved_state):
    with pytest.raises(KeyError), make_agent() as agent:
        load(agent, station, 3)
        raise KeyError(agent.receive_many(3))
    assert saved_state().cursor < 1


def test_the_batch_of_a_block_is_parked_and_comes_again_if_it_fails(make_agent, station, parked_bodies):
    def fail():
        with agent.reader():
            agent.receive_many(2)
            with ThreadPoolExecutor(1) as other:
                other.submit(lambda: agent.receive().ack()).result()
            raise KeyError

    agent = make_agent()
    load(agent, station, 4)
    with ThreadPoolExecutor(1) as pool:
        assert isinstance(pool.submit(fail).exception(), KeyError)
    assert parked_bodies() == [b"1", b"2"]
    assert bodies(agent.receive_many(9)) == [b"1", b"2", b"4"]


def test_the_ack_of_a_live_event_covers_nothing(make_agent, station, saved_state):
    def live(body, left):
        return LiveMsg(1, (70, 2), "bob", 7, Kind.BROADCAST, "", left, time.time_ns() // 1_000, body)

    agent = make_agent(acknowledge="manual")
    load(agent, station, 1)
    station.send(live(b"late", 1), live(b"live", 60_000_000))
    station.deliver(1, b"2")
    assert agent.wait_for(lambda: agent.status["in_hand"] == 2, 10)
    events = agent.receive_many(9)
    assert bodies(events) == [b"1", b"live", b"2"]
    events[1].ack()
    assert agent.status["unacknowledged"] == 2
    agent.ack(events)
    assert saved_state().cursor == 2


def test_the_end_of_the_membership_comes_after_the_last_events(make_agent, station):
    agent = make_agent()
    station.welcome(gap=True)
    station.send(Refused("revoked", "this host was revoked"))
    assert agent.wait_for(lambda: agent.status["state"] == "ended", 10)
    assert [type(event).__name__ for event in agent.receive_many(9)] == ["Discontinuity"]
    assert agent.ended_well
    with pytest.raises(AgentEnded, match="revoked"):
        agent.receive_many(9)


@pytest.mark.parametrize(("limit", "error"), [(0, ValueError), (-1, ValueError), (1.0, TypeError), (True, TypeError)])
def test_an_invalid_limit(make_agent, limit, error):
    with pytest.raises(error, match="limit must be"):
        make_agent().receive_many(limit, 0)


def test_batches_with_asyncio_and_a_cancelled_call(credential, station, saved_state):
    async def talk():
        async with AsyncAgent(credential) as agent:
            with pytest.raises(TypeError, match="not one str"):
                await agent.broadcast_many("abc")
            receipts = await agent.send_many("bob", [b"a", b"b"]) + await agent.broadcast_many([b"c"], "t")
            assert [receipt.number for receipt in receipts] == [1, 2, 3]
            assert await agent.receive_many(3, 0) == []
            load(agent.agent, station, 4)
            call = asyncio.create_task(agent.receive_many(3))
            with agent.agent._driver.lock:  # the call starts, but cannot finish yet
                await asyncio.wait([call], timeout=0)
            while agent.agent.status["in_hand"] != 1:  # keeps the loop from seeing the result
                pass
            call.cancel()
            events = await agent.receive_many(9)
            assert bodies(events) == [b"1", b"2", b"3", b"4"]
            await agent.ack(events)
            await agent.close(0)

    asyncio.run(talk())
    assert saved_state().cursor == 4
