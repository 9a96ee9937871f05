"""An application hands its events to workers and is killed. Exactly the unfinished ones come again."""

from __future__ import annotations

import subprocess
import sys

import pytest

from roamcast.mh_agent import Agent
from roamcast.mss_station.testing import LocalGroup

COUNT = 600
"""More than a window, so the delivery must go on behind the unfinished events."""
UNFINISHED = ["3", "590"]
PRELUDE = f"""
import asyncio, os, sys, time
from concurrent.futures import ThreadPoolExecutor
from roamcast.mh_agent import Agent, AsyncAgent

def handle(event):
    if event.text == "{UNFINISHED[0]}":
        time.sleep(120)
    if event.text == "{UNFINISHED[1]}":
        raise ValueError

def report(event):
    os.write(1, event.body + b"\\n")
"""
PROGRAMS = {
    "pool": """
def work(event):
    handle(event)
    event.ack()
    report(event)

with Agent(sys.argv[1]) as agent, ThreadPoolExecutor(8) as pool:
    for event in agent:
        pool.submit(work, event)
""",
    "to_thread": """
async def main(agent):
    async def work(event):
        await asyncio.to_thread(handle, event)
        event.ack()
        report(event)

    tasks = []
    while True:
        tasks.append(asyncio.create_task(work(await asyncio.to_thread(agent.receive))))

asyncio.run(main(Agent(sys.argv[1])))
""",
    "tasks": """
async def main():
    async def work(event):
        await asyncio.to_thread(handle, event)
        await agent.ack(event)
        report(event)

    async with AsyncAgent(sys.argv[1]) as agent:
        tasks = [asyncio.create_task(work(event)) async for event in agent]

asyncio.run(main())
""",
}


@pytest.fixture(scope="module")
def group():
    with LocalGroup(1, hosts=["office", *PROGRAMS]) as group:
        yield group


@pytest.mark.parametrize("kind", PROGRAMS)
def test_only_the_unfinished_events_come_again(group, kind):
    with Agent(group.credential("office")) as office:
        assert office.send_many(kind, map(str, range(COUNT)))[-1].wait(60) == "stored"
        command = [sys.executable, "-c", PRELUDE + PROGRAMS[kind], group.credential(kind)]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as app:
            try:
                finished = [app.stdout.readline().strip() for _ in range(COUNT - len(UNFINISHED))]
            finally:
                app.kill()
        assert sorted(finished + UNFINISHED, key=int) == list(map(str, range(COUNT)))
        office.send(kind, "end")
        with Agent(group.credential(kind)) as restarted:
            again = [restarted.receive(60) for _ in range(len(UNFINISHED) + 1)]
            restarted.ack(again)
    assert [event.text for event in again] == [*UNFINISHED, "end"]
    assert all(event.redelivered for event in again[:-1])
