"""Real agents in one child process, for end-to-end latency and handoff times: `python -m benchmarks.station.agents`."""

from __future__ import annotations

import itertools
import threading
import time

from benchmarks.rig.child import Json, serve
from benchmarks.rig.light_host import STAMP
from roamcast.mh_agent import Agent, Message, Status

ATTACH_S_MAX = 20.0
POLL_S = 0.05


class RecordingAgent(threading.Thread):
    """An agent with a thread that records the messages it receives."""

    def __init__(self, file: str) -> None:
        super().__init__(daemon=True)
        self._reached = threading.Condition()
        self._where: tuple[str | None, float] = (None, 0.0)
        self._running = True
        self.received: list[tuple[int, int]] = []
        """(send time from the body, receive time), in monotonic nanoseconds."""
        self.agent = Agent(file, on_status=self._note)

    def _note(self, status: Status) -> None:
        with self._reached:
            self._where = (status["station"] if status["state"] == "open" else None, time.monotonic())
            self._reached.notify_all()

    def run(self) -> None:
        """Receive messages until `close`."""
        with self.agent.reader():
            while self._running:
                if isinstance(event := self.agent.receive(POLL_S), Message):
                    self.received.append((STAMP.unpack_from(event.body)[0], time.monotonic_ns()))

    def await_station(self, station: str | None) -> tuple[str, float]:
        """Wait for an open session, at `station` if not None. Return the station and the time of the status change."""
        with self._reached:
            arrived = self._reached.wait_for(
                lambda: self._where[0] is not None and station in (None, self._where[0]), ATTACH_S_MAX
            )
            if not arrived:
                raise TimeoutError(f"{self.agent.name} did not reach {station}: {self.agent.status}")
            return str(self._where[0]), self._where[1]

    def move(self, station: str) -> float:
        """Move to `station`, and return the seconds until the session is open."""
        began = time.monotonic()
        self.agent.move(station)
        return self.await_station(station)[1] - began

    def close(self) -> None:
        """Stop the thread and close the agent."""
        self._running = False
        self.join()
        self.agent.close()


class Agents:
    """All agents of the process."""

    def __init__(self) -> None:
        self._agents: list[RecordingAgent] = []

    def open(self, files: list[str], at: list[str]) -> Json:
        """Open an agent for each credential file, and move it to its station in `at`."""
        self._agents = [RecordingAgent(file) for file in files]
        for recorder, station in zip(self._agents, at, strict=True):
            recorder.start()
            if recorder.await_station(None)[0] != station:
                recorder.move(station)
        return {}

    def latency(self, seconds: float, rate: float, body_bytes: int) -> Json:
        """Broadcast from the first agent. Return the latencies at the others in microseconds, grouped by station."""
        for recorder in self._agents:
            recorder.received.clear()
        padding = b"." * (body_bytes - STAMP.size)
        began = time.monotonic()
        count = int(seconds * rate)
        calls = []
        for i in range(count):
            time.sleep(max(0.0, began + i / rate - time.monotonic()))
            called = time.monotonic_ns()
            self._agents[0].agent.broadcast(STAMP.pack(called) + padding)
            calls.append((time.monotonic_ns() - called) / 1_000)
        self._settle(count)
        results: dict[str, list[float]] = {}
        for recorder in self._agents[1:]:
            station = recorder.await_station(None)[0]
            results.setdefault(station, []).extend((got - sent) / 1_000 for sent, got in recorder.received)
        return {"messages": count, "latencies_us": results, "call_us": calls}

    def _settle(self, count: int) -> None:
        end = time.monotonic() + ATTACH_S_MAX
        while any(len(recorder.received) < count for recorder in self._agents) and time.monotonic() < end:
            time.sleep(POLL_S)

    def moves(self, count: int, stations: list[str], pause_s: float) -> Json:
        """Move the agents in turn to their next station, and return the milliseconds of each move."""
        for recorder in self._agents:
            recorder.received.clear()
        durations_ms = []
        for i in range(count):
            recorder = self._agents[i % len(self._agents)]
            here = recorder.await_station(None)[0]
            durations_ms.append(1_000 * recorder.move(stations[(stations.index(here) + 1) % len(stations)]))
            time.sleep(pause_s)
        return {"ms": durations_ms}

    def verdict(self, count: int) -> Json:
        """Wait for `count` messages from one sender, and count those lost, duplicated or out of order."""
        self._settle(count)
        sent = [[stamp for stamp, _ in recorder.received] for recorder in self._agents]
        return {
            "lost": sum(max(0, count - len(set(stamps))) for stamps in sent),
            "doubled": sum(len(stamps) - len(set(stamps)) for stamps in sent),
            "disordered": sum(a > b for stamps in sent for a, b in itertools.pairwise(stamps)),
        }

    def close(self) -> None:
        """Close all agents."""
        for recorder in self._agents:
            recorder.close()


def main() -> None:
    """Serve until stdin ends."""
    agents = Agents()
    serve(
        {
            "hello": dict,
            "open": agents.open,
            "latency": agents.latency,
            "moves": agents.moves,
            "verdict": agents.verdict,
        }
    )
    agents.close()


if __name__ == "__main__":
    main()
