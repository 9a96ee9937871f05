"""Sending calls with an idempotency key, against a scripted station."""

from __future__ import annotations

import asyncio
import queue
import uuid

import pytest

from roamcast.mh_agent import (
    AgentClosed,
    AgentEnded,
    AgentSettings,
    AsyncAgent,
    BadAddressee,
    Message,
    OutboxFull,
    StateLost,
    StateWriteError,
)
from roamcast.mh_agent.cli import main
from roamcast.middleware.mobile_host.state import FAILED_MAX
from roamcast.middleware.model.host_frames import Data, Hello, Rejected, Replaced, Reset, Uack
from tests.unit.mh_agent.stores import GatedStore, RepairableStore, Store
from tests.unit.mh_agent.sync_faults import behind_a_sync, fail_the_sync_after_the_next

CALLS = {
    "send": lambda agent, body, **key: agent.send("bob", body, **key),
    "broadcast": lambda agent, body, **key: agent.broadcast(body, **key),
    "publish": lambda agent, body, **key: agent.publish("news", body, **key),
    "reply": lambda agent, body, **key: agent.reply(("bob", 7, 1), body, **key),
    "send_many": lambda agent, body, **key: agent.send_many("bob", [body] * len(body), **key),
    "broadcast_many": lambda agent, body, **key: agent.broadcast_many([body] * len(body), **key),
}


def send(agent, key, body=b"", **options):
    return agent.send("bob", body, idempotency_key=key, **options)


def described(result):
    return [(receipt.key, receipt.repeated) for receipt in (result if isinstance(result, list) else [result])]


def attach(agent, station, last_number=0):
    agent.resume()
    epoch = station.welcome(last_number=last_number).epoch
    assert agent.wait_for(lambda: agent.status["state"] == "open", 10)
    return epoch


def confirm(agent, station, epoch, number):
    station.send(Uack(epoch, number, 1, number))
    assert agent.flush(10)


@pytest.mark.parametrize("call", CALLS.values(), ids=CALLS)
def test_the_first_call_wins_in_this_run_and_the_next(make_agent, credential, saved_state, call):
    agent = make_agent(suspended=True)
    first = call(agent, b"one", idempotency_key="k")
    queued, repeats = saved_state().outbox, [(key, True) for key, _ in described(first)]
    assert described(call(agent, b"other", idempotency_key="k")) == repeats
    assert not any(repeated for _, repeated in described(first))
    agent.close()

    async def next_run():
        async with AsyncAgent(credential, suspended=True) as agent:
            return await call(agent, b"other", idempotency_key="k")

    for _ in ("from the log", "from the snapshot"):
        assert described(asyncio.run(next_run())) == repeats
    assert saved_state().outbox == queued


def test_both_receipts_follow_the_outcome(make_agent, station):
    agent = make_agent()
    epoch = attach(agent, station)
    first, repeat = send(agent, "held"), send(agent, "held")
    send(agent, "dropped")
    called = queue.Queue()
    send(agent, "dropped").add_done_callback(called.put)
    station.send(Rejected(epoch, 2, 1, 2, "no"), Uack(epoch, 2, 1, 2))
    assert (repeat.wait(10), first.state, repeat.id) == ("stored", "stored", first.id)
    done = called.get(timeout=10)
    assert (done.state, done.reason, done.repeated) == ("refused", "no", True)
    agent.close()
    agent = make_agent(suspended=True)
    assert [send(agent, key).state for key in ("held", "dropped")] == ["stored", "refused"]
    assert agent.status["outbox"] == 0 and not agent.receipt(first.key).repeated


@pytest.mark.full
def test_an_expired_message_keeps_its_key_and_a_forgotten_outcome_is_unknown(make_agent, station):
    agent = make_agent(state=None)
    assert send(agent, "k", ttl=1e-6).wait(10) == "expired"
    assert send(agent, "k", ttl=60).state == "expired"
    epoch = attach(agent, station)
    confirm(agent, station, epoch, 1)
    later = agent.send_many("bob", [b""] * FAILED_MAX)
    for receipt in later:
        station.expect(Data)
        station.send(Rejected(epoch, receipt.number, 1, receipt.number, "no"))
    confirm(agent, station, epoch, later[-1].number)
    assert (send(agent, "k").state, agent.status["outbox"]) == ("unknown", 0)


