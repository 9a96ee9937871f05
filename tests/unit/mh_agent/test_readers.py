"""An event is acknowledged only when the code that received it has finished."""

from __future__ import annotations

import contextlib
import functools
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from traceback import walk_tb
from zlib import crc32

import cbor2
import pytest

from roamcast.mh_agent import Agent
from roamcast.mh_agent.delivery import acknowledgements
from roamcast.mh_agent.state.file import StateFile
from roamcast.mh_agent.state.log import StateLog
from roamcast.middleware.mobile_host import parking
from roamcast.middleware.mobile_host.state import Parked
from roamcast.middleware.model.rows import entry
from roamcast.transport.wire.cbor import encode

pytestmark = pytest.mark.full


@contextlib.contextmanager
def busy_reader(agent):
    """Keep a thread busy with the next event; it acknowledges that at the end."""
    steps = threading.Barrier(2, timeout=10)

    def read():
        event = agent.receive(10)
        steps.wait()
        steps.wait()
        event.ack()

    with ThreadPoolExecutor(1) as pool:
        pool.submit(read)
        steps.wait()
        yield
        steps.wait()


@pytest.mark.parametrize("error", [ValueError, KeyboardInterrupt, SystemExit])
@pytest.mark.parametrize("events", [iter, lambda agent: agent.drain()], ids=["iteration", "drain"])
def test_close_during_an_exception_does_not_acknowledge(loaded, saved_state, error, events):
    agent = loaded()
    with pytest.raises(error):
        try:
            for event in events(agent):
                if event.body == b"2":
                    raise error
        finally:
            agent.close()
    assert saved_state().cursor == 1


def test_an_ordinary_close_acknowledges(loaded, saved_state):
    agent = loaded()
    agent.receive(10)
    agent.close()
    assert saved_state().cursor == 1


def test_an_exception_older_than_the_event_does_not_count(loaded, saved_state):
    try:
        raise ValueError
    except ValueError:
        with loaded() as agent:
            agent.receive(10)
    assert saved_state().cursor == 1


@pytest.mark.parametrize("mode", ["auto", "manual"])
def test_a_reader_does_not_acknowledge_for_another(loaded, saved_state, parked_bodies, mode):
    agent = loaded(acknowledge=mode)
    with busy_reader(agent):
        events = list(iter(lambda: agent.receive(0), None))
        if mode == "manual":
            events[-1].ack()
        assert (len(events), saved_state().cursor, parked_bodies()) == (5, 6, [b"1"])
    assert (saved_state().cursor, parked_bodies()) == (6, [])


def test_parked_events_come_first_in_every_run_until_they_are_finished(loaded, make_agent, station, parked_bodies):
    agent = loaded()
    with busy_reader(agent), busy_reader(agent):
        agent.receive(10)
        agent.close(0)
    for expected in ([b"1", b"2", b"4"], [b"2", b"4"], [b"4"]):
        with make_agent(acknowledge="manual") as agent:
            assert station.welcome(at=3).cursor == 3
            station.deliver(3, b"4")
            events = [agent.receive(10) for _ in expected]
            assert [event.body for event in events] == expected
            events[0].ack()
    assert parked_bodies() == []


def test_a_crash_at_any_byte_neither_loses_nor_repeats_a_parked_event(loaded, credential, saved_state, parked_bodies):
    state = credential.with_suffix(".state")
    agent = loaded()
    with busy_reader(agent):
        start = state.stat().st_size
        agent.receive(10)
        agent.close(0)
    content = state.read_bytes()
    outcomes = set()
    for end in range(start, len(content) + 1):
        state.write_bytes(content[:end])
        outcomes.add((saved_state().cursor, *parked_bodies()))
    assert outcomes == {(0,), (2, b"1")}


def test_a_reader_that_holds_back_others_is_reported(make_agent, station, credential, saved_state, monkeypatch, caplog):
    monkeypatch.setattr(acknowledgements, "BLOCKED_AFTER", 0)
    with contextlib.closing(StateLog(StateFile(credential.with_suffix(".state")), encode, cbor2.loads, crc32)) as state:
        state.save(tuple(Parked(key, (1,)) for key in range(1, parking.EVENTS_MAX + 1)))  # each a Discontinuity
    agent = make_agent(acknowledge="manual")
    station.welcome()
    station.deliver(0, b"1", b"2")
    run_in_thread(lambda: [agent.receive(10) for _ in range(parking.EVENTS_MAX)])
    with busy_reader(agent):
        assert agent.status["problem"] is None
        agent.receive(10).ack()
        assert "call ack()" in agent.status["problem"]
        assert saved_state().cursor < 1
    assert saved_state().cursor == 2
    assert agent.status["problem"] is None
    assert caplog.text.count("holds back") == 1


def test_close_does_not_acknowledge_for_a_busy_thread(loaded, saved_state):
    agent = loaded()
    with busy_reader(agent):
        agent.close(0)
    assert saved_state().cursor == 0


def test_close_lets_a_handler_finish(loaded, saved_state, monkeypatch):
    monkeypatch.setattr("roamcast.mh_agent.runtime.HANDLER_GRACE_S", 10)
    agent = loaded()
    closer = threading.Thread(target=agent.close)
    for _ in agent:
        closer.start()
        assert agent.wait_for(lambda: agent._runtime.receiver.closing, 10)
    closer.join()
    assert saved_state().cursor == 1


def run_in_thread(function):
    thread = threading.Thread(target=function)
    thread.start()
    thread.join()


def run_in_pool(function):
    with ThreadPoolExecutor(1) as pool:
        pool.submit(function)


