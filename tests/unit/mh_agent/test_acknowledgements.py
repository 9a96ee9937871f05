"""Outside a block, an event is acknowledged only by its own `ack`, from any thread and in any order."""

from __future__ import annotations

import asyncio
import itertools
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from types import ModuleType

import pytest

from roamcast.mh_agent import AgentClosed, Message
from roamcast.middleware.mobile_host import parking
from roamcast.middleware.model.host_frames import Ping, Pong

pytestmark = pytest.mark.full


def in_thread(function, *arguments):
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(function, *arguments).result()


@pytest.mark.parametrize(
    "receive",
    [
        lambda agent: list(itertools.islice(agent, 4)),
        lambda agent: list(itertools.islice(agent.drain(), 4)),
        lambda agent: [agent.receive(10) for _ in range(4)],
        lambda agent: agent.receive_many(2, 10) + agent.receive_many(2, 10),
        lambda agent: [in_thread(agent.receive, 10) for _ in range(4)],
        lambda agent: [asyncio.run(asyncio.to_thread(agent.receive, 10)) for _ in range(4)],
    ],
    ids=["iteration", "drain", "receive", "receive_many", "pool", "to_thread"],
)
def test_receiving_and_closing_acknowledge_nothing(loaded, saved_state, parked_bodies, receive):
    with loaded() as agent:
        assert [event.body for event in receive(agent)] == [b"1", b"2", b"3", b"4"]
    assert (saved_state().cursor, parked_bodies()) == (0, [])


@pytest.mark.parametrize("order", list(itertools.permutations(range(3))), ids=str)
def test_the_state_holds_exactly_the_unfinished_events_after_each_ack(loaded, saved_state, parked_bodies, order):
    events = loaded().receive_many(3, 10)
    unfinished = [b"1", b"2", b"3"]
    for index in order:
        in_thread(events[index].ack)
        events[index].ack()
        unfinished.remove(events[index].body)
        assert parked_bodies() + [b"%d" % n for n in range(saved_state().cursor + 1, 4)] == unfinished


def test_one_call_acknowledges_a_list_with_one_write(loaded, saved_state, parked_bodies, monkeypatch):
    agent = loaded()
    events = agent.receive_many(5, 10)
    writes, save = [], agent._driver.state.save
    monkeypatch.setattr(agent._driver.state, "save", lambda facts: (writes.append(facts), save(facts)))
    with agent._driver.lock:
        agent.ack(iter([events[4], Message(), events[0], events[2], events[0]]))
        assert (len(writes), saved_state().cursor, parked_bodies()) == (1, 5, [b"2", b"4"])


@pytest.mark.parametrize("wrong", [None, "text", 7], ids=str)
def test_a_list_with_something_else_acknowledges_nothing(loaded, saved_state, wrong):
    agent = loaded()
    event = agent.receive(10)
    for given in (wrong, [event, wrong]):
        with pytest.raises(TypeError, match="ack takes an event or a list of events"):
            agent.ack(given)
    assert saved_state().cursor == 0


def test_an_event_of_a_closed_agent_cannot_acknowledge_in_the_next_run(loaded, make_agent, saved_state):
    with loaded() as agent:
        event = agent.receive(10)
    with pytest.raises(AgentClosed):
        make_agent(suspended=True).ack([event])
    assert saved_state().cursor == 0


def test_parked_events_come_first_in_every_run_until_they_are_finished(loaded, make_agent, station, parked_bodies):
    with loaded() as agent:
        agent.receive_many(3, 10)[-1].ack()
    for expected in ([b"1", b"2", b"4"], [b"2", b"4"], [b"4"]):
        with make_agent() as agent:
            assert station.welcome(at=3).cursor == 3
            station.deliver(3, b"4")
            events = [agent.receive(10) for _ in expected]
            assert [event.body for event in events] == expected
            events[0].ack()
    assert parked_bodies() == []


