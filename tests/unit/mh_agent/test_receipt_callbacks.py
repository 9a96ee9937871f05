"""`Receipt.add_done_callback`."""

from __future__ import annotations

import gc
import queue

import pytest

from roamcast.mh_agent import Receipt
from roamcast.middleware.model.host_frames import Data, Refused, Uack


def test_callbacks_run_in_order_may_use_the_agent_and_outlast_a_failing_one(make_agent, station, caplog):
    agent, seen = make_agent(), queue.Queue()
    agent.send("bob", b"1").add_done_callback(lambda receipt: 1 / 0)
    for _ in range(2):
        agent.send("bob", b"x").add_done_callback(lambda done: seen.put((done.number, done.state, agent.flush(10))))
    gc.collect()
    epoch = station.welcome().epoch
    station.expect(Data)
    assert seen.empty()
    station.send(Uack(epoch, 3, 1, 3))
    assert [seen.get(timeout=10) for _ in range(2)] == [(2, "stored", True), (3, "stored", True)]
    agent.close()
    assert seen.empty() and "a receipt's callback failed" in caplog.text


def test_closing_calls_back_for_what_is_still_pending(make_agent):
    agent, seen = make_agent(suspended=True), []
    receipt = agent.send("bob", b"x")
    receipt.add_done_callback(seen.append)
    agent.close()
    receipt.add_done_callback(seen.append)
    assert seen == [receipt, receipt] and receipt.state == "pending"


def test_the_end_of_the_membership_calls_back(make_agent, station):
    agent, seen = make_agent(), queue.Queue()
    station.welcome()
    agent.send("bob", b"x").add_done_callback(seen.put)
    station.send(Refused("version", "too old"))
    assert seen.get(timeout=10).state == "pending"


def test_a_receipt_that_is_done_calls_back_at_once(make_agent):
    seen = []
    make_agent(suspended=True).send("bob", b"x", deadline=1).add_done_callback(seen.append)
    Receipt(state="refused").add_done_callback(seen.append)
    assert [receipt.state for receipt in seen] == ["dropped", "refused"]


def test_a_coroutine_function_is_refused():
    async def never_awaited(receipt):
        pass

    with pytest.raises(TypeError, match="plain function"):
        Receipt().add_done_callback(never_awaited)
