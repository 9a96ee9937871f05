"""The child process of a `Deployment`. It runs whichever Roamcast is on its path, with a shifted wall clock.

``driver.py OFFSET_NS service NAME ARGUMENT...`` runs `mss-station`. ``driver.py OFFSET_NS serve`` answers pickled calls
of `Driver` methods from stdin. Roamcast is imported late, after the clock is shifted.
``patched MODULE FUNCTION`` in place of ``service`` calls that function first.
"""

from __future__ import annotations

import contextlib
import importlib
import io
import json
import pickle
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from tests.compat.traffic import History, Traffic

TIMEOUT_S = 60
PROGRAMS = {
    "mss-station": "roamcast.mss_station.cli",
    "mh-agent": "roamcast.mh_agent.cli",
    "roamcast-audit": "roamcast.analytics.cli",
    "roamcast-simulate": "roamcast.middleware.simulator.cli",
}


class Driver:
    """Commands and agents. Arguments and results are plain data, so the two sides may run different versions."""

    def __init__(self) -> None:
        self._agents: dict[str, Any] = {}
        self._traffic: dict[str, Traffic] = {}
        self._held: dict[str, list[Any]] = {}

    def command(self, program: str, *arguments: str) -> tuple[int, str, str]:
        """Return the exit code, stdout and stderr of a command."""
        output = io.StringIO()
        errors = io.StringIO()
        with contextlib.redirect_stdout(output), contextlib.redirect_stderr(errors):
            try:
                code = importlib.import_module(PROGRAMS[program]).main(list(arguments))
            except SystemExit as stop:
                code = stop.code
        return code, output.getvalue(), errors.getvalue()

    def function(self, module: str, name: str, *arguments: Any) -> Any:
        return getattr(importlib.import_module(module), name)(*arguments)

    def open(self, host: str, **options: Any) -> None:
        """Open an agent. A name such as ``bob:new`` stands for a further device with bob's credential."""
        from roamcast.mh_agent import Agent

        self._agents[host] = Agent(f"{host.partition(':')[0]}.toml", **options)

    def status(self, host: str) -> dict[str, Any]:
        return dict(self._agents[host].status)

    def invoke(self, host: str, method: str, *arguments: Any, **options: Any) -> None:
        """Call a method of an agent and discard the result."""
        getattr(self._agents[host], method)(*arguments, **options)

    def submit(self, host: str, method: str, *arguments: Any, expect: str = "stored", **options: Any) -> str:
        """Call a sending method, wait until its receipt has the state `expect`, and return the receipt's reason."""
        agent = self._agents[host]
        receipt = getattr(agent, method)(*arguments, **options)
        assert agent.wait_for(lambda: receipt.state == expect, TIMEOUT_S), (receipt.state, agent.status)
        return getattr(receipt, "reason", "")

    def receipts_of(self, host: str, method: str, *arguments: Any, **options: Any) -> list[dict[str, Any]]:
        """Call a sending method, and describe its receipts without waiting."""
        result = getattr(self._agents[host], method)(*arguments, **options)
        receipts = result if method.endswith("_many") else [result]
        return [{"key": list(one.key), "state": one.state, "repeated": one.repeated} for one in receipts]

    def receive(self, host: str) -> tuple[Any, ...]:
        """Return the next event as a tuple that starts with its kind."""
        event = self._next(host, TIMEOUT_S)
        assert event is not None, f"{host} received nothing in {TIMEOUT_S} s: {self.status(host)}"
        match type(event).__name__:
            case "Message" if getattr(event, "topic", None):
                return "retained" if event.retained else "topic", event.topic, event.sender, event.body
            case "Message":
                return "mail" if event.mail else "broadcast", event.sender, event.body
            case "Subscription":
                return event.state, event.topic
            case other:
                return (other,)

    def next_fields(self, host: str, *names: str, timeout_s: float = TIMEOUT_S) -> tuple[Any, ...] | None:
        """Return these attributes of the next event, or None after the timeout."""
        event = self._next(host, timeout_s)
        return event and tuple(getattr(event, name) for name in names)

    def _next(self, host: str, timeout_s: float) -> Any:
        """Return the next event. The block acknowledges it, unless the agent was opened in manual mode."""
        with self._agents[host].reader():
            return self._agents[host].receive(timeout_s)

    def acknowledge_next(self, host: str, *names: str) -> tuple[Any, ...]:
        """Acknowledge the next event, and return these of its attributes."""
        event = self._agents[host].receive(TIMEOUT_S)
        event.ack()
        return tuple(getattr(event, name) for name in names)

    def hold_until(self, host: str, last: bytes) -> list[tuple[bytes, tuple[int, int]]]:
        """Receive the messages up to the body `last` without acknowledging them, and return their bodies and ids."""
        held = self._held[host] = []
        while not held or held[-1].body != last:
            held.append(self._agents[host].receive(TIMEOUT_S))
        return [(event.body, tuple(event.id)) for event in held]

    def acknowledge_held(self, host: str) -> None:
        for event in self._held.pop(host):
            event.ack()

    def acknowledge_offline(self, host: str) -> None:
        """Acknowledge the next event after the agent has gone offline, so that its station does not learn of it."""
        event = self._agents[host].receive(TIMEOUT_S)
        self._agents[host].suspend()
        event.ack()

    def park_next(self, host: str) -> None:
        """Let another reader keep the next event, and finish the one after it."""
        with ThreadPoolExecutor(1) as reader:
            assert reader.submit(self._agents[host].receive, TIMEOUT_S).result()
            self.acknowledge_next(host)
            assert self.status(host)["parked"] == 1

    def unstored(self, host: str) -> list[str]:
        """Return the state of each receipt that is not `stored`."""
        return [receipt.state for receipt in self._agents[host].receipts()]

    def start_traffic(self, host: str, audiences: list[str], history: History) -> None:
        """Let an application use the host's open agent, which must acknowledge manually."""
        self._traffic[host] = Traffic(self._agents[host], audiences, history)

    def traffic_sent(self, host: str) -> int:
        return len(self._traffic[host].history.sent)

    def traffic_newest(self, host: str) -> dict[str, int]:
        return dict(self._traffic[host].history.newest)

    def stop_sending(self, host: str) -> int:
        return self._traffic[host].stop_sending(TIMEOUT_S)

    def close_traffic(self, host: str) -> History:
        return self._traffic.pop(host).close(TIMEOUT_S)

    def imported(self) -> list[str]:
        """Return the file of every Roamcast module that this process has imported."""
        return [module.__file__ for name, module in list(sys.modules.items()) if name.startswith("roamcast.")]


def shift_wall_clock(offset_ns: int) -> None:
    real_ns = time.time_ns
    time.time_ns = lambda: real_ns() + offset_ns
    time.time = lambda: time.time_ns() / 1e9


def serve() -> None:
    driver = Driver()
    with contextlib.suppress(EOFError):
        while True:
            method, arguments, options = pickle.load(sys.stdin.buffer)
            try:
                answer = getattr(driver, method)(*arguments, **options), None
            except Exception:
                answer = None, traceback.format_exc()
            pickle.dump(answer, sys.stdout.buffer)
            sys.stdout.buffer.flush()


def run_service(name: str, *arguments: str) -> int:
    from roamcast.mss_station.cli import main

    Path(f"{name}.imports").write_text(json.dumps(Driver().imported()))
    return main(list(arguments))


def run_patched(module: str, function: str, *arguments: str) -> int:
    Driver().function(module, function)
    return run_service(*arguments)


if __name__ == "__main__":
    shift_wall_clock(int(sys.argv[1]))
    sys.exit({"serve": serve, "service": run_service, "patched": run_patched}[sys.argv[2]](*sys.argv[3:]))
