"""A breakdown of the CPU time of a station's main thread, by timers around its parts."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from types import ModuleType
from typing import Any

from benchmarks.rig.child import Json
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.station_frames import DataBatch
from roamcast.middleware.station.core import StationCore
from roamcast.mss_station.net import hosts, peers
from roamcast.mss_station.net.hosts import HostPort
from roamcast.mss_station.net.peers import PeerPort
from roamcast.mss_station.runtime import dispatch
from roamcast.mss_station.runtime.commit import Committer
from roamcast.mss_station.runtime.engine import Engine

RECEIVE, SEND, CODEC, CORE, STORE, PEERS, LOOP = (
    "receive from hosts",
    "send to hosts",
    "codec",
    "core",
    "store",
    "peers",
    "loop",
)
POLL = "poll"
"""The time that no timer covers: the event loop, the poller and the clock."""

ENCODE_PEER, DECODE_PEER = "encode_peer", "decode_peer"
PROGRESS_FRAMES = "Progress"
"""The type under which DATA frames with a PROGRESS entry are counted. Their size depends on the active hosts."""

PARTS: list[tuple[Any, str, str]] = [
    (Engine, "_advance", LOOP),
    (Engine, "_decide", LOOP),
    (Engine, "_commit", LOOP),
    (Engine, "_send", LOOP),
    (Engine, "_schedule_timers", LOOP),
    (HostPort, "drain", RECEIVE),
    (HostPort, "deliver", SEND),
    (hosts, "decode_up", CODEC),
    (dispatch, "encode_msg", CODEC),
    (dispatch, "encode_down", CODEC),
    (dispatch, ENCODE_PEER, CODEC),
    (peers, DECODE_PEER, CODEC),
    (StationCore, "begin", CORE),
    (StationCore, "receive_host", CORE),
    (StationCore, "receive_peer", CORE),
    (StationCore, "expire", CORE),
    (StationCore, "flush", CORE),
    (StationCore, "next_deadline", CORE),
    (Committer, "commit", STORE),
    (PeerPort, "drain", PEERS),
    (PeerPort, "send", PEERS),
    (PeerPort, "run_timers", PEERS),
]
"""(owner, name, part) of each timed function. Each is looked up per call, so it can be replaced at run time."""


class CpuBreakdown:
    """CPU seconds of the calling thread by part. The time of an inner part is not charged to its caller."""

    def __init__(self, parts: Sequence[tuple[Any, str, str]] = PARTS) -> None:
        self._parts = parts
        self._spent: dict[str, list[float]] = {}
        self._inner = [0.0]
        self._replaced: list[tuple[Any, str, Any]] = []
        self._begun = 0.0

    def begin(self) -> Json:
        """Install the timers."""
        self._spent = {part: [0.0, 0] for _, _, part in self._parts}
        for owner, name, part in self._parts:
            original = getattr(owner, name)
            self._replaced.append((owner, name, original))
            setattr(owner, name, self._timed(original, self._spent[part]))
        self._begun = time.thread_time()
        return {}

    def end(self) -> Json:
        """Remove the timers. Return the seconds and calls of each part, and the thread's total."""
        total = time.thread_time() - self._begun
        for owner, name, original in self._replaced:
            setattr(owner, name, original)
        self._replaced.clear()
        rest = total - sum(seconds for seconds, _ in self._spent.values())
        return {"parts": {**self._spent, POLL: [rest, 0]}, "main_s": total}

    def _timed(self, original: Callable[..., Any], spent: list[float]) -> Callable[..., Any]:
        inner, clock = self._inner, time.thread_time

        def timed(*arguments: Any, **named: Any) -> Any:
            inner.append(0.0)
            began = clock()
            try:
                return original(*arguments, **named)
            finally:
                took = clock() - began
                spent[0] += took - inner.pop()
                spent[1] += 1
                inner[-1] += took

        return timed


class PeerFrames:
    """Counters of the peer frames that a station encodes or decodes, and their bytes, by frame type."""

    def __init__(self, name: str = ENCODE_PEER, *modules: ModuleType) -> None:
        """Count the calls of the function `name` in `modules`, by default the dispatcher's encoder."""
        self._name, self._modules = name, modules or (dispatch,)
        self._counted: dict[str, list[int]] = {}
        self._counting = False

    def _count(self, module: ModuleType) -> None:
        original = getattr(module, self._name)

        def counted(given: Any) -> Any:
            made = original(given)
            frame, data = (made, given) if isinstance(given, bytes) else (given, made)
            has_progress = isinstance(frame, DataBatch) and any(row.kind is Kind.PROGRESS for row in frame.rows)
            entry = self._counted.setdefault(PROGRESS_FRAMES if has_progress else type(frame).__name__, [0, 0])
            entry[0] += 1
            entry[1] += len(data)
            return made

        setattr(module, self._name, counted)

    def take(self) -> Json:
        """Return {type: [frames, bytes]} since the last call. The first call starts counting."""
        if not self._counting:
            self._counting = True
            for module in self._modules:
                self._count(module)
        result, self._counted = self._counted, {}
        return dict(result)
