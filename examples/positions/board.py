"""The viewer: one more host, whose events the page shows in the order of delivery.

The viewer also checks causal order. Every position and arrival lists the arrivals that its sender had received. The
viewer must have received those first, whichever station has crashed meanwhile.
"""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from examples.positions.streets import LOOKOUT
from examples.positions.vehicle import TOPIC, Roaming, Scan, Vehicle, decode
from roamcast.mh_agent import Agent, Discontinuity, Error, Live, Message, Status

POLL_S: Final = 0.1
TIMELINE_MAX: Final = 600
"""The number of recent deliveries that are kept for the page's timeline."""
FEED_MAX: Final = 60
"""The number of lines that are kept for the page's feed of arrivals and operator actions."""


@dataclass(slots=True)
class VehicleView:
    """The viewer's knowledge of one vehicle."""

    x: float = 0.0
    y: float = 0.0
    at: str | None = None
    sent: float | None = None
    """The time at which the newest position was sent. The monotonic clock works only because all hosts are local."""
    number: int = 0
    arrivals: int = 0


class Board(threading.Thread):
    """The viewer's thread. `frame` is for any thread."""

    def __init__(self, file: Path, scan: Scan, vehicles: Sequence[Vehicle]) -> None:
        super().__init__(name=file.stem, daemon=True)
        self.ready = threading.Event()
        self.failure: Exception | None = None
        self._file = file
        self._roaming = Roaming(scan)
        self._vehicles = vehicles
        self._closing = threading.Event()
        self._mutex = threading.Lock()
        self._seen = {vehicle.name: VehicleView() for vehicle in vehicles}
        self._status: Mapping[str, Any] = {"state": "off", "station": None, "waiting": None}
        self._expired = 0
        self._counts = {"live": 0, "durable": 0, "skipped": 0, "checked": 0, "violations": 0}
        self._gaps: set[str] = set()
        """The vehicles whose arrivals may have been missed, after a Discontinuity."""
        self._timeline: deque[tuple[str, bool]] = deque(maxlen=TIMELINE_MAX)
        self._taped = 0
        self._feed: deque[dict[str, Any]] = deque(maxlen=FEED_MAX)
        self._fed = 0

    def run(self) -> None:
        """Receive events until `close`."""
        try:
            with Agent(self._file, on_status=self._on_status) as agent:
                agent.subscribe(TOPIC)
                while not self._closing.is_set():
                    self._roaming.step(agent, *LOOKOUT)
                    event = agent.receive(timeout=POLL_S)
                    if event is not None:
                        with self._mutex:
                            self.handle(event)
                        event.ack()
                    self._expired = agent.status["live"]["expired"]
        except Error as error:
            self.failure = error

    def close(self) -> None:
        """Ask the thread to end. `join` waits for that."""
        self._closing.set()

    def add_notice(self, text: str) -> None:
        """Add a line about an operator's action to the feed."""
        with self._mutex:
            self._write("", text)

    def _on_status(self, status: Status) -> None:
        self._status = status

    # ---- receiving ----

    def handle(self, event: object) -> None:
        """Apply one event of the agent. The caller holds the mutex while the thread is running."""
        if isinstance(event, Discontinuity):
            self._gaps = set(self._seen)
            self._write("", "messages may be missing: a station was lost, or the viewer was away for too long")
        if not isinstance(event, Live | Message) or event.sender not in self._seen:
            return
        fields = decode(event.body)
        if not fields:
            return
        seen = self._seen[event.sender]
        if isinstance(event, Live):
            self._check_order(fields["known"])
            self._counts["live"] += 1
            if seen.sent is not None:
                self._counts["skipped"] += max(fields["number"] - seen.number - 1, 0)
            seen.x = fields["x"]
            seen.y = fields["y"]
            seen.at = fields["at"]
            seen.sent = fields["sent"]
            seen.number = fields["number"]
            if all(one.sent is not None for one in self._seen.values()):
                self.ready.set()
        else:
            self._check_order({**fields["known"], event.sender: fields["arrivals"] - 1})
            seen.arrivals = fields["arrivals"]
            self._gaps.discard(event.sender)
            self._counts["durable"] += 1
            self._write(event.sender, f"arrived at depot {fields['depot']}", fields)
        self._taped += 1
        self._timeline.append((event.sender, isinstance(event, Message)))

    def _check_order(self, known: dict[str, int]) -> None:
        """Count a violation if the sender knew of an arrival that the viewer lacks without a Discontinuity."""
        violated = False
        for name, count in known.items():
            seen = self._seen.get(name)
            if seen is None or count <= seen.arrivals:
                continue
            violated |= name not in self._gaps
            seen.arrivals = count
        self._counts["checked"] += 1
        self._counts["violations"] += violated

    def _write(self, who: str, text: str, fields: dict[str, Any] | None = None) -> None:
        """Add a line to the feed: an arrival of `who` with its message's `fields`, or a notice if `who` is empty."""
        self._fed += 1
        line = {"no": self._fed, "time": time.strftime("%H:%M:%S"), "who": who, "text": text}
        if fields is not None:
            late_s = round(time.monotonic() - fields["sent"], 2)
            line |= {"at": fields["at"], "depot": fields["depot"], "late": late_s}
        self._feed.append(line)

    # ---- snapshots for the page ----

    def frame(self, taped: int, fed: int) -> dict[str, Any]:
        """Return a snapshot for the page. The reader already has `taped` timeline entries and `fed` feed lines."""
        now = time.monotonic()
        with self._mutex:
            hosts = [self._host(vehicle, now) for vehicle in self._vehicles]
            unseen = min(self._taped - taped, len(self._timeline))
            return {
                "hosts": hosts,
                "viewer": _place(self._status),
                "tape": list(self._timeline)[len(self._timeline) - unseen :],
                "taped": self._taped,
                "feed": [line for line in self._feed if line["no"] > fed],
                "fed": self._fed,
                "counts": {
                    **self._counts,
                    "expired": self._expired,
                    "dropped": sum(vehicle.dropped for vehicle in self._vehicles),
                    "kept": sum(vehicle.outbox for vehicle in self._vehicles),
                    "moves": sum(vehicle.moves for vehicle in self._vehicles),
                },
            }

    def _host(self, vehicle: Vehicle, now: float) -> dict[str, Any]:
        seen = self._seen[vehicle.name]
        fields = {"name": vehicle.name, "x": seen.x, "y": seen.y, "arrivals": seen.arrivals}
        age_ms = None if seen.sent is None else round((now - seen.sent) * 1_000)
        return {**fields, "age": age_ms, "seen_at": seen.at, **_place(vehicle.status)}


def _place(status: Mapping[str, Any]) -> dict[str, Any]:
    """Return the page's view of an agent's status."""
    waiting = status["waiting"]
    state = "waits" if waiting else status["state"]
    return {"state": state, "station": status["station"], "waits_for": waiting["station"] if waiting else None}
