"""The phone of the bridge's benchmark, as a child process. Times are those of the system's monotonic clock."""

from __future__ import annotations

import sys
import time

from benchmarks.rig.child import ANSWER_S_MAX, Json, serve
from roamcast.mh_agent import Agent

BATCH = 500
BODY_BYTES = 128


def send_batches(agent: Agent, to: str, count: int) -> None:
    """Send `count` messages, with two batches in flight."""
    last = []
    for start in range(0, count, BATCH):
        last.append(agent.send_many(to, [bytes(BODY_BYTES)] * min(BATCH, count - start))[-1])
        if len(last) == 2:
            last.pop(0).wait()
    agent.flush()


def receive_batches(agent: Agent, count: int) -> float:
    """Receive `count` messages, and return the time of the last."""
    while count > 0:
        if not (events := agent.receive_many(BATCH, ANSWER_S_MAX / 2)):
            raise TimeoutError(f"{count} messages are missing")
        agent.ack(events)
        count -= len(events)
    return time.monotonic()


def main(credential: str) -> None:
    with Agent(credential) as agent:

        def send(to: str, count: int) -> Json:
            started = time.monotonic()
            send_batches(agent, to, count)
            return {"at": started}

        serve({"hello": dict, "send": send, "receive": lambda count: {"at": receive_batches(agent, count)}})


if __name__ == "__main__":
    main(sys.argv[1])
