"""The iterators that `drain` returns."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Generator
from typing import Any

from roamcast.mh_agent.events import Event


class Drain(Generator[Event, None, None]):
    """The iterator that `Agent.drain` returns.

    Attributes:
        complete: True once the backlog was received and everything sent; False after a timeout or `suspend`.
    """

    def __init__(self, events: Generator[Event, None, bool]) -> None:
        self.complete = False
        self._events = events

    def send(self, value: None) -> Event:
        """Return the next event. This is part of Python's generator protocol; applications use a `for` loop."""
        try:
            return self._events.send(value)
        except StopIteration as end:
            self.complete |= bool(end.value)
            raise StopIteration from None

    def throw(self, *error: Any) -> Event:
        """End the iteration with an exception. This is part of Python's generator protocol, not for direct use."""
        return self._events.throw(*error)


class AsyncDrain(AsyncIterator[Event]):
    """The asynchronous iterator that `AsyncAgent.drain` returns.

    Attributes:
        complete: True once the backlog was received and everything sent; False after a timeout or `suspend`.
    """

    def __init__(self, step: Callable[[], Awaitable[Event | bool]]) -> None:
        self.complete = False
        self._step = step
        """Returns the next event, or finally the value of `complete`."""
        self._ended = False

    def __anext__(self) -> Awaitable[Event]:
        return self._next(None if self._ended else self._step())

    async def _next(self, step: Awaitable[Event | bool] | None) -> Event:
        result = self.complete if step is None else await step
        if not isinstance(result, bool):
            return result
        self.complete = result
        self._ended = True
        raise StopAsyncIteration
