"""A suspended agent never wakes the CPU: no thread of its process is scheduled."""

from __future__ import annotations

import select
import subprocess
import sys
from pathlib import Path

import pytest

from roamcast.middleware.model.host_frames import Data
from tests.support.waiting import until

QUIET_S = 1.5
"""Longer than every timer of the program below, which shortens them."""

PROGRAM = """
import asyncio, sys, zmq
from roamcast.mh_agent import Agent, AgentSettings, AsyncAgent

# A timer of up to 1,000 s that still ran would now fire within a second.
poll = zmq.Poller.poll
zmq.Poller.poll = lambda self, timeout=None: poll(self, timeout and timeout // 1_000 + 1)
patient = AgentSettings(attach_timeout=600_000_000, answer_timeout=600_000_000)
options = {"journal": sys.argv[2], "on_status": lambda status: None, "sync": "deferred", "settings": patient}

async def main():
    async with AsyncAgent(sys.argv[1], **options) as agent:
        await agent.reply(await agent.receive(), "never confirmed")
        sys.stdin.readline()
        await agent.suspend()
        await agent.send("bob", "offline")
        print(flush=True)
        await agent.receive()

if sys.argv[3] == "AsyncAgent":
    asyncio.run(main())
with Agent(sys.argv[1], **options) as agent:
    agent.reply(agent.receive(), "never confirmed")
    sys.stdin.readline()
    agent.suspend()
    agent.send("bob", "offline")
    print(flush=True)
    agent.receive()
"""


def threads_of(pid: int) -> dict[str, tuple[str, int]]:
    """Return the state and the number of context switches of each thread, by its name and id."""
    threads = {}
    for status in Path(f"/proc/{pid}/task").glob("*/status"):
        fields = {
            name: value.strip() for name, _, value in (line.partition(":") for line in status.read_text().splitlines())
        }
        switches = int(fields["voluntary_ctxt_switches"]) + int(fields["nonvoluntary_ctxt_switches"])
        threads[f"{fields['Name']} {status.parent.name}"] = fields["State"][0], switches
    return threads


@pytest.mark.full
@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux, for /proc")
@pytest.mark.parametrize("kind", ["Agent", "AsyncAgent"])
def test_no_thread_runs_while_the_agent_is_suspended(credential, station, tmp_path, kind):
    command = [sys.executable, "-c", PROGRAM, credential, tmp_path / "journal", kind]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as process:

        def all_asleep():
            threads = threads_of(process.pid)
            return all(state == "S" for state, _ in threads.values()) and threads_of(process.pid) == threads and threads

        try:
            station.welcome()
            station.deliver(0, b"hello")
            station.expect(Data)
            attached = threads_of(process.pid)
            assert any(name.startswith("ZMQ") and switches for name, (_, switches) in attached.items())
            process.stdin.write(b"\n")
            assert process.stdout.readline()
            asleep = until(all_asleep, "all threads are asleep")
            assert not select.select([process.stdout], [], [], QUIET_S)[0], "the program has ended"
            assert threads_of(process.pid) == asleep
        finally:
            process.kill()