def test_a_crash_at_any_byte_neither_loses_nor_repeats_a_parked_event(loaded, credential, saved_state, parked_bodies):
    state = credential.with_suffix(".state")
    with loaded() as agent:
        events = agent.receive_many(2, 10)
        start = state.stat().st_size
        events[1].ack()
    content = state.read_bytes()
    outcomes = set()
    for end in range(start, len(content) + 1):
        state.write_bytes(content[:end])
        outcomes.add((saved_state().cursor, *parked_bodies()))
    assert outcomes == {(0,), (2, b"1")}


def test_a_full_parking_stops_the_delivery_but_no_acknowledgement(loaded, saved_state, parked_bodies, monkeypatch):
    monkeypatch.setattr(parking, "EVENTS_MAX", 2)
    agent = loaded()
    events = agent.receive_many(4, 10)
    events[3].ack()
    assert (saved_state().cursor, parked_bodies()) == (4, [b"1", b"2", b"3"])
    assert agent.receive(0) is None
    with ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(agent.receive, 60)
        agent.ack(events[:2])
        assert waiting.result(10).body == b"5"


def test_further_windows_do_not_let_the_application_hold_ever_more(make_agent, station, monkeypatch):
    monkeypatch.setattr("roamcast.mh_agent.delivery.acknowledgements.EVENTS_MAX", 1)
    agent = make_agent()
    station.welcome(window_entries=2)
    station.deliver(0, b"1", b"2", b"3", b"4")
    events = [agent.receive(10) for _ in range(3)]
    assert agent.receive(0) is None
    events[0].ack()
    assert agent.receive(0).body == b"4"


def test_close_lets_another_thread_finish(loaded, saved_state, monkeypatch):
    monkeypatch.setattr("roamcast.mh_agent.runtime.HANDLER_GRACE_S", 10)
    agent = loaded()
    closer = threading.Thread(target=agent.close)
    for event in agent:
        closer.start()
        assert agent.wait_for(lambda: agent._runtime.receiver.closing, 10)
        event.ack()
    closer.join()
    assert saved_state().cursor == 1


def test_close_removes_finished_parked_events_from_the_file(make_agent, station, credential):
    state = credential.with_suffix(".state")
    with make_agent() as agent:
        station.welcome()
        station.deliver(0, b"confidential", b"2")
        first = agent.receive(10)
        agent.receive(10).ack()
        assert b"confidential" in state.read_bytes()
        first.ack()
    assert b"confidential" not in state.read_bytes()


def answer(station):
    if station.socket.poll(20) and isinstance(station.expect(object), Ping):
        station.send(Pong(2, end=2))


def test_a_drain_waits_for_an_event_that_a_later_one_has_overtaken(make_agent, station):
    agent = make_agent(suspended=True)
    drain, held = agent.drain(60), []
    with ThreadPoolExecutor(1) as pool:
        loop = pool.submit(lambda: [event.ack() if held else held.append(event) for event in drain])
        station.welcome()
        station.deliver(0, b"1", b"2")
        while not agent.status["parked"]:
            answer(station)
        for _ in range(15):
            answer(station)
        assert not loop.done()
        held[0].ack()
        while not loop.done():
            answer(station)
    assert (drain.complete, drain.problem) == (True, None)


def test_a_drain_yields_a_parked_event_again_whose_block_has_failed(make_agent, station):
    def handle():
        with pytest.raises(ValueError), agent.reader():
            next(drain)
            in_thread(agent.receive, 10).ack()
            raise ValueError
        for _ in range(3):  # until the backlog counts as acknowledged
            with pytest.raises(ValueError), agent.reader():
                raise ValueError(next(drain))
        with agent.reader():
            return [event.body for event in drain]

    agent = make_agent(suspended=True)
    drain = agent.drain(20)
    with ThreadPoolExecutor(1) as pool:
        loop = pool.submit(handle)
        station.welcome()
        station.expect(Ping)
        station.deliver(0, b"1", b"2")
        station.send(Pong(2, end=2))
        while not loop.done():
            answer(station)
    assert (loop.result(), drain.complete) == ([b"1"], True)


def test_receiving_works_while_another_thread_is_importing_asyncio(make_agent, station, monkeypatch):
    agent = make_agent()
    station.welcome()
    station.deliver(0, b"1")
    monkeypatch.setitem(sys.modules, "asyncio", ModuleType("asyncio"))
    assert agent.receive(10).body == b"1"
