"""The command side of a change: send it to the running station, or apply it to the store of a stopped one."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from roamcast.middleware.errors import Error
from roamcast.mss_station.errors import (
    DirectoryInUse,
    NotFound,
    OutcomeUnknown,
    StartNeeded,
    StationStarting,
    StoppedUnconfirmed,
)
from roamcast.mss_station.monitoring.health import Reason, ask_health
from roamcast.mss_station.requests.answers import check_answer
from roamcast.mss_station.store import STORE_NAME, read_incomplete
from roamcast.mss_station.system.control import (
    CLIENTS_MAX,
    ControlError,
    Json,
    NotRunning,
    RequestUnread,
    TooManyClients,
    ask,
)
from roamcast.mss_station.system.markers import quoted

if TYPE_CHECKING:
    from roamcast.mss_station.requests.offline import StoppedStation

BATCH: Final = 50
"""The most hosts in one request. The station handles a request within one tick, so this bounds the tick's length."""

START_WAIT_S: Final = 15.0
"""The time for which a change waits for a station that is starting, stopping or locked by another command."""
START_BYTES_PER_S: Final = 2 << 20
START_EXTRA_S_MAX: Final = 105
"""A large store takes longer to load, so each `START_BYTES_PER_S` of it add a second to that time, up to this limit."""
COPY_WAIT_S: Final = 5.0
"""The time for which a change waits for a peer to confirm it."""
LAST_ANSWER_S: Final = 1.0
"""The least time that a station gets to tell which peers have confirmed, even at the end of a wait."""
FIRST_PAUSE_S: Final = 0.002
PAUSE_MAX_S: Final = 0.05

SINGLE_COPY: Final = (
    "only this station is known to have the change, because {cause}; the others get it once they are linked to it, and "
    "it is lost if this station is lost first. To wait for them: mss-station config sync {path}"
)


