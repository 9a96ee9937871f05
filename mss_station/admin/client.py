"""The command side of a change: send it to the running station, or apply it to the store of a stopped one."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from roamcast.middleware.errors import Error
from roamcast.mss_station.admin.offline import StoppedStation, stopped_station
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.system.control import ControlError, Json, NotRunning, ask


class OutcomeUnknown(Error):
    """The station did not answer a request. It may have carried the request out, or may still do so."""


def apply_change(path: Path, request: Json, offline: Callable[[StoppedStation], Json], if_unanswered: str) -> Json:
    """Make a change at the station in `path`, and return the answer once the change is durable.

    Args:
        path: The station's directory.
        request: The control request for a running station.
        offline: The function that makes the same change at a stopped station and returns the same answer.
        if_unanswered: The end of the error message if no answer comes. It explains how to check the outcome.

    Raises:
        OutcomeUnknown: No answer came.
        Error: The change was refused, and nothing has changed.
    """
    try:
        try:
            answer = ask(path, request)
        except NotRunning:
            with stopped_station(path) as station:
                result = offline(station)
            return result
    except ControlError as error:
        raise OutcomeUnknown(f"{error}: {if_unanswered}") from error
    except KeyboardInterrupt:
        raise OutcomeUnknown(f"interrupted: {if_unanswered}") from None
    return check_answer(answer)


def check_answer(answer: Json) -> Json:
    """Return a station's answer. Raises UsageError or Error, with the station's message, if it is a refusal."""
    if not answer["ok"]:
        raise (UsageError if answer.get("wrong_use") else Error)(answer["error"])
    return answer
