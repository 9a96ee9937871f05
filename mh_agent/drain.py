"""The iterators that `drain` returns.

Each loop gets a view of its own, which Python frees when the loop is left. The agent thus tells a slow handler from a
`break`, even though the application keeps the drain in order to read `complete`.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Generator
from typing import Any

from roamcast.mh_agent.delivery.active_drains import DrainProgress
from roamcast.mh_agent.events import Event


class Drain(Generator[Event]):
    """The iterator that `Agent.drain` returns.

    Attributes:
        complete: True once the backlog was acknowledged and everything sent; False after a timeout or `suspend`.
        problem: What the drain was still waiting for when it ended without being complete; otherwise None.
    """

    def __init__(self, events: Generator[Event, None, bool], progress: DrainProgress | None = None) -> None:
        self.complete = False
        self.problem: str | None = None
        self._events = events
        self._progress = progress

    def __iter__(self) -> Drain:
        if self._progress is None:
            return self
        self._progress.watch_loop(view := _DrainView(self))
        return view

    def send(self, value: None) -> Event:
        """Return the next event. This is part of Python's generator protocol; applications use a `for` loop."""
        try:
            return self._events.send(value)
        except StopIteration as end:
            self.complete |= bool(end.value)
            self.problem = self._progress.problem if self._progress else None
            raise StopIteration from None

    def throw(self, *error: Any) -> Event:
        """End the iteration with an exception. This is part of Python's generator protocol, not for direct use."""
        return self._events.throw(*error)


class AsyncDrain(AsyncIterator[Event]):
    """The asynchronous iterator that `AsyncAgent.drain` returns.

    Attributes:
        complete: True once the backlog was acknowledged and everything sent; False after a timeout or `suspend`.
        problem: What the drain was still waiting for when it ended without being complete; otherwise None.
    """

    def __init__(self, step: Callable[[], Awaitable[Event | bool]], progress: DrainProgress | None = None) -> None:
        self.complete = False
        self.problem: str | None = None
        self._progress = progress
        self._step = step
        """Returns the next event, or finally the value of `complete`."""
        self._ended = False

    def __aiter__(self) -> AsyncDrain:
        if self._progress is None:
            return self
        self._progress.watch_loop(view := _AsyncDrainView(self))
        return view

    def __anext__(self) -> Awaitable[Event]:
        return self._next(None if self._ended else self._step())

    async def _next(self, step: Awaitable[Event | bool] | None) -> Event:
        result = self.complete if step is None else await step
        if not isinstance(result, bool):
            return result
        self.complete = result
        self.problem = self._progress.problem if self._progress else None
        self._ended = True
        raise StopAsyncIteration


class _View:
    """Keeps a drain alive, and shares its attributes."""

    __slots__ = ("__dict__", "_drain")

    def __init__(self, drain: Drain | AsyncDrain) -> None:
        self._drain = drain
        self.__dict__ = drain.__dict__


class _DrainView(_View, Drain):
    def __iter__(self) -> Drain:
        return self


class _AsyncDrainView(_View, AsyncDrain):
    def __aiter__(self) -> AsyncDrain:
        return self
