"""An agent releases its resources when it fails to open, is interrupted, or cannot save its state on closing."""

from __future__ import annotations

import gc
import itertools
import os
import signal
import subprocess
import sys
import threading

import pytest

from roamcast.mh_agent import Agent, AgentClosed, AgentSettings, StateError
from roamcast.mh_agent.state.file import MAGIC
from roamcast.middleware.model.host_frames import Ack, Data, Hello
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


def test_interrupt_at_any_moment_of_a_call_is_not_dropped_and_leaves_nothing_locked(credential):
    """Python handles signals on function entry and return. Interrupt at each such point in turn."""
    receipt = None
    for moment in itertools.count():
        agent = Agent(credential, state=None if moment % 2 else MinimalStore())
        left = moment // 2

        def interrupt(frame: object, event: str, argument: object) -> None:
            nonlocal left
            if event in ("call", "return"):
                left -= 1
                if left < 0:
                    raise KeyboardInterrupt

        try:
            gc.disable()  # a collection would run the destructors of unrelated objects inside the call
            sys.setprofile(interrupt)
            receipt = agent.broadcast(b"x")  # kept, for Python does drop an interrupt that falls into a destructor
            sys.setprofile(None)
            interrupted = False
        except KeyboardInterrupt:
            interrupted = True
        finally:
            gc.enable()
        assert interrupted == (left < 0), f"dropped at moment {moment}"
        closing = threading.Thread(target=agent.close, args=(0,), daemon=True)
        closing.start()
        closing.join(10)
        assert not closing.is_alive(), f"locked since moment {moment}"
        if not interrupted and moment % 2:
            break
    assert moment > 100 and receipt is not None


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
