"""Live messages between real processes arrive on time and in causal order, or not at all.

A busy machine may delay any single message past its deadline, so the tests send until one has arrived.
"""

from __future__ import annotations

import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from examples.support.commands import program, station_command
from roamcast.mh_agent import Agent, Live, Message
from tests.support.forking import ForkedProcess, run_forked, wait_for_refusal_indefinitely
from tests.support.harness import Bench, until
from tests.support.waiting import TIMEOUT_S

DEADLINE_S = 0.5
SLACK_S = 2.0
"""Allows for the delay between a delivery and the moment at which this process reads the clock."""
GAP_S = 0.05


@pytest.fixture
def bench(make_bench: Callable[..., Bench]) -> Bench:
    """Two running stations, with the hosts a and b enrolled."""
    bench = make_bench(stations=2)
    bench.cluster.enrol(["a", "b"])
    bench.cluster.start()
    bench.cluster.wait_serving()
    return bench


@pytest.fixture
def attach(bench: Bench) -> Iterator[Callable[[str, str], Any]]:
    """A function that opens a host's agent in this process and attaches it at a station."""
    agents = []

    def open_at(host: str, station: str) -> Any:
        agent = Agent(bench.cluster.credentials[host])
        agents.append(agent)

        def attached() -> bool:
            status = agent.status
            if status["station"] != station:
                agent.move(station)
            return (status["state"], status["station"]) == ("open", station)

        until(attached, f"{host} is attached at {station}")
        return agent

    yield open_at
    for agent in agents:
        agent.close()


@pytest.mark.quick
def test_live_between_two_stations(bench: Bench, attach: Callable[[str, str], Any]) -> None:
    """Broadcast, direct and topic messages each arrive on time, after the durable message sent just before."""
    station_command("topics", "add", bench.station("s1").directory, "t", "--send", "a", "--receive", "b")
    bench.cluster.sync()
    a, b = attach("a", "s1"), attach("b", "s2")
    b.subscribe("t")
    ways = {
        b"all": lambda body: a.broadcast(body, deadline=DEADLINE_S),
        b"mail": lambda body: a.send("b", body, deadline=DEADLINE_S),
        b"topic": lambda body: a.broadcast(body, "t", deadline=DEADLINE_S),
    }
    sent: dict[bytes, float] = {}
    delivered: dict[bytes, tuple[float, Any]] = {}
    came: set[bytes] = set()
    receipts = []
    end = time.monotonic() + TIMEOUT_S
    while came != set(ways):
        assert time.monotonic() < end, f"{came} came; {a.status['live']}, {b.status['live']}"
        for way, send in ways.items():
            body = b"%s %d" % (way, len(sent))
            a.broadcast(b"before " + body)
            sent[body] = time.monotonic()
            receipts.append(send(body))
        while (event := b.receive(2 * GAP_S)) is not None:
            if isinstance(event, Message | Live):
                delivered[event.body] = time.monotonic(), event
            if isinstance(event, Live):
                came.add(event.body.split()[0])
                assert b"before " + event.body in delivered, "a live message overtook a durable one"
                assert delivered[event.body][0] <= sent[event.body] + DEADLINE_S + SLACK_S
    live = [event for _, event in delivered.values() if isinstance(event, Live)]
    audiences = {(event.sender, event.mail, event.topic) for event in live}
    assert audiences == {("a", False, None), ("a", True, None), ("a", False, "t")}
    withheld = sum(receipt.reason == "congested" for receipt in receipts)  # while a stalled station owed a PONG
    assert b.status["live"]["given"] == len(live) and a.status["live"]["sent"] == len(sent) - withheld
    a.suspend()
    assert a.broadcast(b"x", deadline=DEADLINE_S).reason == "not-attached"


def test_the_receipt_reports_a_dropped_message(bench: Bench, attach: Callable[[str, str], Any]) -> None:
    a = attach("a", "s1")
    receipt = a.send("nobody", b"x", deadline=TIMEOUT_S)  # a short one could expire before the station reads it
    assert a.wait_for(lambda: receipt.state == "dropped", TIMEOUT_S) and receipt.reason == "unknown"
    assert receipt.wait() == "dropped" and a.status["live"]["dropped"] == 1


def test_a_stopped_process_receives_nothing_stale(bench: Bench, attach: Callable[[str, str], Any]) -> None:
    """Messages that expire in the buffers of a stopped process are not delivered."""
    a, out = attach("a", "s1"), bench.home / "listened"
    with out.open("wb") as written:
        listener = ForkedProcess(["mh-agent", "listen", str(bench.cluster.credentials["b"])], stdout=written)
    try:
        sent: list[tuple[float, bytes]] = []

        def send() -> bool:
            sent.append((time.monotonic(), b"x%d." % len(sent)))
            a.broadcast(sent[-1][1], deadline=DEADLINE_S)
            time.sleep(GAP_S)
            return any(body in out.read_bytes() for at, body in sent if at > since)

        since = 0.0
        until(send, "a live message is delivered", TIMEOUT_S)
        listener.send_signal(signal.SIGSTOP)
        stopped = time.monotonic()
        send()  # this one is stale, however late the next one is sent
        bench.run_for(4, send)
        thawed = time.monotonic()
        listener.send_signal(signal.SIGCONT)
        since = thawed
        until(send, "a live message is delivered again", TIMEOUT_S)
    finally:
        listener.kill()
        listener.wait()
    lines = out.read_bytes()
    stale = [body for at, body in sent if stopped < at < thawed - DEADLINE_S - SLACK_S]
    assert stale and not [body for body in stale if body in lines]
    assert all(line.startswith(b"~\ta\tx") for line in lines.splitlines())


def test_the_command(bench: Bench, attach: Callable[[str, str], Any]) -> None:
    b = attach("b", "s2")
    file = bench.cluster.credentials["a"]
    command = [program("mh-agent"), "send", str(file), "--all", "hello", "--deadline", str(DEADLINE_S)]
    end = time.monotonic() + TIMEOUT_S
    event = None
    while not isinstance(event, Live):
        assert time.monotonic() < end, "no live message has come"
        with subprocess.Popen(command) as sender:
            while event is None and sender.poll() is None:
                event = b.receive(GAP_S)
        assert sender.returncode in (0, 3)
    assert (event.sender, event.body) == ("a", b"hello")
    done = run_forked(
        "mh-agent", "send", file, "hello", "--deadline", "20", "--to", "nobody", prepare=wait_for_refusal_indefinitely
    )
    warning, outcome = done.stderr.splitlines()
    assert "a deadline of 20 s exceeds the group's live-delta" in warning
    assert (done.returncode, outcome) == (3, "mh-agent: dropped: unknown")
    assert run_forked("mh-agent", "send", file, "--all", "hello", "--deadline", "0").returncode == 2
    for station in bench.cluster.stations:
        station.stop()
    done = run_forked("mh-agent", "send", file, "--all", "hello", "--deadline", "1", "--timeout", "1")
    assert done.returncode == 4 and "mh-agent: not-attached" in done.stderr
