"""An agent releases its resources when it fails to open, is interrupted, or cannot save its state on closing."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import threading

import pytest

from roamcast.mh_agent import Agent, AgentClosed, AgentSettings, StateError
from roamcast.mh_agent.state.file import MAGIC
from roamcast.middleware.model.host_frames import Ack, Data, Hello
from tests.unit.interrupts import interrupt_everywhere
from tests.unit.mh_agent.stores import MinimalStore

pytestmark = pytest.mark.full


@pytest.mark.parametrize("content", [MAGIC + bytes(50), b"something else"])
def test_damaged_state_is_not_locked_by_the_agent_that_refused_it(make_agent, credential, content):
    file = credential.with_suffix(".state")
    file.write_bytes(content)
    for _ in range(2):
        with pytest.raises(StateError, match=r"damaged|no agent state"):
            Agent(credential)
    file.unlink()
    assert make_agent().broadcast(b"x").number == 1


def test_a_failed_open_releases_everything(make_agent, station, monkeypatch):
    def no_thread(thread: threading.Thread) -> None:
        raise RuntimeError("can't start new thread")

    first = make_agent()
    station.expect(Hello)  # otherwise the station could accept this connection between the two counts
    first.close()
    before = len(os.listdir("/dev/fd"))
    with monkeypatch.context() as patch, pytest.raises(RuntimeError, match="new thread"):
        patch.setattr(threading.Thread, "start", no_thread)
        make_agent()
    assert len(os.listdir("/dev/fd")) <= before  # an earlier test's descriptor may close meanwhile
    make_agent()


def test_a_failed_final_write_still_releases_the_state(make_agent, station, credential, monkeypatch):
    def no_room(number: int) -> None:
        raise OSError(28, "No space left on device")

    # Without an ACK or a PING in the background, the acknowledgement is first synced by `close`.
    agent = make_agent(acknowledge="manual", settings=AgentSettings(ack_delay=1 << 50, ping_active=1 << 50))
    station.welcome()
    station.deliver(0, b"1")
    agent.receive(10).ack()
    with monkeypatch.context() as patch, pytest.raises(AgentClosed, match="No space"):
        patch.setattr(os, "fsync", no_room)
        agent.close()
    assert not agent._driver._thread.is_alive()
    make_agent()


LISTENER = """
import os, signal, sys, threading
from roamcast.mh_agent import Agent

def join(thread, timeout=None):
    if sys.argv[2] == "again":
        os.kill(os.getpid(), signal.SIGINT)
    joined(thread, timeout)

joined, threading.Thread.join = threading.Thread.join, join
with Agent(sys.argv[1]) as agent:
    for event in agent:
        print(event.body.decode(), flush=True)
"""


@pytest.mark.parametrize("times", ["once", "again"])
def test_interrupt_ends_the_program_by_one_traceback(credential, station, times):
    """Also if a second interrupt hits the wait for the agent's thread."""
    program = subprocess.Popen(
        [sys.executable, "-c", LISTENER, credential, times], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    )
    station.welcome()
    station.deliver(0, b"1")
    assert program.stdout.readline() == "1\n"
    program.send_signal(signal.SIGINT)
    _, text = program.communicate(timeout=10)
    assert program.returncode == -signal.SIGINT
    assert text.count("Traceback") == 1 and text.endswith("KeyboardInterrupt\n")


def read_in_a_block(agent):
    with agent.reader():
        return agent.receive(BRIEFLY)


def wait_for_a_receipt(agent):
    (receipt := agent.broadcast(b"x")).wait(BRIEFLY)
    return receipt


BRIEFLY = 0.001
CALLS = {
    "broadcast": lambda agent: agent.broadcast(b"x"),
    "receive": lambda agent: agent.receive(BRIEFLY),
    "reader": read_in_a_block,
    "receipt": wait_for_a_receipt,
    "suspend": lambda agent: agent.suspend(),
    "close": lambda agent: agent.close(0),
}


@pytest.mark.parametrize("name", CALLS)
@pytest.mark.parametrize("has_state", [True, False])
def test_interrupt_at_any_moment_of_a_call_is_raised_alone_and_the_agent_can_be_closed(credential, name, has_state):
    def call():
        agent = Agent(credential, state=MinimalStore() if has_state else None, on_status=lambda status: None)
        return lambda: CALLS[name](agent), lambda: agent.close(0)

    assert interrupt_everywhere(call) > 50


def test_interrupt_while_the_callbacks_of_discarded_messages_are_queued_leaves_nothing_locked(credential):
    def call():
        agent = Agent(credential, state=None)
        agent.broadcast(b"x").add_done_callback(lambda receipt: None)
        return lambda: agent.close(0), lambda: agent.close(0)

    assert interrupt_everywhere(call) > 50


def test_an_interrupted_close_releases_the_state(make_agent, monkeypatch):
    def interrupt(thread: threading.Thread, timeout: float | None = None) -> None:
        raise KeyboardInterrupt

    first = make_agent()
    with monkeypatch.context() as patch:
        patch.setattr(threading.Thread, "join", interrupt)
        with pytest.raises(KeyboardInterrupt):
            first.close()
        second = make_agent()
        with pytest.raises(KeyboardInterrupt, match="the first"), second:
            raise KeyboardInterrupt("the first")
    make_agent()


def test_an_interrupted_call_stops_the_agent(make_agent, station):
    class Interrupting(MinimalStore):
        interrupted = False

        def append(self, data: bytes) -> None:
            if self.interrupted:
                raise KeyboardInterrupt
            super().append(data)

    state = Interrupting()
    agent = make_agent(state=state)
    station.welcome()
    station.expect(Ack)
    state.interrupted = True
    with pytest.raises(KeyboardInterrupt):
        agent.broadcast(b"not kept")
    state.interrupted = False
    with pytest.raises(AgentClosed, match="interrupted"):
        agent.broadcast(b"next")
    agent.close()
    assert make_agent(state=state).broadcast(b"other").number == 1
    assert station.welcome().last_epoch == 1
    assert station.expect(Data).body == b"other"
