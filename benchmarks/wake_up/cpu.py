"""The CPU time that three stations spend on one wake-up, in which a phone attaches, fetches a message and leaves."""

from __future__ import annotations

import time
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from benchmarks.rig.child import ChildFailed
from roamcast.mh_agent import Agent, Message
from roamcast.mss_station.testing import LocalGroup
from tests.support.cpu import process_cpu_s

PHONES = 60
WAKE_UPS_PER_S = 6
SETTLE_S = 10
"""Two collections, in which the stations save and publish what the phones have done."""


def milliseconds(folder: Path, phones: int = PHONES, settings: Mapping[str, str] | None = None) -> float:
    """Wake each phone once. Return the stations' CPU time per wake-up, less what they use when they are idle."""
    names = [f"phone{number}" for number in range(phones)]
    with LocalGroup(3, hosts=names, directory=folder, settings=settings, proxies=False) as group:
        backend, agents = group.agent("backend"), [group.agent(name) for name in names]
        for agent in agents:
            agent.suspend()
        for name in names:
            backend.send(name, bytes(128)).wait()
        backend.suspend()
        pids = [station.process.pid for station in group.stations if station.process is not None]

        def read_clocks() -> tuple[float, float]:
            return time.monotonic(), sum(map(process_cpu_s, pids))

        time.sleep(SETTLE_S)
        idle_at, idle_cpu = read_clocks()
        time.sleep(SETTLE_S)
        start_at, start_cpu = read_clocks()
        with ThreadPoolExecutor(WAKE_UPS_PER_S) as pool:
            due = [start_at + number / WAKE_UPS_PER_S for number in range(phones)]
            list(pool.map(_wake, agents, due))
        time.sleep(SETTLE_S)
        end_at, end_cpu = read_clocks()
    idle_share = (start_cpu - idle_cpu) / (start_at - idle_at)
    return 1_000 * (end_cpu - start_cpu - idle_share * (end_at - start_at)) / phones


def _wake(agent: Agent, due: float) -> None:
    time.sleep(max(0.0, due - time.monotonic()))
    events = []
    for event in (drain := agent.drain()):
        events.append(event)
        event.ack()
    if not drain.complete or [type(event) for event in events] != [Message]:
        raise ChildFailed(f"{agent.name} has drained {events} in place of its one message")
