"""The CPU cost of one broadcast frame between stations: by unicast on DEALER sockets, and by PUB/SUB.

The benchmark uses a station's sockets and ports on loopback, with CURVE and ZAP but without a core. The sender runs in
this process, and all peers in another. The two transports alternate over the same connections, in bursts that fit in
the queues. Each peer publishes too, so with PUB/SUB the sender polls one more SUB socket per peer.
"""

from __future__ import annotations

import gc
import multiprocessing
import resource
import statistics
import time
from multiprocessing.sharedctypes import Synchronized
from multiprocessing.synchronize import Event
from pathlib import Path
from typing import Any

from benchmarks.rig.child import ChildFailed, Json
from benchmarks.rig.figures import by_figure, medians
from benchmarks.rig.plan import Plan
from benchmarks.rig.rounds import alternate
from benchmarks.rig.tables import table
from roamcast.middleware.model.rows import Kind, Row
from roamcast.middleware.model.station_frames import DataBatch
from roamcast.transport.wire.peer import encode_peer
from tests.support.peer_ports import Rig

PEERS = (4, 8, 16, 32)
BURST = 50
BURSTS = 40
POLLS = 300
BODY_BYTES = 256
DEALERS, PUBLISHED = "DEALERs", "PUB/SUB"
IDLE_S = 0.01
"""The pause between two polls of the peers' process; short compared with the cost of a burst."""
READY_S, BURST_S = 30.0, 20.0
NEVER_PUBLISH = 1_000
"""A publishing threshold that no group reaches."""


def measure(workdir: Path, plan: Plan) -> Json:
    """Measure both transports for each number of peers."""
    return {"publish": [_measure(peers, plan) for peers in PEERS]}


def _measure(peers: int, plan: Plan) -> Json:
    plan.progress(f"broadcasts to {peers} peers")
    spawned = multiprocessing.get_context("spawn")
    received, cpu, done = spawned.Value("q", 0), spawned.Value("d", 0.0), spawned.Event()
    ours, theirs = spawned.Pipe()
    sender = Rig(1, threshold=NEVER_PUBLISH)
    result = sender.endpoint, sender.keys.public, peers
    child = spawned.Process(target=receive, args=(theirs, *result, received, cpu, done), daemon=True)
    child.start()
    try:
        return {"peers": peers, **_rounds(sender, ours.recv(), received, cpu, plan)}
    finally:
        done.set()
        child.join(10)
        child.kill()
        sender.close()


def _rounds(
    sender: Rig, peers: dict[int, tuple[str, str]], received: Synchronized[int], cpu: Synchronized[float], plan: Plan
) -> Json:
    sender.meet(peers)
    _until(sender, lambda: all(sender.links.is_linked(slot) for slot in peers), "not all peers are linked")
    polls = {DEALERS: _poll_us(sender)}
    sender.threshold = 0
    _until(
        sender,
        lambda: len(sender.pubsub.status()[1]) == len(sender.pubsub.status()[2]) == len(peers),
        "not all peers have subscribed",
    )
    polls[PUBLISHED] = _poll_us(sender)
    item = bytes(BODY_BYTES)
    row = Row(
        slot=1,
        n=1,
        stamp=((2, 1),),
        hlc=1,
        kind=Kind.BROADCAST,
        host=1,
        incarnation=1,
        number=1,
        sender_cursor=(1, 1),
        addressee=0,
        item=item,
        size=len(item),
    )
    data = encode_peer(DataBatch(1, (row,)))
    found = alternate(
        (DEALERS, PUBLISHED),
        2 * plan.repeats,
        lambda transport: _round(sender, transport == PUBLISHED, data, len(peers), received, cpu),
    )
    best = {  # no table shows these minima, but programs that read bench.json may
        transport: {figure: min(values) for figure, values in by_figure(rounds).items()}
        for transport, rounds in found.items()
    }
    return {
        "medians": {transport: {**medians(found[transport]), "poll_us": polls[transport]} for transport in found},
        "best": {transport: {**best[transport], "poll_us": polls[transport]} for transport in found},
        "rounds": found,
    }


def _round(
    sender: Rig, publishes: bool, data: bytes, peers: int, received: Synchronized[int], cpu: Synchronized[float]
) -> Json:
    """Return the CPU microseconds per frame of the sending thread, its process, and each peer."""
    gc.collect()
    thread_s = process_s = 0.0
    peer_s = cpu.value
    for _ in range(BURSTS):
        expected = received.value + BURST * peers
        begun, process = time.thread_time(), time.process_time()
        for _ in range(BURST):
            if publishes:
                sender.port.broadcast(data)
            else:
                for slot in range(2, peers + 2):
                    sender.port.send(slot, data)
        thread_s += time.thread_time() - begun
        end = time.monotonic() + BURST_S
        while received.value < expected:
            time.sleep(0.002)
            if time.monotonic() > end:
                raise ChildFailed(f"the peers have received {received.value} of {expected} frames")
        process_s += time.process_time() - process
        sender.turn(0)
    frames = BURST * BURSTS
    return {
        "thread_us": 1e6 * thread_s / frames,
        "process_us": 1e6 * process_s / frames,
        "peer_us": 1e6 * (cpu.value - peer_s) / frames / peers,
    }


def _poll_us(sender: Rig) -> float:
    """Return the median CPU microseconds of one poll of all sockets while they are idle."""
    times = []
    for _ in range(POLLS):
        begun = time.thread_time()
        sender.poller.poll(0)
        times.append(1e6 * (time.thread_time() - begun))
    return statistics.median(times)


def _until(sender: Rig, condition: Any, failure: str) -> None:
    end = time.monotonic() + READY_S
    while not condition():
        sender.turn(5)
        if time.monotonic() > end:
            raise ChildFailed(failure)


def receive(
    pipe: Any,
    endpoint: str,
    key: str,
    peers: int,
    received: Synchronized[int],
    cpu: Synchronized[float],
    done: Event,
) -> None:
    """Run all peers. This is the main function of the child process."""
    rigs = [Rig(slot) for slot in range(2, peers + 2)]
    pipe.send({rig.slot: (rig.endpoint, rig.keys.public) for rig in rigs})
    for rig in rigs:
        rig.meet({1: (endpoint, key)})
    while not done.is_set():
        for rig in rigs:
            rig.turn(0)
        received.value += sum(len(rig.fed) for rig in rigs)
        for rig in rigs:
            rig.fed.clear()
        usage = resource.getrusage(resource.RUSAGE_SELF)
        cpu.value = usage.ru_utime + usage.ru_stime
        time.sleep(IDLE_S)


def report(found: Json) -> str:
    """Format the results as a table."""
    rows = []
    for one in found["publish"]:
        for transport in (DEALERS, PUBLISHED):
            costs = one["medians"][transport]
            figures = "thread_us", "process_us", "peer_us", "poll_us"
            rows.append([str(one["peers"]), transport, *(f"{costs[figure]:.1f}" for figure in figures)])
    head = ["peers", "transport", "thread", "process", "each peer", "one poll"]
    return table("CPU of one broadcast frame between stations, microseconds", head, rows)
