"""How a command gets at a station: what it holds is read from the store, what is to change goes through its process."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from roamcast.middleware.errors import Error
from roamcast.mss_station.admin.offline import StoppedStation, stopped_station
from roamcast.mss_station.config.stored import read_configuration  # noqa: F401
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.system.control import ControlError, Json, NotRunning, ask


class OutcomeUnknown(Error):
    """The station was asked and has not answered: it may have done what was asked, or do it yet."""


def apply_change(path: Path, request: Json, stopped: Callable[[StoppedStation], Json], unknown: str) -> Json:
    """The answer of the station that runs in `path`; if none does, what `stopped` returns, once that is durable.

    Args:
        unknown: what to say, and how to find out, if no answer comes.

    Raises:
        OutcomeUnknown: no answer has come; with every other Error nothing has changed.
    """
    try:
        try:
            answer = ask(path, request)
        except NotRunning:
            with stopped_station(path) as station:
                result = stopped(station)
            return result
    except ControlError as error:
        raise OutcomeUnknown(f"{error}: {unknown}") from error
    except KeyboardInterrupt:
        raise OutcomeUnknown(f"interrupted: {unknown}") from None
    if not answer["ok"]:
        raise (UsageError if answer.get("wrong_use") else Error)(answer["error"])
    return answer
