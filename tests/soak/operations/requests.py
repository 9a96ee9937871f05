"""Put a request to a station, by a command or over HTTP, and repeat it as an impatient operator would."""

from __future__ import annotations

import json
import random
import threading
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from examples.support.cluster import Station
from roamcast.mss_station.testing import GroupError
from tests.soak.operations.group import PATIENCE_S, Group
from tests.soak.operations.history import Answer, Attempt, History, Span

PAUSE_S = 0.5
USAGE_ERROR = 2


@dataclass(frozen=True)
class Request:
    """`mss-station COMMAND DIR ARGUMENTS --json` and, if there is a `path`, the POST that does the same."""

    command: str
    arguments: Sequence[object] = ()
    path: str = ""
    body: object = None
    host: str = ""
    """The host that the request is about."""
    has_succeeded: Callable[[Station], bool] | None = None
    """Finds out the outcome of a request that fails when it is repeated."""


@dataclass(frozen=True)
class _Outcome:
    result: Any = None
    error: str = ""
    is_final: bool = False


class Requests:
    """Any thread may use this. Every attempt is a line of `requests.log`."""

    def __init__(self, group: Group, history: History, seed: int) -> None:
        self._group = group
        self._history = history
        self._seed = seed
        self.cancelled = threading.Event()

    def make(self, station: Station, request: Request) -> Any:
        """Repeat a request until it succeeds, and return its result. Raises GroupError if that takes too long.

        Only if the station has retired does another one get the request. A final refusal is recorded for the checker.
        """
        history = self._history
        rng = random.Random(f"{self._seed} {station.id} {request.path} {request.host}")
        by_command = not request.path or rng.random() < 0.3
        deadline = history.now() + PATIENCE_S
        while True:
            if self._group.has_left(station):
                station = self._group.peers_of(station)[0]
            answer, outcome = self._attempt(station, request, by_command)
            if not outcome.error:
                return outcome.result
            if request.has_succeeded and request.has_succeeded(station):
                return None
            if outcome.is_final and request.path:
                answer.refusal = outcome.error
                history.answers.append(answer)
            if history.now() > deadline or self.cancelled.wait(PAUSE_S):
                raise GroupError(f"{request.command} {request.host} keeps failing at {station.id}: {outcome.error}")

    def post_once(self, station: Station, request: Request) -> bool:
        """Make a request over HTTP without repeating it, and return whether it has succeeded."""
        _, outcome = self._attempt(station, request, by_command=False)
        return not outcome.error

    def _attempt(self, station: Station, request: Request, by_command: bool) -> tuple[Answer, _Outcome]:
        history = self._history
        history.attempts.append(attempt := Attempt(request.command, station.id, Span(history.now())))
        outcome = self._run(station, request) if by_command else self._post(station, request)
        attempt.error, attempt.span.end = outcome.error, history.now()
        answer = Answer(request.host, station.id, attempt.span, by_command)
        self._log(request, answer, outcome)
        if not outcome.error and request.host and "host" in outcome.result:
            answer.number = outcome.result["host"]["number"]
            history.answers.append(answer)
        return answer, outcome

    def _run(self, station: Station, request: Request) -> _Outcome:
        done = self._group.code.run(*request.command.split(), station.directory, *request.arguments, "--json")
        if done.returncode:
            error = f"exit {done.returncode}: {done.stderr.strip()}"
            return _Outcome(error=error, is_final=done.returncode == USAGE_ERROR)
        return _Outcome(json.loads(done.stdout))

    def _post(self, station: Station, request: Request) -> _Outcome:
        response = self._group.ask(station, "POST", request.path, request.body)
        if response.is_success:
            return _Outcome(response.json() if response.content else None)
        status = response.status_code
        is_temporary = status == 504 or (status == 503 and "Retry-After" in response.headers)
        return _Outcome(error=f"{status}: {response.text}", is_final=not is_temporary)

    def _log(self, request: Request, answer: Answer, outcome: _Outcome) -> None:
        subject = " ".join(map(str, [request.command, *request.arguments[:1]]))
        way = "command" if answer.by_command else "HTTP"
        with (self._group.directory / "requests.log").open("a") as log:
            log.write(f"{answer.span} {answer.station} {way} {subject}: {outcome.error or 'done'}\n")
