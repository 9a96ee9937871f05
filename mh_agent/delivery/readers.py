"""`with agent.reader():` blocks, and the threads and tasks that call an agent."""

from __future__ import annotations

import contextlib
import sys
import threading
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any
from weakref import WeakKeyDictionary

from roamcast.middleware.errors import LocalProtocolError

if TYPE_CHECKING:
    import asyncio

    Caller = threading.Thread | asyncio.Task[Any]


def current_caller() -> Caller:
    """Return the running asyncio task, or else the current thread."""
    if (asyncio := sys.modules.get("asyncio")) is not None:  # importing it would slow down the start of other programs
        try:  # with `suppress`, the traceback of an interrupt could show the suppressed error too
            return asyncio.current_task() or threading.current_thread()
        except RuntimeError, AttributeError:  # no loop is running, or a thread is still importing it
            pass
    return threading.current_thread()


def has_ended(caller: Caller) -> bool:
    """Return whether a thread or task has ended."""
    return not caller.is_alive() if isinstance(caller, threading.Thread) else caller.done()


class Block:
    """One `with agent.reader():` block, inside the block `outer` if there is one."""

    __slots__ = ("has_failed", "is_running", "outer", "owner")

    def __init__(self, outer: Block | None) -> None:
        self.outer = outer
        self.owner = current_caller()
        self.is_running = True
        self.has_failed = False


class Blocks:
    """The blocks of one agent. A block extends to the tasks and the calls of `asyncio.to_thread` that start in it."""

    def __init__(self) -> None:
        self._innermost: ContextVar[Block | None] = ContextVar("reader", default=None)
        self._errors: WeakKeyDictionary[Caller, str] = WeakKeyDictionary()
        """By owner, because a loop that runs one block for each event has usually left the block concerned."""

    def current(self) -> Block | None:
        """Return the innermost running block of the caller. A task can outlive the block that started it."""
        block = self._innermost.get()
        while block is not None and not block.is_running:
            block = block.outer
        return block

    @contextlib.contextmanager
    def enter(self, on_end: Callable[[Block], object]) -> Iterator[None]:
        """Run a new block, record how it ends, and then pass it to `on_end`."""
        block = Block(self.current())
        token = self._innermost.set(block)
        try:
            yield
            self.raise_error(block)
        except BaseException as error:
            block.has_failed = True
            if isinstance(error, LocalProtocolError):  # the error of the `ack` itself has reached the block
                self._errors.pop(block.owner, None)
            raise
        finally:
            block.is_running = False
            with contextlib.suppress(ValueError):  # a generator can be closed in another context
                self._innermost.reset(token)
            on_end(block)

    def set_error(self, block: Block, text: str) -> None:
        """Make the block, or the next one of its owner, raise an error when it receives or ends."""
        self._errors.setdefault(block.owner, text)

    def has_error(self, block: Block) -> bool:
        """Return whether `raise_error` would raise."""
        return block.owner in self._errors

    def raise_remaining(self) -> None:
        """Raise an error that no block has raised, because none has followed."""
        texts, self._errors = list(self._errors.values()), WeakKeyDictionary()
        if texts:
            raise LocalProtocolError(texts[0])

    def raise_error(self, block: Block) -> None:
        """Raise LocalProtocolError, once, if `set_error` has asked for that."""
        if (text := self._errors.pop(block.owner, None)) is not None:
            raise LocalProtocolError(text)