def test_pending_keys_and_the_newest_are_remembered(make_agent, station, saved_state):
    settings = AgentSettings(idempotency_keys=2)
    agent = make_agent(settings=settings, suspended=True)
    assert not any(send(agent, key).repeated for key in "abcd")
    agent.close()
    agent = make_agent(settings=settings)
    assert all(send(agent, key).repeated for key in "abcd")
    epoch = attach(agent, station)
    confirm(agent, station, epoch, agent.send_many("bob", [b"without a key"] * 3)[-1].number)
    assert [send(agent, key).repeated for key in "dca"] == [True, True, False]
    assert len(saved_state().keys) == 3
    agent.close(0)
    agent = make_agent(settings=settings, suspended=True)
    assert [send(agent, key).number for key in "adc"] == [8, 4, 9]


@pytest.mark.full
def test_the_state_stays_bounded_however_many_and_long_the_keys_are(make_agent, station, monkeypatch):
    monkeypatch.setattr("roamcast.mh_agent.state.log.COMPACT_BYTES", 2_000)
    options = {"state": RepairableStore(), "settings": AgentSettings(idempotency_keys=20)}
    agent = make_agent(**options)
    epoch = attach(agent, station)
    keys = [str(number).rjust(1_024) for number in range(200)]
    for start in range(0, 200, 10):
        confirm(agent, station, epoch, max(send(agent, key).number for key in keys[start : start + 10]))
        assert len(options["state"].written) < 3_000
    agent.close()
    agent = make_agent(suspended=True, **options)
    assert [send(agent, key).repeated for key in keys[:-22:-1]] == [True] * 20 + [False]


def test_a_call_that_queues_nothing_does_not_use_its_key(make_agent):
    agent = make_agent(suspended=True, settings=AgentSettings(outbox_entries=1))
    assert agent.send_many("bob", [], idempotency_key="k") == []
    with pytest.raises(BadAddressee):
        agent.send("", b"", idempotency_key="k")
    with pytest.raises(OutboxFull):
        agent.send_many("bob", [b"", b""], idempotency_key="k")
    assert not send(agent, "k").repeated
    assert send(agent, "k").repeated, "a repeat needs no room"
    agent.close()
    with pytest.raises(AgentClosed):
        send(agent, "k")


@pytest.mark.parametrize("restart", [False, True])
def test_a_failed_write_frees_its_key_and_evicts_no_other(make_agent, station, restart):
    store, settings = RepairableStore(), AgentSettings(idempotency_keys=1)
    agent = make_agent(state=store, settings=settings)
    confirm(agent, station, attach(agent, station), send(agent, "saved").number)
    agent.suspend()
    store.fails = True
    for _ in range(2):
        with pytest.raises(StateWriteError):
            send(agent, "failed")
        assert send(agent, "saved").state == "stored"
    store.fails = False
    assert agent.send("bob", b"takes the freed number").number == 2
    if restart:
        agent.close()
        agent = make_agent(state=store, settings=settings, suspended=True)
    assert [send(agent, key).number for key in ("saved", "failed")] == [1, 3]


@pytest.mark.parametrize("trouble", [None, StateWriteError, OutboxFull])
def test_threads_that_wait_with_one_key_share_one_fate(make_agent, trouble):
    store = GatedStore()
    agent = make_agent(
        state=store, suspended=True, settings=AgentSettings(outbox_entries=1 if trouble is OutboxFull else 2)
    )
    with behind_a_sync(agent, store, lambda body: send(agent, "k", body)) as calls:
        if trouble is StateWriteError:
            fail_the_sync_after_the_next(store, OSError("broken"))
    if trouble is None:
        assert (
            sorted((call.result().number, call.result().repeated) for call in calls) == [(2, False)] + [(2, True)] * 7
        )
        assert len(store.bodies()) == 2
    else:
        assert {type(call.exception()) for call in calls} == {trouble}
        assert store.bodies() == [b"first"] and not store.image().keys


def test_the_repeat_of_a_cancelled_call_waits_for_its_sync(credential):
    store = GatedStore()

    async def run():
        async with AsyncAgent(credential, state=store, suspended=True) as agent:
            store.gate.shut()
            first = asyncio.create_task(send(agent, "k", b"first"))
            await asyncio.to_thread(store.gate.await_caller)
            first.cancel()
            repeat = asyncio.create_task(send(agent, "k", b"second"))
            done, _ = await asyncio.wait([repeat], timeout=0.05)
            store.gate.open()
            assert not done and (await repeat).repeated and store.bodies() == [b"first"]

    asyncio.run(run())


def test_a_repeat_is_durable_if_the_first_call_was_killed_before_its_sync(make_agent):
    killed, store = Store(), Store()
    send(make_agent(state=killed, suspended=True), "k")
    store.written, store.load = killed.written, lambda: store.written
    assert send(make_agent(state=store, suspended=True), "k").repeated
    assert len(store.image().outbox) == 1


