"""The cost of a backlog: a station's memory, restart time and longest tick, and a host's wait for its first message.

Each measurement has three station processes. One minimal host sends the broadcasts.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from statistics import median

from benchmarks.rig.child import Json
from benchmarks.rig.group import Placement, StationGroup, place_hosts
from benchmarks.rig.plan import Plan
from examples.support.commands import CommandFailed
from roamcast.mh_agent import Agent, Message
from roamcast.mss_station.testing import wait_for
from roamcast.mss_station.testing.waiting import TIMEOUT_S

BODY_BYTES = 100
IN_FLIGHT = 64
"""The most broadcasts that the sender has not received back."""
ROUND_MESSAGES = 5_000
"""The broadcasts per request to the sender, which must answer each request within two minutes."""
SENDER = Placement("sender", 1)


def absent_fleet(workdir: Path, plan: Plan) -> Json:
    """Measure the stations while they keep `plan.absent` broadcasts for as many absent hosts."""
    count = plan.absent
    plan.progress(f"backlog: enrolling {count:,} hosts")
    with _group(workdir / "absent", place_hosts(count, 3)) as group:
        _wait_all(group, lambda log: log["hosts"] > count and not log["entries"], "the enrolments to be collected")
        empty_s = median(group.restart(0) for _ in range(plan.repeats))
        group.wait_linked()
        plan.progress(f"backlog: {count:,} broadcasts to {count:,} absent hosts")
        for station in group.stations:
            station.ask("ticks")
        _fill(group, count)
        ticks = [station.ask("ticks") for station in group.stations]
        peaks = [station.ask("peak")["mib"] for station in group.stations]
        full_s = median(group.restart(0) for _ in range(plan.repeats))
        return {
            "hosts": count,
            "broadcasts": count,
            "peak_mib": max(*peaks, group.stations[0].ask("peak")["mib"]),
            "restart_empty_s": empty_s,
            "restart_full_s": full_s,
            "ticks": sum(each["count"] for each in ticks),
            "longest_tick_ms": max(each["longest_ms"] for each in ticks),
        }


def first_message(workdir: Path, plan: Plan, count: int) -> Json:
    """Measure the time from `resume` to the first message of a backlog of `count` broadcasts on disk."""
    plan.progress(f"backlog: the first of {count:,} messages")
    sleepers = [f"sleeper{i}" for i in range(plan.repeats + 2)]
    with _group(workdir / f"first-{count}", [], sleepers) as group, ExitStack() as stack:
        agents = [stack.enter_context(Agent(file)) for file in group.credentials]
        wait_for(lambda: all(agent.status["state"] == "open" for agent in agents), "the agents to attach")
        for agent in agents:
            agent.suspend()
        _fill(group, count)
        return {"messages": count, "first_ms": median(map(_wake, agents))}


def _wake(agent: Agent) -> float:
    """Resume `agent` until its first message arrives, and return the milliseconds that this took."""
    began = time.monotonic()
    agent.resume()
    event = agent.receive(TIMEOUT_S)
    took = time.monotonic() - began
    agent.suspend()
    if not isinstance(event, Message):
        raise CommandFailed(f"{agent.name} received {event} instead of its backlog")
    event.ack()
    return 1_000 * took


@contextmanager
def _group(workdir: Path, absent: Sequence[Placement], agents: Sequence[str] = ()) -> Iterator[StationGroup]:
    with closing(StationGroup(workdir, 3, [SENDER, *absent], agents)) as group:
        group.wait_linked()
        yield group


def _fill(group: StationGroup, count: int) -> None:
    """Send `count` broadcasts, and wait until every station has moved them from memory to disk."""
    with closing(group.fleet(only=SENDER.name)) as sender:
        sender.ask("attach")
        sent = 0
        while sent < count:
            load = {"body_bytes": BODY_BYTES, "rate": 0, "in_flight": IN_FLIGHT}
            sent += sender.ask("round", seconds=TIMEOUT_S, count=min(count - sent, ROUND_MESSAGES), **load)["messages"]
    _wait_all(group, lambda log: log["backlog"] >= count and not log["entries"], "the backlog to move to disk")


def _wait_all(group: StationGroup, condition: Callable[[Json], object], what: str) -> None:
    """Wait until every station's answer to the request `log` meets `condition`."""
    wait_for(lambda: all((log := station.ask("log")) and condition(log) for station in group.stations), what)
