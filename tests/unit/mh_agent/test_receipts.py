"""The outcomes of messages from earlier runs, against a scripted station."""

from __future__ import annotations

import asyncio
import json

import pytest

from roamcast.mh_agent import AsyncAgent, StateLost
from roamcast.mh_agent.receipt import Receipt, Receipts
from roamcast.middleware.mobile_host.state import FAILED_MAX
from roamcast.middleware.model.host_frames import Data, Hello, Msg, Rejected, Reset, Uack
from roamcast.middleware.model.rows import Item, Kind


def outcomes(agent, keys):
    return [(receipt.state, receipt.reason) for receipt in map(agent.receipt, keys)]


def send(agent, station, count):
    """Attach, and send messages that the station has not answered yet. Return the epoch and their keys."""
    epoch = station.welcome().epoch
    keys = [receipt.key for receipt in agent.send_many("bob", [b""] * count)]
    for _ in keys:
        station.expect(Data)
    return epoch, keys


def test_every_outcome_is_known_after_restarts(make_agent, station):
    agent = make_agent()
    epoch, keys = send(agent, station, 4)
    station.send(Rejected(epoch, 2, 1, 2, "no member host 'bob'"), Uack(epoch, 3, 1, 3))
    assert agent.receipt(keys[2]).wait(10) == "stored"
    agent.suspend()
    keys = json.loads(json.dumps([*keys, agent.send("bob", b"offline").key]))
    agent.close(0)

    agent = make_agent()
    refused = ("refused", "no member host 'bob'")
    assert outcomes(agent, keys[3:]) == [("pending", "")] * 2
    listed = agent.receipts()
    assert listed[-1] is agent.receipt(keys[4]) and listed[0].key == tuple(keys[1])
    station.welcome(last_number=4, absent=(3, 4))
    assert listed[-2].wait(10) == "unknown"
    agent.close(0)

    agent = make_agent()
    assert outcomes(agent, keys) == [("stored", ""), refused, ("lost", ""), ("unknown", ""), ("pending", "")]
    assert [receipt.number for receipt in agent.receipts()] == [2, 3, 4, 5]
    assert agent.receive(0) is None, "there is no new event"


@pytest.mark.parametrize("ending", ["suspend", "close"])
def test_a_stored_message_is_not_pending_again_in_the_next_run(make_agent, station, saved_state, ending):
    agent = make_agent()
    epoch, keys = send(agent, station, 1)
    station.send(Uack(epoch, 1, 1, 1))
    assert agent.flush(10)
    getattr(agent, ending)()
    assert not saved_state().outbox
    agent.close(0)
    assert outcomes(make_agent(), keys) == [("stored", "")]


def test_a_refusal_that_arrives_in_a_later_run_updates_the_receipt(make_agent, station, credential):
    agent = make_agent()
    epoch, (key,) = send(agent, station, 1)
    station.send(Uack(epoch, 1, 1, 1))
    assert agent.flush(10)
    agent.close(0)

    async def run():
        async with AsyncAgent(credential) as agent:
            receipt = await agent.receipt(key)
            station.welcome(last_number=1)
            station.send(Msg(0, 1, ((1, Item(1, 1, *key, Kind.REFUSED, b"over quota")),)))
            assert await agent.wait_for(lambda: receipt.state == "refused", 10)
            assert await agent.receipts() == [receipt]

    asyncio.run(run())
    assert outcomes(make_agent(), [key]) == [("refused", "over quota")]


def test_an_old_key_finds_a_renumbered_message(make_agent, station):
    agent = make_agent()
    _, (in_transit,) = send(agent, station, 1)
    agent.suspend()
    unsent = agent.send("bob", b"offline").key
    agent.resume()
    station.send(Reset(station.expect(Hello).epoch))
    assert isinstance(agent.receive(10), StateLost)
    agent.close(0)

    agent = make_agent()
    assert outcomes(agent, [in_transit, unsent]) == [("unknown", ""), ("pending", "")]
    assert agent.receipt(unsent).key == ("ada", int(agent.status["incarnation"], 16), 1)


def test_a_forgotten_failure_is_not_reported_as_stored(make_agent, station, saved_state):
    agent = make_agent()
    epoch = station.welcome().epoch
    keys = []
    for count in (FAILED_MAX, 2):
        receipts = agent.send_many("bob", [b""] * count)
        keys += [receipt.key for receipt in receipts]
        for receipt in receipts:
            station.expect(Data)
            if receipt.number <= FAILED_MAX + 1:
                station.send(Rejected(epoch, receipt.number, 1, receipt.number, "no"))
        station.send(Uack(epoch, receipts[-1].number, 1, 1))
        assert agent.flush(10)
    agent.close(0)
    assert len(saved_state().failed) == FAILED_MAX
    assert outcomes(make_agent(), [keys[0], keys[1], keys[-1]]) == [("unknown", ""), ("refused", "no"), ("stored", "")]


def test_keys_that_this_state_never_gave(make_agent):
    agent = make_agent()
    name, incarnation, _ = agent.send("bob", b"").key
    assert outcomes(agent, [(name, incarnation, 2), (name, incarnation ^ 1, 1)]) == [("unknown", "")] * 2
    with pytest.raises(ValueError, match="only its sender"):
        agent.receipt(("bob", 1, 1))
    for key in (None, 1, "ada", ("ada", "1", 1)):
        with pytest.raises(TypeError, match="a key is"):
            agent.receipt(key)


def test_the_index_keeps_held_receipts_and_does_not_grow_with_freed_ones():
    index, held = Receipts(), []
    for number in range(1, 20_001):
        index.add(receipt := Receipt(number=number))
        if number % 100 == 0:
            held.append(receipt)
    assert all(index.get(each.number) is each for each in held) and index.get(19_999) is None
    assert len(index._references) <= 1_024
