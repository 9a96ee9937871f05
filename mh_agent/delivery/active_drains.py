"""Track the progress of drains, and let simultaneous ones take turns so that their events keep their order.

While one drain's loop handles an event, no other drain yields one. Python does not tell an iterator that its loop was
left, so that drain may never ask for another event. The others therefore wait only until its event is acknowledged, its
block, thread or task has ended, or its loop has evidently been left.

A loop has evidently been left if the same thread or task starts another drain, or if the iterator was dropped a second
ago. It also has if it ended a second ago, its drain's timeout has passed, and the waiting drain has used half of its
own. The body of a `for` or `async for` loop keeps its turn beyond the timeout. Code that calls `next` or `anext` on the
drain itself counts as having left its loop.
"""

from __future__ import annotations

import math
import time
import weakref
from collections.abc import Callable
from dataclasses import dataclass, field
from numbers import Real
from typing import Final

from roamcast.mh_agent.delivery.acknowledgements import Acknowledgements, Request
from roamcast.mh_agent.delivery.readers import has_ended
from roamcast.mh_agent.events import Event, Live
from roamcast.middleware.mobile_host.backlog import BacklogMark

UNWINDING_S: Final = 1.0
"""The time that an exception may take from a loop to the end of its block. Until then it looks like `break`."""


@dataclass(slots=True, eq=False)
class DrainProgress:
    """One `drain` or `catch_up`. It has three stages.

    1. The messages queued before it are sent. They may cause events, such as the host's own broadcasts.
    2. The backlog of that moment is delivered.
    3. The station confirms the acknowledgements, and the messages that the handlers have sent. A drain delivers no
       event, because its handler could send another.
    """

    timeout: float
    end: float | None = None
    """Its time limit, by `time.monotonic`; set by its first step."""
    is_flushed: Callable[[], bool] = lambda: False
    """Tests whether the messages of the first or third stage are sent."""
    backlog: BacklogMark | None = None
    """Set from the second stage on."""
    epoch: int | None = None
    """The latest session that a `drain` has seen."""
    has_passed_older: Callable[[], bool] = lambda: True
    """Tests whether the events from sessions before `epoch` are acknowledged. A session with a resume token does not
    replay those, so `backlog` does not cover them."""
    is_handled: Callable[[], bool] | None = None
    """In a `catch_up`, tests whether the application has finished what it held when the backlog was acknowledged."""
    confirmation: BacklogMark | None = None
    """Set in the third stage."""
    is_complete: bool = False
    problem: str | None = None
    """What it was still waiting for, once it has ended without being complete."""
    suspends_after: int | None = None
    """The number of the application's calls of `resume` and `suspend` when the drain attached. It suspends the agent at
    its end only if there has been no further call. None if it does not suspend."""
    request: Request | None = None
    """The latest step of a `drain`; None in a `catch_up`."""
    unfinished: set[int] = field(default_factory=set)
    """The tokens of the events that it has yielded, until they are known to be acknowledged."""
    event: Event | None = None
    """The event that it has yielded, until its next step."""
    dropped_at: float = math.inf
    """The time, by `time.monotonic`, at which the application dropped the iterator."""
    _loops: set[int] = field(default_factory=set)
    _loop_left_at: float = -math.inf

    def __post_init__(self) -> None:
        if not isinstance(self.timeout, Real):
            raise TypeError(f"timeout must be a number of seconds, not {type(self.timeout).__name__}")

    @property
    def seconds_left(self) -> float:
        """The rest of its timeout."""
        return self.timeout if self.end is None else self.end - time.monotonic()

    @property
    def is_in_loop(self) -> bool:
        """Whether a loop over it is running, or may still be unwinding."""
        return bool(self._loops) or time.monotonic() - self._loop_left_at < UNWINDING_S

    def note_yielded(self, event: Event) -> None:
        """Record the event that the drain yields."""
        self.event = event
        if not isinstance(event, Live):
            self.unfinished.add(event._token.token)

    def watch_loop(self, iterator: object) -> None:
        """Count a loop as running for as long as its iterator exists."""
        self._loops.add(id(iterator))
        weakref.finalize(iterator, self._leave_loop, id(iterator))

    def _leave_loop(self, loop: int) -> None:
        self._loop_left_at = time.monotonic()
        self._loops.discard(loop)

    def drop(self) -> None:
        """Note that the application has dropped the iterator. This takes no lock, because a finalizer calls it."""
        self.dropped_at = time.monotonic()


class ActiveDrains:
    """The drains that are under way, of which one at a time may receive. Guarded by the agent's lock."""

    def __init__(self, acks: Acknowledgements) -> None:
        self.holder: DrainProgress | None = None
        """The only drain that may receive."""
        self._acks = acks
        self._running: set[DrainProgress] = set()

    def enter(self, drain: DrainProgress) -> None:
        """Begin a step of `drain`, which ends its turn, and remove the drains that were left. They may come back."""
        self.leave(drain)
        for other in [other for other in self._running if self._is_left(other, drain)]:
            self.leave(other)
        drain.event = None
        self._running.add(drain)

    def leave(self, drain: DrainProgress) -> None:
        """Remove a drain, if it is under way."""
        self._running.discard(drain)
        if self.holder is drain:
            self.holder = None

    def continuing(self) -> list[DrainProgress]:
        """Return the drains that can take another step."""
        return [drain for drain in self._running if drain.dropped_at == math.inf]

    def _is_left(self, drain: DrainProgress, waiting: DrainProgress) -> bool:
        if time.monotonic() - drain.dropped_at >= UNWINDING_S:
            return True
        if drain.event is None or (request := drain.request) is None:
            return False
        return (
            (waiting.request is not None and request.caller is waiting.request.caller)
            or (has_ended(request.caller) if request.block is None else not request.block.is_running)
            or not (isinstance(drain.event, Live) or drain.event._token.token in self._acks.unfinished)
            # The application may still call `next` on it, but it must not block every later drain.
            or (not drain.is_in_loop and drain.seconds_left <= 0 and waiting.seconds_left <= waiting.timeout / 2)
        )
