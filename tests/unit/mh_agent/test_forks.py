"""A forked child holds no lock and no connection of its parent's agent."""

from __future__ import annotations

import contextlib
import subprocess
import sys

import pytest
import zmq

from roamcast.mh_agent import StateError
from roamcast.transport.sockets.monitor import Monitor

pytestmark = pytest.mark.full

PROGRAM = """
import os, sys
from roamcast.mh_agent import Agent

def open_agent():
    return Agent(sys.argv[1], journal=sys.argv[2])

agent = open_agent()
agent.wait_for(lambda: agent.status["state"] == "open")
if os.fork() == 0:
    agent.close()
    print("child", flush=True)
    if sys.stdin.readline():
        open_agent().close()
        print("the child has opened it", flush=True)
    os._exit(0)
if sys.argv[3] == "reopen":
    agent.close()
    open_agent().close()
    sys.exit(0)
os.wait()
"""


def start(credential, station, tmp_path, then):
    command = [sys.executable, "-c", PROGRAM, credential, tmp_path / "journal", then]
    parent = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    station.welcome()
    assert parent.stdout.readline() == "child\n"
    return parent


def test_the_parent_opens_its_state_again_beside_a_child(credential, station, tmp_path):
    with start(credential, station, tmp_path, "reopen") as parent:
        assert parent.wait(60) == 0


def test_the_lock_and_the_connection_end_with_the_parent(credential, station, tmp_path, make_agent):
    with (
        contextlib.closing(Monitor(station.socket, zmq.EVENT_DISCONNECTED)) as monitor,
        start(credential, station, tmp_path, "wait") as parent,
    ):
        try:
            with pytest.raises(StateError, match="in use"):
                make_agent()
        finally:
            parent.kill()
        parent.wait()
        assert monitor.socket.poll(30_000)
        assert parent.communicate("open\n", timeout=60)[0] == "the child has opened it\n"
