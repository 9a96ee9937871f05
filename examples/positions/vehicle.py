"""A vehicle: a host that reports its position as live messages and its arrivals as durable ones. Copy this file.

A position is soon outdated, so it is sent with a deadline: it is never stored or retransmitted, and is dropped if it is
late. An arrival is an ordinary broadcast, which the stations keep until every host has it. Both share one causal order.

Each body also lists the arrivals that its sender had received. An application does not need that; the viewer
(board.py) uses it to check the order.
"""

from __future__ import annotations

import json
import math
import threading
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final

from examples.positions.streets import Drive, Place
from roamcast.mh_agent import Agent, Error, Message, OutboxFull, Status

TOPIC: Final = "positions"

DEADLINE_S: Final = 0.4
"""A position that cannot be delivered within this time is dropped."""

HYSTERESIS: Final = 0.92
"""A host moves to another station only if that is nearer than this fraction of the distance to its current one."""

Scan = Callable[[], list[tuple[str, int, int]]]
"""A function that returns (id, x, y) of every station that is up. It stands in for a radio scan."""


class Roaming:
    """The policy that keeps an agent attached to the nearest station."""

    def __init__(self, scan: Scan) -> None:
        self.moves = 0
        self._scan = scan
        self._station = ""

    def step(self, agent: Agent, x: float, y: float) -> None:
        """Move `agent` if another station is clearly nearer to the position (x, y)."""
        distances = {id: math.dist((x, y), (mast_x, mast_y)) for id, mast_x, mast_y in self._scan()}
        if not distances:
            return
        nearest = min(distances, key=lambda id: distances[id])
        if nearest == self._station or distances[nearest] > HYSTERESIS * distances.get(self._station, math.inf):
            return
        if nearest not in agent.status["stations"]:  # the agent learns of a new station when it next attaches
            return
        agent.move(nearest)
        if self._station:
            self.moves += 1
        self._station = nearest


class Vehicle(threading.Thread):
    """The thread of one vehicle.

    Args:
        credential: the file that ``mss-station hosts enrol`` wrote.
        drive: the vehicle's position as a function of time.
        scan: lists the stations that are up.
        start_time: the moment at which the drive starts, on the monotonic clock.
        rate: positions per second.
    """

    def __init__(self, credential: Path, drive: Drive, scan: Scan, start_time: float, rate: float) -> None:
        super().__init__(name=credential.stem, daemon=True)
        self.status: Mapping[str, Any] = {"state": "off", "station": None, "waiting": None}
        """The agent's latest status."""
        self.dropped = 0
        """The number of positions that the agent could not send, for example while it was not attached."""
        self.outbox = 0
        """The number of arrivals that no station has stored yet."""
        self.failure: Exception | None = None
        """The error that ended the thread."""
        self._credential = credential
        self._drive = drive
        self._start_time = start_time
        self._period_s = 1 / rate
        self._roaming = Roaming(scan)
        self._closing = threading.Event()
        self._positions_sent = 0
        self._known_arrivals: dict[str, int] = {}
        """Vehicle -> the number of its arrivals that this one has received or, for itself, sent."""

    @property
    def moves(self) -> int:
        """The number of handoffs that the vehicle has requested."""
        return self._roaming.moves

    def run(self) -> None:
        """Drive and report until `close`."""
        try:
            with Agent(self._credential, on_status=self._on_status) as agent:
                due = time.monotonic()
                while not self._closing.is_set():
                    self._receive_until(agent, due)
                    due = max(due + self._period_s, time.monotonic() - self._period_s)  # no burst after a stall
                    place = self._drive.at(time.monotonic() - self._start_time)
                    self._roaming.step(agent, place.x, place.y)
                    self._report_arrival(agent, place)
                    self._report_position(agent, place)
                    self.outbox = agent.status["outbox"]
        except Error as error:
            self.failure = error

    def close(self) -> None:
        """Ask the thread to end. `join` waits for that."""
        self._closing.set()

    def _on_status(self, status: Status) -> None:
        self.status = status

    def _receive_until(self, agent: Agent, end: float) -> None:
        """Consume events until the time `end`. Every host has to, or the stations keep the broadcasts for it."""
        while (left_s := end - time.monotonic()) > 0:
            event = agent.receive(timeout=left_s)
            if isinstance(event, Message) and not event.own and (arrival := decode(event.body)):
                self._known_arrivals[event.sender] = arrival["arrivals"]
            if event is not None:
                event.ack()

    def _report_arrival(self, agent: Agent, place: Place) -> None:
        """Broadcast a new arrival durably."""
        if place.arrivals <= self._known_arrivals.get(self.name, 0):
            return
        try:
            agent.broadcast(self._encode(arrivals=place.arrivals, depot=place.depot))
        except OutboxFull:  # no station has been reachable for a long time; the next step tries again
            return
        self._known_arrivals[self.name] = place.arrivals

    def _report_position(self, agent: Agent, place: Place) -> None:
        """Publish the position as a live message. The deadline is all that makes it one."""
        body = self._encode(x=round(place.x, 1), y=round(place.y, 1), number=self._positions_sent + 1)
        receipt = agent.broadcast(body, topic=TOPIC, deadline=DEADLINE_S)
        if receipt.state == "sent":  # handed to the link; this does not confirm delivery
            self._positions_sent += 1
        else:
            self.dropped += 1

    def _encode(self, **fields: Any) -> bytes:
        fields |= {"known": self._known_arrivals, "at": self.status["station"], "sent": time.monotonic()}
        return json.dumps(fields, separators=(",", ":")).encode()


def decode(body: bytes) -> dict[str, Any]:
    """Return the fields of a vehicle's message, or an empty dict for any other body."""
    try:
        fields = json.loads(body)
    except ValueError:
        return {}
    return fields if isinstance(fields, dict) and "known" in fields else {}
