"""How a command gets at a station: what it holds is read from the store, what is to change goes through its process."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from roamcast.middleware.errors import Error
from roamcast.middleware.model.config_records import LanImage
from roamcast.mss_station.admin.offline import StoppedStation, stopped_station
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.store import read_lan
from roamcast.mss_station.system.control import ControlError, Json, NotRunning, ask
from roamcast.mss_station.system.files import StationConfig, read_station


class OutcomeUnknown(Error):
    """The station was asked and has not answered: it may have done what was asked, or do it yet."""


def change(path: Path, request: Json, stopped: Callable[[StoppedStation], Json], unknown: str) -> Json:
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


def look(path: Path) -> tuple[StationConfig, LanImage, ConfigRegistry]:
    """The configuration as the station in `path` holds it durably, whether it runs or not."""
    config, image = read_station(path), read_lan(path)
    return config, image, ConfigRegistry(config.card, image.entries)
