"""The command side of a change: send it to the running station, or apply it to the store of a stopped one."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final, TypeVar

from roamcast.middleware.errors import Error
from roamcast.mss_station.admin.offline import StoppedStation, stopped_station
from roamcast.mss_station.errors import NotFound, NotNow, OutcomeUnknown, UsageError
from roamcast.mss_station.system.control import CLIENTS_MAX, ControlError, Json, NotRunning, ask
from roamcast.transport.errors import KeyFileError

BATCH: Final = 50
"""The most hosts in one request. The station handles a request within one tick, so this bounds the tick's length."""

T = TypeVar("T")

# The threads of one program wait for each other here. The station would refuse them instead.
_CONNECTIONS: Final = threading.Semaphore(CLIENTS_MAX // 2)
_STOPPED: Final = threading.RLock()


class Session:
    """A sequence of changes at the station in `path`. See `session`."""

    def __init__(self, path: Path, stack: ExitStack) -> None:
        self._path = path
        self._stack = stack
        self._stopped: StoppedStation | None = None

    def request(self, request: Json, offline: Callable[[], Json] | None = None) -> Json:
        """Make one change and return the answer. If that is a refusal, raise it; nothing has changed then.

        Args:
            request: The control request.
            offline: Makes the change at a stopped station, if the request is not one of `change_commands`.
        """
        if self._stopped is None:
            try:
                with _CONNECTIONS:
                    return check_answer(ask(self._path, request))
            except NotRunning:
                self._stack.enter_context(_STOPPED)
                self._stopped = self._stack.enter_context(stopped_station(self._path))
        return self._stopped.perform(request) if offline is None else offline()


@contextmanager
def session(path: Path, if_unanswered: str) -> Iterator[Session]:
    """Yield a session with the station in `path`. Its changes are durable when the block ends without an error.

    A running station commits each request. A stopped one stays locked, and commits all requests at the end.

    Args:
        path: The station's directory.
        if_unanswered: The end of the error message if no answer comes. It explains how to check the outcome.

    Raises:
        OutcomeUnknown: No answer came.
        KeyboardInterrupt: With `if_unanswered` as its note.
    """
    try:
        with ExitStack() as stack:
            yield Session(path, stack)
    except ControlError as error:
        raise OutcomeUnknown(f"{error}: {if_unanswered}") from error
    except KeyboardInterrupt as interrupt:
        interrupt.add_note(if_unanswered)
        raise


def batches(items: Sequence[T]) -> Iterator[Sequence[T]]:
    """Split `items` into runs of at most `BATCH`."""
    return (items[start : start + BATCH] for start in range(0, len(items), BATCH))


def refusal(error: Error) -> Json:
    """Return the answer that reports `error` to the client."""
    kinds = {"not_found": NotFound, "not_now": NotNow}
    answer = {"ok": False, "error": str(error), "wrong_use": isinstance(error, KeyFileError | UsageError)}
    return answer | {flag: True for flag, kind in kinds.items() if isinstance(error, kind)}


def check_answer(answer: Json) -> Json:
    """Return a station's answer. If it is a `refusal`, raise the error."""
    if not answer["ok"]:
        kinds = {"not_found": NotFound, "not_now": NotNow, "wrong_use": UsageError}
        raise next((kind for flag, kind in kinds.items() if answer.get(flag)), Error)(answer["error"])
    return answer
