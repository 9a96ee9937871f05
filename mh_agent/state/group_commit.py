"""Let concurrent senders share one write and one sync of the agent's state.

A sender queues its `Submission` and waits for the commit that is under way. The first sender to get the agent's lock
then commits all waiting submissions in one tick. The lock is held until they are durable or withdrawn, so no other
thread sees a message in between, and the store is never called from two threads at once.

The main thread commits only its own submission. A signal can interrupt it at any point, and that must not leave the
outcome of another thread's call open.
"""

from __future__ import annotations

import contextlib
import threading
from collections import deque
from collections.abc import Callable, Sequence

from roamcast.mh_agent.errors import AgentClosed
from roamcast.mh_agent.receipt import Receipt
from roamcast.middleware.mobile_host.lifetimes import Lifetime
from roamcast.middleware.model.rows import Kind


class Submission:
    """The durable messages of one call, which are queued together or not at all."""

    __slots__ = ("digest", "kind", "lifetime", "outcome", "payloads", "to")

    def __init__(
        self,
        payloads: Sequence[bytes],
        to: str | None,
        kind: Kind,
        lifetime: Lifetime | None = None,
        digest: bytes = b"",
    ) -> None:
        self.payloads = payloads
        self.to = to
        self.kind = kind
        self.lifetime = lifetime
        self.digest = digest
        """The digest of the idempotency key; empty without one."""
        self.outcome: list[Receipt] | Exception | None = None
        """None until the messages are saved or have failed."""

    def result(self) -> list[Receipt]:
        """Return the receipts of a submission whose commit is over, or raise its error."""
        if self.outcome is None:
            raise AgentClosed("a call was interrupted")
        if isinstance(self.outcome, Exception):
            raise self.outcome
        return self.outcome

    def fail(self, error: Exception) -> None:
        """Report the failure of a whole commit. Each caller raises a copy, because raising changes an exception."""
        self.outcome = type(error)(*error.args)
        self.outcome.__cause__ = error.__cause__


class GroupCommit:
    """The submissions that wait for the agent's lock.

    Args:
        commit: saves submissions in one tick and sets their outcomes. It is called under the lock.
    """

    def __init__(self, commit: Callable[[Sequence[Submission]], None]) -> None:
        self._commit = commit
        self._waiting: deque[Submission] = deque()
        self._latest = threading.RLock()
        """The lock of the latest commit, held until it is over. Unlike the agent's lock, no later commit takes it."""

    def submit(self, submission: Submission, lock: threading.RLock) -> list[Receipt]:
        """Return the receipts once this thread or another has committed `submission`, or raise its error."""
        try:
            self._waiting.append(submission)
            awaited = None
            while submission.outcome is None and awaited is not self._latest:
                with (latest := self._latest):
                    awaited = latest
            if submission.outcome is None:
                with lock:
                    if submission in self._waiting:
                        self._lead(submission)
        except BaseException:
            with contextlib.suppress(ValueError):  # a commit has taken it
                self._waiting.remove(submission)
            raise
        return submission.result()

    def _lead(self, own: Submission) -> None:
        with (latest := threading.RLock()):
            self._latest = latest
            if threading.current_thread() is threading.main_thread():
                self._waiting.remove(own)
                group = [own]
            else:
                group = []
                with contextlib.suppress(IndexError):
                    while True:
                        group.append(self._waiting.popleft())
            self._commit(group)
