"""Make the syncs of an agent's state wait or fail."""

from __future__ import annotations

import contextlib
import errno
import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.waiting import until

BODIES = [b"%d" % n for n in range(8)]


@contextlib.contextmanager
def behind_a_sync(agent, store, send):
    """Yield the futures of a call of `send` for each of BODIES. They all wait behind a sync until the block ends."""
    with ThreadPoolExecutor(1 + len(BODIES)) as pool:
        store.gate.shut()
        try:
            first = pool.submit(agent.send, "bob", b"first")
            store.gate.await_caller()
            calls = [pool.submit(send, body) for body in BODIES]
            until(lambda: len(agent._runtime.sender._group_commit._waiting) == len(calls), "the senders are waiting")
            assert not any(call.done() for call in (first, *calls))
            yield calls
        finally:
            store.gate.open()


def fail_the_sync_after_the_next(store, error):
    sync = store.gate.cross

    def cross():
        store.gate.cross = sync
        raise error

    store.gate.cross = cross


@contextlib.contextmanager
def failing_sync():
    def fail(descriptor):
        raise OSError(errno.EIO, "Input/output error")

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "fsync", fail)
        yield
