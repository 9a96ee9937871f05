"""A state that cannot be written for a while, and one that is damaged."""

from __future__ import annotations

import contextlib
import os
import resource

import pytest

from roamcast.mh_agent import Agent, StateError, StateWriteError
from roamcast.middleware.model.host_frames import Ack, Data, Hello
from tests.unit.mh_agent.sync_faults import failing_sync

pytestmark = pytest.mark.usefixtures("quick_repair")


@contextlib.contextmanager
def size_limit(size=0):
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (size, limits[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)


@pytest.mark.parametrize("fault", [size_limit, lambda: size_limit(1_000), failing_sync], ids=["full", "torn", "sync"])
def test_a_failed_send_is_never_sent_and_the_agent_continues(make_agent, station, saved_state, fault):
    agent = make_agent()
    station.welcome()
    agent.send("bob", b"before")
    station.expect(Data)
    with fault():
        with pytest.raises(StateWriteError, match=r"File too large|Input/output"):
            agent.send("bob", bytes(2_000))
        assert list(saved_state().outbox) == [1]
    assert agent.send("bob", b"after").number == 2
    assert [body for _, body, _ in saved_state().outbox.values()] == [b"before", b"after"]
    station.welcome(last_number=1)
    station.expect(Data)
    assert [frame.body for frame in station.received if isinstance(frame, Data)] == [b"before", b"after"]


@pytest.mark.parametrize("fault", [size_limit, failing_sync])
def test_a_failure_in_the_background_pauses_the_agent(make_agent, station, fault):
    agent = make_agent()
    hello = station.expect(Hello)
    with fault():
        station.accept(hello)
        assert agent.wait_for(lambda: "cannot be written" in (agent.status["problem"] or ""), 10)
        assert agent.receive(0.1) is None
        with pytest.raises(StateWriteError):
            agent.send("bob", b"x")
        assert agent.status["outbox"] == 0
    station.welcome()
    assert not any(isinstance(frame, Ack) for frame in station.received)
    station.deliver(0, b"1")
    assert agent.receive(10).body == b"1"
    assert agent.status["problem"] is None


def test_a_failed_acknowledgement_is_saved_later(make_agent, station, saved_state):
    agent = make_agent(acknowledge="manual")
    station.welcome()
    station.deliver(0, b"1")
    event = agent.receive(10)
    with size_limit(), pytest.raises(StateWriteError):
        event.ack()
    assert station.expect(Hello).cursor == saved_state().cursor == 1


def test_a_failed_compaction_fails_no_call(make_agent, credential, saved_state):
    agent = make_agent()
    credential.with_suffix(".state.new").mkdir()
    for _ in range(6):
        agent.broadcast(bytes(250_000))
    assert len(saved_state().outbox) == 6


def test_damage_before_intact_records_is_an_error_and_the_file_is_kept(make_agent, credential):
    file = credential.with_suffix(".state")
    agent = make_agent()
    agent.suspend()
    ends = []
    for number in range(10):
        agent.send("bob", b"mail %d" % number)
        ends.append(file.stat().st_size)
    agent.close()
    intact = file.read_bytes()
    for bit in range(8 * ends[1], 8 * ends[2]):
        for content in (intact, intact[:-3]):
            damaged = bytearray(content)
            damaged[bit // 8] ^= 1 << bit % 8
            file.write_bytes(damaged)
            with pytest.raises(StateError, match=r"ada\.state is damaged"):
                Agent(credential)
            assert file.read_bytes() == damaged


def test_a_torn_message_that_contains_records_is_no_damage(make_agent, credential):
    file = credential.with_suffix(".state")
    agent = make_agent()
    agent.suspend()
    agent.send("bob", b"first")
    agent.send("bob", file.read_bytes() + b"the rest")
    agent.close()
    os.truncate(file, file.stat().st_size - 4)
    assert make_agent().status["outbox"] == 1