def test_a_failed_deferred_sync_keeps_the_key_with_its_message(make_agent):
    store = RepairableStore()
    agent = make_agent(state=store, suspended=True, sync="deferred")
    store.fails = True
    send(agent, "k")
    assert agent.wait_for(lambda: agent.status["problem"], 10)
    assert send(agent, "k").repeated
    assert not store.image().keys and not store.image().outbox, "a loss of power takes both"
    store.fails = False
    agent.close()
    assert len(store.image().keys) == len(store.image().outbox) == 1


@pytest.mark.full
def test_a_write_that_is_torn_at_any_byte_leaves_key_and_batch_or_neither(make_agent):
    whole = RepairableStore()
    agent = make_agent(state=whole, suspended=True)
    start = len(whole.written)
    agent.send_many("bob", [b"1", b"2"], idempotency_key="k")
    for end in range(start, len(whole.written) + 1):
        torn = GatedStore()
        torn.durable = whole.written[:end]
        with make_agent(state=torn, suspended=True) as agent:
            assert agent.send_many("bob", [b"1", b"2"], idempotency_key="k")[0].repeated == (end == len(whole.written))
        assert torn.bodies() == [b"1", b"2"]


@pytest.mark.parametrize(("known", "states"), [(2, ["unknown", "pending"]), (9, ["unknown", "unknown"])])
def test_keys_follow_their_messages_into_a_new_incarnation(make_agent, station, known, states):
    with make_agent(suspended=True) as backup:
        send(backup, "doubtful")
        backup.send_many("bob", [b"", b""], idempotency_key="batch")
    agent = make_agent()
    doubtful, unsent, repeat = send(agent, "doubtful"), send(agent, "unsent"), send(agent, "unsent")
    station.send(Reset(station.expect(Hello).epoch, known))
    assert isinstance(agent.receive(10), StateLost)
    assert repeat.key == unsent.key == ("ada", int(agent.status["incarnation"], 16), 1 + states.count("pending"))
    confirm(agent, station, attach(agent, station), unsent.number)
    assert (doubtful.state, repeat.state) == ("unknown", "stored")
    for _ in ("from memory", "from the log", "from the snapshot"):
        batch = agent.send_many("bob", [], idempotency_key="batch")
        assert [receipt.state for receipt in batch] == [state.replace("pending", "stored") for state in states]
        assert (send(agent, "doubtful").state, send(agent, "unsent").key) == ("unknown", unsent.key)
        agent.close(0)
        agent = make_agent(suspended=True)


def test_a_replaced_agent_answers_repeats_and_keeps_its_keys_when_it_rejoins(make_agent, station):
    agent = make_agent()
    first = send(agent, "k")
    station.expect(Hello)
    station.send(Replaced(0))
    assert first.wait(10) == send(agent, "k").state == "refused"
    with pytest.raises(AgentEnded):
        send(agent, "new")
    agent.rejoin()
    assert (send(agent, "k").state, agent.status["outbox"]) == ("pending", 1)


def test_an_agent_without_state_remembers_keys_for_one_run(make_agent):
    for _ in range(2):
        with make_agent(state=None, suspended=True) as agent:
            assert [send(agent, "k").repeated for _ in range(2)] == [False, True]


def test_invalid_keys_and_settings(make_agent):
    agent = make_agent(suspended=True)
    for key in (0, b"k", uuid.UUID(int=1), ("bob", 7, 1)):
        with pytest.raises(TypeError, match="key_text"):
            send(agent, key)
    for key in ("", "é" * 513, "\ud800"):
        with pytest.raises(ValueError, match="idempotency_key"):
            send(agent, key)
    with pytest.raises(ValueError, match="live message"):
        send(agent, "k", deadline=1)
    assert agent.status["outbox"] == 0
    for count, error in ((-1, ValueError), (None, TypeError), (True, TypeError)):
        with pytest.raises(error, match="idempotency_keys"):
            make_agent(settings=AgentSettings(idempotency_keys=count))


def test_the_text_of_a_key():
    assert Message(key=("bob", 255, 3)).key_text == "bob/255/3"


def test_the_command_can_be_repeated(credential, saved_state, capsys):
    command = ["send", str(credential), "--timeout", "0.01", "--idempotency-key"]
    for audience, is_repeat in ((["--all"], False), (["--to", "bob"], True)):
        assert main([*command, "k", *audience, "hello"]) == 4
        assert ("repeated" in capsys.readouterr().err) == is_repeat
    assert len(saved_state().outbox) == 1
    for wrong in ([""], ["k", "--deadline", "1"]):
        with pytest.raises(SystemExit, match="2"):
            main([*command, *wrong, "--all", "hello"])
