"""Answers on the control socket: how an error travels in one, and the request for a station's status."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from roamcast.middleware.errors import Error
from roamcast.mss_station.errors import (
    HostRevoked,
    NameTaken,
    NotFound,
    NotNow,
    OutcomeUnknown,
    StationStarting,
    StoppedUnconfirmed,
    UsageError,
)
from roamcast.mss_station.system.control import Json, NotRunning, ask
from roamcast.transport.errors import KeyFileError

PAGE_DEFAULT: Final = 100
PAGE_MAX: Final = 1_000
"""The usual and the largest number of waiting messages in the status of a host."""

_REFUSALS: Final[dict[str, type[Error]]] = {
    "not_found": NotFound,
    "revoked": HostRevoked,
    "taken": NameTaken,
    "starting": StationStarting,
    "not_now": NotNow,
    "stopped_unconfirmed": StoppedUnconfirmed,
    "outcome_unknown": OutcomeUnknown,
    "wrong_use": UsageError,
}
"""The errors by their flag in an answer. Each precedes its base class."""


def refusal(error: Error) -> Json:
    """Return the answer that reports `error` to the client."""
    answer = {"ok": False, "error": str(error), "wrong_use": isinstance(error, KeyFileError | UsageError)}
    return answer | {flag: True for flag, kind in _REFUSALS.items() if isinstance(error, kind)}


def check_answer(answer: Json) -> Json:
    """Return a station's answer. If it is a `refusal`, raise the error."""
    if not answer["ok"]:
        raise next((kind for flag, kind in _REFUSALS.items() if answer.get(flag)), Error)(answer["error"])
    return answer


def ask_status(
    path: Path, *, summary: bool, host: str | None, after: str | None = None, limit: int | None = None
) -> Json | None:
    """Return the sections of the status of the station in `path`, or None if it is stopped. See `Admin.status`."""
    request = {"command": "status", "summary": summary, "host": host, "after": after, "limit": limit}
    try:
        status: Json = check_answer(ask(path, request))["status"]
    except NotRunning:
        return None
    return status