@pytest.mark.filterwarnings("ignore::pytest.PytestUnhandledThreadExceptionWarning")
@pytest.mark.parametrize("run", [run_in_thread, run_in_pool])
@pytest.mark.parametrize("mode", ["auto", "manual"])
def test_the_event_of_a_failed_reader_comes_again(loaded, saved_state, run, mode):
    agent = loaded(acknowledge=mode)

    def fail():
        with contextlib.nullcontext():
            raise ValueError(agent.receive(10))

    run(fail)
    event = agent.receive(10)
    assert event.body == b"1"
    event.ack()
    run(fail)
    agent.close()
    assert saved_state().cursor == 1


@pytest.mark.parametrize("run", [run_in_thread, run_in_pool])
def test_threads_that_fetch_one_event_each_count_as_one_reader(loaded, saved_state, run):
    agent = loaded()
    bodies = []
    for _ in range(3):
        run(lambda: bodies.append(agent.receive(10).body))
    assert (bodies, saved_state().cursor) == ([b"1", b"2", b"3"], 2)
    agent.close()
    assert saved_state().cursor == 3


@pytest.mark.parametrize("run", [run_in_thread, run_in_pool])
def test_a_job_does_not_acknowledge_what_an_earlier_job_left(loaded, saved_state, parked_bodies, run):
    with loaded(acknowledge="manual") as agent:
        for _ in range(2):
            run(lambda: agent.receive(10))
            run(lambda: agent.receive(10).ack())
        assert agent.status["parked"] == 2
    assert (saved_state().cursor, parked_bodies()) == (4, [b"1", b"3"])


@pytest.mark.parametrize("last", [2, 3])
def test_events_fetched_by_helpers_are_acknowledged_as_a_batch(loaded, saved_state, parked_bodies, last):
    agent = loaded(acknowledge="manual")
    with ThreadPoolExecutor(1) as pool:
        events = [pool.submit(agent.receive, 10).result() for _ in range(3)]
        events[last - 1].ack()
    assert (saved_state().cursor, parked_bodies()) == (last, [])


def test_close_removes_finished_parked_events_from_the_file(make_agent, station, credential):
    state = credential.with_suffix(".state")
    with make_agent() as agent:
        station.welcome()
        station.deliver(0, b"confidential", b"2")
        with busy_reader(agent):
            agent.receive(10).ack()
            assert b"confidential" in state.read_bytes()
    assert b"confidential" not in state.read_bytes()


def test_drain_names_a_missing_acknowledgement(loaded, caplog):
    agent = loaded(acknowledge="manual")
    agent.receive(10)
    assert list(agent.drain(0)) == []
    assert "drain timed out: events were received and not acknowledged" in caplog.text


class Closer:
    def __init__(self, agent):
        self.agent = agent

    def __call__(self, *_):
        self.agent.close()


@pytest.mark.parametrize(
    "handler_of",
    [lambda agent: lambda *_: agent.close(), Closer, lambda agent: functools.partial(Closer(agent), 1)],
    ids=["function", "object", "partial"],
)
def test_close_in_a_signal_handler_does_not_acknowledge(loaded, saved_state, handler_of):
    agent = loaded()
    previous = signal.signal(signal.SIGUSR1, handler_of(agent))
    try:
        for _ in agent:
            signal.raise_signal(signal.SIGUSR1)
    finally:
        signal.signal(signal.SIGUSR1, previous)
    assert saved_state().cursor == 0


@pytest.mark.parametrize(("ending", "position"), [("pass", 1), ("raise ValueError", 0)])
def test_close_in_an_exit_handler(credential, station, saved_state, ending, position):
    program = f"""
import atexit, sys
from roamcast.mh_agent import Agent
agent = Agent(sys.argv[1])
atexit.register(agent.close)
print(agent.receive(10).body)
{ending}
"""
    with subprocess.Popen([sys.executable, "-c", program, credential], stdout=subprocess.PIPE) as process:
        station.welcome()
        station.deliver(0, b"1")
        assert process.communicate(timeout=20)[0] == b"b'1'\n"
    assert entry(saved_state().token.acked, 2) == position


def test_drain_reports_a_timeout(make_agent, station, caplog):
    station.socket.close()
    events = make_agent().drain(0.1)
    assert list(events) == []
    assert not events.complete
    assert "drain timed out" in caplog.text


def test_a_failed_consumer_of_a_delegating_generator_acknowledges_nothing(credential, station, saved_state):
    def events():
        with Agent(credential) as agent:
            station.welcome()
            station.deliver(0, b"1", b"2")
            assert agent.wait_for(lambda: agent.status["in_hand"] == 2, float("inf"))
            yield from agent

    with pytest.raises(ValueError, match="handler"):
        for event in events():
            if event.body == b"2":
                raise ValueError("handler")
    assert saved_state().cursor == 1


def test_a_failed_job_keeps_the_locals_of_its_traceback(loaded):
    agent = loaded()

    def fail():
        event = agent.receive(10)
        raise ValueError(event)

    with ThreadPoolExecutor(1) as pool:
        traceback = pool.submit(fail).exception().__traceback__
    assert agent.receive(10).body == b"1"
    *_, (frame, _) = walk_tb(traceback)
    assert frame.f_locals["event"].body == b"1"


def test_the_event_of_a_failed_job_in_the_pool_of_anyio_comes_again(loaded):
    anyio = pytest.importorskip("anyio")
    agent = loaded()

    def fail():
        raise ValueError(agent.receive(10))

    async def main():
        with pytest.raises(ValueError):
            await anyio.to_thread.run_sync(fail)
        return await anyio.to_thread.run_sync(agent.receive, 10)

    assert anyio.run(main).body == b"1"