# The threads of one program wait for each other here. The station would refuse them instead.
_CONNECTIONS: Final = threading.Semaphore(CLIENTS_MAX // 2)
_STOPPED: Final = threading.RLock()


class AdminSession:
    """A sequence of changes at the station in `path`. See `session`."""

    def __init__(self, path: Path, stack: ExitStack) -> None:
        self._path = path
        self._stack = stack
        self._stopped: StoppedStation | None = None
        self._mark: Json | None = None
        """The point in the running station's changes that a peer should confirm (see `replication`)."""
        self._is_paced = True
        """Whether each request waits for the second copy of the previous one, so that a bulk change does not outrun
        the replication. That ends with the first wait in vain."""
        self._has_changed_stopped = False
        self._was_told_to_wait = False
        self.warnings: tuple[str, ...] = ()
        """After the session, a warning if its changes lack the second copy that the group keeps."""

    @property
    def single_copy(self) -> bool:
        """After the session, whether its changes lack the second copy that the group keeps."""
        return bool(self.warnings)

    @property
    def has_only_joined(self) -> bool:
        """After a request, whether the station has never run since it joined."""
        return self._stopped is not None and self._stopped.has_only_joined

    @property
    def is_stopped(self) -> bool:
        """After a request, whether the station is stopped. It cannot start while the session lasts."""
        return self._stopped is not None

    def request(self, request: Json, offline: Callable[[], Json] | None = None) -> Json:
        """Make one change and return the answer. If that is a refusal, raise it; nothing has changed then.

        A station that is starting, catching up, stopping or locked by another command is awaited; see `START_WAIT_S`.

        Args:
            request: The control request.
            offline: Makes the change at a stopped station, if the request is not one of `change_commands`.
        """
        if self._mark is not None and self._is_paced:
            self._is_paced = self._is_confirmed(self._mark)
        pauses = _start_pauses(self._path)
        while self._stopped is None:
            try:
                if (answer := self._ask_or_lock(request)) is not None:
                    return answer
            except (DirectoryInUse, StationStarting, RequestUnread) as error:
                self._was_told_to_wait |= isinstance(error, StationStarting)
                if not next(pauses, False):
                    raise
        if offline is not None:
            return offline()
        self._has_changed_stopped = True
        return self._stopped.perform(request)

    def _ask_or_lock(self, request: Json) -> Json | None:
        """Return the answer of the running station, or else lock the stopped one and return None."""
        try:
            answer = _ask(self._path, request)
        except NotRunning:
            if self._was_told_to_wait and read_incomplete(self._path):
                raise StationStarting("the station has stopped while it was catching up; start it again") from None
            from roamcast.mss_station.requests.offline import stopped_station  # only this case needs the protocol cores

            with ExitStack() as stack:
                stack.enter_context(_STOPPED)
                self._stopped = stack.enter_context(stopped_station(self._path))
                self._stack.push(stack.pop_all())
            return None
        if (mark := answer.get("mark")) is not None:
            if self._mark is not None:
                mark["inherited"] |= self._mark["inherited"] or self._mark["run"] != mark["run"]
            self._mark = mark
        return answer

    def await_second_copy(self) -> None:
        """Wait until a peer has the committed changes, if the group keeps two copies. Otherwise set `warnings`."""
        if self._stopped is not None:
            if self._has_changed_stopped and self._stopped.wants_second_copy:
                self.warnings = (SINGLE_COPY.format(cause="it is stopped", path=quoted(self._path)),)
        elif self._mark is not None and not self._is_confirmed(self._mark):
            self.warnings = (SINGLE_COPY.format(cause="no other station has confirmed it", path=quoted(self._path)),)

    def _is_confirmed(self, mark: Json) -> bool:
        """Return whether a peer confirms the changes up to `mark` within `COPY_WAIT_S`."""
        for answer in confirmations(self._path, {"mark": mark}, COPY_WAIT_S):
            if answer is not None and (answer["confirmed"] or not answer["may_answer"]):
                return bool(answer["confirmed"])
        return False


def look_up[T](path: Path, read: Callable[[], T]) -> T:
    """Return the result of `read`. If that raises NotFound, try again once the station in `path` has caught up.

    Raises:
        StationStarting: It is still catching up after `START_WAIT_S`.
    """
    with suppress(NotFound):
        return read()
    await_catch_up(path)
    return read()


def read_rights(path: Path, name: str) -> Json:
    """Return the `groups` of a host name, and whether it `is_listed` anywhere. It waits out a restart."""
    return once_started(path, lambda: _ask(path, {"command": "hosts rights", "name": name}), also=(ControlError,))


def await_catch_up(path: Path) -> None:
    """Wait while the station in `path` is catching up. Raises as `look_up`."""
    try:
        once_started(path, lambda: _ask(path, {"command": "caught up"}, COPY_WAIT_S))
    except StationStarting:
        raise
    except Error:  # it is stopped or stuck, so its store is the only evidence
        pass


def once_started[T](path: Path, request: Callable[[], T], also: tuple[type[Error], ...] = ()) -> T:
    """Return the result of `request`. Repeat it while the station in `path` is starting, up to `START_WAIT_S`.

    The errors `also` count as a start too.
    """
    pauses = _start_pauses(path)
    while True:
        try:
            return request()
        except Error as error:
            if not isinstance(error, (StationStarting, *also)) or not next(pauses, False):
                raise


def across_restart[T](path: Path, change: Callable[[], T]) -> T:
    """Return the result of `change`. If it fails because the station in `path` stops, repeat it after the start.

    The directory is not locked meanwhile, so that the station can start. The wait ends after `START_WAIT_S`.
    """
    pauses = _start_pauses(path)
    while True:
        try:
            return change()
        except StartNeeded, StoppedUnconfirmed:
            if not any(_is_running(path) for _ in pauses):
                raise


def _is_running(path: Path) -> bool:
    try:
        return ask_health(path).reason not in (Reason.STOPPED, Reason.STOPPING, Reason.STUCK)
    except Error:  # it has closed the connection
        return False


def confirmations(path: Path, question: Json, seconds: float) -> Iterator[Json | None]:
    """Ask the station repeatedly for `seconds` which peers have its changes. Yield None while it does not answer.

    Raises:
        NotFound: The question names a station that does not exist.
    """
    request, pauses = {"command": "config confirmed", **question}, _pauses(seconds)
    end = time.monotonic() + seconds
    while True:
        try:
            answer = _ask(path, request, max(end - time.monotonic(), LAST_ANSWER_S))
        except ControlError, TooManyClients:
            yield None
        else:
            request["mark"] = answer["mark"]
            yield answer
        if not next(pauses, False):
            return


def _ask(path: Path, request: Json, timeout_s: float | None = None) -> Json:
    with _CONNECTIONS:
        return check_answer(ask(path, request, timeout_s))


def _start_pauses(path: Path) -> Iterator[bool]:
    """Return the `_pauses` for the start of the station in `path`."""
    extra_s = 0
    with suppress(OSError):  # the request reports a missing store
        extra_s = min((path / STORE_NAME).stat().st_size // START_BYTES_PER_S, START_EXTRA_S_MAX)
    yield from _pauses(START_WAIT_S + extra_s)


def _pauses(seconds: float) -> Iterator[bool]:
    """Sleep a little longer before each item, and end `seconds` after the first."""
    end, pause = time.monotonic() + seconds, FIRST_PAUSE_S
    while (left := end - time.monotonic()) > 0:
        time.sleep(min(pause, left))
        pause = min(2 * pause, PAUSE_MAX_S)
        yield True


@contextmanager
def session(path: Path, if_unanswered: str) -> Iterator[AdminSession]:
    """Yield a session with the station in `path`. Its changes are durable when the block ends without an error.

    A running station commits each request. A stopped one stays locked, and commits all requests at the end.
    If the group keeps two copies, the end of the block waits for a peer; `AdminSession.warnings` tells the outcome.

    Args:
        path: The station's directory.
        if_unanswered: The end of the error message if no answer comes. It explains how to check the outcome.

    Raises:
        OutcomeUnknown: No answer came.
        KeyboardInterrupt: With `if_unanswered` as its note.
    """
    try:
        with ExitStack() as stack:
            station = AdminSession(path, stack)
            yield station
        station.await_second_copy()
    except ControlError as error:
        raise OutcomeUnknown(f"{error}: {if_unanswered}") from error
    except KeyboardInterrupt as interrupt:
        interrupt.add_note(if_unanswered)
        raise


def batches[T](items: Sequence[T]) -> Iterator[Sequence[T]]:
    """Split `items` into runs of at most `BATCH`."""
    return (items[start : start + BATCH] for start in range(0, len(items), BATCH))
